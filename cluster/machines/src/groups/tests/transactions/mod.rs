//! Tests transactional offset commits on a coordinator whose log consists of real record batches.

mod scenarios;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use tidegate_model::log_state::LogStates;
use tidegate_model::marker::Marker;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::security::principal::Principal;
use tidegate_types::{
    GroupId, LeaderEpoch, Limits, Offset, Outcome, PartitionIndex, ProducerEpoch, StoredBatch, Timestamp, TopicName,
    TopicPartition,
};
use tokio::time::Instant;

use super::{id, image, member, subscription};
use crate::coordinator::{StateMachine as _, batches};
use crate::groups::all_groups::{CallBatch, GroupCoordinator};
use crate::groups::{GroupCall, GroupReply, MemberState, OffsetCommit, Position, Progress, TransactionalOffsets};

/// One coordinator, and the topic `orders` with two partitions.
struct Host {
    coordinator: GroupCoordinator,
    image: Arc<MetadataImage>,
    log: Vec<StoredBatch>,
    wall: Timestamp,
}

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

fn orders() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn offset(number: u64) -> Offset {
    Offset::new(number).unwrap()
}

fn commit(partition: u32, expected: Option<u64>, next: u64) -> OffsetCommit {
    OffsetCommit {
        partition: TopicPartition { topic: orders(), partition: PartitionIndex::new(partition) },
        next_offset: offset(next),
        leader_epoch: None,
        metadata: String::new(),
        expected: expected.map(offset),
    }
}

fn plain(commit: OffsetCommit) -> GroupCall {
    GroupCall::Commit { group: group(), member: None, commits: vec![(id(), commit)], caller: None }
}

/// A step of a transaction; with a state, of member 0.
fn write(producer: ProducerEpoch, number: u32, state: Option<&MemberState>, commit: OffsetCommit) -> GroupCall {
    let offsets = TransactionalOffsets {
        member: state.map(|state| (member(0), state.presented)),
        is_cumulative: false,
        commits: vec![(id(), commit)],
        logs: LogStates::default(),
        caller: Principal::user("a"),
    };
    GroupCall::WriteOffsets { group: group(), producer, number, offsets }
}

fn marker(producer: ProducerEpoch, outcome: Outcome) -> Marker {
    Marker { producer, first_offset: None, outcome, coordinator_epoch: LeaderEpoch::ZERO }
}

impl Host {
    fn new() -> Self {
        let wall = Timestamp::from_millis(1);
        let mut host = Self { coordinator: GroupCoordinator::default(), image: image(2), log: Vec::new(), wall };
        host.replay(false);
        host
    }

    fn log_end(&self) -> Offset {
        self.log.last().map_or(Offset::ZERO, |stored| stored.header.last_offset().next())
    }

    fn in_batch<T>(&mut self, act: impl FnOnce(&mut GroupCoordinator, &mut CallBatch) -> T) -> T {
        self.wall = self.wall.after(Duration::from_millis(1));
        let mut batch = CallBatch::new(Instant::now(), self.wall);
        let result = act(&mut self.coordinator, &mut batch);

        let first = self.log_end();
        for encoded in batches::encode::<GroupCoordinator>(&batch, &Limits::default()).unwrap() {
            let bytes = encoded.sequence(self.log_end(), LeaderEpoch::ZERO).unwrap().parts().concat();
            self.log.push(StoredBatch::parse(&bytes.into()).unwrap());
        }
        self.coordinator.note_written(&batch.records, first);
        result
    }

