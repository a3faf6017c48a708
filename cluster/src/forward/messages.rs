//! The wire format of the requests that a node forwards to a partition's leader.
//!
//! ```text
//!   length of the JSON (4, big-endian) │ JSON │ stored batches
//! ```
//!
//! A request's JSON is an [`Envelope`]. A response's JSON is `{"Ok": …}` or `{"Err": …}` with a [`RemoteError`].

use std::fmt::Display;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tidegate_model::error::Error;
use tidegate_model::log_state::{Generation, PartitionRef};
use tidegate_model::marker::Marker;
use tidegate_storage::Isolation;
use tidegate_storage::keys::KeyRange;
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch};

use super::remote_error::RemoteError;
use crate::peer::message::json;
use crate::stored::ReadRange;
use crate::stored::append::{Acks, BatchSequences, Conditions};
use crate::stored::keys::KeyRead;
use crate::stored::streams::StreamAttempt;

/// How long a leader may take to process a forwarded write that has no timeout of its own.
pub(super) const WRITE_WAIT: Duration = Duration::from_secs(30);

/// A forwarded request with its sender's metadata version. The receiving node waits up to a second to reach that
/// version before it handles the request.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Envelope<C> {
    pub(super) version: u64,
    pub(super) call: C,
}

/// A request that a node forwards to a partition's leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PartitionCall {
    /// Returns the offsets and leader epochs of each partition, or an error for that partition.
    Describe { partitions: Vec<PartitionRef> },
    /// A long poll that returns the partition's offsets when they change, or after 5 s. The fields hold the values that
    /// the sender already knows. `generation` changes when a new leader or a disk repair may have truncated the log.
    Watch { of: PartitionRef, generation: Generation, log_start: Offset, high_watermark: Offset },
    /// Returns stored batches and the offset after them, or `null` if `from` has been deleted. A follower that has the
    /// records can also serve this request.
    Read {
        of: PartitionRef,
        generation: Generation,
        from: Offset,
        to: Offset,
        max_bytes: usize,
        /// If set, only committed records are returned. Their transaction markers all lie below this offset.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        markers_end: Option<Offset>,
    },
    /// Returns a key's records and their [position](crate::stored::keys::KeyPosition), or `null` if the requested
    /// offset has been deleted.
    ReadKey { of: PartitionRef, generation: Generation, read: KeyRead },
    /// Returns one page of the partition's keys.
    ListKeys { of: PartitionRef, range: KeyRange },
    /// Returns the offset at which the last `count` records before `end` start.
    Tail { of: PartitionRef, count: u64, end: Offset },
    /// Writes a transaction's commit or abort marker. Returns whether the marker ended an open transaction, and whether
    /// the records below `visible_at` are readable.
    EndTransaction { of: PartitionRef, marker: Marker, visible_at: Option<Offset> },
    /// Stops a producer's late transactional writes by revoking its verification guards (KIP-890). Returns the first
    /// offset of its open transaction, or `null`.
    RevokeGuards { of: PartitionRef, producer: ProducerEpoch },
    /// Looks up a record below `end` by timestamp. Returns its offset and timestamp, or `null` if none matches.
    Search { of: PartitionRef, search: Search, end: Offset },
    /// Queues appends in order, and returns the offsets or the error of each. Their record batches follow the request's
    /// JSON.
    Append {
        of: PartitionRef,
        appends: Vec<AppendHead>,
        /// How long the leader waits for the appends to be acknowledged, in ms.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout_ms: Option<u32>,
    },
    /// Decides a request for a stream, if the receiver still leads in `epoch`. The messages follow the request's JSON.
    WriteStream { of: PartitionRef, epoch: LeaderEpoch, attempt: StreamAttempt },
    /// Returns the result of an earlier append with the same producer id, epoch and sequences, or `null`.
    Lookup { of: PartitionRef, sequences: BatchSequences },
    /// Searches `partitions` for the given idempotency key ids, and returns the id that it finds, or `null`. `of` is
    /// the first partition in the list. The receiver's metadata must already show `partition_count` partitions for the
    /// topic.
    FindKey { of: PartitionRef, partitions: Vec<PartitionIndex>, partition_count: u32, ids: Vec<i64> },
    /// Deletes the records before an offset, and returns the log start.
    Trim { of: PartitionRef, before: u64 },
    /// Returns the offset up to which the receiving node's replica is compacted.
    CompactedEnd { of: PartitionRef },
    /// Returns the receiving node's latest throughput statistics.
    Traffic,
}

