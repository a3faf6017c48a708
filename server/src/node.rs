//! Starts the parts of a node in order, and stops them in reverse order.
//!
//! ```text
//!   start   directory (locked) ─> bind ─> return 503 starting ─> metadata ─> join the cluster
//!           ─> broker: recover ─> serve
//!   stop    leaders move ─> broker drains (503 draining, long polls answered) ─> connections finish
//!           ─> broker ─> metadata ─> directory
//! ```
//!
//! While the node starts or stops, it still responds to every HTTP request, but closes connections from Kafka clients.

use std::net::SocketAddr;
use std::sync::Arc;

use tidegate_api::{ApiConfig, ApiState, Issuers, listen, run_pushes};
use tidegate_cluster::broker::BrokerParts;
use tidegate_cluster::{
    Broker, BrokerConfig, CHECKPOINT_INTERVAL, Gateway, KafkaAddress, Principal, REPAIR_BACKOFF, SteadyClock,
};
use tidegate_model::security::TokenSecret;
use tidegate_storage::Store;
use tidegate_storage::files::directory_check::{check_place, is_open_to_others, make_metadata_directory};
use tidegate_storage::io::{RealIo, read_small, write_atomically};
use tidegate_types::time::SystemClock;
use tidegate_types::{Clock, cluster_config};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::config::{Address, ClusterSetting, Config};
use crate::kafka::KafkaPort;
use crate::membership::Membership;
pub use crate::start::StartError;
use crate::start::{advertised_address, off_runtime, random_uuid};
use crate::{certificates, first_key, open_files, telemetry};

/// The files of the web console, as `build.rs` lists them.
const CONSOLE: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console.rs"));

/// A node that has bound its port but not yet recovered its logs. It responds to every request with 503 `starting`.
#[derive(Debug)]
pub struct Listening {
    parts: Parts,
    store: Store,
    state: ApiState,
    serving: Serving,
}

/// The components that a node creates before it recovers its logs.
#[derive(Debug)]
struct Parts {
    config: Config,
    clock: Arc<SteadyClock>,
    address: SocketAddr,
    kafka: Option<KafkaPort>,
}

/// The background tasks that run independently of the broker, such as the task that accepts HTTP connections.
#[derive(Debug)]
struct Serving {
    stop: oneshot::Sender<()>,
    connections: JoinHandle<()>,
    upkeep: JoinHandle<()>,
}

impl Serving {
    /// Stops accepting connections, and waits for the responses in progress on existing ones.
    async fn finish(self) {
        // The task may have ended already.
        let _ = self.stop.send(());
        // The task is never cancelled, and a panic would end the process.
        let _ = self.connections.await;
        self.upkeep.abort();
    }
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    address: SocketAddr,
    scheme: &'static str,
    broker: Broker,
    membership: Membership,
    serving: Serving,
    /// The task that serves Kafka clients.
    kafka: Option<JoinHandle<()>>,
    sampling: JoinHandle<()>,
    /// The tasks of the queues that the node coordinates.
    queues: JoinHandle<()>,
    pushing: JoinHandle<()>,
    stop_pushing: CancellationToken,
    /// The task that writes the audit topic.
    auditing: JoinHandle<()>,
    stop_auditing: oneshot::Sender<()>,
    first_key: Option<TokenSecret>,
}

impl Node {
    /// Starts a node and waits until it is ready.
    ///
    /// # Errors
    /// [`StartError`]. No part of the node is left running then.
    pub async fn start(config: &Config) -> Result<Self, StartError> {
        Box::pin(Self::listen(config).await?.recover()).await
    }

