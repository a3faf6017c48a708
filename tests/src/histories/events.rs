//! The faults: how each begins, how long it lasts, and how it ends.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Context;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::clients::{Clients, TOPIC};
use crate::disk::{self, Disk, Held};
use crate::nodes::{Network, Nodes};
use crate::proxy::Random;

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
    /// A second fault begins during a first one. The seed chooses both.
    Combined,
}

use Event::*;

impl Event {
    #[rustfmt::skip] // A list.
    pub const ALL: [Self; 19] = [
        Kill, Pause, Restart, Wipe, CutOff, CutOutgoing, CutIncoming, Mute, CutLink, CutAll, Latency, StalledDisk, SlowDisk, Move,
        RollingRestart, KillAll, PowerCut, PowerCutOneDown, Combined,
    ];
    /// The faults of [`Self::Combined`]. Each first one goes with each second one, on any two nodes.
    const FIRST: [Self; 8] = [Move, Move, Latency, CutOff, CutOutgoing, CutIncoming, Mute, CutLink];
    const SECOND: [Self; 7] = [Kill, Pause, Restart, CutOff, StalledDisk, KillAll, PowerCut];

    pub(super) fn needs_images(self) -> bool {
        matches!(self, StalledDisk | SlowDisk | PowerCut | PowerCutOneDown)
    }

    pub(super) fn needs_links(self) -> bool {
        matches!(self, CutOff | CutOutgoing | CutIncoming | Mute | CutLink | CutAll | Latency | Combined)
    }
}

/// A cluster under load. The fields are dropped in their order: a disk takes writes again, the nodes end, the disks are unmounted.
#[derive(Debug)]
pub(super) struct Scene {
    pub(super) stall: Option<Held>,
    pub(super) nodes: Nodes,
    /// Empty if the nodes are not on images.
    pub(super) disks: Vec<Disk>,
    pub(super) clients: Arc<Clients>,
    pub(super) random: Random,
    /// The usual duration of the faults that the cluster need not overcome while they last.
    pub(super) hold: Duration,
    /// The times and steps so far.
    pub(super) journal: Vec<String>,
    /// The latest reassignment.
    pub(super) moving: String,
}

impl Scene {
    /// Lets an event happen, and waits until the cluster is healthy again.
    pub(super) fn happen(&mut self, event: Event, victim: u8) -> anyhow::Result<()> {
        self.begin(event, victim)?;
        match event {
            Kill | Pause | Restart | Wipe | CutOff | Mute | PowerCutOneDown => {
                self.shows(victim, "fenced").and_then(|()| self.progress())?;
            }
            CutOutgoing | CutIncoming | CutLink | Latency => sleep(self.hold),
            StalledDisk => sleep(self.hold * 2),
            CutAll => sleep(self.hold / 3),
            SlowDisk | Move | RollingRestart | KillAll | PowerCut | Combined => {}
        }
        self.end(event, victim)?;
        self.shows(victim, "online")?;
        self.nodes.healthy()?;
        self.progress()
    }

    fn begin(&mut self, event: Event, victim: u8) -> anyhow::Result<()> {
        self.note(&format!("{event:?} of node {victim} begins"));
        let others = [victim % 3 + 1, (victim + 1) % 3 + 1];
        let nodes = &mut self.nodes;
        match event {
            Kill => nodes.kill(victim),
            Pause => nodes.signal(victim, Signal::STOP),
            Restart => nodes.signal(victim, Signal::TERM).and_then(|()| nodes.ended(victim)).map(|_| ()),
            Wipe => nodes.wipe(victim),
            CutOff => nodes.cut_off(victim),
            CutOutgoing => nodes.network(|network| network.blocked.extend(others.map(|other| [victim, other]))),
            CutIncoming => nodes.network(|network| network.blocked.extend(others.map(|other| [other, victim]))),
            Mute => nodes.network(|network| network.muted.extend(others.map(|other| [victim, other]))),
            CutLink => nodes.network(|network| network.cut(victim, others[0])),
            CutAll => (1..=3).try_for_each(|node| nodes.cut_off(node)),
            Latency => {
                let latency = self.random.duration(Duration::from_millis(20), Duration::from_millis(250));
                nodes.network(|network| network.latency = latency).map(|()| self.note(&format!("the latency is {latency:.0?}")))
            }
            StalledDisk => self.disks[usize::from(victim) - 1].stall().map(|stall| self.stall = Some(stall)),
            SlowDisk => self.stutter(victim),
            Move => {
                self.reassign(|_| others.to_vec()).and_then(|()| self.moved()).and_then(|()| self.progress())?;
                self.reassign(|n| vec![n + 1, (n + 1) % 3 + 1, (n + 2) % 3 + 1])
            }
            RollingRestart => [victim, others[0], others[1]].into_iter().try_for_each(|node| {
                self.clients.avoided.store(node, Ordering::Relaxed);
                self.begin(Restart, node).and_then(|()| self.nodes.start_all()).map(|_| ())
            }),
            KillAll => (1..=3).try_for_each(|node| nodes.kill(node)).and_then(|()| (1..=3).try_for_each(|node| nodes.start(node))),
            PowerCut => disk::cut_power(nodes, &mut self.disks).and_then(|()| (1..=3).try_for_each(|node| nodes.start(node))),
            PowerCutOneDown => disk::cut_power(nodes, &mut self.disks).and_then(|()| others.iter().try_for_each(|it| nodes.start(*it))),
            Combined => self.combine(victim),
        }
    }

