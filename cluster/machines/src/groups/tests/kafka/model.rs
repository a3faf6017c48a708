//! Tests random histories of a group with members of all three protocols, in which the group is repeatedly converted to
//! and from a classic group.

use std::collections::BTreeMap;

use proptest::prelude::*;
use tidegate_model::error::MemberError;
use tidegate_types::{PartitionIndex, Timestamp};

use super::{Held, assignment, classic_join, full_heartbeat, joining};
use crate::groups::admin::GroupState;
use crate::groups::barrier::Phase;
use crate::groups::barrier::consumer_protocol::{ConsumerAssignment, ConsumerSubscription};
use crate::groups::kafka_calls::*;
use crate::groups::tests::{Act, Simulation, member};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Http,
    Consumer,
    StaticConsumer,
    Cooperative,
    StaticEager,
}

const KINDS: [Kind; 6] =
    [Kind::Http, Kind::Consumer, Kind::StaticConsumer, Kind::Cooperative, Kind::Cooperative, Kind::StaticEager];

#[derive(Debug, Clone, Copy)]
enum Event {
    /// A client starts. If it was running, it has crashed.
    Start(usize),
    Stop(usize),
    /// A client sends its next request, or checks for the response.
    Turn {
        index: usize,
        is_lost: bool,
    },
    /// Each client has a turn.
    Round,
    Other(Act),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        1 => (0..3_usize).prop_map(Event::Start),
        2 => (3..6_usize).prop_map(Event::Start),
        4 => (0..3_usize).prop_map(Event::Stop),
        1 => (3..6_usize).prop_map(Event::Stop),
        20 => (0..6_usize, prop::bool::weighted(0.15)).prop_map(|(index, is_lost)| Event::Turn { index, is_lost }),
        10 => Just(Event::Round),
        4 => (1..30_u64).prop_map(|seconds| Event::Other(Act::Pass { seconds })),
        1 => Just(Event::Other(Act::Grow)),
        1 => Just(Event::Other(Act::Fail)),
    ];
    prop::collection::vec(event, 1..200)
}

#[derive(Debug, Default)]
enum Next {
    /// For KIP-848: a full heartbeat.
    #[default]
    Join,
    Sync(ClassicJoined),
    Heartbeat,
    Receive(KafkaReply),
}

#[derive(Debug, Default)]
struct Client {
    named: KafkaMember,
    next: Next,
    /// The partitions that it reads.
    held: Held,
    /// Its last assignment. It gives up the other partitions just before it reports that.
    given: Held,
}

struct Model {
    simulation: Simulation,
    running: BTreeMap<usize, Client>,
    names: usize,
}

