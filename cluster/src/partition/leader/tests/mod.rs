//! Tests the leader logic against an in-memory log, without tasks or threads.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use tidegate_storage::io::Faulty;
use tidegate_storage::{ReadMode, ReadResult, Store};
use tidegate_types::batch::StoredBatches;
use tidegate_types::producer_id::{FIRST_ASSIGNED_EPOCH, IDEMPOTENCY_KEY_IDS, NAMED_IDS};
use tidegate_types::topic_config::TimestampType;
use tidegate_types::{
    BatchBuilder, BatchHeader, Codec, Encoding, ErrorCode, Limits, Moment, NodeId, Outcome, PartitionIndex,
    ProducerEpoch, ProducerSequence, RecordSet, RecordSetBuilder, TopicId, TopicName, TopicPartition, limits,
};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::*;
use crate::partition::Counts;
use crate::stored::append::AppendResult;
use crate::stored::append::Conditions;

mod scripts;

const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);

struct Fixture {
    leader: Leader,
    log: PartitionLog,
    config: TopicConfig,
    bound_epochs: BoundEpochs,
    instant: Instant,
}

/// The first and last offset of an append, or the code of its error.
type Answer = Result<(u64, u64), ErrorCode>;

impl Fixture {
    fn new(config: TopicConfig) -> Self {
        let store = Store::open(Arc::new(Faulty::new()), Path::new("/data"), NodeId::new(1), Uuid::nil()).unwrap();
        let id = TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) };
        let (log, _) = store.open_log(&id, TopicId::new(Uuid::nil()), &config, Moment::default()).unwrap();
        let leader = Leader::new(&Assignment::sole_leader(LeaderEpoch::new(3)), config.durability, &log);
        Self { leader, log, config, bound_epochs: BoundEpochs::default(), instant: Instant::now() }
    }

    fn append(&mut self, payload: Payload) -> Pending {
        let bytes = match &payload {
            Payload::Records { set, .. } => set.bytes(),
            Payload::Batches(batches) => batches.iter().map(tidegate_types::RecordBatch::len).sum(),
            Payload::Marker(_) | Payload::Stream(_) => 0,
        };
        let (reply, result) = AppendReply::new(Acks::All, crate::Permits::default());
        self.leader.push(Append::new(payload, bytes, reply));
        Pending(result)
    }

    /// Appends one record of a producer with a name.
    fn numbered(&mut self, producer: i64, sequence: i32) -> Pending {
        self.append(Payload::Records { set: records(1, 10), producer: Some(numbered(producer, sequence)) })
    }

    fn look_up(&mut self, producer: i64, sequence: i32) -> oneshot::Receiver<AppendResult> {
        let (reply, result) = AppendReply::new(Acks::All, crate::Permits::default());
        self.leader.push(Append::lookup(vec![(numbered(producer, sequence), 1)], reply));
        result
    }

    fn next_write(&mut self) -> WriteBatch {
        let context = LeaderContext {
            key_index: None,
            is_delayed: false,
            config: &std::sync::Arc::new(self.config.clone()),
            bound_epochs: &self.bound_epochs,
            partition_count: 2,
            deleted_end: Offset::ZERO,
            is_writable: true,
            now: NOW,
            clock: &tidegate_types::time::ManualClock::at(NOW),
            instant: self.instant,
            assigned_at: self.instant,
        };
        self.leader.next_write(&self.log, context)
    }

    fn sync(&mut self) {
        self.log.sync().unwrap();
        self.leader.advance(&self.log);
        self.leader.release();
    }

    /// Writes until the queue is empty.
    fn write(&mut self) {
        loop {
            let mut write = self.next_write();
            if write.is_empty() {
                return;
            }
            write.run(&mut self.log, &Counts::new()).unwrap();
            self.sync();
        }
    }

    /// Lets time pass until the first buffered append is due, and writes what follows from that.
    fn wait(&mut self) {
        self.instant = self.leader.next_due().unwrap();
        self.write();
    }

    /// The headers of all batches in the log.
    fn headers(&self) -> Vec<BatchHeader> {
        let read = self.log.reader().read(Offset::ZERO, self.log.log_end(), 1 << 30, ReadMode::Blocking);
        let Ok(ReadResult::Batches { bytes, .. }) = read else { panic!("{read:?}") };
        StoredBatches::new(bytes).map(|batch| batch.unwrap().header).collect()
    }
}

struct Pending(oneshot::Receiver<AppendResult>);

