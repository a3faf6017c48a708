//! Injects the planned faults into processes, the network, disks and clocks.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_storage::io::{Crash, Failure, FaultPlan, Io as _, Operation};
use tidegate_types::NodeId;
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::disk::{Access, DATA_DIRECTORY, Disk};
use crate::network::{Effect, Rule};
use crate::node::{MIN_FREE_BYTES, Machine};
use crate::random::{self, pick};
use crate::world::world;
use crate::{checks, os, settings, trace};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    Kill,
    /// The node crashes several times, each time at one of its first file operations after startup.
    CrashLoop,
    Stop,
    Pause,
    PowerCut,
    /// All machines lose power at once, and return at different times.
    PowerCutEverywhere,
    /// The nodes fail one after another, and return in a random order. One may return with an older copy of its disk.
    Cascade,
    ClockJump,
    Isolate,
    /// The node can open connections, but cannot accept any.
    DropInbound,
    DropOutbound,
    CutLink,
    Split,
    Refuse,
    SlowNetwork,
    SlowMetadata,
    BrokenConnections,
    Duplicates,
    SlowDisk,
    StalledDisk,
    FullDisk,
    /// Several consecutive operations of one kind fail.
    DiskErrors,
    /// Operations of all kinds fail at random.
    FlakyDisk,
    /// One kind of operation fails on one kind of file, and the node may restart meanwhile.
    FileErrors,
    MetadataStoreError,
    FlippedBit,
    /// The node restarts with a wrong checksum in one of the checkpoints that it can do without.
    DamagedCheckpoint,
    LostFiles,
    OlderCopy,
    EmptyDisk,
}

use FaultKind::*;

/// The files that [`FileErrors`] affects, and the operations that may fail. Two cases are left out, because
/// they are documented to lose data in a crash: no space for the producer state, and a failure to write `sync-failed`.
const FAILING_FILES: &[(&str, &[Access])] = {
    use Access::*;
    const ALL: &[Access] = &[Read, Create, Write, Sync, Rename];
    &[
        (".log", &[Read, Create, Write, Sync, Remove, SetModified]),
        (".log.cleaned", &[Create, Write, Sync, Rename]),
        (".log.swap", &[Rename]),
        (".index", &[Read, Create, Remove]),
        (".snapshot", &[Read, Create, Remove]),
        (".idempotency", &[Read, Sync, Rename, Remove]),
        (".txnindex", &[Read, Sync, Rename]),
        (".keys", &[Read, Create, Write, Sync, Rename, Remove]),
        ("truncation-producers", &[Read, Create, Sync, Remove]),
        ("segment-checkpoint", ALL),
        ("leader-epoch-checkpoint", ALL),
        ("truncation-checkpoint", &[Create, Remove]),
        ("partition.metadata", &[Read, Create]),
        ("recovery-point-offset-checkpoint", ALL),
        ("replication-offset-checkpoint", ALL),
        ("log-start-offset-checkpoint", ALL),
        ("cleaner-offset-checkpoint", ALL),
        (".kafka_cleanshutdown", &[Create]),
        ("boot-id", &[Read, Create]),
        ("journal", ALL),
        ("journal/checkpoint", ALL),
        // The directory of each topic's first partition, and the directories that are about to be removed.
        ("-0", &[Read]),
        ("-delete", &[Remove]),
        ("-damaged", &[Remove]),
        (DATA_DIRECTORY, &[MeasureSpace, SetModified]),
    ]
};

impl FaultKind {
    #[rustfmt::skip] // A list.
    pub const ALL: &[Self] = &[
        Kill, CrashLoop, Stop, Pause, PowerCut, PowerCutEverywhere, ClockJump,
        Isolate, DropInbound, DropOutbound, CutLink, Split, Refuse, SlowNetwork, SlowMetadata, BrokenConnections,
        Duplicates,
        SlowDisk, StalledDisk, FullDisk, DiskErrors, FlakyDisk, FileErrors, MetadataStoreError,
        FlippedBit, DamagedCheckpoint, LostFiles, OlderCopy, EmptyDisk,
    ];

    pub fn applies(self, nodes: u64, is_one_at_a_time: bool) -> bool {
        match self {
            Kill | Stop | Pause | PowerCut | StalledDisk | FullDisk | MetadataStoreError => true,
            SlowDisk | DiskErrors | FlakyDisk | FileErrors | CrashLoop => !is_one_at_a_time,
            PowerCutEverywhere | Split | Refuse | SlowNetwork | SlowMetadata | BrokenConnections => {
                nodes > 1 && !is_one_at_a_time
            }
            _ => nodes > 1,
        }
    }

