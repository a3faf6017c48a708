//! Encodes the frames of live streams. A frame is a JSON object. In the binary protocol, the object is preceded by its
//! length (4 bytes, big-endian) and followed by record batches.

use serde::Serialize;
use serde_json::value::RawValue;
use tidegate_types::TopicPartition;

use super::chunk::Credit;
use super::reader::{ChunkRun, Delivery, Omitted};
use super::schemas::ErrorFrame;
use crate::error::ApiError;
use crate::records::json_text::put_integer;

const LENGTH_BYTES: usize = 4;
/// The maximum size of the error in an `error` frame. A larger error is sent with only its standard fields.
const PROBLEM_BYTES_MAX: usize = 16 << 10;

fn begin(capacity: usize, is_binary: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(capacity);
    out.resize(if is_binary { LENGTH_BYTES } else { 0 }, 0);
    out
}

fn set_length(out: &mut [u8]) {
    let length = u32::try_from(out.len() - LENGTH_BYTES).unwrap_or(u32::MAX);
    out[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
}

/// Encodes a frame that has no records.
pub(crate) fn encode(frame: &impl Serialize, is_binary: bool) -> Vec<u8> {
    let mut out = begin(128, is_binary);
    let _ = serde_json::to_writer(&mut out, frame); // Strings and numbers can always be written.
    if is_binary {
        set_length(&mut out);
    }
    out
}

/// Builds a frame whose JSON is the concatenation of `parts`.
pub(crate) fn of_json(parts: &[&[u8]], is_binary: bool) -> Vec<u8> {
    let mut out = begin(LENGTH_BYTES + parts.iter().map(|part| part.len()).sum::<usize>(), is_binary);
    parts.iter().for_each(|part| out.extend_from_slice(part));
    if is_binary {
        set_length(&mut out);
    }
    out
}

/// Splits a binary message into its JSON object and its batches; `None` if the length prefix is invalid.
pub(crate) fn split(message: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = message.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
}

/// Builds an `error` frame. The details of an internal fault go to the log.
pub(crate) fn error(error: &ApiError, request_id: &str, instance: &str) -> ErrorFrame {
    error.log(request_id, instance);
    let mut json = error.to_json(request_id, instance);
    if json.len() > PROBLEM_BYTES_MAX {
        json = error.shortened().to_json(request_id, instance);
    }
    let problem = serde_json::from_slice::<Box<RawValue>>(&json).unwrap_or_default();
    ErrorFrame { id: None, sub: None, problem }
}

/// Encodes a [`RecordsFrame`](super::schemas::RecordsFrame). `sub` is the subscription's number on a WebSocket, and
/// `credit` is its flow control credit before this frame.
pub(super) fn records(
    delivery: &Delivery,
    at: &TopicPartition,
    sub: Option<u32>,
    credit: Credit,
    cursor: &str,
    is_binary: bool,
) -> Vec<u8> {
    let topic = at.topic.as_str();
    let cost = delivery.cost;
    let mut frame = begin(256 + topic.len() + cursor.len() + usize::try_from(cost.bytes).unwrap_or(0), is_binary);
    let out = &mut frame;
    let text = |out: &mut Vec<u8>, parts: &[&str]| parts.iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
    let number = |out: &mut Vec<u8>, before: &str, number: u64| {
        out.extend_from_slice(before.as_bytes());
        put_integer(out, number);
    };
    // Names of topics and cursors need no escaping.
    text(out, &[r#"{"op":"records","topic":""#, topic]);
    number(out, r#"","partition":"#, at.partition.get().into());
    if let Some(sub) = sub {
        number(out, r#","sub":"#, sub.into());
        number(out, r#","bytes":"#, cost.bytes);
        number(out, r#","credit_left":{"records":"#, credit.records - cost.records);
        number(out, r#","bytes":"#, credit.bytes - cost.bytes);
        out.push(b'}');
    }
    if let Some(Omitted { entry, bytes }) = delivery.omitted {
        let partition = at.partition;
        let offset = entry.offset;
        let timestamp = entry.timestamp.millis();
        let place = format!(r#","records":[{{"partition":{partition},"offset":{offset},"timestamp":{timestamp}"#);
        let omitted = format!(
            r#","omitted":{{"bytes":{bytes},"href":"/v1/topics/{topic}/partitions/{partition}/records/{offset}"}}}}]"#
        );
        text(out, &[&place, &omitted]);
    } else if !is_binary {
        text(out, &[r#","records":["#]);
        delivery.runs.iter().for_each(|ChunkRun { chunk, run }| chunk.write(run, out));
        out.pop_if(|last| *last == b',');
        out.push(b']');
    }
    number(out, r#","next_offset":"#, delivery.next.get());
    number(out, r#","high_watermark":"#, delivery.last_stable.get());
    if let Some(tally) = delivery.tally {
        number(out, r#","scanned_records":"#, tally.scanned);
        number(out, r#","filter_errors":"#, tally.errors);
    }
    text(out, &[r#","cursor":""#, cursor, r#""}"#]);
    if is_binary {
        set_length(out);
        delivery.runs.iter().for_each(|ChunkRun { chunk, run }| chunk.write(run, out));
    }
    frame
}
