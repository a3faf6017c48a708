//! The faults that a run injects: how each one starts, how long it lasts, and how it is healed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::clock::WallClock;
use crate::disk::{self, ChangedSyncs, Disk, Held};
use crate::nodes::{Network, Nodes};
use crate::proxy::Random;

/// The topic of [`Event::TopicAgain`].
pub(super) const BRIEF: &str = "brief";

/// The clients of one workload, as the events see them.
pub(super) trait Load: Send + Sync {
    /// The workload's topic with three partitions, which the events move and configure.
    fn topic(&self) -> &'static str;
    /// The workload's compacted topic, which has a replica on each node. Compaction needs the clients to write to it.
    fn table(&self) -> &'static str;
    /// Names the node of the current fault, or 0 between faults.
    fn avoid(&self, node: u8);
    /// Notes that a node is away from now on, or that it is about to return.
    fn set_outage(&self, _away: Option<u8>) {}
    /// Whether each partition of [`Load::topic`] has acknowledged records since then.
    fn has_progress(&self, since: Instant) -> bool;
}

/// What happens to one node, or to the cluster. Clients reach all running nodes during each cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Kill,
    /// SIGSTOP, and SIGCONT.
    Pause,
    /// SIGTERM, and a new start.
    Restart,
    /// The data directory is removed, and the node is replaced.
    Wipe,
    /// No byte passes between the node and the others.
    CutOff,
    /// The node cannot call the others. They can call it.
    CutOutgoing,
    /// The others cannot call the node. It can call them.
    CutIncoming,
    /// The node receives all bytes. Its own do not arrive.
    Mute,
    /// No byte passes between the node and the next one. Both reach the third.
    CutLink,
    /// No byte passes between any two nodes, for a third of the usual time.
    CutAll,
    /// All bytes between nodes take 20 to 250 ms.
    Latency,
    /// The node's disk takes no writes, for twice the usual time.
    StalledDisk,
    /// The node's disk stalls for a fifteenth of the fault, again and again.
    SlowDisk,
    /// All partitions are moved off the node, and back.
    Move,
    /// Each node is restarted as soon as the cluster is healthy.
    RollingRestart,
    KillAll,
    /// All nodes lose what they have not synced.
    PowerCut,
    /// After a power cut, the node stays down until the others have taken over its partitions.
    PowerCutOneDown,
    /// The node returns with an older copy of its data directory.
    Restore,
    /// All nodes are killed, and this one returns with an older copy. The third starts last.
    RestoreAll,
    /// The node is killed, and one bit in one of its files changes. It is replaced if it then refuses to start.
    WrongByte,
    /// Another file takes the free space of the node's disk.
    FullDisk,
    /// Each sync on each node takes a tenth of the usual time of a fault.
    SlowSyncs,
    /// The node is down until the others have removed a key and its tombstone.
    LongAbsence,
    /// The node and the next one are restarted, and for a while each is reached at the address of the other.
    ExchangedAddresses,
    /// A second fault begins during a first one. The seed chooses both.
    Combined,
    /// A topic is deleted, and created again.
    TopicAgain,
    /// The node's wall clock jumps a quarter of an hour ahead, then as far behind, and then to the true time.
    ClockJump,
}

use Event::*;

impl Event {
    #[rustfmt::skip] // A list.
    pub const ALL: [Self; 28] = [
        Kill, Pause, Restart, Wipe, CutOff, CutOutgoing, CutIncoming, Mute, CutLink, CutAll, Latency, StalledDisk,
        SlowDisk, Move, RollingRestart, KillAll, PowerCut, PowerCutOneDown, Restore, RestoreAll, WrongByte, FullDisk,
        SlowSyncs, LongAbsence, ExchangedAddresses, Combined, TopicAgain, ClockJump,
    ];
    /// The faults of [`Self::Combined`]. Each first one goes with each second one, on any two nodes.
    const FIRST: [Self; 8] = [Move, Move, Latency, CutOff, CutOutgoing, CutIncoming, Mute, CutLink];
    const SECOND: [Self; 7] = [Kill, Pause, Restart, CutOff, StalledDisk, KillAll, PowerCut];

    pub(super) fn needs_images(self) -> bool {
        matches!(self, StalledDisk | SlowDisk | PowerCut | PowerCutOneDown | FullDisk)
    }