    /// Locks the data directory and binds the address. From then on, requests are answered with 503 `starting`.
    ///
    /// # Errors
    /// [`StartError::Storage`], [`StartError::Listen`], [`StartError::Random`], [`StartError::Issuer`],
    /// [`StartError::Tls`] or [`StartError::Metrics`].
    pub async fn listen(config: &Config) -> Result<Listening, StartError> {
        let limits = open_files::divide(&config.limits, open_files::raise());
        let config = &Config { limits, ..config.clone() };
        // The directory comes first: its lock keeps a second node from starting.
        let store = open_directory(config).await?;
        let recorder = telemetry::recorder()?;
        let refuse = |source| StartError::Listen { address: config.listener.clone(), source };
        let listener = listen(&config.listener.host, config.listener.port).await.map_err(refuse)?;
        let address = listener.local_addr().map_err(refuse)?;
        let kafka = KafkaPort::bind(config.kafka.as_ref()).await?;
        if let Some(path) = config.pid_file.clone() {
            let write = move || {
                write_atomically(&RealIo, &std::path::absolute(path)?, format!("{}\n", std::process::id()).as_bytes())
            };
            off_runtime(write).await.map_err(StartError::PidFile)?;
        }
        let steady = Arc::new(SteadyClock::new(Arc::new(SystemClock::new())));
        let clock: Arc<dyn Clock> = Arc::clone(&steady) as _;
        let state = ApiState::new(ApiConfig {
            limits: config.limits.clone(),
            auth: config.access.auth.clone(),
            issuers: issuers(config, &clock)?,
            cors_origins: config.cors_origins.clone(),
            own_hosts: own_hosts(config, address),
            other_listeners: other_listeners(config, kafka.as_ref()),
            allowed_hosts: config.allowed_hosts.clone(),
            loopback: address.ip().is_loopback(),
            published_on_loopback: config.advertised.as_ref().is_some_and(Address::is_loopback),
            tls: certificates::watch(config.tls.client.as_ref()).await?,
            metrics: Some(telemetry::render(recorder.clone())),
            console: CONSOLE,
            clock: Arc::clone(&clock),
            ..ApiConfig::default()
        });
        let (stop, stopped) = oneshot::channel();
        let shutdown = async {
            // A dropped sender means the same as a message.
            let _ = stopped.await;
        };
        let connections =
            tokio::spawn(tidegate_api::serve(listener, state.clone(), tidegate_admin::routes(), Box::pin(shutdown)));
        let upkeep = tokio::spawn(telemetry::upkeep(recorder));
        tracing::info!(%address, data_dir = %config.data_dir.display(), "listening; the node is starting");
        tracing::info!(
            connections = config.limits.connections,
            partition_files = config.limits.partition_files,
            "these maximums follow from the limit of open files (ulimit -Hn)"
        );
        let parts = Parts { config: config.clone(), clock: steady, address, kafka };
        Ok(Listening { parts, store, state, serving: Serving { stop, connections, upkeep } })
    }

    /// The bound address, with the real port if the configured one is 0.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL for clients on this machine.
    pub fn base_url(&self) -> String {
        base_url(self.scheme, self.address)
    }

    /// The address that Kafka clients are told to use, if the node has a listener for them.
    pub fn kafka_address(&self) -> Option<&KafkaAddress> {
        self.broker.config().kafka_address.as_ref()
    }

    /// The administrator's API key, if the node generated it during this startup.
    pub const fn first_key(&self) -> Option<&TokenSecret> {
        self.first_key.as_ref()
    }

    /// Waits until the node has to end, because it was removed from the cluster or its metadata store has failed.
    /// Returns the reason.
    pub async fn until_ended(&self) -> String {
        self.membership.until_ended().await
    }

    /// Stops the node: hands its partitions over to other nodes, rejects new requests, completes requests in progress,
    /// and syncs and closes all files.
    pub async fn stop(self) {
        // Stop pushes first, because the endpoints' responses must still reach the queue coordinators.
        self.stop_pushing.cancel();
        let _ = self.pushing.await;
        self.broker.hand_over().await;
        // Write the audit events first, because a draining broker accepts no records. The task is never cancelled.
        drop(self.stop_auditing);
        let _ = self.auditing.await;
        self.broker.drain();
        // The tasks end with the drain.
        let _ = self.sampling.await;
        let _ = self.queues.await;
        self.serving.finish().await;
        if let Some(kafka) = self.kafka {
            let _ = kafka.await;
        }
        self.broker.stop().await;
        self.membership.stop().await;
        tracing::info!("stopped");
    }
}

impl Listening {
    /// The bound address.
    pub const fn address(&self) -> SocketAddr {
        self.parts.address
    }

