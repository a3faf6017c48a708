//! Handles the requests with which clients discover brokers, leaders and coordinators. Each node responds from its own
//! copy of the metadata.

mod brokers;
mod coordinators;
mod metadata;
mod partitions;

pub(crate) use self::brokers::{broker_id, broker_ids, describe_cluster};
pub(crate) use self::coordinators::find_coordinator;
pub(crate) use self::metadata::metadata;
pub(crate) use self::partitions::describe_topic_partitions;
