//! Calls that change the nodes of a cluster: add, remove, replace, drain, upgrade.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::description::NodeDescription;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// The cluster version, and the versions of the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradePlan {
    /// The version of the formats that the nodes write.
    pub cluster_version: u32,
    /// The highest version that all nodes support.
    pub target_version: u32,
    /// The nodes, by id.
    pub nodes: Vec<NodeVersions>,
}

/// The program of a node, as of its last start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVersions {
    /// The node's id.
    pub node_id: u64,
    /// The release of its program.
    pub release: String,
    /// The lowest cluster version that the program supports.
    pub min_version: u32,
    /// The highest cluster version that the program supports.
    pub max_version: u32,
}

#[derive(Serialize)]
struct At<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_address: Option<&'a str>,
}

impl Client {
    /// Returns all nodes. Every valid credential may call it.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_nodes(&self) -> Result<Vec<NodeDescription>, Error> {
        self.pages(|| Call::new(Method::GET, ["nodes"])).await
    }

    /// Describes a node.
    ///
    /// # Errors
    /// A problem `node-not-found`; else as any call.
    pub async fn describe_node(&self, node_id: u64) -> Result<NodeDescription, Error> {
        self.send(&Call::new(Method::GET, ["nodes", &node_id.to_string()])).await?.json()
    }

    /// Adds the node that waits at a peer address (`host:port`). Returns its id.
    ///
    /// # Errors
    /// A problem `cluster-change-refused`; else as any call.
    pub async fn add_node(&self, peer_address: &str) -> Result<u64, Error> {
        #[derive(Deserialize)]
        struct Accepted {
            node_id: u64,
        }
        let call = Call::new(Method::POST, ["nodes"]).json(&At { peer_address: Some(peer_address) })?;
        Ok(self.send(&call).await?.json::<Accepted>()?.node_id)
    }

    /// Removes a node without replicas.
    ///
    /// # Errors
    /// A problem `node-not-found` or `cluster-change-refused`; else as any call.
    pub async fn remove_node(&self, node_id: u64) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["nodes", &node_id.to_string()])).await.map(|_| ())
    }

    /// Accepts a node with an empty data directory in the place of the node with the same id. `peer_address` is needed
    /// if it has changed.
    ///
    /// # Errors
    /// A problem `node-not-found` or `cluster-change-refused`; else as any call.
    pub async fn replace_node(&self, node_id: u64, peer_address: Option<&str>) -> Result<(), Error> {
        self.send(&Call::new(Method::POST, ["nodes", &node_id.to_string(), "replace"]).json(&At { peer_address })?)
            .await
            .map(|_| ())
    }

    /// Begins or ends the draining of a node.
    ///
    /// # Errors
    /// A problem `node-not-found` or `cluster-change-refused`; else as any call.
    pub async fn drain_node(&self, node_id: u64, drained: bool) -> Result<NodeDescription, Error> {
        self.send(&Call::new(Method::POST, ["nodes", &node_id.to_string(), if drained { "drain" } else { "undrain" }]))
            .await?
            .json()
    }

    /// Returns the cluster version and the versions of the nodes.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn plan_upgrade(&self) -> Result<UpgradePlan, Error> {
        self.send(&Call::new(Method::GET, ["cluster", "upgrade"])).await?.json()
    }

    /// Raises the cluster version to the highest that all nodes support. This cannot be undone.
    ///
    /// # Errors
    /// A problem `cluster-change-refused`; else as any call.
    pub async fn finalize_upgrade(&self) -> Result<UpgradePlan, Error> {
        self.send(&Call::new(Method::POST, ["cluster", "upgrade", "finalize"])).await?.json()
    }
}
