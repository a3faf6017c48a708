//! Creating, changing, deleting and describing topics. Requests are validated before a command is proposed to the
//! metadata quorum.

pub(super) mod restore;
mod trim;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use tidegate_machines::coordinator::InternalTopic;
use tidegate_machines::metadata::placement::Placement;
use tidegate_model::error::{Difference, Error, Violation};
use tidegate_model::log_state::{LogState, LogStates};
use tidegate_model::metadata::command::{Command, CommandRejection};
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_model::metadata::key_index::{KeyIndexConflict, settle_configs};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{NodeId, Offset, PartitionIndex, TopicId, TopicName, json_pointer, limits, topic_config};
use uuid::Uuid;

use super::Gateway;
use super::description::{EnsureOutcome, NewTopic, PartitionDescription, TopicChange, TopicDescription};
use crate::faults::Availability;
use crate::forward::LeaderWait;
use crate::replica_manager::PlannedPartitions;

/// The replicas of each new partition, the preferred leader first.
type Assignments = Vec<Vec<NodeId>>;

impl Gateway {
    /// Creates a topic. When this returns, the topic accepts records.
    ///
    /// # Errors
    /// [`Error::TopicExists`], [`Error::Invalid`], [`Error::UnknownConfig`], [`Error::TooManyPartitions`], why a
    /// partition could not be opened, or a quorum error. No topic is left behind.
    pub async fn create_topic(&self, new: NewTopic) -> Result<Arc<Topic>, Error> {
        self.create(new, None, None).await
    }

    /// As [`Gateway::create_topic`], with an optional manual replica assignment in `chosen`.
    ///
    /// # Errors
    /// As [`Gateway::create_topic`].
    pub async fn create_topic_on(&self, new: NewTopic, chosen: Option<Assignments>) -> Result<Arc<Topic>, Error> {
        self.create(new, chosen, None).await
    }

    /// Checks that [`Gateway::create_topic_on`] accepts a topic. Changes nothing.
    ///
    /// # Errors
    /// As [`Gateway::create_topic`].
    pub fn check_new_topic(&self, new: &NewTopic, chosen: Option<Assignments>) -> Result<(), Error> {
        let (assignments, _) = self.assign_new(new, chosen)?;
        self.plan_replicas(&assignments, self.owner().as_ref()).map(drop)
    }

    /// Checks a new topic. Returns its replicas and its replication factor.
    fn assign_new(&self, new: &NewTopic, chosen: Option<Assignments>) -> Result<(Assignments, u16), Error> {
        self.authorize(Operation::Create, Resource::topic(new.name.as_str()))?;
        if self.is_draining() {
            return Err(Error::Draining);
        }
        self.check_not_internal(&new.name)?;
        let image = self.metadata().image;
        let partitions = new.partitions.unwrap_or_else(|| image.default_partitions());
        let replication_factor = new.replication_factor.unwrap_or_else(|| image.default_replication_factor());
        self.check_chosen(chosen.as_ref(), partitions as usize, replication_factor)?;
        check_new(new, partitions, replication_factor, &image)?;
        if image.topic(new.name.as_str()).is_some() {
            return Err(Error::TopicExists(new.name.clone()));
        }
        Ok((
            chosen.unwrap_or_else(|| self.place_replicas(None, partitions as usize, replication_factor)),
            replication_factor,
        ))
    }

    /// Creates a topic like [`Gateway::create_topic_on`]. If `saved_id`, the id that the topic has in a backup, is
    /// given, this also starts restoring the topic.
    pub(super) async fn create(
        &self,
        new: NewTopic,
        chosen: Option<Assignments>,
        saved_id: Option<TopicId>,
    ) -> Result<Arc<Topic>, Error> {
        let (assignments, replication_factor) = self.assign_new(&new, chosen)?;
        let owner = self.owner();
        let _planned = self.plan_replicas(&assignments, owner.as_ref())?;
        let command = Command::CreateTopic {
            id: TopicId::new(Uuid::new_v4()),
            name: new.name.clone(),
            created_at: self.broker.now(),
            assignments,
            replication_factor,
            overrides: new.config,
            saved_id,
            owner,
        };
        match self.broker.propose(command).await? {
            Ok(version) => {
                self.broker.spread(version).await;
                let topic = self.topic(new.name.as_str())?;
                match self.broker.partitions().first_failure(&topic) {
                    None => Ok(topic),
                    // A partition that cannot be opened, for want of disk space or file handles, makes the topic
                    // useless.
                    Some(error) => {
                        let _ = self.delete(&topic).await?;
                        Err(error)
                    }
                }
            }
            Err(CommandRejection::TopicExists) => Err(Error::TopicExists(new.name)),
            Err(CommandRejection::KeyIndex(conflict)) => Err(key_index_violation(conflict)),
            Err(refused @ CommandRejection::CompactedDeadLetters) => {
                Err(violation("/config/cleanup.policy", "compacted-topic", refused.to_string()))
            }
            Err(refused @ (CommandRejection::VersionTooLow { .. } | CommandRejection::TooManyQueuePartitions)) => {
                Err(Error::ClusterChangeRefused(refused.to_string()))
            }
            Err(rejection) => Err(Error::Internal(format!("the topic was not created: {rejection}"))),
        }
    }