impl Pending {
    /// `None` while the append is buffered.
    fn answer(&mut self) -> Option<Answer> {
        let result = self.0.try_recv().ok()?;
        Some(result.map_err(|error| error.code()).map(|receipt| {
            let receipt = receipt.unwrap();
            (receipt.base_offset.get(), receipt.last_offset.get())
        }))
    }
}

fn numbered(producer: i64, sequence: i32) -> ProducerSequence {
    ProducerSequence { id: NAMED_IDS | producer, epoch: 0, sequence }
}

fn records(count: usize, value_bytes: usize) -> RecordSet {
    let limits = Limits::default();
    let mut builder = RecordSetBuilder::with_capacity(&limits, count, 0);
    for _ in 0..count {
        builder
            .push(Timestamp::from_millis(1), Encoding::Bytes, None, Some(&vec![7; value_bytes]), [].into_iter())
            .unwrap();
    }
    builder.finish()
}

fn at(offset: u64) -> Option<Answer> {
    Some(Ok((offset, offset)))
}

/// The topic has two partitions. A gateway that knows one gets the receipt of an earlier copy, and writes nothing new.
#[test]
fn appends_from_before_added_partitions_are_refused() {
    let mut fixture = Fixture::new(TopicConfig::default());
    for (known, answer) in [(1, Some(Err(ErrorCode::LeaderUnavailable))), (2, at(0)), (1, at(0))] {
        let payload = Payload::Records { set: records(1, 10), producer: Some(numbered(1, 0)) };
        let (reply, result) = AppendReply::new(Acks::All, crate::Permits::default());
        fixture.leader.push(Append { known_partitions: Some(known), ..Append::new(payload, 100, reply) });
        fixture.write();
        assert_eq!(Pending(result).answer(), answer);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// However appends are put together, each gets its own offsets, in order and without a gap, and no batch exceeds
    /// its limit.
    #[test]
    fn offsets_are_consecutive(sizes in proptest::collection::vec((1_usize..20, 0_usize..60_000), 1..60)) {
        let mut fixture = Fixture::new(TopicConfig::default());
        let payload =
            |(count, bytes): &(usize, usize)| Payload::Records { set: records(*count, *bytes), producer: None };
        let pending: Vec<_> = sizes.iter().map(|size| fixture.append(payload(size))).collect();
        fixture.write();
        let mut next = 0;
        for (mut pending, (count, _)) in pending.into_iter().zip(&sizes) {
            prop_assert_eq!(pending.answer(), Some(Ok((next, next + *count as u64 - 1))));
            next += *count as u64;
        }
        for header in fixture.headers() {
            prop_assert!(header.total_bytes() <= limits::COALESCE_BYTES_MAX || header.record_count <= 20);
        }
    }
}

/// Small appends share a batch, which has the topic's codec and time. Their offsets stay as they were assigned.
#[test]
fn small_appends_share_a_batch() {
    let config = TopicConfig {
        compression: Some(Codec::Zstd),
        timestamp_type: TimestampType::LogAppendTime,
        ..TopicConfig::default()
    };
    let mut fixture = Fixture::new(config);
    let mut pending: Vec<_> =
        (0..64).map(|_| fixture.append(Payload::Records { set: records(2, 1_000), producer: None })).collect();
    fixture.write();
    assert_eq!(pending[63].0.try_recv().unwrap().unwrap().unwrap().append_time, Some(NOW));
    assert_eq!(pending[62].answer(), Some(Ok((124, 125))));
    let headers = fixture.headers();
    assert_eq!((headers.len(), headers[0].record_count, headers[0].leader_epoch), (1, 128, 3));
    assert_eq!(
        (headers[0].codec(), headers[0].is_append_time(), headers[0].max_timestamp),
        (Codec::Zstd, true, NOW.millis())
    );
    assert!(headers[0].total_bytes() < 5_000);
}

/// An append that arrives early is written right behind the one that it has waited for. A retry in the same write is
/// written once.
#[test]
fn buffered_appends_follow_the_missing_one() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let mut early = [fixture.numbered(1, 3), fixture.numbered(1, 1)];
    let mut other = fixture.numbered(2, 0);
    fixture.write();
    assert_eq!((early[0].answer(), early[1].answer(), other.answer()), (None, None, at(0)));
    let mut next = [fixture.numbered(1, 2), fixture.numbered(1, 0), fixture.numbered(1, 0)];
    fixture.write();
    assert_eq!(next.each_mut().map(Pending::answer), [at(3), at(1), at(1)]);
    assert_eq!(early.each_mut().map(Pending::answer), [at(4), at(2)]);
}

