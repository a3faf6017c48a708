//! Handles Kafka's requests for producer ids and transactions. The request version tells whether the client keeps its
//! producer epoch across transactions.

mod coordinator;
mod describe;

pub(crate) use self::coordinator::{add_offsets_to_txn, add_partitions_to_txn, end_txn, init_producer_id};
pub(crate) use self::describe::{describe_producers, describe_transactions, list_transactions};