/// The offset that a follower must have replicated before it may serve this `read_committed` read. All commit and abort
/// markers for `range` lie below it. `None` for other isolation levels.
///
/// The caller must compute `range` first and read `high_watermark` afterwards, or take both from the same snapshot of
/// the partition's offsets.
pub(super) fn markers_end(range: ReadRange, high_watermark: Offset) -> Option<Offset> {
    (range.isolation == Isolation::Committed).then_some(high_watermark)
}

impl PartitionCall {
    pub(super) fn read(
        of: PartitionRef,
        generation: Generation,
        range: ReadRange,
        markers_end: Option<Offset>,
    ) -> Self {
        Self::Read { of, generation, from: range.from, to: range.to, max_bytes: range.max_bytes, markers_end }
    }

    /// Whether the request modifies a partition's log.
    pub(super) fn is_change(&self) -> bool {
        matches!(self, Self::Append { .. } | Self::WriteStream { .. } | Self::Trim { .. } | Self::EndTransaction { .. })
    }

    /// The maximum time that the leader takes to process this request.
    pub(super) fn wait(&self) -> Duration {
        match self {
            Self::Append { timeout_ms: Some(ms), .. } => Duration::from_millis(u64::from(*ms)),
            _ => WRITE_WAIT,
        }
    }
}

/// The record that a search looks for.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Search {
    /// The first record with at least this timestamp, in ms.
    Timestamp(i64),
    MaxTimestamp,
}

/// The parameters of one append in a [`PartitionCall::Append`] request. Its batches follow the request's JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AppendHead {
    pub(super) acks: Acks,
    /// The number of batches in this append.
    pub(super) batches: usize,
    /// Whether the batches were copied from another log and must keep their original offsets.
    pub(super) are_copies: bool,
    /// The topic's partition count as seen by the sender; see [`crate::stored::append::Append::known_partitions`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) known_partitions: Option<u32>,
    #[serde(flatten)]
    pub(super) conditions: Conditions,
}

pub(super) fn encode(value: &impl Serialize, batches: &[Bytes]) -> Bytes {
    let text = json(value);
    let mut message = BytesMut::with_capacity(4 + text.len() + batches.iter().map(Bytes::len).sum::<usize>());
    message.put_u32(u32::try_from(text.len()).unwrap_or(u32::MAX));
    message.extend_from_slice(&text);
    batches.iter().for_each(|batch| message.extend_from_slice(batch));
    message.freeze()
}

/// Decodes a message into its JSON value and the record batches after it. The error says why it is malformed.
pub(super) fn decode<T: DeserializeOwned>(message: &Bytes) -> Result<(T, Bytes), String> {
    let (text, batches) = split(message)?;
    Ok((serde_json::from_slice(text).map_err(|error| error.to_string())?, batches))
}

/// The JSON of a message, and its batches.
fn split(message: &Bytes) -> Result<(&[u8], Bytes), &'static str> {
    let (length, rest) = message.split_first_chunk().ok_or("the message is truncated")?;
    let text = rest.get(..u32::from_be_bytes(*length) as usize).ok_or("the message is truncated")?;
    Ok((text, message.slice(4 + text.len()..)))
}

/// A successful response whose JSON value has not been decoded yet. The value is decoded in a separate step, so that
/// the code that decodes errors is compiled once, rather than once for each type of value.
#[derive(Debug)]
pub(crate) struct Reply {
    json: Bytes,
    batches: Bytes,
}

