//! A registered node.
//!
//! ```text
//!   register ──> fenced ── unfence ──> online ── stop ──> stopping
//!                  ^──────── fence ──────┴───────────────────┘
//! ```

use std::fmt;

use serde::{Deserialize, Serialize};
use tidegate_types::NodeId;
use uuid::Uuid;

use super::version::Versions;

/// A registered node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The id of the node.
    pub node_id: NodeId,
    /// The address for clients, `host:port`.
    pub client_address: String,
    /// The address for other nodes; `None` if the node accepts no peers.
    pub peer_address: Option<String>,
    /// The address for Kafka's clients; `None` without that listener.
    pub kafka_address: Option<KafkaAddress>,
    /// The rack, if one is configured.
    pub rack: Option<String>,
    /// The id of the data directory.
    pub directory_id: Uuid,
    /// The index of the node's last registration in the metadata log.
    pub broker_epoch: u64,
    /// The process that has registered.
    pub process: NodeProcess,
    /// Whether the node may lead partitions and be in sync.
    pub state: NodeState,
    /// The index of the entry that has last registered, fenced or unfenced the node.
    pub since: u64,
    /// Whether an operator has asked that the node leads no partitions. This outlasts restarts.
    pub is_drained: bool,
}

impl Node {
    /// A node that has just registered, without its optional parts. It is fenced.
    pub fn new(
        node_id: NodeId,
        client_address: String,
        directory_id: Uuid,
        broker_epoch: u64,
        process: NodeProcess,
    ) -> Self {
        Self {
            node_id,
            client_address,
            peer_address: None,
            kafka_address: None,
            rack: None,
            directory_id,
            broker_epoch,
            process,
            state: NodeState::Fenced,
            since: broker_epoch,
            is_drained: false,
        }
    }

    /// What the node is configured to do.
    pub fn roles(&self) -> Roles {
        self.process.roles
    }

    /// The cluster versions that the node's program supports.
    pub fn versions(&self) -> Versions {
        self.process.versions
    }

    /// Whether the node should get leaders and new replicas.
    pub fn is_available(&self) -> bool {
        self.state == NodeState::Online && !self.is_drained
    }
}

/// Where Kafka's clients reach a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaAddress {
    /// A host name, or an IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl fmt::Display for KafkaAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The state of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// The node may lead partitions and be in sync.
    #[default]
    Online,
    /// The node is starting, or does not answer.
    Fenced,
    /// The node is shutting down. It keeps only the partitions that no other in-sync replica can lead.
    Stopping,
}

impl NodeState {
    /// The name in the API and in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Fenced => "fenced",
            Self::Stopping => "stopping",
        }
    }
}

/// What a node is configured to do (`process.roles`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roles {
    /// The node stores partitions.
    pub broker: bool,
    /// The node may become a voter of the metadata quorum.
    pub controller: bool,
}

impl Roles {
    /// The default.
    pub const BOTH: Self = Self { broker: true, controller: true };
}

/// One run of a node's program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProcess {
    /// Random, drawn at each start. A repeated registration of the same process changes nothing.
    pub id: Uuid,
    /// The id of the machine's boot, if the system has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_id: Option<String>,
    /// Whether the previous process has synced and closed all logs.
    pub after_clean_stop: bool,
    /// What the node is configured to do.
    pub roles: Roles,
    /// The cluster versions that the program supports.
    pub versions: Versions,
    /// The release of the program, such as `0.1.0`.
    pub release: String,
}

impl NodeProcess {
    /// A process of this program with the default roles, which knows nothing about how the previous one stopped.
    pub fn new(id: Uuid) -> Self {
        Self {
            id,
            boot_id: None,
            after_clean_stop: false,
            roles: Roles::BOTH,
            versions: Versions::SUPPORTED,
            release: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Whether writes of the `previous` process that were not synced may be lost. A killed process loses none; a
    /// machine that went down does.
    pub fn may_lack_unsynced(&self, previous: Option<&Self>) -> bool {
        !self.after_clean_stop
            && (self.boot_id.is_none() || previous.is_none_or(|previous| previous.boot_id != self.boot_id))
    }
}

/// "node 2", or "nodes 2, 3".
pub fn name_nodes<'n>(nodes: impl IntoIterator<Item = &'n NodeId>) -> String {
    let ids: Vec<_> = nodes.into_iter().map(NodeId::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}