    pub(super) fn needs_links(self) -> bool {
        matches!(
            self,
            CutOff | CutOutgoing | CutIncoming | Mute | CutLink | CutAll | Latency | ExchangedAddresses | Combined
        )
    }
}

/// A cluster under load. The fields are dropped in their order: a disk takes writes again, the nodes end, the disks are
/// unmounted.
pub(super) struct Scene {
    pub(super) stall: Option<Held>,
    pub(super) nodes: Nodes,
    /// Empty if the nodes are not on images.
    pub(super) disks: Vec<Disk>,
    pub(super) loads: Vec<Arc<dyn Load>>,
    pub(super) node_count: u8,
    pub(super) random: Random,
    /// The usual duration of the faults that the cluster need not overcome while they last.
    pub(super) hold: Duration,
    /// The times and steps so far.
    pub(super) journal: Mutex<Vec<String>>,
    pub(super) events_done: u64,
    /// The latest reassignment.
    pub(super) moving: String,
}

impl Scene {
    /// Adds the clients of a workload, and creates their compacted topic.
    pub(super) fn add(&mut self, load: Arc<impl Load + 'static>) -> anyhow::Result<()> {
        let compacted = json!({
            "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0",
            "delete.retention.ms": "3000", "segment.ms": "1000"
        });
        let table = json!({"partitions": 1, "replication_factor": self.node_count, "config": compacted});
        self.must(1, "PUT", &format!("/v1/topics/{}", load.table()), &table)?;
        self.loads.push(load);
        self.nodes.same_metadata()
    }

    pub(super) fn avoid(&self, node: u8) {
        self.loads.iter().for_each(|load| load.avoid(node));
    }

    /// Lets an event that has begun take its course, and waits until the cluster is healthy again.
    pub(super) fn outlast(&mut self, event: Event, victim: u8) -> anyhow::Result<()> {
        match event {
            Kill | Pause | Restart | Wipe | CutOff | Mute | PowerCutOneDown => {
                self.loads.iter().for_each(|load| load.set_outage(Some(victim)));
                self.shows(victim, "fenced").and_then(|()| self.progress())?;
                self.loads.iter().for_each(|load| load.set_outage(None));
            }
            CutOutgoing | CutIncoming | CutLink | Latency => sleep(self.hold),
            StalledDisk => sleep(self.hold * 2),
            CutAll | ExchangedAddresses => sleep(self.hold / 3),
            LongAbsence => self.remove_a_key(self.next(victim))?,
            FullDisk => self.progress().map(|()| sleep(self.hold / 3)).and_then(|()| self.progress())?,
            SlowDisk | Move | RollingRestart | KillAll | PowerCut | Restore | RestoreAll | WrongByte | SlowSyncs
            | Combined | TopicAgain | ClockJump => {}
        }
        self.end(event, victim)?;
        for node in self.nodes.take_ended()? {
            ensure!(event == FullDisk && node == victim, "node {node} has ended");
            self.note("the node has ended, and is started again");
            self.nodes.start(node)?;
        }

        self.shows(victim, "online")?;
        self.nodes.healthy()?;
        self.nodes.same_metadata()?;
        self.same_tables()?;
        self.progress()
    }

    /// The node after this one. The first follows the last.
    pub(super) fn next(&self, node: u8) -> u8 {
        node % self.node_count + 1
    }

    pub(super) fn any_node(&mut self) -> u8 {
        u8::try_from(self.random.below(self.node_count.into())).unwrap_or(0) + 1
    }