    /// Recovers the logs in the data directory, and starts to serve requests.
    ///
    /// # Errors
    /// [`StartError`]. No part of the node is left running then.
    pub async fn recover(self) -> Result<Node, StartError> {
        let Self { parts, store, state, serving } = self;
        let opened = tokio::select! {
            opened = Box::pin(parts.open(store, &state)) => opened,
            never = KafkaPort::refuse_clients(parts.kafka.as_ref()) => match never {},
        };
        match opened {
            Ok((broker, membership, first_key)) => {
                let gateway = Gateway::new(&broker, Principal::ANONYMOUS);
                state.set_gateway(gateway.clone());
                let kafka = parts.kafka.map(|port| port.serve(gateway, &state, broker.config().client_address.clone()));

                let node = Gateway::new(&broker, Principal::NODE);
                let sampling = tokio::spawn(node.clone().sample_rates());
                let queues = tokio::spawn(node.clone().run_queues());
                let stop_pushing = CancellationToken::new();
                let pushing = tokio::spawn(run_pushes(state.clone(), node.clone(), stop_pushing.clone()));
                let (stop, stopped) = oneshot::channel();
                let writing = node.write_audit(Box::pin(async { _ = stopped.await }));
                Ok(Node {
                    address: parts.address,
                    scheme: parts.config.tls.scheme(),
                    broker,
                    membership,
                    serving,
                    kafka,
                    sampling,
                    queues,
                    pushing,
                    stop_pushing,
                    auditing: tokio::spawn(writing),
                    stop_auditing: stop,
                    first_key,
                })
            }
            Err(error) => {
                serving.finish().await;
                Err(error)
            }
        }
    }
}

impl Parts {
    async fn open(
        &self,
        store: Store,
        state: &ApiState,
    ) -> Result<(Broker, Membership, Option<TokenSecret>), StartError> {
        let membership = Membership::start(&self.config, &store, Arc::clone(&self.clock)).await?;
        match Box::pin(self.start_broker(store, &membership, state)).await {
            Ok((broker, first_key)) => Ok((broker, membership, first_key)),
            Err(error) => {
                membership.stop().await;
                Err(error)
            }
        }
    }

    async fn start_broker(
        &self,
        store: Store,
        membership: &Membership,
        state: &ApiState,
    ) -> Result<(Broker, Option<TokenSecret>), StartError> {
        membership.join(|reason| state.set_waiting(reason)).await?;
        let broker = Broker::start(BrokerParts {
            config: self.broker_config(membership.peer_address()),
            store: Arc::new(store),
            quorum: membership.quorum(),
            controller: membership.controller(),
            peers: membership.transport(),
            clock: Arc::clone(&self.clock) as _,
        });
        let broker = broker.await?;
        membership.serve_partitions(&broker).await;
        self.warn_of_other_defaults(&broker);
        let node = Gateway::new(&broker, Principal::NODE);
        let access = &self.config.access;
        if access.auth.is_none() {
            return Ok((broker, None));
        }
        let is_kafka_local = self.config.kafka.as_ref().is_none_or(|kafka| kafka.address.is_loopback());
        if self.config.tls.client.is_none() && !(self.address.ip().is_loopback() && is_kafka_local) {
            tracing::warn!(
                "credentials cross the network unencrypted; set tls.certificate.file, or use a proxy with TLS"
            );
        }
        match first_key::create(&node, &self.config).await {
            Ok(key) => Ok((broker, key)),
            Err(error) => {
                broker.stop().await;
                Err(error)
            }
        }
    }

    /// Warns about each cluster config that has one value in the cluster and another in this node's configuration. The
    /// node's values apply only to a new cluster.
    fn warn_of_other_defaults(&self, broker: &Broker) {
        let agreed = broker.metadata().image.config.clone().unwrap_or_default();
        let node = Gateway::new(broker, Principal::NODE);
        for setting in &self.config.cluster {
            let (name, value) = kept(setting);
            let actual = agreed.get(&name).cloned().unwrap_or_else(|| node.cluster_default(setting.config.definition));
            if value != actual {
                let source = &setting.source;
                tracing::warn!(
                    "{source} says {name}={value}, but the cluster uses {actual}; change it with: tidegate cluster config set {name}={value}"
                );
            }
        }
    }

