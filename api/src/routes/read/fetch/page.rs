//! Builds a page of JSON records from the stored batches of one partition.

use tidegate_cluster::{Fetched, Gateway, Limit, Permit};
use tidegate_types::{Encoding, Offset, PartitionIndex};

use crate::error::ApiError;
use crate::records::json_text::put_integer;
use crate::records::write_page::{PageLimits, PageWriter};

const BODY_END: &[u8] = b"}\n";

/// The records of one fetch response, serialized as JSON.
#[derive(Debug)]
pub(in crate::routes) struct Page {
    /// The body, a [`FetchResponse`](crate::records::schemas::FetchResponse).
    pub(in crate::routes) body: Vec<u8>,
    /// The number of records.
    pub(in crate::routes) records: usize,
    /// The offset at which the next page begins.
    pub(in crate::routes) next_offset: Offset,
    /// The memory reservation for `body`.
    pub(in crate::routes) permit: Permit,
}

impl Page {
    /// Adds the fields that a page of one key's records has in addition.
    pub(in crate::routes) fn add_key_fields(&mut self, partition: PartitionIndex, key_end: Offset) {
        self.body.truncate(self.body.len() - BODY_END.len());
        self.body.extend_from_slice(b",\"partition\":");
        put_integer(&mut self.body, partition.get());
        self.body.extend_from_slice(b",\"key_end\":");
        put_integer(&mut self.body, key_end.get());
        self.body.extend_from_slice(BODY_END);
    }
}

/// Serializes the records in `fetched` as a JSON response, reserving memory from the limit `admission`.
///
/// # Errors
/// As [`PageWriter::write_partition`].
pub(in crate::routes) fn write(
    fetched: &Fetched,
    encoding: Encoding,
    limits: &PageLimits,
    poll_after_ms: u32,
    admission: &Limit,
) -> Result<Page, ApiError> {
    let mut writer = PageWriter::new(fetched.batches.len(), limits, admission)?;
    let (next_offset, _) = writer.write_partition(None, fetched, encoding, admission)?;
    let records = writer.records();
    let (mut out, permit) = writer.finish(fetched.is_caught_up(next_offset));
    out.extend_from_slice(b",\"next_offset\":");
    put_integer(&mut out, next_offset.get());
    out.extend_from_slice(b",\"high_watermark\":");
    put_integer(&mut out, fetched.high_watermark.get());
    if let Some(last_stable) = fetched.known_last_stable() {
        out.extend_from_slice(b",\"last_stable_offset\":");
        put_integer(&mut out, last_stable.get());
    }
    out.extend_from_slice(b",\"log_start_offset\":");
    put_integer(&mut out, fetched.log_start.get());
    let caught_up: &[u8] = if fetched.is_caught_up(next_offset) { b"true" } else { b"false" };
    out.extend_from_slice(b",\"caught_up\":");
    out.extend_from_slice(caught_up);
    out.extend_from_slice(b",\"poll_after_ms\":");
    put_integer(&mut out, poll_after_ms);
    out.extend_from_slice(BODY_END);
    Ok(Page { body: out, records, next_offset, permit })
}

