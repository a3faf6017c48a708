//! Checks that the results reported by the producer match the logs of the simulated partitions.

use super::*;

impl World<'_> {
    /// Asserts that no record has expired too early. A record may expire before its full `delivery_timeout`, but only
    /// by the time that its batch spent collecting records.
    pub(super) fn check_expired(&mut self) {
        let failed = self.accumulator.metrics().failed_records;
        if std::mem::replace(&mut self.failed, failed) == failed {
            return;
        }
        let timeout = self.config.delivery_timeout;
        for sent in self.deliveries.iter_mut().filter(|sent| !sent.is_failed) {
            let Some(Err(error)) = result_of(&mut sent.delivery) else { continue };
            sent.is_failed = true;
            let had = self.now - sent.at;
            let is_late = had >= timeout - timeout / 16;
            assert!(is_late || !matches!(error, ProducerError::Expired { .. }), "a record had {had:?} of {timeout:?}");
        }
    }

    pub(super) fn check(&mut self) {
        let mut acknowledged: Vec<Vec<u64>> = vec![Vec::new(); self.partitions.len()];
        // For each partition, whether a batch with an unknown outcome can delay later batches.
        let mut is_held_up = vec![false; self.partitions.len()];
        for (value, sent) in (0..).zip(&mut self.deliveries) {
            let partition = &self.partitions[sent.partition];
            let found: Vec<u64> =
                (0..).zip(&partition.log).filter(|(_, other)| **other == value).map(|(at, _)| at).collect();
            assert!(found.len() <= 1, "{value} was written {} times", found.len());
            match result_of(&mut sent.delivery).expect("every record has a result") {
                Ok(position) => {
                    self.counts.acknowledged += 1;
                    let is_at = |at: &u64| [*at, RecordPosition::NO_OFFSET].contains(&position.offset);
                    let was_there = partition.lost.iter().any(|(other, at)| *other == value && is_at(at));
                    assert!(
                        was_there || found.iter().any(is_at),
                        "{value} is at {found:?}, not at {}",
                        position.offset
                    );
                    acknowledged[sent.partition].extend(found);
                }
                Err(error) => {
                    let is_uncertain = error.side_effects() == SideEffects::Possible;
                    assert!(is_uncertain || found.is_empty(), "{value} was written, but has no side effects: {error}");
                    if is_uncertain {
                        self.counts.doubtful += 1;
                        self.counts.doubtful_but_there += found.len() as u64;
                    } else {
                        self.counts.certainly_failed += 1;
                    }
                    let had_time = self.config.delivery_timeout >= LONG_TIMEOUT && !is_held_up[sent.partition];
                    assert!(
                        !had_time || !matches!(error, ProducerError::Expired { .. }),
                        "{value} expired without a reason: {error}"
                    );
                    let code = error.cause().and_then(Error::problem).map(|problem| problem.code.as_str());
                    is_held_up[sent.partition] |=
                        is_uncertain && !matches!(code, Some("record-rejected" | "record-too-large"));
                }
            }
        }
        for (offsets, partition) in acknowledged.iter().zip(&self.partitions) {
            assert!(offsets.is_sorted(), "acknowledged records are in another order");
            // A late copy with an old producer id can be written after the batches of the next id.
            assert!(self.is_an_id_used_up || partition.log.is_sorted(), "{:?}", partition.log);
        }
        let metrics = self.accumulator.metrics();
        assert_eq!(metrics.acknowledged_records + metrics.failed_records, metrics.records);
        assert_eq!((metrics.buffered_bytes, metrics.requests_in_flight), (0, 0));
        self.counts.ids += self.next_id - 1;
    }
}
