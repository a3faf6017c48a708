//! Parses poll responses that carry binary record batches instead of JSON records.

use std::sync::Arc;

use bytes::Bytes;
use reqwest::header::CONTENT_TYPE;
use tidegate_types::{Encoding, StoredBatches};

use super::poll::{GroupRecord, PartitionBatches, Polled};
use crate::consumer::ConsumedBatch;
use crate::record::Record;
use crate::transport::call::HttpResponse;

pub(super) const MEDIA_TYPE: &str = "application/vnd.tidegate.polled-batches";
/// The maximum decompressed size of all batches in one poll response.
const DECOMPRESSED_BYTES_MAX: usize = 8 << 20;

pub(super) fn are_in(response: &HttpResponse) -> bool {
    response.headers.get(CONTENT_TYPE).is_some_and(|kind| kind == MEDIA_TYPE)
}

/// Splits a response into its parsed metadata and the bytes of its batches.
pub(super) fn split(body: &[u8]) -> Option<(Polled, &[u8])> {
    let (length, rest) = body.split_first_chunk()?;
    let (object, batches) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    Some((serde_json::from_slice(object).ok()?, batches))
}

/// Decodes a poll response that carries binary record batches. Returns `None` if the response is damaged or too large,
/// or if the batches' offsets contradict the partition positions in the response.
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
