//! Tests random histories of a group: members join, poll, lose responses, retry, leave and time out, while topics gain
//! partitions.

mod kafka;
mod owners;
mod scenarios;
mod time_limits;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use tidegate_model::error::MemberError;
use tidegate_model::metadata::image::{MetadataImage, PartitionState, Topic};
use tidegate_types::test_volume;
use tidegate_types::{
    Assignor, GroupId, LeaderEpoch, MemberId, NodeId, Offset, PartitionIndex, Timestamp, TopicConfig, TopicId,
    TopicName,
};
use tokio::time::Instant;
use uuid::Uuid;

use super::all_groups::{CallBatch, GroupCoordinator};
use super::log_record::{GroupRecord, LogEntry, decode, encode};
use super::member_state::{MemberState, Position};
use super::membership::MemberEpoch;
use super::state::GroupSubscription;

const MEMBERS: usize = 5;

#[derive(Debug, Clone, Copy)]
enum Act {
    /// The member joins, or starts again without a cursor.
    Join {
        member: usize,
        is_lost: bool,
    },
    /// The member calls with its cursor, and acknowledges one more record in each partition.
    Call {
        member: usize,
        is_lost: bool,
    },
    /// A duplicate of one of the member's earlier requests arrives late. Nobody reads the response.
    Late {
        member: usize,
        /// How many requests the client has sent since.
        age: usize,
    },
    Leave {
        member: usize,
        /// Its partitions are kept for it.
        is_away: bool,
    },
    /// All members that do not call for this long are removed.
    Pass {
        seconds: u64,
    },
    Grow,
    /// The coordinator fails, and another one reads the log.
    Fail,
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let member = 0..MEMBERS;
    let act = prop_oneof![
        2 => (member.clone(), prop::bool::weighted(0.2)).prop_map(|(member, is_lost)| Act::Join { member, is_lost }),
        12 => (member.clone(), prop::bool::weighted(0.2)).prop_map(|(member, is_lost)| Act::Call { member, is_lost }),
        2 => (member.clone(), 0..6_usize).prop_map(|(member, age)| Act::Late { member, age }),
        1 => (member, any::<bool>()).prop_map(|(member, is_away)| Act::Leave { member, is_away }),
        1 => (1..50_u64).prop_map(|seconds| Act::Pass { seconds }),
        1 => Just(Act::Grow),
        1 => Just(Act::Fail),
    ];
    prop::collection::vec(act, 1..80)
}

/// What a client has received.
#[derive(Debug, Clone, Default)]
struct Client {
    presented: Option<MemberEpoch>,
    /// The partitions that it reads, with its next offset.
    held: BTreeMap<(TopicId, PartitionIndex), u64>,
    /// The requests so far, also of clients that had the name before.
    sent: Vec<(MemberEpoch, Vec<Position>)>,
}

struct Simulation {
    coordinator: GroupCoordinator,
    group: GroupId,
    clients: Vec<Client>,
    now: Instant,
    partitions: u32,
    log: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    committed: BTreeMap<PartitionIndex, u64>,
}

fn id() -> TopicId {
    TopicId::new(Uuid::from_u128(7))
}

fn image(partitions: u32) -> Arc<MetadataImage> {
    let node = NodeId::new(1);
    let partition = PartitionState {
        partition_epoch: 0,
        eligible: Vec::new(),
        moving: None,
        election: Default::default(),
        replicas: vec![node],
        in_sync: vec![node],
        leader: Some(node),
        leader_epoch: LeaderEpoch::ZERO,
    };
    let name = TopicName::new("orders").unwrap();
    let topic = Topic {
        id: id(),
        name: name.clone(),
        partitions: std::iter::repeat_n(Arc::new(partition), partitions as usize).collect(),
        replication_factor: 1,
        overrides: BTreeMap::new(),
        config: TopicConfig::default(),
        created_at: Timestamp::from_millis(0),
        growth: tidegate_model::metadata::image::Growth::default(),
        history: Arc::default(),
        owner: None,
    };
    Arc::new(MetadataImage { topics: BTreeMap::from([(name, Arc::new(topic))]), ..MetadataImage::default() })
}

