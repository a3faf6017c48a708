//! Producers and readers of one topic. Checks that acknowledged records are durable, keep their order and bytes and are
//! stored once, that rejected records are not stored, and that readers skip nothing and get no stale end offset.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tidegate_cluster::{
    AppendReceipt, DuplicateStatus, Error, Fetched, Gateway, ProduceOptions, RequestIdentity, StartPosition,
};
use tidegate_types::PartitionIndex;
use tokio::time::sleep;
use tracing::debug;

use crate::client::{self, Failure, Record, decode, live_offsets, new_record, request, retry};
use crate::random::{self, one_in, pick};
use crate::world::world;
use crate::{checks, os};

const RETENTION: Duration = Duration::from_secs(12);

/// How old records leave the topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cleanup {
    Trim,
    Retention,
    Compaction,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Producer {
    /// Never retries, because that could create duplicates.
    Plain,
    IdempotencyKeys,
    Sequences,
}

/// What the clients know about one partition.
#[derive(Default)]
struct Ledger {
    /// The records that were acknowledged or read, by offset.
    log: BTreeMap<u64, Record>,
    /// The values that were sent. A value starts with its index in this list.
    sent: Vec<Sent>,
    /// When the highest acknowledged offset was raised, and the offset after it.
    ends: BTreeMap<Duration, u64>,
    /// The highest offset that a trim has asked for.
    trimmed: u64,
    /// The acknowledged requests with idempotency keys, by the time of their acknowledgement.
    keyed: BTreeMap<Duration, KeyedRequest>,
}

#[derive(Clone)]
struct KeyedRequest {
    identity: RequestIdentity,
    records: Vec<Record>,
    offset: u64,
}

struct Sent {
    value: Bytes,
    at: Duration,
    offset: Option<u64>,
    is_rejected: bool,
}

fn id_of(record: &Record) -> Option<usize> {
    Some(usize::from_be_bytes(*record.value.as_ref()?.first_chunk().expect("a value starts with its id")))
}

impl Ledger {
    fn end_at(&self, time: Duration) -> u64 {
        self.ends.range(..=time).next_back().map_or(0, |(_, end)| *end)
    }
}

struct Partition {
    topic: &'static str,
    index: u32,
    name: String,
    cleanup: Cleanup,
    is_fsync: bool,
    pause_max_ms: u64,
    ledger: RefCell<Ledger>,
}

pub async fn run(cleanup: Cleanup) {
    let retention_ms = RETENTION.as_millis().to_string();
    let (topic, mut config) = match cleanup {
        Cleanup::Trim => ("records", vec![]),
        Cleanup::Retention => ("retention", vec![("retention.ms", &*retention_ms), ("segment.ms", "2000")]),
        Cleanup::Compaction => {
            let config = vec![
                ("cleanup.policy", "compact"),
                ("segment.ms", pick(&["700", "2500"])),
                pick(&[("min.cleanable.dirty.ratio", "0.01"), ("max.compaction.lag.ms", "1000")]),
                ("delete.retention.ms", pick(&["1000", "4000"])),
            ];
            ("compaction", config)
        }
    };

    let is_replicated = world().plan.keeps_unsynced_writes && !one_in(3);
    if is_replicated {
        config.push(("durability", "replicated"));
    }

    let count = pick(&[1, 2, 4]);
    tracing::info!("{topic} has {count} partitions and {config:?}");
    client::create_topic(topic, count, &config).await;

    let pause_max_ms = pick(&[100, 400]) * u64::from(count);
    let new = |index| Partition {
        topic,
        index,
        name: format!("{topic}-{index}"),
        cleanup,
        is_fsync: !is_replicated,
        pause_max_ms,
        ledger: RefCell::default(),
    };
    join_all((0..count).map(|index| new(index).run())).await;
}

impl Partition {
    async fn run(self) {
        // The final state of a compacted topic can be checked only if every write has a known offset.
        let producers = match self.cleanup {
            Cleanup::Compaction => [Producer::IdempotencyKeys; 3],
            _ => [Producer::Plain, Producer::IdempotencyKeys, Producer::Sequences],
        };
        tokio::join!(join_all(producers.map(|producer| self.produce(producer))), self.read(), self.read(), self.trim());

        self.write(RequestIdentity::Key(format!("last-{}", self.index))).await;
        self.verify().await;
    }

    async fn produce(&self, producer: Producer) {
        let mut sequence = 0;
        while world().is_running() {
            let identity = match producer {
                Producer::Plain => RequestIdentity::None,
                Producer::IdempotencyKeys => RequestIdentity::Key(random::number(..).to_string()),
                Producer::Sequences => RequestIdentity::Sequence { producer: self.name.clone(), epoch: 0, sequence },
            };
            sequence += self.write(identity).await;
            if one_in(10) {
                self.repeat_old_request().await;
            }
            sleep(random::millis(..self.pause_max_ms)).await;
        }
    }