impl Reply {
    /// Decodes a leader's response far enough to tell success from failure.
    ///
    /// # Errors
    /// The error in the response; [`Error::WriteTimeout`] if the response cannot be read.
    pub(super) fn of(message: &Bytes) -> Result<Self, Error> {
        let (text, batches) = split(message).map_err(unreadable_reply)?;
        let result: Result<&RawValue, RemoteError> = serde_json::from_slice(text).map_err(unreadable_reply)?;
        Ok(Self { json: message.slice_ref(result?.get().as_bytes()), batches })
    }

    pub(crate) fn json(&self) -> &[u8] {
        &self.json
    }

    /// Decodes the response's JSON value, and returns it with the record batches that follow it.
    pub(super) fn read<T: DeserializeOwned>(self) -> Result<(T, Bytes), Error> {
        Ok((serde_json::from_slice(&self.json).map_err(unreadable_reply)?, self.batches))
    }
}

/// The error for a leader's response that cannot be decoded. The request may have taken effect.
pub(crate) fn unreadable_reply(error: impl Display) -> Error {
    tracing::warn!(%error, "cannot decode a leader's response");
    Error::WriteTimeout
}

/// Encodes a response without batches.
pub(crate) fn reply<T: Serialize>(result: Result<T, Error>) -> Bytes {
    encode(&result.map_err(RemoteError::from), &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The encoding is stable, because nodes of different releases exchange it. A truncated message is rejected.
    #[test]
    fn calls_keep_their_bytes() {
        let of = r#""of":{"topic":"t","id":"00000000-0000-0000-0000-000000000001","partition":2}"#;
        let marker = r#"{"producer":{"id":1,"epoch":2},"first_offset":null,"outcome":"commit","coordinator_epoch":3}"#;
        let conditional = r#"{"acks":"all","batches":1,"are_copies":false,"expected_offset":3}"#;
        for call in [
            r#"{"describe":{"partitions":[]}}"#.to_owned(),
            format!(r#"{{"watch":{{{of},"generation":[3,0],"log_start":0,"high_watermark":7}}}}"#),
            format!(r#"{{"read":{{{of},"generation":[3,0],"from":5,"to":7,"max_bytes":1024}}}}"#),
            format!(r#"{{"search":{{{of},"search":{{"timestamp":9}},"end":7}}}}"#),
            format!(r#"{{"append":{{{of},"appends":[{{"acks":"all","batches":2,"are_copies":false}}]}}}}"#),
            format!(r#"{{"append":{{{of},"appends":[],"timeout_ms":900}}}}"#),
            format!(r#"{{"lookup":{{{of},"sequences":[[{{"id":1,"epoch":0,"sequence":4}},10]]}}}}"#),
            format!(
                r#"{{"append":{{{of},"appends":[{{"acks":"all","batches":1,"are_copies":false,"known_partitions":3}}]}}}}"#
            ),
            format!(r#"{{"find_key":{{{of},"partitions":[2,4],"partition_count":6,"ids":[1]}}}}"#),
            format!(r#"{{"revoke_guards":{{{of},"producer":{{"id":1,"epoch":2}}}}}}"#),
            format!(r#"{{"trim":{{{of},"before":5}}}}"#),
            format!(r#"{{"read":{{{of},"generation":[3,0],"from":5,"to":7,"max_bytes":1,"markers_end":9}}}}"#),
            format!(r#"{{"tail":{{{of},"count":2,"end":7}}}}"#),
            format!(r#"{{"end_transaction":{{{of},"marker":{marker},"visible_at":7}}}}"#),
            format!(r#"{{"append":{{{of},"appends":[{conditional}]}}}}"#),
        ] {
            let text = format!(r#"{{"version":8,"call":{call}}}"#);
            let message =
                Bytes::from([&u32::try_from(text.len()).unwrap().to_be_bytes(), text.as_bytes(), b"batches"].concat());
            let (envelope, batches): (Envelope<PartitionCall>, _) = decode(&message).unwrap();
            assert_eq!(encode(&envelope, &[batches]), message);
            assert!((0..4 + text.len()).all(|end| decode::<Envelope<PartitionCall>>(&message.slice(..end)).is_err()));
        }
    }
}