/// The last two members are the same instance, so only one of them can be active.
pub(crate) fn subscription(index: usize) -> GroupSubscription {
    GroupSubscription {
        instance_id: (index >= MEMBERS - 2).then(|| "pod".to_owned()),
        rack: None,
        client_id: String::new(),
        client_host: String::new(),
        topics: BTreeSet::from([TopicName::new("orders").unwrap()]),
        topic_regex: None,
        rebalance_timeout_ms: 60_000,
        join_id: None,
        assignor: Assignor::default(),
        session_timeout_ms: 45_000,
        max_poll_interval_ms: 60_000,
        ..GroupSubscription::default()
    }
}

fn member(index: usize) -> MemberId {
    MemberId::new(&format!("m{index}")).unwrap()
}

/// The records of a call batch that contains no transactions.
fn plain(batch: &CallBatch) -> impl Iterator<Item = (&GroupId, &GroupRecord)> {
    batch.records.iter().map(|entry| match entry {
        LogEntry::Plain(group, record) => (group, record),
        other => panic!("{other:?}"),
    })
}

impl Simulation {
    fn new() -> Self {
        let mut simulation = Self {
            coordinator: GroupCoordinator::default(),
            group: GroupId::new("g").unwrap(),
            clients: vec![Client::default(); MEMBERS],
            now: Instant::now(),
            partitions: 6,
            log: Vec::new(),
            committed: BTreeMap::new(),
        };
        let image = image(simulation.partitions);
        simulation.in_batch(|coordinator, batch| coordinator.begin(image, batch));
        simulation
    }

    fn in_batch<T>(&mut self, act: impl FnOnce(&mut GroupCoordinator, &mut CallBatch) -> T) -> T {
        let mut batch = CallBatch::new(self.now, Timestamp::from_millis(1));
        let result = act(&mut self.coordinator, &mut batch);
        self.log.extend(plain(&batch).map(|(group, record)| encode(group, record)));
        result
    }

    /// A new coordinator reads the log. Returns the old one.
    fn replace_coordinator(&mut self) -> GroupCoordinator {
        let before = std::mem::take(&mut self.coordinator);
        for (key, value) in &self.log {
            let (group, record) = decode(key, value.as_deref()).unwrap().unwrap();
            self.coordinator.apply(group, &record, Timestamp::from_millis(1));
        }

        let image = image(self.partitions);
        self.in_batch(|coordinator, batch| coordinator.begin(image, batch));
        before
    }

    /// The client forgets what it has received.
    fn restart(&mut self, index: usize) {
        let sent = std::mem::take(&mut self.clients[index].sent);
        self.clients[index] = Client { sent, ..Client::default() };
    }

    /// The client receives a response.
    fn receive(&mut self, index: usize, response: Result<MemberState, MemberError>) {
        let client = &mut self.clients[index];
        match response {
            Ok(state) => {
                client.presented = Some(state.presented);
                let next = |partition: &super::OwnedPartition| {
                    let key = (partition.id, partition.partition);
                    (
                        key,
                        client
                            .held
                            .get(&key)
                            .copied()
                            .or(partition.committed.map(|at| at.next_offset.get()))
                            .unwrap_or(0),
                    )
                };
                client.held = state.owned.iter().map(next).collect();
            }
            Err(_) => (client.presented, client.held) = (None, BTreeMap::new()),
        }
    }

    fn call(
        &mut self,
        index: usize,
        presented: MemberEpoch,
        positions: &[Position],
    ) -> Result<MemberState, MemberError> {
        let group = self.group.clone();
        let member = member(index);
        self.in_batch(|coordinator, batch| {
            coordinator.call(
                batch,
                (&group, &member),
                presented,
                (positions, &|_, _, at| at.next_offset),
                Duration::ZERO,
            )
        })
    }