    /// Returns "ok", or the code of the error.
    fn call(&mut self, call: GroupCall) -> &'static str {
        self.in_batch(|groups, batch| groups.decide(batch, call)).map_or_else(|error| error.code().as_str(), |_| "ok")
    }

    fn end(&mut self, producer: ProducerEpoch, outcome: Outcome) -> bool {
        self.in_batch(|groups, batch| groups.end_transaction(batch, marker(producer, outcome)))
    }

    fn join(&mut self, index: usize) -> MemberState {
        self.in_batch(|groups, batch| groups.join(batch, (&group(), &member(index)), None, &subscription(0), &[]))
            .unwrap()
    }

    /// A member acknowledges an offset in partition 0.
    fn poll(&mut self, index: usize, state: &MemberState, next: u64) -> MemberState {
        let at =
            Position { topic: id(), partition: PartitionIndex::new(0), next_offset: offset(next), leader_epoch: None };
        let progress = Progress { presented: state.presented, acknowledged: vec![at], logs: LogStates::default() };
        let call = GroupCall::Call { group: group(), member: member(index), progress, wait: Duration::ZERO };
        match self.in_batch(|groups, batch| groups.decide(batch, call)) {
            Ok(GroupReply::Member(state)) => *state,
            other => panic!("{other:?}"),
        }
    }

    fn set_image(&mut self, image: Arc<MetadataImage>) {
        self.image = Arc::clone(&image);
        self.in_batch(|groups, batch| groups.refresh(image, batch));
    }

    /// The committed offsets, by partition.
    fn offsets(&self) -> Vec<u64> {
        let offsets = self.coordinator.describe(&group()).into_iter().flat_map(|group| group.offsets);
        offsets.map(|(_, offset)| offset.next_offset.get()).collect()
    }

    /// A new coordinator reads the log, and must get the same state. If the log `is_cleaned`, it has no aborted batches
    /// and no markers below the last stable offset.
    fn replay(&mut self, is_cleaned: bool) {
        let producers = self.log.iter().map(|it| (it.header.producer_id, it.header.producer_epoch));
        let epochs: HashMap<_, _> = producers.collect();
        let mut next = GroupCoordinator::default();
        next.note_producers(epochs.into_iter().map(|(id, epoch)| ProducerEpoch { id, epoch }).collect());

        let mut is_stable = is_cleaned;
        for (place, stored) in self.log.iter().enumerate() {
            let mut own = self.log[place..].iter().filter(|it| it.header.producer_id == stored.header.producer_id);
            let outcome = own.find_map(StoredBatch::outcome);
            is_stable &= !stored.header.is_transactional() || outcome.is_some();
            if !(is_stable && (stored.header.is_control() || outcome == Some(Outcome::Abort))) {
                batches::replay(&mut next, stored, is_stable).unwrap();
            }
        }

        let before = std::mem::replace(&mut self.coordinator, next);
        let image = Arc::clone(&self.image);
        self.in_batch(|groups, batch| groups.begin(image, batch));
        assert_eq!(self.coordinator.groups, before.groups);
        assert_eq!(self.coordinator.memory, before.memory);
        assert_eq!(self.coordinator.producers.open, before.producers.open);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Calls arrive in any order, late and twice. The log gives the same state, and no producer's epoch goes back.
    #[test]
    fn the_log_has_the_whole_state(acts in prop::collection::vec((0..13_u8, 1..3_i64, 0..3_i16, 0..3_u32), 1..40)) {
        let mut host = Host::new();
        for (next, (act, id, epoch, number)) in (1..).zip(acts) {
            let producer = ProducerEpoch { id, epoch };
            match act {
                0..4 => _ = host.call(write(producer, number, None, commit(u32::from(act % 2), None, next))),
                4 | 5 => _ = host.end(producer, Outcome::Commit),
                6 => _ = host.end(producer, Outcome::Abort),
                7 => _ = host.call(plain(commit(number % 2, None, next))),
                8 => _ = host.call(GroupCall::Delete { group: group() }),
                9 => _ = host.join(0),
                10 | 11 => _ = host.in_batch(|groups, batch| groups.leave(batch, &group(), &member(0))),
                _ => host.replay(number > 0),
            }
        }
        host.replay(false);
        host.replay(true);

        for id in 1..3 {
            let own = host.log.iter().filter(|it| it.header.producer_id == id);
            prop_assert!(own.is_sorted_by_key(|it| it.header.producer_epoch));
        }
        prop_assert!(!host.coordinator.producers.open.is_empty() || host.offsets().len() != 1);
    }
}