    /// Creates a topic, or returns the existing topic if it matches the request. Only the fields that the request sets
    /// are compared, and a mismatch is an error.
    ///
    /// # Errors
    /// [`Error::TopicDiffers`], else as [`Gateway::create_topic`].
    pub async fn ensure_topic(&self, new: NewTopic) -> Result<EnsureOutcome, Error> {
        // An existing topic is only described; a missing one needs `create` as well.
        self.authorize(Operation::Describe, Resource::topic(new.name.as_str()))?;
        let name = new.name.clone();
        let existing = match self.topic(name.as_str()) {
            Ok(topic) => topic,
            Err(_) => match self.create_topic(new.clone()).await {
                Ok(topic) => return Ok(EnsureOutcome::Created(topic)),
                // Another request has created it meanwhile.
                Err(Error::TopicExists(_)) => self.topic(name.as_str())?,
                Err(error) => return Err(error),
            },
        };
        for (config, value) in &new.config {
            check_config(config, value)?;
        }
        let differences = differences(&new, &existing, &self.metadata().image.topic_defaults);
        if differences.is_empty() {
            Ok(EnsureOutcome::Unchanged(existing))
        } else {
            Err(Error::TopicDiffers { topic: name, differences })
        }
    }

    /// Changes a topic.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::Invalid`], [`Error::UnknownConfig`], [`Error::TooManyPartitions`], or a
    /// quorum error.
    pub async fn alter_topic(&self, name: &str, change: TopicChange) -> Result<Arc<Topic>, Error> {
        self.alter_topic_on(name, change, None).await
    }

    /// As [`Gateway::alter_topic`], with an optional manual replica assignment for the new partitions in `chosen`.
    ///
    /// # Errors
    /// As [`Gateway::alter_topic`].
    pub async fn alter_topic_on(
        &self,
        name: &str,
        change: TopicChange,
        chosen: Option<Assignments>,
    ) -> Result<Arc<Topic>, Error> {
        let ends = self.ends_before_addition(name, &change).await;
        let (command, _planned) = self.prepare_change(name, change, chosen, ends)?;
        match self.broker.propose(command).await? {
            Ok(version) => {
                self.broker.spread(version).await;
                self.topic(name)
            }
            Err(CommandRejection::TopicNotFound) => Err(Error::TopicNotFound(name.to_owned())),
            Err(CommandRejection::PartitionsChanged { actual }) => {
                let detail = format!(
                    "a concurrent request changed the number of partitions to {actual}; check the topic and retry"
                );
                Err(violation("/partitions", "partitions-changed", detail))
            }
            Err(CommandRejection::KeyIndex(conflict)) => Err(key_index_violation(conflict)),
            Err(refused @ CommandRejection::CompactedDeadLetters) => {
                Err(violation("/config/cleanup.policy", "compacted-topic", refused.to_string()))
            }
            Err(refused @ (CommandRejection::VersionTooLow { .. } | CommandRejection::TooManyQueuePartitions)) => {
                Err(Error::ClusterChangeRefused(refused.to_string()))
            }
            Err(rejection) => Err(Error::Internal(format!("the topic was not changed: {rejection}"))),
        }
    }

    /// Checks a change, and describes the topic with the configs that it would have. Changes nothing.
    ///
    /// # Errors
    /// As [`Gateway::alter_topic`].
    pub async fn plan_topic_change(&self, name: &str, change: TopicChange) -> Result<TopicDescription, Error> {
        self.check_topic_change(name, change.clone(), None)?;
        let mut description = self.describe_topic(name).await?;
        let topic = Arc::make_mut(&mut description.topic);
        let (set, unset) = split_configs(change.config)?;
        topic.overrides.retain(|name, _| !unset.contains(name));
        topic.overrides.extend(set);
        Ok(description)
    }

