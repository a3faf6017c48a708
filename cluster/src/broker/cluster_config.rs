//! The first configs of the cluster come from the configuration of its first node.

use super::Broker;
use crate::error::Error;
use crate::metadata::command::{Command, CommandRejection};

impl Broker {
    /// Stores this node's configs as those of the cluster, unless the cluster has had configs before.
    pub(super) async fn seed_cluster_config(&self) -> Result<(), Error> {
        if self.metadata().image.config.is_some() {
            return Ok(());
        }
        let config = self.inner.config.cluster_config.clone();
        match self.propose_patiently(Command::SeedClusterConfig { config }).await? {
            Ok(_) | Err(CommandRejection::ClusterConfigExists) => Ok(()),
            Err(rejection) => Err(Error::Internal(format!("the cluster got no configs: {rejection}"))),
        }
    }
}
