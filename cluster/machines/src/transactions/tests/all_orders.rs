//! Model-checks two transactions on two partitions under every ordering of their messages.
//!
//! A message can arrive at any time after it was sent, and any number of times. The coordinator is replaced once, at
//! any moment. The old coordinator keeps replying, but cannot write.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};

use tidegate_model::error::TransactionError;
use tidegate_model::marker::Marker;
use tidegate_types::{Outcome, ProducerEpoch, TransactionId};

use super::*;
use crate::transactions::calls::{OpenInPartition, Reply};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Client {
    /// The second transaction repeats the request of the first, with its key.
    Repeating,
    /// The second transaction begins when the first has ended, so it gets the same slot.
    Long,
    /// Two long transactions at any time.
    Overlapping,
    /// A Kafka client that uses one epoch for both transactions. Its connection keeps its messages in order.
    OldKafka,
}

/// What a coordinator is asked.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Request {
    Begin { attempt: u64 },
    End { id: TransactionId, attempt: u64, outcome: Outcome, first_offsets: Vec<(PartitionRef, Offset)> },
    Marked(TransactionId),
    Ask(OpenInPartition),
    FailOver,
}

/// What a request does to a coordinator.
#[derive(Debug, Clone, Default)]
struct Effect {
    next: usize,
    has_written: bool,
    begun: Option<TransactionId>,
    outcome: Option<Outcome>,
    /// Whether the reply has not waited for markers.
    is_immediate: bool,
    ending: Vec<TransactionId>,
    markers: Vec<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct SentMarker {
    to: usize,
    marker: Marker,
    /// The transaction whose coordinator waits for it.
    of: Option<TransactionId>,
}

/// Interns coordinator states and markers as numbers, so that a world is small and each request is evaluated only once.
struct Model {
    client: Client,
    coordinators: Vec<Coordinator>,
    numbers: HashMap<String, usize>,
    effects: HashMap<(usize, Request), Effect>,
    markers: Vec<SentMarker>,
    /// The producer of Kafka's client.
    producer: ProducerEpoch,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    coordinator: usize,
    replaced: Option<usize>,
    attempts: Vec<Attempt>,
    partitions: [Partition; 2],
    sent: BTreeSet<usize>,
    /// The markers that the coordinator waits for.
    awaited: BTreeMap<TransactionId, BTreeSet<usize>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Attempt {
    id: TransactionId,
    /// What the client was told.
    outcome: Option<Outcome>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Partition {
    /// The attempt that is open for each producer id.
    open: BTreeMap<i64, usize>,
    is_written: [bool; 2],
    is_committed: [bool; 2],
}

/// Only the difference of the attempts' offsets matters.
fn first_offset(attempt: usize) -> Offset {
    Offset::new(attempt as u64).unwrap()
}

impl Model {
    fn new(client: Client) -> Self {
        let mut first = Coordinator::new();
        let init = first.call(kafka(INIT)).unwrap();
        let Reply::Producer(producer) = init.reply else { panic!("{init:?}") };
        let coordinators = vec![first];
        Self { client, coordinators, numbers: HashMap::new(), effects: HashMap::new(), markers: Vec::new(), producer }
    }

    fn effect(&mut self, at: usize, request: Request) -> Effect {
        let key = (at, request.clone());
        if let Some(known) = self.effects.get(&key) {
            return known.clone();
        }

        let mut coordinator = self.coordinators[at].clone();
        let mut effect = self.decide(&mut coordinator, request);
        for ending in std::mem::take(&mut coordinator.machine.endings) {
            effect.ending.push(ending.id);
            effect.markers.extend(ending.markers.iter().map(|it| self.number(&it.of, it.marker, Some(ending.id))));
        }
        effect.has_written = coordinator.log.len() > self.coordinators[at].log.len();

        // A confirmation changes nothing, and no log is read after the failover.
        coordinator.log.retain(|record| record.value.is_some() && coordinator.epoch == 0);
        effect.next = *self.numbers.entry(format!("{coordinator:?}")).or_insert_with(|| {
            self.coordinators.push(coordinator);
            self.coordinators.len() - 1
        });
        self.effects.insert(key, effect.clone());
        effect
    }

    fn number(&mut self, to: &PartitionRef, marker: Marker, of: Option<TransactionId>) -> usize {
        let marker = Marker { coordinator_epoch: LeaderEpoch::ZERO, ..marker };
        let sent = SentMarker { to: to.partition.get() as usize, marker, of };
        self.markers.iter().position(|known| *known == sent).unwrap_or_else(|| {
            self.markers.push(sent);
            self.markers.len() - 1
        })
    }

    fn decide(&mut self, coordinator: &mut Coordinator, request: Request) -> Effect {
        let mut effect = Effect::default();
        match request {
            Request::FailOver => coordinator.fail_over(),
            Request::Marked(id) => _ = coordinator.call(Call::Marked { id, is_visible: true }).unwrap(),
            Request::Begin { attempt } => effect.begun = self.begin(coordinator, attempt),
            Request::Ask(open) => {
                let reply = coordinator.call(Call::FindOrphans { open: vec![open] }).unwrap().reply;
                let Reply::Orphans { orphans, coordinator_epoch } = reply else { panic!("{reply:?}") };
                for OpenInPartition { of, producer, first_offset } in orphans {
                    let first_offset = Some(first_offset);
                    let marker = Marker { producer, first_offset, outcome: Outcome::Abort, coordinator_epoch };
                    effect.markers.push(self.number(&of, marker, None));
                }
            }
            Request::End { id, attempt, outcome, first_offsets } => {
                let result = match (self.client, outcome) {
                    (Client::OldKafka, _) => coordinator.revoke_and_end(id.producer, outcome, first_offsets),
                    (_, Outcome::Abort) => coordinator.call(Call::Abort { id, access: CALLER }),
                    (_, Outcome::Commit) => coordinator
                        .call(Call::EndStep { id, attempt, written: Some(written("")) })
                        .and_then(|_| coordinator.call(Call::Commit { id, access: CALLER, steps: 1 })),
                };
                effect.is_immediate = result.as_ref().is_ok_and(|decision| decision.waits_for.is_none());
                effect.outcome = match result {
                    Ok(_) => Some(outcome),
                    Err(Error::Transaction(TransactionError::Committed)) => Some(Outcome::Commit),
                    Err(Error::Transaction(TransactionError::Aborted(_))) => Some(Outcome::Abort),
                    Err(_) => None,
                };
            }
        }
        effect
    }

    fn begin(&self, coordinator: &mut Coordinator, attempt: u64) -> Option<TransactionId> {
        let partitions = vec![partition(0), partition(1)];
        let call = match self.client {
            Client::Repeating => Call::Begin(keyed(7, attempt)),
            Client::Long | Client::Overlapping => Call::Begin(long()),
            Client::OldKafka => {
                kafka(KafkaCall::Add { producer: self.producer, partitions, group: None, credential: None })
            }
        };
        match coordinator.call(call).unwrap().reply {
            Reply::Begun(id) => {
                coordinator.call(Call::BeginStep { id, access: CALLER, number: 0, write: write(attempt) }).unwrap();
                Some(id)
            }
            Reply::Producer(producer) => {
                Some(TransactionId { begun_at: coordinator.wall, producer, is_single_request: true })
            }
            _ => None,
        }
    }

    /// The requests that can arrive next.
    fn requests(&self, world: &World) -> Vec<Request> {
        let is_ordered = self.client == Client::OldKafka;
        let may_overlap = matches!(self.client, Client::Repeating | Client::Overlapping);
        let mut requests = Vec::new();
        if world.attempts.len() < 2
            && world.attempts.iter().all(|first| may_overlap || (first.outcome.is_some() && world.awaited.is_empty()))
        {
            requests.push(Request::Begin { attempt: world.attempts.len() as u64 });
        }

        for (number, &Attempt { id, outcome: told }) in world.attempts.iter().enumerate() {
            let holders = || (0..2).filter(|at| world.partitions[*at].is_written[number]);
            for outcome in [Outcome::Abort, Outcome::Commit] {
                if (told.is_none() || !is_ordered) && (outcome == Outcome::Abort || holders().count() == 2) {
                    let first_offsets =
                        holders().filter(|_| is_ordered).map(|at| (partition(at), first_offset(number)));
                    let first_offsets = first_offsets.collect();
                    requests.push(Request::End { id, attempt: number as u64, outcome, first_offsets });
                }
            }
            // A partition's query to the coordinator can arrive after the partition has received the marker.
            let open =
                |at| OpenInPartition { of: partition(at), producer: id.producer, first_offset: first_offset(number) };
            requests.extend(holders().map(open).map(Request::Ask));
        }
        requests.extend(world.awaited.iter().filter(|(_, left)| left.is_empty()).map(|(id, _)| Request::Marked(*id)));
        requests.extend(world.replaced.is_none().then_some(Request::FailOver));
        requests
    }

    fn successors(&mut self, world: &World) -> Vec<World> {
        let mut all = Vec::new();
        for request in self.requests(world) {
            let effect = self.effect(world.coordinator, request.clone());
            all.push(World { coordinator: effect.next, ..self.after(world, &request, &effect) });

            if let Some(replaced) = world.replaced.filter(|_| !matches!(request, Request::Marked(_))) {
                let effect = self.effect(replaced, request.clone());
                if !effect.has_written {
                    all.push(World { replaced: Some(effect.next), ..self.after(world, &request, &effect) });
                }
            }
        }

        for (number, attempt) in world.attempts.iter().enumerate() {
            let may_arrive = attempt.outcome.is_none() || self.client != Client::OldKafka;
            for (at, log) in world.partitions.iter().enumerate().filter(|_| may_arrive) {
                if !log.is_written[number] && !log.open.contains_key(&attempt.id.producer.id) {
                    let mut next = world.clone();
                    next.partitions[at].is_written[number] = true;
                    next.partitions[at].open.insert(attempt.id.producer.id, number);
                    all.push(next);
                }
            }
        }

        all.extend(world.sent.iter().map(|marker| self.after_marker(world, *marker)));
        all.iter_mut().for_each(|next| self.drop_spent_markers(next));
        all.retain(|next| next != world);
        all
    }

    fn after(&self, world: &World, request: &Request, effect: &Effect) -> World {
        let mut next = world.clone();
        match *request {
            Request::Marked(id) => _ = next.awaited.remove(&id),
            Request::FailOver => {
                next.replaced = Some(world.coordinator);
                next.awaited.clear();
            }
            Request::End { attempt, .. } if effect.outcome.is_some() => {
                let number = usize::try_from(attempt).unwrap();
                let before = std::mem::replace(&mut next.attempts[number].outcome, effect.outcome);
                assert!(before.is_none() || before == effect.outcome, "the outcome has changed: {world:?}");

                let is_visible = world.partitions.iter().all(|log| log.is_committed[number]);
                let is_promised = effect.is_immediate && effect.outcome == Some(Outcome::Commit);
                assert!(is_visible || !is_promised, "a commit is answered before its markers: {world:?}");
            }
            _ => next.attempts.extend(effect.begun.map(|id| Attempt { id, outcome: None })),
        }

        next.sent.extend(&effect.markers);
        for id in &effect.ending {
            let own = effect.markers.iter().copied().filter(|marker| self.markers[*marker].of == Some(*id));
            next.awaited.insert(*id, own.filter(|marker| !self.markers[*marker].marker.may_be_lost()).collect());
        }
        next
    }

    fn after_marker(&self, world: &World, number: usize) -> World {
        let SentMarker { to, marker, .. } = self.markers[number];
        let mut next = world.clone();
        next.awaited.values_mut().for_each(|left| _ = left.remove(&number));

        let log = &mut next.partitions[to];
        if let Some(&open) = log.open.get(&marker.producer.id)
            && marker.ends(world.attempts[open].id.producer, first_offset(open))
        {
            log.open.remove(&marker.producer.id);
            log.is_committed[open] = marker.outcome == Outcome::Commit;
        }
        next
    }

    /// Leaves out the markers that can change nothing any more, so that equal worlds are visited once.
    fn drop_spent_markers(&self, world: &mut World) {
        let World { attempts, partitions, awaited, sent, .. } = world;
        sent.retain(|number| {
            let SentMarker { to, marker, .. } = self.markers[*number];
            let log = &partitions[to];
            let may_end = |attempt: usize| {
                let is_over = log.is_written[attempt] && !log.open.values().any(|open| *open == attempt);
                let producer = attempts.get(attempt).map(|attempt| attempt.id.producer);
                !is_over && producer.is_none_or(|producer| marker.ends(producer, first_offset(attempt)))
            };
            (0..2).any(may_end) || awaited.values().any(|left| left.contains(number))
        });
    }
}

/// Visits all worlds. Returns how many transactions are committed in those in which nothing can happen any more.
fn explore(client: Client) -> BTreeSet<usize> {
    let mut model = Model::new(client);
    let hasher = RandomState::new();
    let mut seen = HashSet::new();
    let mut unvisited = vec![World::default()];
    let mut commits = BTreeSet::new();

    while let Some(world) = unvisited.pop() {
        let successors = model.successors(&world);
        if successors.is_empty() {
            let is_told = |number: usize| world.attempts.get(number).and_then(|it| it.outcome) == Some(Outcome::Commit);
            for log in &world.partitions {
                assert!(log.open.is_empty(), "a transaction hangs: {world:?}");
                assert_eq!(log.is_committed, [0, 1].map(is_told), "a transaction is torn: {world:?}");
            }
            commits.insert((0..2).filter(|number| is_told(*number)).count());
        }
        unvisited.extend(successors.into_iter().filter(|next| seen.insert(hasher.hash_one(next))));
    }
    println!("{client:?}: {} worlds", seen.len());
    commits
}

#[test]
fn a_repeated_request_commits_at_most_once() {
    assert_eq!(explore(Client::Repeating), BTreeSet::from([0, 1]));
}

#[test]
fn long_transactions_end_whole() {
    assert_eq!(explore(Client::Long), BTreeSet::from([0, 1, 2]));
}

#[test]
fn transactions_of_one_epoch_end_whole() {
    assert_eq!(explore(Client::OldKafka), BTreeSet::from([0, 1, 2]));
}

#[test]
#[ignore = "make test-long"]
fn overlapping_transactions_end_whole() {
    assert_eq!(explore(Client::Overlapping), BTreeSet::from([0, 1, 2]));
}
