//! Encodes and decodes Kafka's record batch format, version 2. No other module depends on the byte layout.
//!
//! ```text
//!  0        8       12      16 17    21 23     27        35        43        51   53    57     61
//!  ├baseOff─┼length─┼─epoch─┼m┼─crc──┼at┼lastΔ─┼─baseTs──┼──maxTs──┼prodId───┼pEp─┼bSeq─┼count─┼ records …
//!                               └────────────── CRC-32C covers from 21 to the end ──────────────────────┘
//! ```
//!
//! The CRC covers neither the offset nor the leader epoch. The log therefore sets them without reading a record: a
//! [`RecordBatch`] (checked, complete) becomes a [`SequencedBatch`] (with its offsets). Source:
//! `DefaultRecordBatch.java` and `DefaultRecord.java` of Apache Kafka.

mod builder;
mod copied;
mod error;
mod excerpt;
mod header;
mod record_batch;
mod retain;
mod stored;
mod transactional;
mod validate;

pub use builder::BatchBuilder;
pub use copied::{COPIED_OFFSETS_MAX, chain_copies};
pub use error::BatchError;
pub use excerpt::BatchBase;
pub use header::{BatchHeader, LENGTH_OVERHEAD};
pub use record_batch::{RecordBatch, SequencedBatch};
pub use retain::Retained;
pub use stored::{RecordIter, RecordPosition, Records, StoredBatch, StoredBatches};

#[cfg(test)]
mod tests;