/// At most four appends per producer are buffered; beyond that, the highest sequence is rejected. After a second, the
/// gap becomes an error, unless the producer is unknown, in which case its lowest sequence is accepted.
#[test]
fn no_append_is_buffered_forever() {
    let gap = Some(Err(ErrorCode::SequenceGap));
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.numbered(1, 0);
    let mut early = [2, 3, 4, 6, 5].map(|sequence| fixture.numbered(1, sequence));
    fixture.write();
    assert_eq!(early.each_mut().map(Pending::answer), [None, None, None, gap, None]);
    fixture.wait();
    assert_eq!(early.each_mut().map(Pending::answer), [gap, gap, gap, None, gap]);

    let mut unknown = [8, 6, 5].map(|sequence| {
        let pending = fixture.numbered(2, sequence);
        fixture.write();
        fixture.instant += Duration::from_millis(250);
        pending
    });
    fixture.wait();
    assert_eq!(unknown.each_mut().map(Pending::answer), [gap, at(2), at(1)]);

    let mut fenced = fixture.numbered(2, 9);
    fixture.write();
    fixture.bound_epochs.insert(NAMED_IDS | 2, FIRST_ASSIGNED_EPOCH | 2);
    fixture.wait();
    assert_eq!(fenced.answer(), Some(Err(ErrorCode::ProducerFenced)), "the name was bound to a later epoch meanwhile");
}

/// A retry replaces the copy that is buffered, and takes no other append's place.
#[test]
fn a_retry_replaces_the_buffered_copy() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let mut buffered = [5, 6, 7, 8].map(|sequence| fixture.numbered(1, sequence));
    let mut retry = fixture.numbered(1, 6);
    fixture.write();
    assert_eq!(buffered.each_mut().map(Pending::answer), [None, Some(Err(ErrorCode::WriteTimeout)), None, None]);
    let mut more = [4, 9].map(|sequence| fixture.numbered(1, sequence));
    fixture.write();
    let gap = Some(Err(ErrorCode::SequenceGap));
    assert_eq!((buffered[3].answer(), more[1].answer()), (gap, gap));
    fixture.wait();
    assert_eq!(
        [more[0].answer(), buffered[0].answer(), retry.answer(), buffered[2].answer()],
        [at(0), at(1), at(2), at(3)]
    );
}

/// A lookup writes nothing and never waits for missing records. It does wait for a buffered copy of its request.
#[test]
fn lookups_wait_for_buffered_copies() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let mut buffered = fixture.numbered(1, 1);
    let mut found = fixture.look_up(1, 1);
    let mut unknown = [fixture.look_up(1, 0), fixture.look_up(1, 2)];
    fixture.write();
    assert!(unknown.iter_mut().all(|result| matches!(result.try_recv(), Ok(Ok(None)))));
    assert!(found.try_recv().is_err() && buffered.answer().is_none());
    fixture.numbered(1, 0);
    fixture.write();
    assert_eq!((buffered.answer(), found.try_recv().unwrap().unwrap().unwrap().base_offset.get()), (at(1), 1));
    assert_eq!(fixture.log.log_end().get(), 2);
}

/// Makes a replica the only in-sync replica in a new epoch, while an earlier leader can still be elected.
fn unconfirmed() -> Assignment {
    Assignment {
        followers: vec![NodeId::new(2)],
        in_sync_min: 2,
        is_unconfirmed: true,
        is_under_min_isr: true,
        ..Assignment::sole_leader(LeaderEpoch::new(4))
    }
}

/// The missing sequences may be in the log of the earlier leader.
#[test]
fn an_unconfirmed_leader_reports_no_sequence_gap() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let [_, mut buffered] = [0, 2].map(|sequence| fixture.numbered(1, sequence));
    fixture.write();
    fixture.leader.assign(&unconfirmed());
    let mut new = fixture.numbered(1, 3);
    fixture.write();
    let new = new.answer();

    fixture.wait();
    assert_eq!([buffered.answer(), new], [Some(Err(ErrorCode::NotEnoughReplicas)); 2]);
}

/// The request may be in the log of the earlier leader.
#[test]
fn an_unconfirmed_leader_denies_no_lookup() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.leader.assign(&unconfirmed());

    let mut lookups = [0, 2].map(|sequence| fixture.look_up(1, sequence));
    fixture.write();
    for result in lookups.each_mut().map(|lookup| lookup.try_recv()) {
        assert!(matches!(result, Ok(Err(Error::LeaderUnavailable))), "{result:?}");
    }
}