    fn draw_record(&self) -> Record {
        let sent = &mut self.ledger.borrow_mut().sent;
        let is_compacted = self.cleanup == Cleanup::Compaction;

        // Keys fall out of use, so that a value whose tombstone was missed is not overwritten later.
        let key = is_compacted.then(|| Bytes::from((sent.len() as u64 / 8 + random::number(..12)).to_string()));
        if is_compacted && one_in(3) {
            return Record { offset: 0, key, value: None };
        }

        let mut value = sent.len().to_be_bytes().to_vec();
        let bytes_max = if one_in(150) { 80_000 } else { 300 };
        value.resize(random::number(8..bytes_max) as usize, random::number(..) as u8);
        let value = Bytes::from(value);
        sent.push(Sent { value: value.clone(), at: os::now(), offset: None, is_rejected: false });
        Record { offset: 0, key, value: Some(value) }
    }

    /// Sends one request, with retries if it has an identity. Returns the number of its records.
    async fn write(&self, identity: RequestIdentity) -> i32 {
        let name = &self.name;
        let records = Vec::from_iter((0..random::number(1..4)).map(|_| self.draw_record()));
        let end_before = self.ledger.borrow().end_at(os::now());
        let send = |gateway| append(gateway, self.topic, self.index, identity.clone(), records.clone());
        let result = if identity.is_none() { request("produce", send).await } else { retry("produce", send).await };

        match result {
            Ok(receipt) => {
                let first = receipt.base_offset.get();
                debug!("{name}: offsets {first} to {} are acknowledged ({:?})", receipt.last_offset, receipt.origin);
                assert_ne!(receipt.origin, DuplicateStatus::Forgotten, "{name} forgot a producer's latest batch");
                assert!(
                    first >= end_before,
                    "{name}: a write got offset {first}, below the acknowledged end {end_before}"
                );
                (first..).zip(&records).for_each(|(offset, record)| self.observe(&Record { offset, ..record.clone() }));

                let mut ledger = self.ledger.borrow_mut();
                let is_kept = self.cleanup != Cleanup::Compaction && first >= ledger.trimmed;
                if self.is_fsync && is_kept && receipt.origin == DuplicateStatus::Written && one_in(60) {
                    checks::check_synced(name, records[0].value.as_ref().unwrap());
                }

                let end = ledger.end_at(os::now()).max(receipt.last_offset.get() + 1);
                ledger.ends.insert(os::now(), end);
                if identity.is_key() {
                    ledger.keyed.insert(os::now(), KeyedRequest { identity, records: records.clone(), offset: first });
                }
            }
            Err(failure) => {
                assert!(failure.is_transient(), "{name}: a write with {identity:?} failed with {failure}");
                for id in records.iter().filter_map(id_of) {
                    debug!("{name}: value {id} failed with {failure}");
                    self.ledger.borrow_mut().sent[id].is_rejected = !failure.may_have_effect();
                }
            }
        }
        records.len() as i32
    }

    /// A retry must be recognised even if its records have been deleted, and the partition has moved since.
    async fn repeat_old_request(&self) {
        let since = os::now().saturating_sub(random::millis(..60_000));
        let old = self.ledger.borrow().keyed.range(since..).next().map(|(_, old)| old.clone());
        let Some(KeyedRequest { identity, records, offset }) = old else { return };

        if let Ok(receipt) =
            request("repeat", |gateway| append(gateway, self.topic, self.index, identity, records)).await
        {
            assert_eq!(receipt.base_offset.get(), offset, "{}: a retry was written again", self.name);
        }
    }

    /// Checks a record that was acknowledged or read against everything seen before.
    fn observe(&self, record: &Record) {
        let name = &self.name;
        let offset = record.offset;
        let mut ledger = self.ledger.borrow_mut();
        let known = ledger.log.entry(offset).or_insert_with(|| record.clone());
        assert!(
            known == record,
            "{name}: offset {offset} had value {:?}, and now has {:?}",
            id_of(known),
            id_of(record)
        );

        let Some(id) = id_of(record) else { return };
        let sent = &mut ledger.sent[id];
        assert!(record.value.as_ref() == Some(&sent.value), "{name}: the bytes at offset {offset} have changed");
        assert_eq!(*sent.offset.get_or_insert(offset), offset, "{name}: value {id} is stored twice");
    }

    async fn read(&self) {
        let name = &self.name;
        let mut next = 0;
        while world().is_running() {
            let start = os::now();
            let max_wait = Duration::from_millis(pick(&[0, 500]));
            match client::fetch(self.topic, self.index, StartPosition::Offset(next), max_wait).await {
                Ok(fetched) => {
                    self.check_fetched(next, &fetched);
                    self.check_freshness(start, &fetched);
                    next = fetched.next_offset.get().saturating_sub(if one_in(20) { random::number(..200) } else { 0 });
                }
                Err(Failure::Error(Error::OffsetOutOfRange { earliest, .. })) if earliest.get() > next => {
                    self.check_log_start(earliest.get());
                    next = earliest.get();
                }
                Err(failure) => {
                    assert!(failure.is_transient(), "{name}: a fetch at offset {next} failed with {failure}")
                }
            }
            sleep(random::millis(..2 * self.pause_max_ms)).await;
        }
    }