    fn act(&mut self, act: Act) {
        match act {
            Act::Join { member: index, is_lost } => {
                let group = self.group.clone();
                self.restart(index);
                let response = self.in_batch(|coordinator, batch| {
                    coordinator.join(batch, (&group, &member(index)), None, &subscription(index), &[])
                });
                if !is_lost {
                    self.receive(index, response);
                }
            }
            Act::Call { member: index, is_lost } => {
                let client = &mut self.clients[index];
                let Some(presented) = client.presented else { return };
                let position = |((topic, partition), next): (&(TopicId, PartitionIndex), &mut u64)| {
                    *next += 1;
                    Position {
                        topic: *topic,
                        partition: *partition,
                        next_offset: Offset::new(*next).unwrap(),
                        leader_epoch: None,
                    }
                };
                let positions: Vec<_> = client.held.iter_mut().map(position).collect();
                client.sent.push((presented, positions.clone()));
                let response = self.call(index, presented, &positions);
                assert!(!matches!(response, Err(MemberError::Fenced { .. })), "its name is unique: {response:?}");
                if !is_lost {
                    self.receive(index, response);
                }
            }
            Act::Late { member: index, age } => {
                let Some((presented, positions)) = self.clients[index].sent.iter().rev().nth(age).cloned() else {
                    return;
                };
                let group = self.coordinator.groups.get(&self.group);
                let owned = group.and_then(|group| group.ownerships.get(&member(index))).cloned();
                let is_current = owned.as_ref().is_some_and(|owned| owned.accepts(presented.epoch));
                assert_eq!(self.call(index, presented, &positions).is_ok(), is_current, "{presented:?} {owned:?}");
            }
            Act::Leave { member: index, is_away } => {
                let group = self.group.clone();
                let member = member(index);
                self.restart(index);
                self.in_batch(|coordinator, batch| match is_away {
                    true => coordinator.mark_away(batch, &group, &member),
                    false => coordinator.leave(batch, &group, &member),
                });
            }
            Act::Pass { seconds } => {
                let end = self.now + Duration::from_secs(seconds);
                while let Some(check) = self.coordinator.next_check().filter(|check| *check <= end) {
                    self.now = check;
                    self.in_batch(|coordinator, batch| coordinator.expire(batch));
                }
                self.now = end;
            }
            Act::Grow => {
                self.partitions += 1;
                let image = image(self.partitions);
                self.in_batch(|coordinator, batch| coordinator.refresh(image, batch));
            }
            Act::Fail => {
                let before = self.replace_coordinator();
                assert_eq!(before.groups, self.coordinator.groups, "the log gives the same state");
            }
        }
    }

    /// Of the clients that the coordinator still accepts, at most one reads a partition.
    fn check_owners(&self) {
        let Some(group) = self.coordinator.groups.get(&self.group) else { return };
        let mut owners = BTreeMap::new();
        for (index, client) in self.clients.iter().enumerate() {
            let ownership =
                group.ownerships.get(&member(index)).filter(|_| group.subscriptions.contains_key(&member(index)));
            let (Some(presented), Some(ownership)) = (client.presented, ownership) else { continue };
            if !ownership.accepts(presented.epoch) {
                continue;
            }
            for partition in client.held.keys() {
                let other = owners.insert(*partition, index);
                assert_eq!(other, None, "two members read {partition:?}");
            }
        }
    }

    /// Committed offsets never move back, and a group has one in each partition.
    fn check_commits(&mut self) {
        let group = self.coordinator.groups.get(&self.group);
        assert!(group.is_none_or(|group| group.offsets.len() == self.partitions as usize), "{group:?}");
        for ((_, partition), offset) in group.iter().flat_map(|group| &group.offsets) {
            let before = self.committed.insert(*partition, offset.next_offset.get()).unwrap_or(0);
            assert!(offset.next_offset.get() >= before, "{partition} moved back from {before}");
        }
    }

    /// Lets each member call a few times, then checks that all partitions are assigned evenly.
    fn settle(&mut self) {
        for _ in 0..4 {
            for index in 0..MEMBERS {
                self.act(Act::Call { member: index, is_lost: false });
                self.check_owners();
            }
        }
        let Some(group) = self.coordinator.groups.get(&self.group) else { return };
        // Members whose client has lost its cursor keep their partitions until they expire.
        if group.subscriptions.is_empty()
            || (0..MEMBERS).any(|i| group.subscriptions.contains_key(&member(i)) && self.clients[i].presented.is_none())
        {
            return;
        }
        let per_member: Vec<usize> =
            self.clients.iter().filter(|client| client.presented.is_some()).map(|client| client.held.len()).collect();
        assert_eq!(per_member.iter().sum::<usize>(), self.partitions as usize, "{per_member:?}");
        assert!(per_member.iter().max().unwrap() - per_member.iter().min().unwrap() <= 1, "{per_member:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_volume(300, 1_000)))]

    /// A partition has one reader, commits do not move back, the log has the whole state, and the group settles.
    #[test]
    fn groups_keep_their_promises(acts in acts()) {
        let mut simulation = Simulation::new();
        for act in acts {
            simulation.act(act);
            simulation.check_owners();
            simulation.check_commits();
        }
        simulation.settle();
    }
}
