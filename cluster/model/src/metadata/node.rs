//! The metadata of a registered node, and the states that the node moves through.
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
    /// Describes the node's latest run: its roles, its release, and whether the previous run stopped cleanly.
    pub process: NodeProcess,
    /// Whether the node may lead partitions and be in sync.
    pub state: NodeState,
    /// The index of the metadata entry that last registered, fenced or unfenced the node.
    pub since: u64,
    /// Whether an operator has asked that the node leads no partitions. This outlasts restarts.
    pub is_drained: bool,
}

impl Node {
    /// Creates the metadata of a newly registered node, which is fenced. Optional fields are left unset.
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

    /// Whether the node is a broker, a controller or both.
    pub fn roles(&self) -> Roles {
        self.process.roles
    }

    /// The cluster versions that the node's program supports.
    pub fn versions(&self) -> Versions {
        self.process.versions
    }

    /// Whether the node is online and not drained, and so should be given leaderships and new replicas.
    pub fn is_available(&self) -> bool {
        self.state == NodeState::Online && !self.is_drained
    }
}

/// Where Kafka's clients reach a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaAddress {
    /// A host name, or an IP address without brackets.
    pub host: String,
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
    /// The node is starting, or is unresponsive.
    Fenced,
    /// The node is shutting down. It keeps only the partitions that no other in-sync replica can lead.
    Stopping,
}

impl NodeState {
    /// The state's name in the API and in metrics.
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
    /// Both broker and controller, which is the default.
    pub const BOTH: Self = Self { broker: true, controller: true };
}

/// One process of a node, from its start to its exit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProcess {
    /// A random id, generated at each start. Registering the same process again changes nothing.
    pub id: Uuid,
    /// The operating system's boot id, if it provides one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_id: Option<String>,
    /// Whether the previous process has synced and closed all logs.
    pub after_clean_stop: bool,
    /// Whether the node is a broker, a controller or both.
    pub roles: Roles,
    /// The cluster versions that the program supports.
    pub versions: Versions,
    /// The release of the program, such as `0.1.0`.
    pub release: String,
}

impl NodeProcess {
    /// Describes a process of this release that is both broker and controller, with no information about how the
    /// previous process stopped.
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

    /// Whether unsynced writes of the `previous` process may be lost: it did not stop cleanly, and the operating
    /// system's boot id has changed or is unknown. Killing only the process loses no writes.
    pub fn may_lack_unsynced(&self, previous: Option<&Self>) -> bool {
        !self.after_clean_stop
            && (self.boot_id.is_none() || previous.is_none_or(|previous| previous.boot_id != self.boot_id))
    }
}

/// Formats node ids for a message: "node 2" or "nodes 2, 3".
pub fn name_nodes<'n>(nodes: impl IntoIterator<Item = &'n NodeId>) -> String {
    let ids: Vec<_> = nodes.into_iter().map(NodeId::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}
