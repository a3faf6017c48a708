//! Changing the configs of the cluster and of groups.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, CommandRejection};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::cluster_config::{self, AUTO_CREATE_TOPICS, ClusterConfigDefinition, ConfigError};
use tidegate_types::{GroupId, group_config};

use crate::gateway::Gateway;
use crate::gateway::topics::config_violation;

impl Gateway {
    /// The value that a cluster config has on this node while it is not set.
    pub fn cluster_default(&self, definition: ClusterConfigDefinition) -> String {
        if definition.name == AUTO_CREATE_TOPICS {
            return self.broker.config().auto_creates_topics.to_string();
        }
        definition.default_with(self.metadata().image.default_replication_factor())
    }

    /// Whether a Kafka client of this node creates a topic by asking for its metadata.
    pub fn auto_creates_topics(&self) -> bool {
        let set = cluster_config::auto_creates_topics(self.metadata().image.config.as_ref());
        set.unwrap_or(self.broker.config().auto_creates_topics)
    }

    /// Sets cluster-wide configs. A value of `None` resets a config to its default. When this function returns, the new
    /// values are in effect on this node, including for existing topics.
    ///
    /// # Errors
    /// [`Error::UnknownClusterConfig`], [`Error::Invalid`] or [`Error::ClusterChangeRefused`] if nothing was changed.
    /// After an error of the metadata quorum, the change may still take effect.
    pub async fn alter_cluster_config(&self, change: &BTreeMap<String, Option<String>>) -> Result<(), Error> {
        self.authorize(Operation::AlterConfigs, Resource::CLUSTER)?;
        let (set, unset) = split(change)?;
        match self.broker.propose(Command::AlterClusterConfig { set, unset }).await? {
            Ok(version) => {
                self.broker.partitions().wait_for_version(version).await;
                Ok(())
            }
            Err(early @ CommandRejection::VersionTooLow { .. }) => Err(Error::ClusterChangeRefused(early.to_string())),
            Err(rejection) => Err(Error::Internal(format!("the cluster's configs were not changed: {rejection}"))),
        }
    }

    /// Validates a change of cluster configs without applying it, and returns the configs that would be set afterwards.
    ///
    /// # Errors
    /// [`Error::UnknownClusterConfig`], [`Error::Invalid`].
    pub fn plan_cluster_config(
        &self,
        change: &BTreeMap<String, Option<String>>,
    ) -> Result<BTreeMap<String, String>, Error> {
        self.authorize(Operation::AlterConfigs, Resource::CLUSTER)?;
        let (set, unset) = split(change)?;
        let mut config = self.metadata().image.config.clone().unwrap_or_default();
        config.retain(|name, _| !unset.contains(name));
        config.extend(set);
        Ok(config)
    }

    /// Sets configs of a group, or with `None` resets them. This needs `alter_configs` on the cluster.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub async fn alter_group_config(
        &self,
        group: &GroupId,
        config: BTreeMap<String, Option<String>>,
    ) -> Result<(), Error> {
        self.check_group_config(&config)?;
        let names = Vec::from_iter(config.keys().cloned());
        let version = self.decide(Command::AlterGroupConfig { group: group.to_string(), config }).await?;
        self.broker.spread(version).await;
        self.follow_group_config(group, &names).await
    }

    /// Checks a change of a group's configs. Changes nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`].
    pub fn check_group_config(&self, config: &BTreeMap<String, Option<String>>) -> Result<(), Error> {
        self.authorize(Operation::AlterConfigs, Resource::CLUSTER)?;
        let mut set = config.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        set.try_for_each(|(name, value)| group_config::check(name, value).map_err(|why| config_violation(name, why)))
    }
}

/// Splits a change into the configs to set and the configs to reset.
fn split(change: &BTreeMap<String, Option<String>>) -> Result<(BTreeMap<String, String>, BTreeSet<String>), Error> {
    let mut given = Vec::new();
    let mut unset = BTreeSet::new();
    for (name, value) in change {
        match value {
            Some(value) => given.push(cluster_config::resolve(name, value).map_err(|error| refused(name, error))?),
            None => {
                let definition =
                    cluster_config::definition(name).ok_or_else(|| Error::UnknownClusterConfig(name.clone()))?;
                unset.insert(definition.name.to_owned());
            }
        }
    }
    Ok((cluster_config::settle(given), unset))
}

fn refused(name: &str, error: ConfigError) -> Error {
    match error {
        ConfigError::Unknown(name) => Error::UnknownClusterConfig(name),
        invalid @ ConfigError::Value { .. } => config_violation(name, invalid.to_string()),
    }
}
