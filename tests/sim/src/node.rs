//! A simulated machine, and the node process that runs on it. The process starts and stops its components in the same
//! order as `server/src/node.rs`, but has no listeners.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_cluster::broker::peer_service::PeerService;
use tidegate_cluster::{Broker, BrokerConfig, BrokerParts, Gateway, Principal, SteadyClock};
use tidegate_controller::quorum::{Bootstrap, RaftConfig, RaftQuorum, RaftTimeouts};
use tidegate_controller::tasks::{Controller, MemberConfig, MemberStatus, WatchedTransport};
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_storage::Store;
use tidegate_storage::io::Crash;
use tidegate_storage::kv::KvStore;
use tidegate_types::time::SystemClock;
use tidegate_types::{Clock, ClusterId, NodeId, Timestamp};
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::info;
use uuid::Uuid;

use crate::disk::{DATA_DIRECTORY, Disk};
use crate::network::Network;
use crate::os::{self, MachineClock, Pid};
use crate::random;
use crate::world::world;

pub const MIN_FREE_BYTES: u64 = 1 << 20;

/// Nothing expires by age in a process's first ten minutes, which few runs outlast. A machine's first process therefore
/// starts as if it had been idle for that long.
const FIRST_UPTIME: Duration = Duration::from_mins(10);

#[derive(Debug)]
struct ProcessClock {
    system: SystemClock,
    initial_uptime: Duration,
}

impl Clock for ProcessClock {
    fn wall(&self) -> Timestamp {
        self.system.wall()
    }

    fn monotonic(&self) -> Duration {
        self.initial_uptime + self.system.monotonic()
    }
}

pub struct Machine {
    pub id: NodeId,
    pub state: Mutex<MachineState>,
}

pub struct MachineState {
    pub disk: Disk,
    pub clock: MachineClock,
    /// The supervisor starts no process before this time.
    pub down_until: Duration,
    /// Changes the plan's configuration when a process starts. Only scenarios set this.
    pub configure: fn(&mut BrokerConfig),
    next_uptime: Duration,
    has_power: bool,
    process: Option<&'static Process>,
}

/// One run of the node program. It is never dropped, because destructors would wait for its killed threads.
pub struct Process {
    pub pid: Pid,
    pub quorum: OnceLock<Arc<RaftQuorum>>,
    pub controller: OnceLock<Arc<Controller>>,
    pub service: OnceLock<Arc<PeerService>>,
    /// A gateway with all permissions. It is set when the node starts to serve clients.
    pub gateway: OnceLock<Gateway>,
    /// The client requests in progress.
    pub requests: TaskTracker,
    /// Cancel this to send `SIGTERM`.
    pub terminate: CancellationToken,
    pub ended: CancellationToken,
    runtime: OnceLock<Handle>,
}

impl Machine {
    pub fn new(id: NodeId, down_until: Duration) -> Self {
        let clock =
            MachineClock { drift_ppm: random::pick(&[0, 50, 500]), wall_offset_ms: random::number(..50) as i64 };
        let state = MachineState {
            disk: Disk::empty(),
            clock,
            down_until,
            configure: |_| {},
            next_uptime: FIRST_UPTIME,
            has_power: true,
            process: None,
        };
        Self { id, state: Mutex::new(state) }
    }

    pub fn process(&self) -> Option<&'static Process> {
        self.state.lock().process
    }

    pub fn gateway(&self) -> Option<&'static Gateway> {
        self.process()?.gateway.get()
    }

    pub fn disk(&self) -> Disk {
        self.state.lock().disk.clone()
    }

    pub fn has_power(&self) -> bool {
        self.state.lock().has_power
    }

    /// Whether the machine is running or will be restarted.
    pub fn is_in_service(&self) -> bool {
        self.state.lock().down_until < Duration::MAX
    }

    /// Kills the process. Any crash other than [`Crash::Kill`] is a power failure.
    pub fn crash(&self, crash: Crash, downtime: Duration) {
        let mut state = self.state.lock();
        state.disk = state.disk.after(crash);
        state.has_power &= crash == Crash::Kill;
        state.down_until = state.down_until.max(os::now().saturating_add(downtime));
        if let Some(process) = state.process.take() {
            process.pid.kill();
            process.ended.cancel();
        }
    }

    /// Restarts the node whenever it has ended, as systemd or Kubernetes would.
    pub async fn supervise(&'static self) {
        loop {
            while self.state.lock().down_until > os::now() {
                tokio::time::sleep(random::millis(10..200)).await;
            }
            self.start().ended.cancelled().await;
        }
    }

    fn start(&'static self) -> &'static Process {
        info!("starting node {}", self.id);
        let mut state = self.state.lock();
        let process: &Process = Box::leak(Box::new(Process {
            pid: Pid::new(format!("node-{}", self.id).leak(), state.clock),
            quorum: OnceLock::new(),
            controller: OnceLock::new(),
            service: OnceLock::new(),
            gateway: OnceLock::new(),
            requests: TaskTracker::new(),
            terminate: CancellationToken::new(),
            ended: CancellationToken::new(),
            runtime: OnceLock::new(),
        }));
        state.process = Some(process);
        state.has_power = true;

        let initial_uptime = std::mem::take(&mut state.next_uptime);
        let mut config = world().plan.broker_config(self.id);
        (state.configure)(&mut config);

        process.pid.spawn(move || {
            let runtime = Builder::new_current_thread().enable_time().build().unwrap();
            process.runtime.get_or_init(|| runtime.handle().clone());
            let result = runtime.block_on(Box::pin(process.run(config, self.disk(), initial_uptime)));

            // The remaining tasks keep running for long enough that the scheduler detects a busy loop.
            info!("the process exits: {result:?}");
            runtime.block_on(async { tokio::time::sleep(random::millis(250..400)).await });
            self.crash(Crash::Kill, random::millis(500..2_000));
            loop {
                std::thread::park();
            }
        });
        process
    }
}