    pub fn loses_unsynced_writes(self) -> bool {
        matches!(self, PowerCut | CrashLoop | DiskErrors | FlakyDisk | FileErrors)
    }

    pub fn destroys_data(self) -> bool {
        matches!(self, FlippedBit | DamagedCheckpoint | LostFiles | OlderCopy | EmptyDisk | Cascade)
    }
}

#[derive(Debug, Clone, Copy)]
enum Trigger {
    Immediately,
    NextLogMessage,
    NextFileOperation,
}

#[derive(Debug)]
pub struct Fault {
    pub kind: FaultKind,
    /// The time between the previous fault and this one.
    pause: Duration,
    trigger: Trigger,
    /// `None` stands for the current controller.
    node: Option<NodeId>,
    duration: Duration,
}

/// Injects all faults, except those whose numbers are in `SKIP`, and returns when the last one has ended.
pub async fn run() {
    let plan = &world().plan;

    // Restoring a copy that was made just as another voter failed is a documented limit, so the copy comes well before.
    sleep(Duration::from_secs(3)).await;
    let older_copy = &Cell::new(Some(world().machine(plan.unreliable_node).disk().after(Crash::KeepAll)));
    sleep(Duration::from_secs(3)).await;

    let mut start = Duration::ZERO;
    let mut overlapping = Vec::new();
    for (number, fault) in (0..).zip(&plan.faults) {
        start += fault.pause;
        if plan.is_one_at_a_time {
            sleep(fault.pause).await;
            fault.run(number, older_copy).await;
            checks::until_healthy().await;
        } else if fault.kind == Cascade {
            fault.run(number, older_copy).await;
        } else {
            overlapping.push(async move {
                sleep(start).await;
                fault.run(number, older_copy).await;
            });
        }
    }
    join_all(overlapping).await;
}

impl Fault {
    pub fn draw(kind: FaultKind, nodes: u64, pause_max_ms: u64, duration_min: Duration) -> Self {
        Self {
            kind,
            pause: random::millis(..pause_max_ms),
            trigger: pick(&[Trigger::Immediately, Trigger::NextLogMessage, Trigger::NextFileOperation]),
            node: (!random::one_in(4)).then(|| NodeId::new(random::number(1..=nodes))),
            duration: duration_min + random::millis(..pick(&[1_000, 5_000, 10_000, 25_000])),
        }
    }

