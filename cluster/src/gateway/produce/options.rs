//! The options of a produce.

use std::time::Duration;

use tidegate_types::PartitionIndex;

use super::request_identity::RequestIdentity;
use crate::append::Acks;

/// What applies to all records of a produce.
#[derive(Debug, Clone, Default)]
pub struct ProduceOptions {
    /// How a retry is recognised.
    pub identity: RequestIdentity,
    /// The number of the first record, if one request is written in several pieces. Each piece has an identity of its
    /// own.
    pub piece: u64,
    /// The number of records that the request can have, if those for one partition may take several batches. They are
    /// still written together. `None` for [`tidegate_types::Limits::records_per_request`] and one batch.
    pub divisible_records: Option<usize>,
    /// The partition of all records.
    pub partition: Option<PartitionIndex>,
    /// The partition of records without a key; `None` lets the gateway choose.
    pub keyless_partition: Option<PartitionIndex>,
    /// The result of [`crate::gateway::Gateway::route`].
    pub routing: Option<KeyRouting>,
    /// When the produce is acknowledged.
    pub acks: Acks,
    /// How long the records wait for a leader on another node; `None` for some seconds.
    pub timeout: Option<Duration>,
    /// Whether later requests may be submitted before this one is answered, and must not be written before it.
    pub is_pipelined: bool,
    /// The size of the request, from which the needed memory is estimated.
    pub request_bytes: usize,
}

/// The numbers of partitions for a request with an `Idempotency-Key` whose partitions the gateway chooses.
#[derive(Debug, Clone, Copy)]
pub struct KeyRouting {
    /// The number that the topic had when the key was looked for.
    pub(crate) known: u32,
    /// The number over which the records are spread.
    pub(crate) used: u32,
}