impl Process {
    pub fn runtime(&self) -> &Handle {
        self.runtime.get().expect("the process has started")
    }

    async fn run(
        &self,
        config: BrokerConfig,
        disk: Disk,
        initial_uptime: Duration,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let id = config.node_id;
        let plan = &world().plan;
        let store = Store::open(Arc::new(disk.clone()), Path::new(DATA_DIRECTORY), id, Uuid::new_v4())?;
        let store = Arc::new(store.keeping_free(MIN_FREE_BYTES).keeping_open(&config.limits));
        let kv = KvStore::with_engine(Box::new(disk.clone()), &store.metadata_path(), id, Uuid::new_v4())?;
        let clock = Arc::new(SteadyClock::new(Arc::new(ProcessClock { system: SystemClock::new(), initial_uptime })));
        let transport = WatchedTransport::new(Arc::new(Network(id)));

        let cluster_id = ClusterId::new(Uuid::new_v4());
        let secret = ClusterSecret::new(std::array::from_fn(|_| random::number(..) as u8));
        let is_alone = plan.nodes == 1;
        let raft = RaftConfig {
            peer_address: (!is_alone).then(|| id.to_string()),
            first_start: if is_alone { Bootstrap::NewCluster { cluster_id, secret } } else { Bootstrap::WaitToBeAdded },
            timings: RaftTimeouts::with_election(plan.election_timeout),
            compaction: plan.snapshots.clone(),
        };
        let quorum = Arc::new(RaftQuorum::start(raft, Arc::new(kv), transport.clone()).await?);
        self.quorum.get_or_init(|| quorum.clone());

        let member = member_config(id, store.identity().cluster_id, (cluster_id, secret));
        let controller =
            (!is_alone).then(|| Controller::start(member, quorum.clone(), transport.clone(), clock.clone()));
        let until_refused = async {
            let Some(controller) = &controller else { return std::future::pending().await };
            let is_refused = |status: &MemberStatus| matches!(status, MemberStatus::Refused(_));
            format!("{:?}", *controller.status().wait_for(is_refused).await.unwrap())
        };

        let start = async {
            if let Some(controller) = &controller {
                self.controller.get_or_init(|| controller.clone());
                self.service.get_or_init(|| PeerService::new(controller.clone()));
                controller.status().wait_for(|status| *status == MemberStatus::Member).await.unwrap();
            }
            let controller = controller.clone().map(|controller| controller as _);
            let parts = BrokerParts { config, store, quorum: quorum.clone(), controller, peers: transport, clock };
            Broker::start(parts).await
        };
        let failure = async {
            tokio::select! {
                reason = quorum.until_failed() => assert!(disk.metadata_failures() > 0, "Raft has failed: {reason}"),
                reason = until_refused => info!("{reason}"),
            }
            self.terminate.cancel();
            std::future::pending().await
        };
        let serve = async {
            let broker = self.terminate.run_until_cancelled(start).await.ok_or("the startup was interrupted")??;
            self.serve(broker).await;
            if let Some(controller) = &controller {
                controller.stop().await;
            }
            Ok(())
        };
        tokio::select! {
            result = serve => result,
            never = failure => never,
        }
    }

    async fn serve(&self, broker: Broker) {
        if let Some(service) = self.service.get() {
            service.set_broker(&broker);
        }
        self.gateway.get_or_init(|| Gateway::new(&broker, Principal::ANONYMOUS));
        info!("the node serves clients");

        let node = Gateway::new(&broker, Principal::NODE);
        let stop_auditing = CancellationToken::new();
        let sampling = tokio::spawn(node.clone().sample_rates());
        let queues = tokio::spawn(node.clone().run_queues());
        let auditing = tokio::spawn(node.write_audit(Box::pin(stop_auditing.clone().cancelled_owned())));
        self.terminate.cancelled().await;

        broker.hand_over().await;
        stop_auditing.cancel();
        auditing.await.unwrap();
        broker.drain();
        sampling.await.unwrap();
        queues.await.unwrap();

        // A real node waits here for its client connections to close.
        tokio::time::sleep(random::millis(..800)).await;
        broker.stop().await;
    }
}

/// `belongs_to` is the cluster that the data directory names. Without one, the node may bootstrap `new_cluster`.
fn member_config(id: NodeId, belongs_to: Option<ClusterId>, new_cluster: (ClusterId, ClusterSecret)) -> MemberConfig {
    MemberConfig {
        peer_address: id.to_string(),
        cluster_id: belongs_to,
        new_cluster: belongs_to.is_none().then_some(new_cluster),
        initial_voters: (1..=world().plan.voters).map(|voter| (NodeId::new(voter), voter.to_string())).collect(),
        seeds: Vec::new(),
        has_secret: true,
        joins_itself: true,
    }
}
