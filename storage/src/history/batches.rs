//! Generates random batches and topic configs for the crash tests.

use std::sync::LazyLock;

use tidegate_types::producer_id::IDEMPOTENCY_KEY_IDS;
use tidegate_types::topic_config::{CleanupPolicy, Durability};
use tidegate_types::{
    BatchBuilder, Codec, Encoding, LeaderEpoch, Limits, ProducerSequence, RecordSetBuilder, SequencedBatch,
    StoredBatch, Timestamp, TopicConfig,
};

use super::model::Appended;
use super::offset;
use crate::io::SplitMix;
use crate::producer_state::{DuplicateCheck, PlannedState};

static LIMITS: LazyLock<Limits> = LazyLock::new(Limits::default);

/// Builds the batches of one append.
pub(super) struct BatchWriter<'p> {
    pub(super) plan: PlannedState<'p>,
    pub(super) is_compacted: bool,
    pub(super) epoch: i32,
    pub(super) now: i64,
    /// The arrival time, on a clock that never jumps.
    pub(super) arrival: i64,
    /// The next offset.
    pub(super) end: u64,
    /// The records that the test expects the log to have after this append, one element per offset.
    pub(super) records: Vec<Appended>,
}

impl BatchWriter<'_> {
    /// Chooses the producer of the next batch: none, an idempotency key, or one of three idempotent producers.
    fn next_producer_sequence(&self) -> Option<ProducerSequence> {
        let mut random = SplitMix(self.end ^ 0x5eed_0000);
        match random.below(4) {
            0 | 1 => None,
            2 => Some(ProducerSequence {
                id: IDEMPOTENCY_KEY_IDS | (random.next() >> 2).cast_signed(),
                epoch: 0,
                sequence: 7,
            }),
            _ => {
                let far =
                    ProducerSequence { id: 1 + i64::try_from(random.below(3)).unwrap(), epoch: 0, sequence: 1 << 20 };
                let DuplicateCheck::Gap { expected } = self.plan.check(far, 1) else {
                    return Some(ProducerSequence { sequence: 0, ..far });
                };
                Some(ProducerSequence { sequence: expected, ..far })
            }
        }
    }

    /// A batch of one to four records. `tag` makes their values unique.
    pub(super) fn batch(&mut self, random: &mut SplitMix, tag: &str) -> SequencedBatch {
        let base = self.end;
        let records = 1 + random.below(4);
        let padding = if random.one_in(10) { 700 } else { 10 + usize::try_from(random.below(90)).unwrap() };
        let producer = self.next_producer_sequence();
        let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
        for n in 0..records {
            let key = (self.is_compacted || random.one_in(2)).then(|| u8::try_from(random.below(6)).unwrap());
            let value = (!random.one_in(5)).then(|| format!("{tag}.{n:0>padding$}"));
            let jump = if random.one_in(40) { 100_000 } else { 0 };
            let timestamp = self.now + jump - i64::try_from(random.below(60)).unwrap();
            let bytes = value.as_ref().map(String::as_bytes);
            let key_bytes = key.map(|key| [key]);
            let key_bytes = key_bytes.as_ref().map(<[u8; 1]>::as_slice);
            set.push(Timestamp::from_millis(timestamp), Encoding::Text, key_bytes, bytes, [].into_iter()).unwrap();
            self.records.push(Appended {
                timestamp,
                key,
                value,
                epoch: self.epoch,
                batch_end: base + records - 1,
                producer: producer.filter(|_| n == 0),
                arrival: self.arrival,
                is_gap: false,
            });
        }
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set.finish());
        let codec = if random.one_in(6) { random.pick(&Codec::ALL) } else { Codec::None };
        let mut batch = builder.finish().recompress(codec, usize::MAX).unwrap();
        if let Some(producer) = producer {
            self.plan.write(producer, u32::try_from(records).unwrap(), offset(base));
            batch = batch.with_producer(producer);
        }
        self.end += records;
        batch.sequence(offset(base), LeaderEpoch::new(self.epoch)).unwrap()
    }

    /// Builds a batch as the leader of a compacted log would send it: it may follow an offset gap, or have no records.
    pub(super) fn compacted_batch(&mut self, random: &mut SplitMix, tag: &str) -> SequencedBatch {
        if random.one_in(3) {
            let gap_end = self.end + random.below(5);
            self.records.extend((self.end..=gap_end).map(|_| Appended::gap(gap_end, None)));
            self.end = gap_end + 1;
        }
        let first = self.records.len();
        let batch = self.batch(random, tag);
        if !random.one_in(4) {
            return batch;
        }
        for record in &mut self.records[first..] {
            *record = Appended::gap(record.batch_end, record.producer);
        }
        let emptied = StoredBatch::parse(&batch.parts().concat().into()).unwrap().emptied();
        SequencedBatch::from_stored(&emptied).unwrap()
    }
}

/// Generates a random topic configuration, with limits so small that even a short crash test reaches them all.
pub(super) fn draw_config(random: &mut SplitMix) -> TopicConfig {
    let (delete, compact) = random.pick(&[(true, false), (false, true), (true, true)]);
    let durability = if random.one_in(2) { Durability::Fsync } else { Durability::Replicated };
    let signed = |n: u64| i64::try_from(n).unwrap();
    TopicConfig {
        cleanup_policy: CleanupPolicy { delete, compact },
        durability,
        segment_bytes: random.pick(&[300, 600, 1_000, 3_000, 20_000]),
        segment_ms: random.pick(&[200, 2_000, 1 << 40]),
        segment_index_bytes: random.pick(&[48, 1 << 20]),
        index_interval_bytes: random.pick(&[0, 100, 4096]),
        retention_ms: (!random.one_in(3)).then(|| signed(random.pick(&[0, 300, 2_000]))),
        retention_bytes: random.one_in(3).then(|| random.pick(&[0, 1_000, 4_000])),
        compaction_lag_ms_min: signed(random.pick(&[0, 0, 200])),
        compaction_lag_ms_max: random.pick(&[500, i64::MAX, i64::MAX, i64::MAX]),
        delete_retention_ms: signed(random.pick(&[0, 200, 1 << 40])),
        dirty_ratio_min: 0.0,
        ..TopicConfig::default()
    }
}
