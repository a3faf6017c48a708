//! Builds the records of a write, and derives a stream's offsets from its records.
//!
//! ```text
//!   create event? │ one record for each message │ close or renew event?
//! ```
//!
//! The last record carries the stream's state and the producer's id. All records are in one batch, so a crash keeps
//! either the messages and the state or neither.

use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::record::Header;
use tidegate_types::record::stream::{EVENT_HEADER, PRODUCER_HEADER, STATE_HEADER, header_value};
use tidegate_types::{Encoding, Limits, Offset, Record, RecordSet, RecordSetBuilder, StreamOffset, Timestamp};
use twox_hash::XxHash3_64;

use super::request::{Action, StreamRequest};
use super::state::StreamState;

/// An upper bound of a record's size in a batch, without its key, value and headers.
const RECORD_BYTES_MAX: usize = 28;
/// An upper bound of the size of all headers of a write.
const HEADER_BYTES_MAX: usize = 2_048;

/// What a record without a message stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    Create,
    Close,
    Renew,
}

impl Event {
    /// The event in a record; `None` for a message.
    pub fn of(record: &Record<'_>) -> Option<Self> {
        let name = header_value(record, EVENT_HEADER)?;
        [Self::Create, Self::Close, Self::Renew].into_iter().find(|event| event.name().as_bytes() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Close => "close",
            Self::Renew => "renew",
        }
    }
}

/// The position after a record.
pub fn offset_after(record: &Record<'_>) -> StreamOffset {
    position(record.offset, record.timestamp, record.key.unwrap_or_default(), record.value.unwrap_or_default())
}

/// The checksum covers only what a backup restores unchanged, so a position survives a restore that has its record.
fn position(offset: Offset, timestamp: Timestamp, name: &[u8], value: &[u8]) -> StreamOffset {
    let seed = XxHash3_64::oneshot_with_seed(timestamp.millis().cast_unsigned(), &offset.get().to_be_bytes());
    let seed = XxHash3_64::oneshot_with_seed(seed, name);
    StreamOffset { next: offset.next(), checksum: XxHash3_64::oneshot_with_seed(seed, value) }
}

/// The record that deletes the request's stream.
pub fn tombstone(request: &StreamRequest) -> RecordSet {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 0);
    push(&mut set, request, Encoding::Unknown, None, &[]);
    set.finish()
}

fn push(
    set: &mut RecordSetBuilder<'_>,
    request: &StreamRequest,
    encoding: Encoding,
    value: Option<&[u8]>,
    headers: &[Header<'_>],
) {
    let key = Some(request.name.key().as_bytes());
    let pushed = set.push(request.timestamp, encoding, key, value, headers.iter().copied());
    pushed.expect("a stream's name and state are far below the default limits of a record");
}

impl StreamRequest {
    /// The number of records that the request has if it is written.
    pub fn record_count(&self) -> usize {
        (usize::from(self.creates()) + self.messages.len() + usize::from(self.closes())).max(1)
    }

    /// An upper bound of the size of the request's batch, in bytes.
    pub fn batch_bytes(&self) -> usize {
        let record_bytes = RECORD_BYTES_MAX + self.name.key().as_bytes().len();
        BATCH_HEADER_BYTES + HEADER_BYTES_MAX + self.record_count() * record_bytes + self.messages.encoded().len()
    }

    /// The stream's new end if the request is written at `first`; `None` if the end stays where it is.
    pub(super) fn end_from(&self, first: Offset) -> Option<StreamOffset> {
        let last = (usize::from(self.creates()) + self.messages.len()).checked_sub(1)?;
        let last = first.checked_add(last as u64).unwrap_or(Offset::MAX);
        Some(position(last, self.timestamp, self.name.key().as_bytes(), self.messages.last()))
    }

    /// The request's records. `state` is the stream's state after them.
    pub fn records(&self, state: &StreamState) -> RecordSet {
        let count = self.record_count();
        let limits = Limits::default();
        let bytes = self.batch_bytes() - HEADER_BYTES_MAX * 7 / 8;
        let mut set = RecordSetBuilder::with_capacity(&limits, count, bytes);
        let state_json = serde_json::to_vec(state).expect("numbers and strings can be written as JSON");
        let encoding = state.content_type.encoding();

        let first = self.creates().then_some(Event::Create);
        let last = self.closes().then_some(Event::Close).or((self.action == Action::Renew).then_some(Event::Renew));
        let of_event = |event: Option<Event>| event.map(|_| (event, &[][..]));
        let messages = self.messages.iter().map(|message| (None, message));

        let mut headers = Vec::new();
        for (event, value) in of_event(first).into_iter().chain(messages).chain(of_event(last)) {
            headers.clear();
            headers.extend(event.map(|event| Header { name: EVENT_HEADER, value: Some(event.name().as_bytes()) }));
            if set.len() + 1 == count {
                let id = self.producer().map(|producer| producer.id.as_bytes());
                headers.extend(id.map(|id| Header { name: PRODUCER_HEADER, value: Some(id) }));
                headers.push(Header { name: STATE_HEADER, value: Some(&state_json) });
            }

            let encoding = match encoding {
                _ if event.is_some() => Encoding::Text,
                Encoding::Text if std::str::from_utf8(value).is_err() => Encoding::Bytes,
                encoding => encoding,
            };
            push(&mut set, self, encoding, Some(value), &headers);
        }
        set.finish()
    }
}