    fn check_fetched(&self, from: u64, fetched: &Fetched) {
        let name = &self.name;
        let records = decode(&fetched.batches, from);
        records.iter().for_each(|record| self.observe(record));

        let offsets = Vec::from_iter(records.iter().map(|record| record.offset));
        assert!(offsets.is_sorted_by(|a, b| a < b), "{name}: a fetch returned the offsets {offsets:?}");
        let is_complete = offsets.iter().copied().eq(from..fetched.next_offset.get());
        assert!(is_complete || self.cleanup == Cleanup::Compaction, "{name}: a fetch at {from} returned {offsets:?}");
    }

    /// A replaced leader may serve its old log for a bounded time, but not after a failover with a single fault.
    fn check_freshness(&self, start: Duration, fetched: &Fetched) {
        let allowed_age = Duration::from_secs(if world().plan.is_one_at_a_time { 0 } else { 6 });
        let end = self.ledger.borrow().end_at(start.saturating_sub(allowed_age));
        let reported = fetched.high_watermark.get();
        let name = &self.name;
        assert!(
            !fetched.is_end_known || reported >= end,
            "{name}: a fetch from {start:?} got the stale end {reported}, not {end}"
        );
    }

    /// Checks that only trimmed or expired records were deleted.
    fn check_log_start(&self, start: u64) {
        let ledger = self.ledger.borrow();
        let Some((offset, record)) = ledger.log.range(ledger.trimmed..start.max(ledger.trimmed)).next_back() else {
            return;
        };
        let age = id_of(record).map(|id| os::now() - ledger.sent[id].at);
        let has_expired = self.cleanup == Cleanup::Retention && age > Some(RETENTION - Duration::from_secs(4));
        assert!(has_expired, "{}: offset {offset} was deleted at the age of {age:?}", self.name);
    }

    async fn trim(&self) {
        let trims = self.cleanup == Cleanup::Trim && one_in(2);
        while trims && world().finishing.run_until_cancelled(sleep(random::millis(..10_000))).await.is_some() {
            let before = {
                let mut ledger = self.ledger.borrow_mut();
                ledger.trimmed = random::number(ledger.trimmed..=ledger.end_at(os::now()));
                ledger.trimmed
            };
            let topic = self.topic;
            let index = PartitionIndex::new(self.index);
            debug!("{}: trimming before offset {before}", self.name);
            let trim = |gateway: &'static Gateway| async move {
                Ok(gateway.trim(&*gateway.topic(topic)?, index, before).await?)
            };
            if let Ok(start) = request("trim", trim).await {
                assert!(start.get() >= before, "{}: a trim before {before} left the log start {start}", self.name);
            }
        }
    }

    async fn verify(&self) {
        let name = &self.name;
        let records = client::read_all(self.topic, self.index).await;
        records.iter().for_each(|record| self.observe(record));

        let ledger = self.ledger.borrow();
        let stored_rejection = ledger.sent.iter().position(|sent| sent.is_rejected && sent.offset.is_some());
        assert_eq!(
            stored_rejection, None,
            "{name}: a value is stored although its error said that nothing was written"
        );

        let (expected, found) = if self.cleanup == Cleanup::Compaction {
            (live_offsets(ledger.log.values()), live_offsets(&records))
        } else {
            let start = records.first().map_or(u64::MAX, |record| record.offset);
            self.check_log_start(start);
            (
                ledger.log.range(start..).map(|(offset, _)| *offset).collect(),
                records.iter().map(|it| it.offset).collect(),
            )
        };
        assert_eq!(expected.difference(&found).next(), None, "{name}: a record is lost");
        assert_eq!(found.difference(&expected).next(), None, "{name}: a deleted value has returned");
    }
}

async fn append(
    gateway: &Gateway,
    topic: &str,
    partition: u32,
    identity: RequestIdentity,
    records: Vec<Record>,
) -> Result<AppendReceipt, Failure> {
    let timeout = Duration::from_secs(4);
    let partition = Some(PartitionIndex::new(partition));
    let options = ProduceOptions { identity, partition, timeout: Some(timeout), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(topic)?, options)?;
    for record in &records {
        produce.push(&new_record(record.key.as_deref(), record.value.as_deref()))?;
    }

    let mut response = produce.submit()?.wait(timeout).await?;
    Ok(response.partitions.remove(0).receipt.expect("a write with acks=all has offsets"))
}
