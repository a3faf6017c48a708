//! The settings of a run, the cluster that they need, and the order of its events.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::json;

use super::events::{BRIEF, Event, Scene};
use crate::clock::WallClock;
use crate::disk::Disk;
use crate::nodes::Nodes;
use crate::proxy::Random;

/// A set of clients with its own topics, history and checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    Records,
    /// It follows `Records`, because it starts a burst of transactions that the fault must interrupt.
    Transactions,
    Queues,
}

impl Workload {
    pub const ALL: [Self; 3] = [Self::Records, Self::Transactions, Self::Queues];
}

/// What a run does. Each round has each event once. The seed chooses their order and their nodes.
#[derive(Debug, Clone)]
pub struct Plan {
    pub workloads: BTreeSet<Workload>,
    pub events: Vec<Event>,
    pub rounds: usize,
    /// No event begins after this time.
    pub duration: Duration,
    /// The usual duration of the faults that the cluster need not overcome. A follower may lag for two thirds of it.
    pub hold: Duration,
    pub seed: u64,
    /// The number of nodes. All are voters.
    pub nodes: u8,
    /// Whether the cluster needs credentials.
    pub has_accounts: bool,
    /// Whether Kafka's clients take part in the workload of transactions.
    pub has_kafka: bool,
    /// Whether the histories, the logs and the data are also kept after a success.
    pub keeps_files: bool,
}

impl Plan {
    /// One round with all workloads. Its `hold` leaves the nodes their default settings.
    pub fn once(events: &[Event]) -> Self {
        Self {
            workloads: Workload::ALL.into(),
            events: events.to_vec(),
            rounds: 1,
            duration: Duration::MAX,
            hold: Duration::from_secs(15),
            seed: 1,
            nodes: 3,
            has_accounts: false,
            has_kafka: false,
            keeps_files: false,
        }
    }

    /// Starts the nodes with the links, disks and topic that the events need.
    pub(super) fn start(&self, mut nodes: Nodes) -> anyhow::Result<Scene> {
        if self.events.iter().any(|event| event.needs_links()) {
            nodes = nodes.with_links()?;
        }
        nodes.set_all("replica.lag.time.max.ms", &(self.hold * 2 / 3).as_millis().to_string());
        nodes.set_all("log.cleaner.backoff.ms", "500").set_all("log.scan.backoff.ms", "1000");
        let wants_images = self.events.iter().any(|event| event.needs_images() || *event == Event::Combined);
        let disks = wants_images.then(|| Disk::for_nodes(&mut nodes, self.nodes)).flatten().unwrap_or_default();
        if self.has_accounts { nodes.start_with_accounts() } else { nodes.start_all() }?;

        let scene = Scene {
            stall: None,
            loads: Vec::new(),
            nodes,
            node_count: self.nodes,
            disks,
            random: Random::new(self.seed),
            hold: self.hold,
            journal: Mutex::default(),
            events_done: 0,
            moving: String::new(),
        };
        let brief = json!({"partitions": 1, "config": {"segment.ms": "10000"}});
        scene.must(1, "PUT", &format!("/v1/topics/{BRIEF}"), &brief)?;
        Ok(scene)
    }

    /// The events that this machine cannot do.
    pub(super) fn skipped(&self, scene: &Scene) -> Vec<Event> {
        let is_skipped = |event: &Event| {
            event.needs_images() && scene.disks.is_empty() || *event == Event::ClockJump && WallClock::new().is_err()
        };
        self.events.iter().copied().filter(is_skipped).collect()
    }

    /// The other events, until the rounds or the time are over. The time counts from this call.
    pub(super) fn schedule(&self, scene: &Scene) -> impl Iterator<Item = Event> + use<> {
        let skipped = self.skipped(scene);
        let mut events = Vec::from_iter(self.events.iter().copied().filter(|event| !skipped.contains(event)));
        let mut random = Random::stream(self.seed, 0);
        let duration = self.duration;
        let begun = Instant::now();

        (0..events.len().saturating_mul(self.rounds)).take_while(move |_| begun.elapsed() < duration).map(move |step| {
            let index = step % events.len();
            let chosen = random.within(index..events.len());
            events.swap(index, chosen);
            events[index]
        })
    }
}