    fn target(&self) -> &'static Machine {
        let is_confined = world().plan.keeps_unsynced_writes && self.kind.loses_unsynced_writes();
        if is_confined || self.kind.destroys_data() || self.kind == ClockJump {
            return world().machine(world().plan.unreliable_node);
        }
        let controller = || world().gateways().find_map(|gateway| gateway.describe_cluster().controller);
        world().machine(self.node.or_else(controller).unwrap_or(NodeId::new(1)))
    }

    async fn run(&self, number: u64, older_copy: &Cell<Option<Disk>>) {
        if settings::numbers("SKIP").contains(&number) {
            return;
        }

        let machine = self.target();
        let trigger = async {
            match self.trigger {
                Trigger::Immediately => {}
                Trigger::NextLogMessage => trace::NODE_LOGGED.notified().await,
                Trigger::NextFileOperation => machine.disk().restructured.notified().await,
            }
            sleep(random::millis(..pick(&[1, 10, 100]))).await;
        };
        let _ = timeout(Duration::from_secs(3), trigger).await;

        info!("fault {number} starts: {:?} on node {} for {:?}", self.kind, machine.id, self.duration);
        tokio::join!(self.inject(machine, older_copy), sleep(self.duration), async {
            if world().plan.is_one_at_a_time {
                let _ = timeout(self.duration, checks::stays_available(self.kind, machine.id)).await;
            }
        });
        info!("fault {number} ends");
    }

    async fn inject(&self, machine: &Machine, older_copy: &Cell<Option<Disk>>) {
        let power_cut = || pick(&[Crash::LoseAll, Crash::Random(random::number(..))]);
        match self.kind {
            Kill => machine.crash(Crash::Kill, self.duration),
            PowerCut => machine.crash(power_cut(), self.duration),
            CrashLoop => {
                for _ in 0..4 {
                    for _ in 0..random::number(1..pick(&[10, 60])) {
                        let _ = timeout(Duration::from_millis(300), machine.disk().restructured.notified()).await;
                    }
                    info!("node {} crashes", machine.id);
                    machine.crash(pick(&[Crash::Kill, power_cut()]), Duration::ZERO);
                }
            }
            PowerCutEverywhere => {
                for machine in &world().machines {
                    machine.crash(power_cut(), pick(&[Duration::ZERO, self.duration / 4, self.duration]));
                }
            }
            Cascade => cascade(older_copy).await,
            Stop => {
                if let Some(process) = machine.process() {
                    process.terminate.cancel();
                    let has_exited = timeout(Duration::from_secs(30), process.ended.cancelled()).await.is_ok();
                    assert!(has_exited || !world().plan.is_one_at_a_time, "node {} does not shut down", machine.id);
                    machine.crash(Crash::Kill, self.duration);
                    sleep(self.duration).await;
                }
            }
            Pause => machine.process().into_iter().for_each(|process| process.pid.pause(self.duration)),
            ClockJump => {
                set_wall_offset(
                    machine,
                    pick(&[-1, 1, 1]) * pick(&[3_000, 600_000, 10 * 86_400_000, 400 * 86_400_000]),
                );
                sleep(self.duration).await;
                if random::one_in(2) {
                    set_wall_offset(machine, 0);
                }
            }
            OlderCopy | EmptyDisk => {
                // A disk is replaced only once, so that no node returns with a disk that the cluster has given up.
                if let Some(copy) = older_copy.take() {
                    machine.crash(Crash::LoseAll, self.duration);
                    machine.state.lock().disk = if self.kind == OlderCopy { copy } else { Disk::empty() };
                }
            }
            FileErrors => self.fail_files(machine).await,
            DamagedCheckpoint => {
                let name = pick(&["replication-offset-checkpoint", "cleaner-offset-checkpoint"]);
                info!("damaging {name}");
                machine.crash(Crash::Kill, self.duration);
                machine.disk().damage_checksum(&Path::new(DATA_DIRECTORY).join(name));
            }
            FlippedBit | LostFiles => _ = self.damage_replica(machine),
            SlowDisk | StalledDisk | FullDisk | DiskErrors | FlakyDisk | MetadataStoreError => {
                self.disturb_disk(machine).await
            }
            _ => self.disturb_network(machine.id),
        }
    }

    fn disturb_network(&self, node: NodeId) {
        let mut others = random::shuffled(world().machines.iter().map(|it| it.id).filter(|id| *id != node));
        let mut own = BTreeSet::from([node]);
        match self.kind {
            CutLink => others.truncate(1),
            Split => own.extend(others.pop()),
            _ => {}
        }
        let others = BTreeSet::from_iter(others);

        let delay = Duration::from_millis(pick(&[20, 200, 1_500]));
        let effect = match self.kind {
            Refuse => Effect::Refuse,
            SlowNetwork => Effect::Delay(delay),
            SlowMetadata => Effect::DelayMetadata(delay),
            BrokenConnections => Effect::Break(pick(&[3, 20])),
            Duplicates => Effect::Duplicate,
            _ => Effect::Drop,
        };

        let until = os::now() + self.duration;
        let mut rules = world().network.lock();
        if self.kind != DropOutbound {
            rules.push(Rule { from: others.clone(), to: own.clone(), effect, until });
        }
        if !matches!(self.kind, DropInbound | Refuse) {
            rules.push(Rule { from: own, to: others, effect, until });
        }
    }

    async fn disturb_disk(&self, machine: &Machine) {
        let disk = machine.disk();
        let mut plan = FaultPlan { seed: random::number(1..), ..FaultPlan::default() };
        match self.kind {
            SlowDisk => disk.behaviour.lock().slowdown = pick(&[10, 100]),
            FlakyDisk => disk.behaviour.lock().failure_odds = Some(pick(&[10, 50, 300])),
            StalledDisk => {
                let mut behaviour = disk.behaviour.lock();
                behaviour.stalled_until = os::now() + self.duration;
                behaviour.stalls_metadata = random::one_in(2);
            }
            FullDisk => plan.capacity = Some(disk.files.used() + pick(&[0, MIN_FREE_BYTES]) + random::number(..20_000)),
            MetadataStoreError => disk.fail_metadata_write_after(Some(random::number(..10))),
            _ => {
                use Operation::*;
                let on = pick(&[
                    Sync,
                    Sync,
                    Sync,
                    Write,
                    Write,
                    SyncDirectory,
                    Create,
                    Rename,
                    Remove,
                    SetLength,
                    Read,
                    Open,
                ]);
                let times = pick(&[1, 3, 50]);
                plan.failures.push(Failure { on: Some(on), skip: random::number(..5), times, kind: ErrorKind::Other });
                info!("{times} operations of the kind {on:?} will fail");
            }
        }
        disk.files.set_plan(plan);
        sleep(self.duration).await;

        disk.behaviour.lock().slowdown = 1;
        disk.behaviour.lock().failure_odds = None;
        machine.disk().files.set_plan(FaultPlan::default());
        machine.disk().fail_metadata_write_after(None);
    }

    async fn fail_files(&self, machine: &Machine) {
        let (suffix, accesses) = pick(FAILING_FILES);
        let access = pick(accesses);
        let needs_space = matches!(access, Access::Create | Access::Write);
        let kind = if needs_space && random::one_in(2) { ErrorKind::StorageFull } else { ErrorKind::Other };
        info!("{access:?} fails with {kind:?} on paths that end in {suffix}");
        let _errors = machine.disk().fail(access, suffix, kind);
        sleep(self.duration / 2).await;

        // Many files are used only when the node stops or starts.
        match random::number(..4) {
            0 => machine.crash(Crash::Kill, Duration::ZERO),
            1 => machine.process().into_iter().for_each(|process| process.terminate.cancel()),
            _ => {}
        }
        sleep(self.duration / 2).await;
    }

    /// Damages a file of a partition that has other replicas.
    fn damage_replica(&self, machine: &Machine) -> Option<()> {
        let image = world().metadata();
        let replicated = image.partitions().filter(|(topic, ..)| !checks::may_lose_records(topic));
        let paths = replicated.flat_map(|(topic, index, _)| machine.disk().paths(&format!("{}-{index}", topic.name)));
        let length = |path: &Path| machine.disk().files.length(path).unwrap_or(0);
        let path = random::shuffled(paths).into_iter().find(|path| length(path) > 0)?;

        if self.kind == FlippedBit {
            let position = random::number(..length(&path).clamp(1, 20_000));
            info!("flipping a bit of byte {position} in {}", path.display());
            machine.disk().files.flip_bit(&path, position, random::number(..8) as u8).ok()?;

            // Most small files are read only at startup.
            return random::one_in(2).then(|| machine.crash(Crash::Kill, Duration::ZERO));
        }

        machine.crash(Crash::Kill, self.duration);
        let files = machine.disk().files;
        let lost = pick(&[&path, path.parent()?]);
        info!("removing {}", lost.display());
        if lost == path { files.remove_file(lost) } else { files.remove_dir_all(lost) }.ok()
    }
}