/// Records under an id whose name was unbound while they waited are refused.
#[test]
fn ids_end_with_their_binding() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.bound_epochs.insert(5, FIRST_ASSIGNED_EPOCH);
    let mut pending = [5, 6].map(|id| {
        let producer = Some(ProducerSequence { id, epoch: 0, sequence: 0 });
        fixture.append(Payload::Records { set: records(1, 10), producer })
    });
    fixture.write();
    assert_eq!(pending.each_mut().map(Pending::answer), [at(0), Some(Err(ErrorCode::LeaderUnavailable))]);
}

/// If a crash has left only the first batches of a request, a retry writes the others. Its receipt covers the whole
/// request.
#[test]
fn a_retry_completes_a_torn_request() {
    let batch = |id: i64| {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&records(2, 10));
        builder.finish_for(ProducerSequence { id: IDEMPOTENCY_KEY_IDS | id, epoch: 0, sequence: 7 })
    };
    let request = |ids: &[i64]| Payload::Batches(ids.iter().map(|id| batch(*id)).collect());
    let mut fixture = Fixture::new(TopicConfig::default());
    let mut pending = [&[1, 2][..], &[1, 2, 3], &[1, 2, 3]].map(|ids| fixture.append(request(ids)));
    fixture.write();
    assert_eq!(pending.each_mut().map(Pending::answer), [Some(Ok((0, 3))), Some(Ok((0, 5))), Some(Ok((0, 5)))]);
    assert_eq!(fixture.log.log_end().get(), 6);
    // Other records follow the first batches, so the offsets of the request are not consecutive.
    let mut pending = [&[4][..], &[5], &[4, 6], &[4, 6]].map(|ids| fixture.append(request(ids)));
    fixture.write();
    let origins = pending.each_mut().map(|pending| pending.0.try_recv().unwrap().unwrap().unwrap().origin);
    assert_eq!(
        origins,
        [DuplicateStatus::Written, DuplicateStatus::Written, DuplicateStatus::Forgotten, DuplicateStatus::Forgotten]
    );
}

/// A client that retries a copy takes the mismatch as proof that its first attempt was written.
#[test]
fn an_offset_mismatch_waits_for_the_high_watermark() {
    let mut source = Fixture::new(TopicConfig::default());
    let _written = source.numbered(1, 0);
    source.write();
    let read = source.log.reader().read(Offset::ZERO, Offset::MAX, 1, ReadMode::Blocking);
    let Ok(ReadResult::Batches { bytes, .. }) = read else { panic!("{read:?}") };
    let stored = StoredBatches::new(bytes).next().unwrap().unwrap();
    let copy = || Payload::Batches(vec![RecordBatch::from_peer(&stored, true).unwrap()]);

    let mut fixture = Fixture::new(TopicConfig::default());
    let mut attempts = [fixture.append(copy()), fixture.append(copy())];
    fixture.next_write().run(&mut fixture.log, &Counts::new()).unwrap();
    assert!(fixture.next_write().is_empty());
    assert_eq!(attempts.each_mut().map(Pending::answer), [None, None]);

    fixture.sync();
    assert_eq!(attempts.each_mut().map(Pending::answer), [at(0), Some(Err(ErrorCode::OffsetMismatch))]);
}

/// A client renumbers a batch after a sequence gap. If a failover removed the record that caused the gap, a delayed
/// attempt could be written as well.
#[test]
fn a_sequence_gap_waits_for_the_high_watermark() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let _first = fixture.numbered(1, 0);
    let mut late = fixture.numbered(1, 2);
    fixture.next_write().run(&mut fixture.log, &Counts::new()).unwrap();

    fixture.instant = fixture.leader.next_due().unwrap();
    assert!(fixture.next_write().is_empty());
    assert_eq!(late.answer(), None);

    fixture.sync();
    assert_eq!(late.answer(), Some(Err(ErrorCode::SequenceGap)));
}

/// The high watermark cannot advance while too few replicas are in sync, so a rejection would wait until it times out.
#[test]
fn a_sequence_gap_does_not_wait_for_missing_replicas() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let _first = fixture.numbered(1, 0);
    let mut late = fixture.numbered(1, 2);
    fixture.next_write().run(&mut fixture.log, &Counts::new()).unwrap();

    let sole_leader = Assignment::sole_leader(LeaderEpoch::new(3));
    fixture.leader.assign(&Assignment { followers: vec![NodeId::new(2)], in_sync_min: 2, ..sole_leader });
    fixture.wait();
    assert_eq!(late.answer(), Some(Err(ErrorCode::NotEnoughReplicas)));
}