    /// Checks that [`Gateway::alter_topic_on`] accepts a change. Changes nothing.
    ///
    /// # Errors
    /// As [`Gateway::alter_topic`].
    pub fn check_topic_change(
        &self,
        name: &str,
        change: TopicChange,
        chosen: Option<Assignments>,
    ) -> Result<(), Error> {
        self.prepare_change(name, change, chosen, Vec::new()).map(drop)
    }

    /// The last stable offsets of a topic's partitions, if `change` adds further ones. One that cannot be looked up is
    /// zero, because an unavailable partition must not prevent the change.
    async fn ends_before_addition(&self, name: &str, change: &TopicChange) -> Vec<Offset> {
        let topic = self.authorize_change(name, change).and_then(|()| self.topic(name)).ok();
        let Some(topic) = topic.filter(|topic| change.partitions > Some(topic.partition_count())) else {
            return Vec::new();
        };

        let logs = self.broker.logs().describe(topic.partition_names().collect(), LeaderWait::Brief).await;
        topic.partition_names().map(|name| logs.get(&name).map_or(Offset::ZERO, |log| log.last_stable)).collect()
    }

    fn prepare_change(
        &self,
        name: &str,
        change: TopicChange,
        chosen: Option<Assignments>,
        ends: Vec<Offset>,
    ) -> Result<(Command, PlannedPartitions<'_>), Error> {
        self.authorize_change(name, &change)?;
        let topic = self.topic(name)?;
        self.check_not_internal(&topic.name)?;
        let partition_count = topic.partition_count();
        let count = added_partitions(partition_count, change.partitions)?.len();
        let (set, unset) = split_configs(change.config)?;
        self.check_chosen(chosen.as_ref(), count, topic.replication_factor)?;

        let mut overrides = topic.overrides.clone();
        overrides.retain(|name, _| !unset.contains(name));
        overrides.extend(set.clone());
        settle_configs(&mut overrides, Some(topic.config.key_index), count > 0).map_err(key_index_violation)?;

        let added = chosen.unwrap_or_else(|| self.place_replicas(Some(topic.id), count, topic.replication_factor));
        let planned = self.plan_replicas(&added, topic.owner.as_ref())?;
        let added_at = (!added.is_empty()).then(|| self.clock().bounds());
        Ok((Command::AlterTopic { id: topic.id, partition_count, added, added_at, ends, set, unset }, planned))
    }

    /// Chooses the nodes for the replicas of `count` new partitions. `topic` is `None` for a new topic.
    fn place_replicas(&self, topic: Option<TopicId>, count: usize, replication_factor: u16) -> Assignments {
        if count == 0 {
            return Vec::new();
        }
        let image = self.metadata().image;
        Placement::new(&image, topic).within(self.partition_limits()).partitions(count, replication_factor)
    }

    fn check_chosen(&self, chosen: Option<&Assignments>, count: usize, replication_factor: u16) -> Result<(), Error> {
        let Some(chosen) = chosen else { return Ok(()) };
        if chosen.len() != count || chosen.iter().any(|replicas| replicas.len() != usize::from(replication_factor)) {
            let detail =
                format!("the replica assignment must have {count} partitions with {replication_factor} replicas each");
            return Err(violation("/replicas", "invalid-replicas", detail));
        }
        chosen.iter().try_for_each(|replicas| self.check_replicas(replicas, "/replicas"))
    }

    /// The maximum number of partitions that each node can open, as far as the nodes have reported it.
    pub(super) fn partition_limits(&self) -> BTreeMap<NodeId, usize> {
        let config = self.broker.config();
        let reported =
            self.broker.reports().into_iter().filter_map(|(node, report)| Some((node, report.partitions_max?)));
        reported.chain([(config.node_id, config.limits.partitions)]).collect()
    }