    fn broker_config(&self, peer_address: Option<String>) -> BrokerConfig {
        let mut cluster_config: std::collections::BTreeMap<_, _> = self.config.cluster.iter().map(kept).collect();
        if self.config.peers.as_ref().is_some_and(|peers| peers.initial_voters.len() >= 5) {
            cluster_config.entry(cluster_config::QUORUM_SIZE.to_owned()).or_insert_with(|| "5".to_owned());
        }
        BrokerConfig {
            node_id: self.config.node_id,
            limits: self.config.limits.clone(),
            cluster_config,
            peer_address,
            roles: self.config.roles,
            client_address: registered_address(&self.config, self.address),
            kafka_address: self.kafka.as_ref().map(|port| port.advertised.clone()),
            rack: self.config.rack.clone(),
            super_users: self.config.access.super_users.clone(),
            auto_creates_topics: self.config.access.is_open_on_loopback,
            journal_bytes: self.config.journal_bytes,
            disk_threads: self.config.disk_threads,
            checkpoint_interval: CHECKPOINT_INTERVAL,
            recovery_threads: self.config.recovery_threads,
            retention_check_interval: self.config.retention_check_interval,
            compaction_backoff: self.config.compaction_backoff,
            compaction_memory: self.config.compaction_memory,
            compaction_bytes_per_second: self.config.compaction_bytes_per_second,
            scan_bytes_per_second: self.config.scan_bytes_per_second,
            scan_pause: self.config.scan_pause,
            producer_expiration: self.config.producer_expiration,
            repair_backoff: REPAIR_BACKOFF,
            idempotency_memory: self.config.idempotency_memory,
            key_index_memory: self.config.key_index_memory,
        }
    }
}

/// Starts to fetch the keys of the identity providers. A node that needs no credentials fetches nothing.
fn issuers(config: &Config, clock: &Arc<dyn Clock>) -> Result<Option<Arc<Issuers>>, StartError> {
    if config.issuers.is_empty() || config.access.auth.is_none() {
        return Ok(None);
    }
    Ok(Some(Arc::new(Issuers::new(config.issuers.clone(), Arc::clone(clock)).map_err(StartError::Issuer)?)))
}

fn kept(setting: &ClusterSetting) -> (String, String) {
    (setting.config.definition.name.to_owned(), setting.config.value.clone())
}

/// Opens the data directory on a blocking thread, because the disk may be slow.
async fn open_directory(config: &Config) -> Result<Store, StartError> {
    let data_dir = config.data_dir.clone();
    let node_id = config.node_id;
    let directory_id = random_uuid()?;
    let knows_others = config.peers.as_ref().is_some_and(|peers| peers.knows_others(node_id));
    let open = move || {
        // A node that has lost only its metadata gets it from the other nodes.
        if !(knows_others && read_small(&RealIo, &data_dir.join("meta.properties")).is_ok_and(|file| file.is_some())) {
            check_place(&RealIo, &data_dir)?;
        }
        let store = Store::open(Arc::new(RealIo), &data_dir, node_id, directory_id)?;
        make_metadata_directory(&RealIo, &store.metadata_path())?;
        if is_open_to_others(&RealIo, &data_dir) {
            tracing::warn!(
                data_dir = %data_dir.display(),
                "other users of this machine can read the data directory; restrict it with `chmod -R go= DIRECTORY`"
            );
        }
        Ok::<_, tidegate_storage::Error>(store)
    };
    Ok(off_runtime(open).await?.keeping_free(config.min_free_bytes).keeping_open(&config.limits))
}

/// The addresses by which clients know the node.
fn own_hosts(config: &Config, bound: SocketAddr) -> Vec<String> {
    let named = Address { host: config.listener.host.clone(), port: bound.port() };
    vec![bound.to_string(), named.to_string(), client_address(config, bound)]
}

fn other_listeners(config: &Config, kafka: Option<&KafkaPort>) -> Vec<String> {
    let peers = config.peers.iter().map(|peers| peers.listener.to_string());
    peers.chain(kafka.and_then(KafkaPort::bound).map(|address| address.to_string())).collect()
}

fn client_address(config: &Config, bound: SocketAddr) -> String {
    advertised_address(config.advertised.as_ref(), &config.listener, bound).to_string()
}

/// The HTTP address to register in the cluster metadata. With TLS it begins with `https://`, because clients that use
/// TLS connect directly only to nodes that advertise such an address.
fn registered_address(config: &Config, bound: SocketAddr) -> String {
    let address = client_address(config, bound);
    if config.tls.client.is_some() { format!("https://{address}") } else { address }
}

fn base_url(scheme: &str, bound: SocketAddr) -> String {
    let ip = bound.ip();
    let reachable = match ip {
        std::net::IpAddr::V4(_) if ip.is_unspecified() => SocketAddr::from(([127, 0, 0, 1], bound.port())),
        std::net::IpAddr::V6(_) if ip.is_unspecified() => {
            SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, bound.port()))
        }
        _ => bound,
    };
    format!("{scheme}://{reachable}")
}