    pub(super) fn begin(&mut self, event: Event, victim: u8) -> anyhow::Result<()> {
        self.note(&format!("{event:?} of node {victim} begins"));
        let all = self.nodes.ids();
        let others =
            Vec::from_iter(std::iter::successors(Some(victim), |node| Some(self.next(*node))).take(all.len()).skip(1));
        let nodes = &mut self.nodes;
        match event {
            Kill | LongAbsence => nodes.kill(victim),
            Pause => nodes.signal(victim, Signal::STOP),
            Restart => nodes.signal(victim, Signal::TERM).and_then(|()| nodes.ended(victim)).map(|_| ()),
            Wipe => nodes.wipe(victim),
            CutOff => nodes.cut_off(victim),
            CutOutgoing => {
                nodes.network(|network| network.blocked.extend(others.iter().copied().map(|other| [victim, other])))
            }
            CutIncoming => {
                nodes.network(|network| network.blocked.extend(others.iter().copied().map(|other| [other, victim])))
            }
            Mute => nodes.network(|network| network.muted.extend(others.iter().copied().map(|other| [victim, other]))),
            CutLink => nodes.network(|network| network.cut(victim, others[0])),
            CutAll => all.iter().try_for_each(|node| nodes.cut_off(*node)),
            Latency => {
                let latency = self.random.duration(Duration::from_millis(20), Duration::from_millis(250));
                nodes
                    .network(|network| network.latency = latency)
                    .map(|()| self.note(&format!("the latency is {latency:.0?}")))
            }
            StalledDisk => self.disks[usize::from(victim) - 1].stall().map(|stall| self.stall = Some(stall)),
            SlowDisk => self.stutter(victim),
            Move => {
                self.reassign(|_| others.iter().copied().take(3).collect())
                    .and_then(|()| self.moved())
                    .and_then(|()| self.progress())?;
                self.reassign(|n| all.iter().copied().cycle().skip(n.into()).take(3).collect())
            }
            RollingRestart => [victim].into_iter().chain(others).try_for_each(|node| {
                self.avoid(node);
                self.begin(Restart, node).and_then(|()| self.nodes.start_all()).map(|_| ())
            }),
            KillAll => all
                .iter()
                .try_for_each(|node| nodes.kill(*node))
                .and_then(|()| all.iter().try_for_each(|node| nodes.start(*node))),
            PowerCut => disk::cut_power(nodes, &mut self.disks)
                .and_then(|()| all.iter().try_for_each(|node| nodes.start(*node))),
            PowerCutOneDown => {
                disk::cut_power(nodes, &mut self.disks).and_then(|()| others.iter().try_for_each(|it| nodes.start(*it)))
            }
            Restore | RestoreAll => self.go_back(victim, event == RestoreAll),
            WrongByte => self.change_a_byte(victim),
            FullDisk => self.disks[usize::from(victim) - 1].fill(32 << 20).map(|filler| self.stall = Some(filler)),
            SlowSyncs => self.slow_down(victim),
            ExchangedAddresses => {
                let pair = [victim, others[0]];
                pair.iter().try_for_each(|node| nodes.kill(*node))?;
                nodes.network(|network| network.exchanged = Some(pair))?;
                pair.iter().try_for_each(|node| nodes.start(*node))
            }
            Combined => self.combine(victim),
            TopicAgain => self.create_again(victim),
            ClockJump => self.jump(victim),
        }
    }

    fn end(&mut self, event: Event, victim: u8) -> anyhow::Result<()> {
        self.note(&format!("{event:?} of node {victim} ends"));
        match event {
            Kill | Restart | PowerCutOneDown | LongAbsence => self.nodes.start(victim)?,
            Pause => self.nodes.signal(victim, Signal::CONT)?,
            Wipe => {
                self.nodes.start(victim)?;
                self.must(self.next(victim), "POST", &format!("/v1/nodes/{victim}/replace"), &json!({}))?;
            }
            CutOff | CutOutgoing | CutIncoming | Mute | CutLink | CutAll | Latency | ExchangedAddresses => {
                self.nodes.network(|it| *it = Network::default())?
            }
            StalledDisk | FullDisk => self.stall = None,
            Move => self.moved()?,
            SlowDisk | RollingRestart | KillAll | PowerCut | Restore | RestoreAll | WrongByte | SlowSyncs
            | Combined | TopicAgain | ClockJump => {}
        }
        Ok(())
    }

    fn combine(&mut self, victim: u8) -> anyhow::Result<()> {
        let seconds =
            Vec::from_iter(Event::SECOND.into_iter().filter(|event| !event.needs_images() || !self.disks.is_empty()));
        let first = Event::FIRST[self.random.within(0..Event::FIRST.len())];
        let second = seconds[self.random.within(0..seconds.len())];
        let other = self.any_node();
        self.begin(first, victim)?;
        // A move of small partitions is over soon.
        sleep(self.random.duration(Duration::ZERO, if first == Move { Duration::from_millis(30) } else { self.hold }));
        self.begin(second, other)?;
        sleep(self.hold / 3);
        self.end(second, other)?;
        self.end(first, victim)
    }

    fn create_again(&self, node: u8) -> anyhow::Result<()> {
        let topic = format!("/v1/topics/{BRIEF}");
        self.must(node, "DELETE", &topic, &Value::Null)?;
        self.must(node, "PUT", &topic, &json!({"partitions": 1})).map(drop)
    }