impl Model {
    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("k{}", self.names)
    }

    fn start(&mut self, index: usize) {
        let kind = KINDS[index];
        let member_id = match kind {
            Kind::Http => member(index).to_string(),
            Kind::Consumer | Kind::StaticConsumer => self.new_name(),
            Kind::Cooperative | Kind::StaticEager => String::new(),
        };
        let instance_id = matches!(kind, Kind::StaticConsumer | Kind::StaticEager).then(|| format!("pod{index}"));
        let named = KafkaMember { member_id, instance_id, generation: 0 };
        self.running.insert(index, Client { named, ..Client::default() });
    }

    fn stop(&mut self, index: usize) {
        let Some(Client { named, .. }) = self.running.remove(&index) else { return };
        let leave = |generation| {
            KafkaCall::Consumer(full_heartbeat(&KafkaMember { generation, ..named.clone() }, &Held::new()))
        };
        let _ = self.simulation.ask(match KINDS[index] {
            Kind::Consumer => leave(ConsumerHeartbeat::LEAVE),
            Kind::StaticConsumer => leave(ConsumerHeartbeat::STATIC_LEAVE),
            _ => KafkaCall::Leave(vec![named]),
        });
    }

    fn turn(&mut self, index: usize, is_lost: bool) {
        let Some(mut client) = self.running.remove(&index) else { return };
        match KINDS[index] {
            Kind::Http => self.http_turn(&mut client, index, is_lost),
            Kind::Consumer | Kind::StaticConsumer => self.consumer_turn(&mut client, is_lost),
            kind => self.classic_turn(&mut client, kind, is_lost),
        }
        self.running.insert(index, client);
        self.check();
    }

    fn http_turn(&mut self, client: &mut Client, member: usize, is_lost: bool) {
        let joins = matches!(client.next, Next::Join);
        self.simulation.act(if joins { Act::Join { member, is_lost } } else { Act::Call { member, is_lost } });

        let state = &self.simulation.clients[member];
        client.held = state.held.keys().map(|(_, partition)| *partition).collect();
        client.next = if state.presented.is_some() { Next::Heartbeat } else { Next::Join };
    }

    fn consumer_turn(&mut self, client: &mut Client, is_lost: bool) {
        let beat = if matches!(std::mem::take(&mut client.next), Next::Join) {
            full_heartbeat(&client.named, &client.held)
        } else {
            let has_changed = std::mem::replace(&mut client.held, client.given.clone()) != client.given;
            let owned = full_heartbeat(&client.named, &client.held).owned.filter(|_| has_changed);
            ConsumerHeartbeat { member: client.named.clone(), owned, ..ConsumerHeartbeat::default() }
        };

        match self.simulation.ask(KafkaCall::Consumer(beat)) {
            _ if is_lost => {}
            Ok(KafkaReply::Consumer(state)) => {
                client.named.generation = state.epoch;
                client.next = Next::Heartbeat;
                if let Some(topics) = state.assignment {
                    client.given = topics.into_iter().flat_map(|topic| topic.partitions).collect();
                    client.held.extend(&client.given);
                }
            }
            Err(MemberError::Unknown(_) | MemberError::InstanceInUse { .. }) => client.named.generation = 0,
            other => panic!("{other:?}"),
        }
    }

    fn classic_turn(&mut self, client: &mut Client, kind: Kind, is_lost: bool) {
        let reply = match std::mem::take(&mut client.next) {
            Next::Join => {
                client.held.retain(|partition| kind == Kind::Cooperative && client.given.contains(partition));
                let join = ClassicJoin { takes_offer: true, ..classic_join(&client.named, &client.held) };
                let call = joining(join, &self.new_name());
                self.simulation.ask(call)
            }
            Next::Sync(joined) => self.simulation.ask(KafkaCall::Sync(self.assign(&client.named, &joined))),
            Next::Heartbeat => self.simulation.ask(KafkaCall::Heartbeat(client.named.clone())),
            Next::Receive(later) => Ok(later),
        };

        match self.simulation.resolve(reply) {
            _ if is_lost => {}
            Ok(later @ KafkaReply::Later(_)) => client.next = Next::Receive(later),
            Ok(KafkaReply::Offered(id)) => client.named.member_id = id.to_string(),
            Ok(KafkaReply::Joined(joined)) => {
                assert!(joined.generation >= client.named.generation, "generations never go back");
                client.named.member_id = joined.member.to_string();
                client.named.generation = joined.generation;
                client.next = Next::Sync(joined);
            }
            Ok(KafkaReply::Synced(synced)) => {
                let given = ConsumerAssignment::decode(&synced.assignment, &self.simulation.coordinator.image).unwrap();
                client.given = given.partitions.into_values().flatten().collect();
                client.held.extend(&client.given);
                client.next = if client.held == client.given { Next::Heartbeat } else { Next::Join };
            }
            Ok(KafkaReply::Done) => client.next = Next::Heartbeat,
            Err(MemberError::Rebalancing) => {}
            Err(MemberError::IllegalGeneration) => client.held.clear(),
            Err(MemberError::Unknown(_)) => client.named.member_id.clear(),
            other => panic!("{other:?}"),
        }
    }

    /// The leader deals the partitions out in turn, except those that another member still uses.
    fn assign(&self, named: &KafkaMember, joined: &ClassicJoined) -> ClassicSync {
        let image = &self.simulation.coordinator.image;
        let owned = |one: &GenerationMember| ConsumerSubscription::decode(&one.metadata(), image).unwrap().owned;

        let mut sync = ClassicSync { member: named.clone(), ..ClassicSync::default() };
        for (place, one) in joined.members.iter().enumerate() {
            let others = joined.members.iter().filter(|other| other.id != one.id);
            let used: Held = others.flat_map(|other| owned(other).into_values().flatten()).collect();
            let assigned = (0..self.simulation.partitions).skip(place).step_by(joined.members.len());
            sync.assignments
                .insert(one.id.clone(), assignment(&(&assigned.map(PartitionIndex::new).collect() - &used)));
        }
        sync
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Start(index) => self.start(index),
            Event::Stop(index) => self.stop(index),
            Event::Turn { index, is_lost } => self.turn(index, is_lost),
            Event::Round => (0..KINDS.len()).for_each(|index| self.turn(index, false)),
            Event::Other(Act::Fail) => self.fail(),
            // Only the leader of a barrier would notice new partitions.
            Event::Other(Act::Grow) if self.simulation.state().barrier.is_some() => {}
            Event::Other(act) => {
                self.simulation.act(act);
                self.expelled().into_iter().for_each(|index| self.start(index));
            }
        }
        self.check();
    }

    fn fail(&mut self) {
        let mut before = self.simulation.state();
        self.simulation.replace_coordinator();
        let mut after = self.simulation.state();

        let barriers = [before.barrier.take(), after.barrier.take()];
        assert_eq!(before, after, "the log gives the same state");
        if let [Some(before), Some(after)] = barriers
            && before.phase == Phase::Stable
        {
            assert_eq!(before.stored(Timestamp::from_millis(1)), after.stored(Timestamp::from_millis(1)));
        }

        for client in self.running.values_mut().filter(|client| matches!(client.next, Next::Receive(_))) {
            client.next = Next::Join;
        }
    }

    /// The clients that have partitions, or may be about to get some, and are no members.
    fn expelled(&self) -> Vec<usize> {
        let group = self.simulation.coordinator.describe(&self.simulation.group);
        let is_member = |id: &str| group.iter().flat_map(|it| &it.members).any(|it| it.member.as_str() == id);
        let has_answer =
            |client: &Client| matches!(&client.next, Next::Receive(KafkaReply::Later(it)) if !it.is_empty());
        let readers = self.running.iter().filter(|(_, client)| !client.held.is_empty() || has_answer(client));
        readers.filter(|(_, client)| !is_member(&client.named.member_id)).map(|(index, _)| *index).collect()
    }

    fn check(&mut self) {
        let _ = self.simulation.resolve(Ok(KafkaReply::Done));
        assert!(self.expelled().iter().all(|index| self.running[index].held.is_empty()), "only silence expels");

        let mut read = Held::new();
        for partition in self.running.values().flat_map(|client| &client.held) {
            assert!(read.insert(*partition), "two members read {partition}: {:?}", self.running);
        }

        let counted: usize = self.simulation.coordinator.memory.owners().map(|(_, bytes)| bytes).sum();
        assert_eq!(counted, self.simulation.coordinator.list().iter().map(|group| group.bytes).sum::<usize>());
    }

    /// After the sessions of crashed clients expire, all partitions are divided evenly among the remaining clients.
    fn settle(&mut self) {
        for _ in 0..20 {
            for event in [Event::Round, Event::Round, Event::Other(Act::Pass { seconds: 10 })] {
                self.happen(event);
            }
        }

        let group = self.simulation.state();
        assert_eq!(group.member_count(), self.running.len());
        let per_member: Vec<_> = self.running.values().map(|client| client.held.len()).collect();
        let Some((least, most)) = per_member.iter().min().zip(per_member.iter().max()) else { return };

        assert!(
            most - least <= 1 && per_member.iter().sum::<usize>() == self.simulation.partitions as usize,
            "{per_member:?}"
        );
        assert_eq!(group.state(), GroupState::Stable);
        let is_classic = |index: &usize| matches!(KINDS[*index], Kind::Cooperative | Kind::StaticEager);
        assert_eq!(group.barrier.is_some(), self.running.keys().all(is_classic));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tidegate_types::test_volume(30, 1_000)))]

    /// A partition has one reader, the log has the state, all bytes are counted, and the group settles.
    #[test]
    fn mixed_groups_keep_their_promises(events in events()) {
        let mut model = Model { simulation: Simulation::new(), running: BTreeMap::new(), names: 0 };
        for event in events {
            model.happen(event);
        }
        model.settle();
    }
}