/// How long the client should wait before its next request, in ms. This is 0 unless the node is stopping. A stopping
/// node answers all waiting requests at once, and returns a delay of up to one second so that the clients do not all
/// send their next requests at the same moment.
pub(in crate::routes) fn poll_after_ms(gateway: &Gateway) -> u32 {
    if !gateway.is_draining() {
        return 0;
    }
    u32::try_from(gateway.now().millis().rem_euclid(1_000)).unwrap_or(0) + 1
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use tidegate_cluster::LimitKind;
    use tidegate_types::{ErrorCode, LeaderEpoch, TopicName, TopicPartition};

    use super::*;
    use crate::records::fixtures::{TestRecord, batch, compressed, control, ones, with_gap};
    use crate::records::write_json::{ValueFormat, ValueShape};

    const LIMITS: PageLimits = PageLimits {
        max_records: 500,
        max_bytes: 1 << 20,
        format: ValueFormat { shape: ValueShape::Auto, json_depth: 128 },
        filter: None,
    };

    fn fetched(start: u64, next: u64, batches: Vec<u8>) -> Fetched {
        let offset = |n| Offset::new(n).unwrap();
        Fetched {
            partition: TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(3) },
            start: offset(start),
            batches: batches.into(),
            is_verified: false,
            next_offset: offset(next),
            high_watermark: offset(100),
            last_stable: offset(100),
            batches_end: offset(100),
            bound: tidegate_cluster::ReadBound::LastStable,
            is_end_known: true,
            log_start: offset(0),
            leader_epoch: LeaderEpoch::ZERO,
        }
    }

    fn write(fetched: &Fetched, limits: &PageLimits) -> Result<Page, ApiError> {
        super::write(fetched, Encoding::Unknown, limits, 0, &Limit::new(LimitKind::Requests, usize::MAX))
    }

    fn offsets(page: &Page) -> Vec<u64> {
        let body: Value = serde_json::from_slice(&page.body).unwrap();
        assert_eq!(
            (&body["next_offset"], &body["high_watermark"]),
            (&Value::from(page.next_offset.get()), &Value::from(100))
        );
        body["records"].as_array().unwrap().iter().map(|record| record["offset"].as_u64().unwrap()).collect()
    }

    /// Consecutive pages contain each record exactly once, whichever limit ends a page.
    #[test]
    fn pages_join_without_a_gap() {
        let mut log = ones(10, 5);
        log.extend(ones(15, 1));
        log.extend(ones(20, 4)); // Compaction removed the batch before it.
        for (max_records, max_bytes) in [(1, 1 << 20), (2, 1 << 20), (7, 1 << 20), (500, 1), (500, 150), (500, 1 << 20)]
        {
            let mut next = 12;
            let mut seen = Vec::new();
            while next < 30 {
                let page =
                    write(&fetched(next, 30, log.clone()), &PageLimits { max_records, max_bytes, ..LIMITS }).unwrap();
                assert!(page.next_offset.get() > next, "{max_records} {max_bytes}");
                seen.extend(offsets(&page));
                next = page.next_offset.get();
            }
            assert_eq!(seen, [12, 13, 14, 15, 20, 21, 22, 23], "{max_records} {max_bytes}");
        }
    }

    /// Control batches and gaps within a batch have no records, and the next page begins after them.
    #[test]
    fn control_batches_and_gaps_are_skipped() {
        let mut log = control(10);
        log.extend(ones(11, 1));
        let page = write(&fetched(10, 12, log), &LIMITS).unwrap();
        assert_eq!((offsets(&page), page.next_offset.get()), (vec![11], 12));
        let page = write(&fetched(6, 8, with_gap(5)), &LIMITS).unwrap();
        assert_eq!((offsets(&page), page.next_offset.get()), (vec![7], 8));
    }

    /// Records of a damaged batch are never returned. The page ends before the batch, and the next request gets the
    /// error.
    #[test]
    fn damaged_batches_are_reported() {
        let mut damaged = ones(11, 3);
        *damaged.last_mut().unwrap() ^= 1;
        let mut log = ones(10, 1);
        log.extend(&damaged);
        let page = write(&fetched(10, 14, log.clone()), &LIMITS).unwrap();
        assert_eq!((offsets(&page), page.next_offset.get()), (vec![10], 11));
        let error = write(&fetched(11, 14, log), &LIMITS).unwrap_err();
        assert_eq!((error.code(), &error.extras()["offset"]), (ErrorCode::CorruptLog, &Value::from(11)));
    }

    /// Batches whose checksum was verified when they were read from the log are not verified again.
    #[test]
    fn a_checksum_is_computed_once() {
        const CHECKSUM_POSITION: usize = 17;
        let mut log = ones(10, 1);
        log[CHECKSUM_POSITION] ^= 1;

        let unverified = fetched(10, 11, log);
        assert_eq!(write(&unverified, &LIMITS).unwrap_err().code(), ErrorCode::CorruptLog);
        assert_eq!(offsets(&write(&Fetched { is_verified: true, ..unverified }, &LIMITS).unwrap()), [10]);
    }

    /// Memory for a page and its decompressed batches is reserved before use, and released with the page.
    #[test]
    fn memory_is_counted_before_it_is_used() {
        let plain = vec![b'x'; 500_000];
        let log = compressed(&[(Encoding::Text, None, Some(&plain[..]), &[][..])]);
        assert!(log.len() < 10_000, "a small batch that unpacks to a large one");
        let one = fetched(0, 1, log);
        for (room, is_enough) in [(5_000, false), (400_000, false), (600_000, false), (2_000_000, true)] {
            let admission = Limit::new(LimitKind::Requests, room);
            match super::write(&one, Encoding::Unknown, &LIMITS, 0, &admission) {
                Ok(page) => assert!(
                    is_enough
                        && admission.used() == page.permit.amount()
                        && page.permit.amount() >= page.body.capacity()
                ),
                Err(error) => assert!(!is_enough && error.code() == ErrorCode::Overloaded, "{room}: {error:?}"),
            }
            assert_eq!(admission.used(), 0);
        }
    }

    /// The bytes added by JSON escaping count against the memory limit, and a response ends early at that limit.
    #[test]
    fn pages_end_where_the_memory_ends() {
        let grows = [1; 50_000]; // Each byte becomes six.
        let record: TestRecord<'_> = (Encoding::Text, None, Some(&grows[..]), &[][..]);
        let all = fetched(0, 5, batch(0, &[record; 5]));
        let admission = Limit::new(LimitKind::Requests, 1_000_000);
        let page = super::write(&all, Encoding::Unknown, &PageLimits { max_bytes: 10 << 20, ..LIMITS }, 0, &admission)
            .unwrap();
        assert!(page.permit.amount() >= page.body.capacity().min(page.body.len()) && page.permit.amount() <= 1_000_000);
        let count = offsets(&page).len();
        assert!((1..5).contains(&count), "{count}");
        assert_eq!(page.next_offset.get(), count as u64);
    }
}