    /// Checks that the nodes have capacity for a topic's new replicas, and reserves that capacity. `owner` is the user
    /// who owns the topic. The returned guard holds the reservation, so keep it until the replicas appear in the
    /// cluster metadata.
    pub(super) fn plan_replicas(
        &self,
        assignments: &[Vec<NodeId>],
        owner: Option<&Principal>,
    ) -> Result<PlannedPartitions<'_>, Error> {
        // Operators are exempt from the per-user limit, because a restore may need the nodes' full capacity.
        let is_limited = self.owner().is_some() && !self.may(Operation::Alter, Resource::CLUSTER);
        let owner = is_limited.then(|| owner.cloned().unwrap_or(Principal::ANONYMOUS));
        self.broker.partitions().plan_partitions(assignments, &self.partition_limits(), owner.as_ref())
    }

    /// Checks the permissions for a topic change. Adding partitions needs `alter`; any other change, even an empty one,
    /// needs `alter_configs`.
    fn authorize_change(&self, name: &str, change: &TopicChange) -> Result<(), Error> {
        let adds = change.partitions.is_some();
        let needed =
            [adds.then_some(Operation::Alter), (!adds || !change.config.is_empty()).then_some(Operation::AlterConfigs)];
        needed.into_iter().flatten().try_for_each(|operation| self.authorize(operation, Resource::topic(name)))
    }

    /// An internal topic, which is created if it is missing.
    pub(super) async fn internal_topic(&self, topic: InternalTopic) -> Result<Arc<Topic>, Error> {
        let InternalTopic { name, partitions, config } = topic;
        if let Ok(topic) = self.broker.topic(name) {
            return Ok(topic);
        }
        let config = config.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let own = TopicName::new(name).map_err(|error| Error::Internal(error.to_string()))?;
        let new = NewTopic { name: own, partitions: Some(partitions), replication_factor: None, config };
        match Box::pin(Self::new(&self.broker, Principal::NODE).create_topic(new)).await {
            // A concurrent request created the topic first.
            Err(Error::TopicExists(_)) => self.broker.topic(name),
            created => created,
        }
    }

    /// Deletes a topic and its records.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::Invalid`] for internal topics, or a quorum error.
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let topic = self.topic_for(Operation::Delete, name)?;
        self.delete_found_topic(&topic).await
    }

    /// Deletes a topic by its id, so that a topic recreated under the same name is never deleted by mistake.
    ///
    /// # Errors
    /// As [`Gateway::delete_topic`].
    pub async fn delete_found_topic(&self, topic: &Topic) -> Result<(), Error> {
        let name = topic.name.as_str();
        self.authorize(Operation::Delete, Resource::topic(name))?;
        self.check_not_internal(&topic.name)?;
        match self.delete(topic).await? {
            Ok(()) => Ok(()),
            Err(CommandRejection::TopicNotFound) => Err(Error::TopicNotFound(name.to_owned())),
            Err(rejection) => Err(Error::Internal(format!("the topic was not deleted: {rejection}"))),
        }
    }

    async fn delete(&self, topic: &Topic) -> Result<Result<(), CommandRejection>, Error> {
        match self.broker.propose(Command::DeleteTopic { id: topic.id }).await? {
            Ok(version) => {
                self.broker.spread(version).await;
                self.broker.partitions().deletions.until_ended(topic.id).await;
                Ok(Ok(()))
            }
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    /// Describes a topic and its partitions.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`].
    pub async fn describe_topic(&self, name: &str) -> Result<TopicDescription, Error> {
        let topic = self.topic(name)?;
        let logs = self.broker.logs().describe(topic.partition_names().collect(), LeaderWait::Brief).await;
        let partitions = (0..topic.partition_count())
            .map(|index| self.describe_partition(&topic, PartitionIndex::new(index), &logs));
        let partitions = partitions.collect();
        let health = self.broker.topic_health(&topic);
        let owner = topic.owner.clone().filter(|_| self.sees_cluster());
        Ok(TopicDescription {
            topic,
            owner,
            defaults: self.metadata().image.topic_defaults.clone(),
            partitions,
            health,
        })
    }

    pub(super) fn describe_partition(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        logs: &LogStates,
    ) -> PartitionDescription {
        let log = logs.of(&topic.name, index);
        let availability = match (topic.partition(index).and_then(|state| state.leader), &log) {
            (None, _) | (_, Err(Error::OnLeader { .. })) => Availability::Offline,
            (Some(leader), _) if self.broker.leaders().is_me(leader) => {
                self.broker.partitions().faults().availability(topic.id, index)
            }
            _ => Availability::Online,
        };
        let log = log.ok();
        let whole = log.filter(|log| log.known_end().is_some());
        PartitionDescription {
            earliest: log.map(|log| log.log_start),
            latest: log.and_then(LogState::known_end),
            last_stable: whole.map(|log| log.last_stable),
            records_end: whole.map(|log| log.records_end),
            size_bytes: log.map(|log| log.size_bytes),
            availability,
        }
    }
}

pub(super) fn violation(pointer: &str, code: &'static str, detail: impl Into<String>) -> Error {
    Error::Invalid(vec![Violation { pointer: pointer.to_owned(), code, detail: detail.into() }])
}

/// Builds a validation error for the config `name` in a request.
pub(super) fn config_violation(name: &str, detail: String) -> Error {
    let name = json_pointer::escape(name);
    violation(&format!("/config/{name}"), "invalid-config-value", detail)
}

fn key_index_violation(KeyIndexConflict { pointer, detail }: KeyIndexConflict) -> Error {
    violation(&pointer, "key-index", detail)
}

fn check_partitions(partitions: u32) -> Result<(), Error> {
    if (1..=limits::PARTITIONS_PER_TOPIC_MAX).contains(&partitions) {
        return Ok(());
    }
    let detail = format!("a topic must have 1 to {} partitions, not {partitions}", limits::PARTITIONS_PER_TOPIC_MAX);
    Err(violation("/partitions", "out-of-range", detail))
}

/// The indexes of the partitions that are added when a topic grows from `current` to `wanted` partitions.
fn added_partitions(current: u32, wanted: Option<u32>) -> Result<Range<u32>, Error> {
    match wanted {
        None => Ok(0..0),
        Some(wanted) if wanted < current => {
            let detail = format!("the topic has {current} partitions; their number can only grow");
            Err(violation("/partitions", "partitions-decreased", detail))
        }
        Some(wanted) => check_partitions(wanted).map(|()| current..wanted),
    }
}

/// Splits a change into the configs to set and the configs to reset.
fn split_configs(
    change: BTreeMap<String, Option<String>>,
) -> Result<(BTreeMap<String, String>, BTreeSet<String>), Error> {
    let mut set = BTreeMap::new();
    let mut unset = BTreeSet::new();
    for (config, value) in change {
        match value {
            Some(value) => {
                check_config(&config, &value)?;
                set.insert(config, value);
            }
            None if topic_config::definition(&config).is_none() => return Err(Error::UnknownConfig(config)),
            None => {
                unset.insert(config);
            }
        }
    }
    Ok((set, unset))
}

fn check_config(name: &str, value: &str) -> Result<(), Error> {
    topic_config::check(name, value).map_err(|error| match error {
        topic_config::ConfigError::Unknown(name) => Error::UnknownConfig(name),
        invalid @ topic_config::ConfigError::Value { .. } => config_violation(name, invalid.to_string()),
    })
}

fn check_new(new: &NewTopic, partitions: u32, replication_factor: u16, image: &MetadataImage) -> Result<(), Error> {
    check_partitions(partitions)?;
    let brokers = image.brokers().count();
    if replication_factor == 0 || usize::from(replication_factor) > brokers {
        let detail = format!(
            "the replication factor must be 1 to {brokers} (the number of registered brokers), not \
                     {replication_factor}"
        );
        return Err(violation("/replication_factor", "out-of-range", detail));
    }
    new.config.iter().try_for_each(|(name, value)| check_config(name, value))?;
    settle_configs(&mut new.config.clone(), None, false).map_err(key_index_violation)
}

fn differences(wanted: &NewTopic, topic: &Topic, defaults: &BTreeMap<String, String>) -> Vec<Difference> {
    let mut differences = Vec::new();
    let mut compare = |pointer: String, wanted: String, actual: String| {
        if wanted != actual {
            differences.push(Difference { pointer, wanted, actual });
        }
    };
    if let Some(partitions) = wanted.partitions {
        compare("/partitions".to_owned(), partitions.to_string(), topic.partition_count().to_string());
    }
    if let Some(replication_factor) = wanted.replication_factor {
        compare("/replication_factor".to_owned(), replication_factor.to_string(), topic.replication_factor.to_string());
    }
    for (name, value) in &wanted.config {
        let default =
            topic_config::definition(name).map(|definition| definition.default_with(topic.replication_factor));
        let actual = topic.overrides.get(name).or_else(|| defaults.get(name)).cloned().or(default);
        // Known config names need no escaping in a JSON pointer.
        compare(format!("/config/{name}"), value.clone(), actual.unwrap_or_default());
    }
    differences
}