    fn end(&mut self, event: Event, victim: u8) -> anyhow::Result<()> {
        self.note(&format!("{event:?} of node {victim} ends"));
        match event {
            Kill | Restart | PowerCutOneDown => self.nodes.start(victim)?,
            Pause => self.nodes.signal(victim, Signal::CONT)?,
            Wipe => {
                self.nodes.start(victim)?;
                self.must(victim % 3 + 1, "POST", &format!("/v1/nodes/{victim}/replace"), &json!({}))?;
            }
            CutOff | CutOutgoing | CutIncoming | Mute | CutLink | CutAll | Latency => self.nodes.network(|it| *it = Network::default())?,
            StalledDisk => self.stall = None,
            Move => self.moved()?,
            SlowDisk | RollingRestart | KillAll | PowerCut | Combined => {}
        }
        Ok(())
    }

    fn combine(&mut self, victim: u8) -> anyhow::Result<()> {
        let seconds = Vec::from_iter(Event::SECOND.into_iter().filter(|event| !event.needs_images() || !self.disks.is_empty()));
        let (first, second) = (Event::FIRST[self.random.within(0..Event::FIRST.len())], seconds[self.random.within(0..seconds.len())]);
        let other = u8::try_from(self.random.below(3))? + 1;
        self.begin(first, victim)?;
        // A move of small partitions is over soon.
        sleep(self.random.duration(Duration::ZERO, if first == Move { Duration::from_millis(30) } else { self.hold }));
        self.begin(second, other)?;
        sleep(self.hold / 3);
        self.end(second, other)?;
        self.end(first, victim)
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
        let partitions = [0, 1, 2].map(|partition| json!({"topic": TOPIC, "partition": partition, "replicas": replicas(partition)}));
        let begun = self.must(1, "POST", "/v1/reassignments", &json!({"partitions": partitions}))?;
        self.moving = format!("/v1/reassignments/{}", begun["reassignment_id"].as_u64().context("no id")?);
        Ok(())
    }

    fn moved(&self) -> anyhow::Result<()> {
        self.nodes.shows(1, &self.moving, |reassignment| reassignment["state"] == "completed").map(|_| ())
    }

    /// Waits until another node shows the state of this one.
    fn shows(&self, node: u8, state: &str) -> anyhow::Result<()> {
        self.nodes.shows(node % 3 + 1, "/v1/cluster", |cluster| cluster["nodes"][usize::from(node) - 1]["state"] == state).map(|_| ())
    }

    pub(super) fn must(&self, node: u8, method: &str, target: &str, body: &Value) -> anyhow::Result<Value> {
        let call = || self.nodes.at.call(node, method, target, body).ok().filter(|answer| answer.status < 300);
        self.nodes.until(target, call).map(|answer| answer.json())
    }

    /// Waits until each partition has acknowledged some requests that were sent from now on.
    pub(super) fn progress(&self) -> anyhow::Result<()> {
        let now = Instant::now();
        let has_progress = || self.clients.acknowledged().iter().all(|times| times.iter().rev().nth(4).is_some_and(|time| *time > now));
        self.nodes.until("each partition takes records", || has_progress().then_some(()))
    }

    /// Prints a step with the time of day in UTC, as the nodes log it.
    pub(super) fn note(&mut self, step: &str) {
        let ms = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let line = format!("{:02}:{:02}:{:02}.{:03} {step}", ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1_000 % 60, ms % 1_000);
        eprintln!("{line}");
        self.journal.push(line);
    }
}