/// The controller starts a new epoch with the same leader when it discards a damaged follower. It then ignores a
/// resignation from the old epoch.
#[test]
fn a_leader_that_has_lost_records_resigns_in_a_later_epoch_too() {
    let resigned = |epoch| RoleChange::Following { leader: None, epoch: LeaderEpoch::new(epoch) };
    let leading = |epoch| Assignment {
        followers: vec![NodeId::new(2)],
        is_unconfirmed: true,
        ..Assignment::sole_leader(LeaderEpoch::new(epoch))
    };
    let mut fixture = Fixture::new(TopicConfig::default());
    let _written = fixture.numbered(1, 0);
    fixture.write();
    let mut leader = fixture.leader;
    leader.assign(&leading(3));
    leader.log_repaired(&Fixture::new(TopicConfig::default()).log);

    leader.assign(&leading(4));
    assert_eq!(leader.offsets().role, resigned(4));

    // The node is fenced, and elected again when it returns.
    leader.assign(&Assignment { role: resigned(4), ..leading(4) });
    leader.assign(&leading(5));
    assert_eq!(leader.offsets().role, resigned(5));

    leader.assign(&Assignment { role: resigned(5), is_trusted: false, ..leading(5) });
    leader.assign(&leading(6));
    assert_eq!(leader.offsets().role, leading(6).role);
}

/// A replica whose repair has removed records resigns if it is elected, unless it has copied them again or the
/// controller no longer relies on them.
#[test]
fn a_replica_that_has_lost_records_resigns_if_elected() {
    let other = NodeId::new(2);
    let assigned = |role| Assignment { is_unconfirmed: true, ..Assignment::all_in_sync(role, &[other]) };
    let leading = |epoch| assigned(RoleChange::Leading { epoch: LeaderEpoch::new(epoch) });
    let following = |epoch| assigned(RoleChange::Following { leader: Some(other), epoch: LeaderEpoch::new(epoch) });
    let leaderless = |epoch| assigned(RoleChange::Following { leader: None, epoch: LeaderEpoch::new(epoch) });
    let confirmed = |epoch| Assignment { is_unconfirmed: false, ..following(epoch) };
    let untrusted = |assignment| Assignment { is_trusted: false, ..assignment };
    let unclean = |epoch| Assignment { unclean_epoch: Some(LeaderEpoch::new(epoch)), ..leading(epoch) };

    let mut failed = Vec::new();
    for (case, at_repair, assignments, has_copied, leads) in [
        ("elected at once", following(4), vec![], false, false),
        ("has copied the records", following(4), vec![], true, true),
        ("confirmed before the repair", following(4), vec![confirmed(4)], false, false),
        ("a later leader has not confirmed it", following(4), vec![following(5)], false, false),
        ("a later leader has confirmed it", following(4), vec![confirmed(5)], false, true),
        ("replaced before it could resign", following(4), vec![leading(5), following(6)], false, false),
        ("a leader whose resignation was lost", leading(4), vec![following(5)], false, false),
        ("a leader that has resigned", leading(4), vec![untrusted(leaderless(4))], false, true),
        ("its leader has an earlier report", following(4), vec![untrusted(following(4))], false, false),
        ("the controller has an earlier report", leaderless(4), vec![untrusted(leaderless(4))], false, false),
        ("an unclean election before the repair", unclean(4), vec![unclean(4)], false, false),
        ("an unclean election after the repair", leaderless(4), vec![unclean(5)], false, true),
        ("out of sync under a later leader", following(4), vec![untrusted(following(5))], false, true),
        ("out of sync without a leader", following(4), vec![untrusted(leaderless(4))], false, true),
    ] {
        let mut fixture = Fixture::new(TopicConfig { durability: Durability::Replicated, ..TopicConfig::default() });
        fixture.numbered(1, 0);
        fixture.write();
        let mut leader = fixture.leader;
        leader.assign(&at_repair);
        leader.log_repaired(&Fixture::new(TopicConfig::default()).log);

        if has_copied {
            leader.advance(&fixture.log);
        }
        assignments.iter().for_each(|assignment| leader.assign(assignment));
        leader.assign(&leading(7));
        if (leader.offsets().role == leading(7).role) != leads {
            failed.push(case);
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}
