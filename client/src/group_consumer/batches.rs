//! Reads the answer to a poll that has stored batches in place of records as JSON.

use std::sync::Arc;

use bytes::Bytes;
use reqwest::header::CONTENT_TYPE;
use tidegate_types::{Encoding, StoredBatches};

use super::poll::{GroupRecord, PartitionBatches, Polled};
use crate::consumer::ConsumedBatch;
use crate::record::Record;
use crate::transport::call::HttpResponse;

pub(super) const MEDIA_TYPE: &str = "application/vnd.tidegate.polled-batches";
/// The most bytes that the batches of one poll may have when they are decompressed.
const DECOMPRESSED_BYTES_MAX: usize = 8 << 20;

pub(super) fn are_in(answer: &HttpResponse) -> bool {
    answer.headers.get(CONTENT_TYPE).is_some_and(|kind| kind == MEDIA_TYPE)
}

/// The answer without its records, and the bytes of its batches.
pub(super) fn split(body: &[u8]) -> Option<(Polled, &[u8])> {
    let (length, rest) = body.split_first_chunk()?;
    let (object, batches) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    Some((serde_json::from_slice(object).ok()?, batches))
}

/// `None` if the answer is damaged, does not match its positions, or is too large.
pub(super) fn read(body: &Bytes) -> Option<Polled> {
    let (mut polled, mut rest) = split(body)?;

    let mut room = DECOMPRESSED_BYTES_MAX;
    for PartitionBatches { topic, partition, from_offset, bytes, value_encoding } in polled.batches.drain(..) {
        let (batches, others) = rest.split_at_checked(bytes)?;
        rest = others;
        let position =
            polled.assignment.iter().find(|at| at.partition.partition == partition && at.partition.topic == topic)?;
        let shared_topic = Arc::from(topic.as_str());
        let encoding = Encoding::from_config(&value_encoding);

        let mut next = from_offset;
        let mut left = bytes;
        for stored in StoredBatches::new(body.slice_ref(batches)) {
            let stored = stored.ok()?;
            let offsets = next..position.next_offset;
            next = next.max(stored.header.last_offset().next().get());
            left -= stored.bytes().len();
            let Some(batch) = ConsumedBatch::decode(&shared_topic, partition, next, &stored, offsets).ok()? else {
                continue;
            };

            room = room.checked_sub(batch.decompressed_bytes())?;
            polled.records.reserve(batch.len());
            for mut record in batch.iter() {
                record.encoding = record.encoding.or(encoding);
                polled
                    .records
                    .push(GroupRecord { topic: topic.clone(), record: Record::from_stored(partition, &record) });
            }
        }
        if left > 0 || next > position.next_offset {
            return None;
        }
    }
    rest.is_empty().then_some(polled)
}
