//! Requests that list, add, remove, replace and drain a cluster's nodes, and that finalize an upgrade.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::description::NodeDescription;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// The state of an upgrade: the cluster version (the version of the data formats in use), and the versions that each
/// node supports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradePlan {
    /// The current cluster version, which determines the data formats that the nodes write.
    pub cluster_version: u32,
    /// The highest cluster version that all nodes support. Finalizing the upgrade raises the cluster to this version.
    pub target_version: u32,
    /// The nodes, by id.
    pub nodes: Vec<NodeVersions>,
}

/// The software version that a node reported when it last started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVersions {
    pub node_id: u64,
    /// The Tidegate release that the node runs.
    pub release: String,
    /// The lowest cluster version that the node's binary supports.
    pub min_version: u32,
    /// The highest cluster version that the node's binary supports.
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
    /// Only the common request errors.
    pub async fn list_nodes(&self) -> Result<Vec<NodeDescription>, Error> {
        self.pages(|| Call::new(Method::GET, ["nodes"])).await
    }

    /// Describes a node.
    ///
    /// # Errors
    /// Fails with `node-not-found`. The common request errors also apply.
    pub async fn describe_node(&self, node_id: u64) -> Result<NodeDescription, Error> {
        self.send(&Call::new(Method::GET, ["nodes", &node_id.to_string()])).await?.json()
    }

    /// Adds a node that is waiting to join at `peer_address` (`host:port`). Returns the node's id.
    ///
    /// # Errors
    /// Fails with `cluster-change-refused`. The common request errors also apply.
    pub async fn add_node(&self, peer_address: &str) -> Result<u64, Error> {
        #[derive(Deserialize)]
        struct Accepted {
            node_id: u64,
        }
        let call = Call::new(Method::POST, ["nodes"]).json(&At { peer_address: Some(peer_address) })?;
        Ok(self.send(&call).await?.json::<Accepted>()?.node_id)
    }

    /// Removes a node. The node must have no replicas.
    ///
    /// # Errors
    /// Fails with `node-not-found` or `cluster-change-refused`. The common request errors also apply.
    pub async fn remove_node(&self, node_id: u64) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["nodes", &node_id.to_string()])).await.map(|_| ())
    }

    /// Lets a node with an empty data directory replace the former node with the same id. Pass `peer_address` if the
    /// address has changed.
    ///
    /// # Errors
    /// Fails with `node-not-found` or `cluster-change-refused`. The common request errors also apply.
    pub async fn replace_node(&self, node_id: u64, peer_address: Option<&str>) -> Result<(), Error> {
        self.send(&Call::new(Method::POST, ["nodes", &node_id.to_string(), "replace"]).json(&At { peer_address })?)
            .await
            .map(|_| ())
    }

    /// Starts draining a node, which moves partition leadership to other nodes. Stops draining if `drained` is false.
    ///
    /// # Errors
    /// Fails with `node-not-found` or `cluster-change-refused`. The common request errors also apply.
    pub async fn drain_node(&self, node_id: u64, drained: bool) -> Result<NodeDescription, Error> {
        self.send(&Call::new(Method::POST, ["nodes", &node_id.to_string(), if drained { "drain" } else { "undrain" }]))
            .await?
            .json()
    }

    /// Returns the cluster version and the versions of the nodes.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn plan_upgrade(&self) -> Result<UpgradePlan, Error> {
        self.send(&Call::new(Method::GET, ["cluster", "upgrade"])).await?.json()
    }

    /// Raises the cluster version to the highest that all nodes support. This cannot be undone.
    ///
    /// # Errors
    /// Fails with `cluster-change-refused`. The common request errors also apply.
    pub async fn finalize_upgrade(&self) -> Result<UpgradePlan, Error> {
        self.send(&Call::new(Method::POST, ["cluster", "upgrade", "finalize"])).await?.json()
    }
}