    /// Only this event runs a node with the false clock, because that clock slows the node down.
    fn jump(&mut self, victim: u8) -> anyhow::Result<()> {
        let clock = WallClock::new()?;
        self.begin(Restart, victim)?;
        self.nodes.start_in(victim, clock.environment())?;
        self.nodes.healthy()?;
        self.must(victim, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;

        for minutes in [15, -15, 0] {
            self.progress()?;
            self.note(&format!("the clock is {minutes} minutes ahead"));
            let jumps = || self.nodes.log(victim).matches("clock has jumped").count();
            let before = jumps();
            clock.set_ahead(minutes)?;
            self.nodes.until("the node has the new time", || (jumps() > before).then_some(()))?;
            sleep(self.hold / 3);
        }
        self.begin(Restart, victim)?;
        self.end(Restart, victim)
    }

    fn go_back(&mut self, victim: u8, kills_all: bool) -> anyhow::Result<()> {
        self.nodes.snapshot(victim)?;
        self.nodes.healthy()?;
        let change = json!({"config": {"retention.ms": (self.events_done + (1 << 30)).to_string()}});
        for load in &self.loads {
            self.must(victim, "PATCH", &format!("/v1/topics/{}", load.topic()), &change)?;
        }
        self.nodes.same_metadata()?;
        self.progress()?;

        if kills_all { self.nodes.kill_all() } else { self.nodes.kill(victim) }?;
        self.nodes.restore(victim)?;
        self.nodes.start(victim)?;
        if kills_all {
            self.nodes.start(self.next(victim))?;
            sleep(self.hold / 3);
        }
        self.nodes.start_all().map(|_| ())
    }

    fn change_a_byte(&mut self, victim: u8) -> anyhow::Result<()> {
        self.nodes.kill(victim)?;
        let changed = disk::change_a_bit(&self.nodes.data(victim), &mut self.random)?;
        self.note(&format!("a bit has changed in {changed}"));
        self.nodes.start(victim)?;

        if self.nodes.refuses_to_start(victim)? {
            self.note("the node has refused to start");
            std::fs::remove_dir_all(self.nodes.data(victim))?;
            self.end(Wipe, victim)?;
        }
        Ok(())
    }

    /// The metadata changes and records are acknowledged, although slowly.
    fn slow_down(&self, victim: u8) -> anyhow::Result<()> {
        let _slow: Vec<_> = self
            .nodes
            .ids()
            .into_iter()
            .filter_map(|node| ChangedSyncs::slow(self.nodes.pid(node), self.hold / 10))
            .collect();
        self.must(victim, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
        sleep(self.hold);
        Ok(())
    }

    /// Writes a tombstone for the key that [`Scene::same_tables`] has left, and waits until compaction has removed
    /// both.
    fn remove_a_key(&self, node: u8) -> anyhow::Result<()> {
        let key = self.doomed_key();
        let tombstone = json!({"records": [{"key": key, "tombstone": true}]});
        for load in &self.loads {
            self.must(node, "POST", &format!("/v1/topics/{}/records", load.table()), &tombstone)?;
        }

        for load in &self.loads {
            let without_key = || self.table(node, load.table()).filter(|table| !table.contains_key(&key));
            self.nodes.until(&format!("the tombstone in '{}' is removed", load.table()), without_key)?;
        }
        Ok(())
    }

    /// A key that no earlier event has used.
    fn doomed_key(&self) -> String {
        format!("doomed-{}", self.events_done)
    }

    /// The latest value of each key in a node's replica. A tombstone's value is `null`.
    fn table(&self, node: u8, topic: &str) -> Option<BTreeMap<String, Value>> {
        let mut table = BTreeMap::new();
        let mut from = "at=earliest".to_owned();
        let mut end = None;
        loop {
            let page = self.nodes.at.probe(node, &format!("/v1/topics/{topic}/partitions/0/records?{from}"))?;
            for record in page["records"].as_array()? {
                table.insert(record["key"].as_str()?.to_owned(), record["value"].clone());
            }

            // An open transaction can hide acknowledged records for a while.
            end = end.or(page["high_watermark"].as_u64());
            if page["caught_up"] == true && page["next_offset"].as_u64() >= end {
                return Some(table);
            }
            let next = format!("offset={}&max_wait_ms=500", page["next_offset"]);
            from = Some(next).filter(|next| *next != from)?;
        }
    }

    /// Leaves a key for the next event in each compacted topic, and checks that all its replicas have the same keys.
    pub(super) fn same_tables(&mut self) -> anyhow::Result<()> {
        self.events_done += 1;
        self.loads.iter().try_for_each(|load| self.same_table(load.table()))
    }

    fn same_table(&self, topic: &str) -> anyhow::Result<()> {
        let doomed = json!({"records": [{"key": self.doomed_key(), "value": 1}]});
        self.must(1, "POST", &format!("/v1/topics/{topic}/records"), &doomed)?;

        let is_ours = |(key, value): &(String, Value)| key.starts_with("doomed") && !value.is_null();
        let ours = |node: u8| {
            self.nodes
                .until("the table is read", || self.table(node, topic))
                .map(|all| Vec::from_iter(all.into_iter().filter(is_ours)))
        };
        let tables = self.nodes.ids().into_iter().map(ours).collect::<anyhow::Result<Vec<_>>>()?;
        ensure!(tables.iter().all(|table| *table == tables[0]), "the replicas of '{topic}' differ: {tables:?}");
        Ok(())
    }

    fn stutter(&mut self, victim: u8) -> anyhow::Result<()> {
        let begun = Instant::now();
        while begun.elapsed() < self.hold {
            let _stall = self.disks[usize::from(victim) - 1].stall()?;
            sleep(self.hold / 15);
        }
        Ok(())
    }

    fn reassign(&mut self, replicas: impl Fn(u8) -> Vec<u8>) -> anyhow::Result<()> {
        let mut partitions = Vec::new();
        for topic in self.loads.iter().map(|load| load.topic()) {
            partitions
                .extend((0..3).map(|index| json!({"topic": topic, "partition": index, "replicas": replicas(index)})));
        }

        let begun = self.must(1, "POST", "/v1/reassignments", &json!({"partitions": partitions}))?;
        self.moving = format!("/v1/reassignments/{}", begun["reassignment_id"].as_u64().context("no id")?);
        Ok(())
    }

    fn moved(&self) -> anyhow::Result<()> {
        self.nodes.shows(1, &self.moving, |reassignment| reassignment["state"] == "completed").map(|_| ())
    }

    /// Waits until another node shows the state of this one.
    fn shows(&self, node: u8, state: &str) -> anyhow::Result<()> {
        self.nodes
            .shows(self.next(node), "/v1/cluster", |cluster| cluster["nodes"][usize::from(node) - 1]["state"] == state)
            .map(|_| ())
    }

    pub(super) fn must(&self, node: u8, method: &str, target: &str, body: &Value) -> anyhow::Result<Value> {
        let call = || self.nodes.at.call(node, method, target, body).ok().filter(|response| response.status < 300);
        self.nodes.until(target, call).map(|response| response.json())
    }

    /// Waits until each partition has acknowledged some requests that were sent from now on.
    pub(super) fn progress(&self) -> anyhow::Result<()> {
        let now = Instant::now();
        self.loads.iter().try_for_each(|load| {
            let what = format!("each partition of '{}' takes records", load.topic());
            self.nodes.until(&what, || load.has_progress(now).then_some(()))
        })
    }

    /// Writes the steps, and the nodes' logs and data, to a new folder.
    pub(super) fn keep(&self) -> anyhow::Result<PathBuf> {
        let folder = tempfile::Builder::new().prefix("tidegate-history-").tempdir()?.keep();
        std::fs::write(folder.join("events.log"), self.journal.lock().join("\n") + "\n")?;
        for node in self.nodes.ids() {
            std::fs::write(folder.join(format!("node-{node}.log")), self.nodes.log(node))?;

            // The node may remove a file during the copy, so the status is ignored.
            let copy = folder.join(format!("data-{node}"));
            Command::new("cp").args(["-a", "--sparse=always"]).arg(self.nodes.data(node)).arg(copy).status()?;
        }
        Ok(folder)
    }

    /// Prints a step with its time.
    pub(super) fn note(&self, step: &str) {
        let line = format!("{} {step}", time_of_day());
        eprintln!("{line}");
        self.journal.lock().push(line);
    }
}

/// The time of day in UTC, as the nodes log it.
pub(super) fn time_of_day() -> String {
    let ms = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    format!("{:02}:{:02}:{:02}.{:03}", ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1_000 % 60, ms % 1_000)
}