/// Must not overlap with other faults, because a disk may be copied only while the failed nodes are fenced.
async fn cascade(older_copy: &Cell<Option<Disk>>) {
    let unreliable = world().machine(world().plan.unreliable_node);
    let machines = random::shuffled(&world().machines[..world().plan.nodes as usize]);
    let mut copy = older_copy.take();
    for (count, machine) in (1..).zip(&machines) {
        info!("node {} fails", machine.id);
        machine.crash(pick(&[Crash::Kill, Crash::LoseAll]), Duration::from_secs(3_600));
        if count == 1 && random::one_in(2) {
            sleep(Duration::from_secs(6)).await;
            copy = Some(unreliable.disk().after(Crash::KeepAll));
            sleep(Duration::from_secs(3)).await;
        }
        sleep(random::millis(..pick(&[100, 4_000]))).await;
    }

    if let Some(copy) = copy.filter(|_| !random::one_in(4)) {
        info!("node {} is restored from an older copy", unreliable.id);
        unreliable.state.lock().disk = copy;
    }
    for machine in random::shuffled(machines) {
        sleep(random::millis(..pick(&[1_000, 12_000, 12_000]))).await;

        // The operator may have removed the node meanwhile.
        if machine.is_in_service() {
            machine.state.lock().down_until = os::now();
        }
    }
}

fn set_wall_offset(machine: &Machine, offset_ms: i64) {
    info!("the clock of node {} is now wrong by {offset_ms} ms", machine.id);
    machine.state.lock().clock.wall_offset_ms = offset_ms;
    machine.process().into_iter().for_each(|process| process.pid.set_wall_offset(offset_ms));
}
