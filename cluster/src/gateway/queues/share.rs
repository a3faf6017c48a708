//! Serves Kafka's share consumers. Each share group is backed by the queue with the same name.

use std::collections::BTreeSet;

use tidegate_machines::queues::calls::{Heartbeat, QueueCall, Reply};
use tidegate_model::error::Error;
use tidegate_model::metadata::queue::QueueSettings;
use tidegate_model::security::{Operation, Resource};
use tidegate_types::group_config::{SHARE_DELIVERIES, SHARE_LEASE};
use tidegate_types::{GroupId, MemberId, TopicName};

use super::settings::{QueueChange, QueueStart};
use super::unexpected;
use crate::ShareMember;
use crate::gateway::Gateway;

/// A share consumer's heartbeat request.
#[derive(Debug, Clone)]
pub struct ShareHeartbeat {
    pub member: MemberId,
    /// The member epoch: 0 to join the group, and -1 to leave it.
    pub epoch: i32,
    /// The consumer's `client.id`.
    pub client_id: String,
    /// The consumer's network address.
    pub client_host: String,
    /// The subscribed topics; `None` if they have not changed since the last heartbeat.
    pub topics: Option<BTreeSet<TopicName>>,
}

impl Gateway {
    /// Handles a Kafka share consumer's heartbeat. Returns the member, and whether its assignment must be sent to the
    /// client.
    ///
    /// Each share group is backed by a queue, and those of the member's subscribed topics that exist are added to that
    /// queue. A missing queue is created from the group's configs, without backoff or a dead-letter topic. Returns
    /// `None` if the queue cannot be created yet because none of the topics exists.
    ///
    /// # Errors
    /// [`MemberError::Unknown`](crate::MemberError::Unknown); otherwise as [`Gateway::ensure_queue`].
    pub async fn share_heartbeat(
        &self,
        name: &GroupId,
        beat: ShareHeartbeat,
    ) -> Result<Option<(ShareMember, bool)>, Error> {
        let ShareHeartbeat { member, epoch, client_id, client_host, topics } = beat;
        self.authorize(Operation::Read, Resource::group(name.as_str()))?;
        if let Some(topics) = topics.as_ref().filter(|_| epoch >= 0) {
            self.authorize_reading(topics.iter().map(TopicName::as_str))?;
            self.add_share_topics(name, topics).await?;
        }
        let Ok(queue) = self.queue(name) else { return Ok(None) };

        let session_timeout = self.metadata().image.share_config(name).times.session_timeout;
        let beat = Heartbeat { member, epoch, client_id, client_host, topics, session_timeout };
        let Reply::Heartbeat(membership) = self.call_queue(&queue, QueueCall::Heartbeat(beat)).await? else {
            return Err(unexpected());
        };
        // A topic may have been created since the member has asked for it. Its next heartbeat assigns it.
        self.add_share_topics(name, &membership.member.topics).await?;
        Ok(Some((membership.member, membership.has_news)))
    }

    /// Removes topics from a queue. Their unfinished records are skipped.
    ///
    /// # Errors
    /// [`Error::Access`] without `delete` on the group and `read` on the topics; otherwise as [`Gateway::alter_queue`].
    pub async fn remove_share_topics(&self, name: &GroupId, topics: &BTreeSet<TopicName>) -> Result<(), Error> {
        self.queue_for(Operation::Delete, name)?;
        self.authorize_reading(topics.iter().map(TopicName::as_str))?;
        let without =
            |now: &QueueSettings| QueueChange { topics: Some(&now.topics - topics), ..QueueChange::default() };
        self.change_queue(name, without).await.map(drop)
    }

    /// Copies a share group's lease duration and delivery limit to the queue that has the group's name, if that queue
    /// exists. `set` names the group configs that have just been set, and only those are copied.
    pub(in crate::gateway) async fn follow_group_config(&self, name: &GroupId, set: &[String]) -> Result<(), Error> {
        let image = self.metadata().image;
        let config = image.share_config(name);
        let is_set = |wanted: &str| set.iter().any(|name| name == wanted) && image.queues.contains_key(name);
        let change = QueueChange {
            lease_ms: is_set(SHARE_LEASE).then_some(config.lease_ms),
            max_deliveries: is_set(SHARE_DELIVERIES).then_some(Some(config.max_deliveries)),
            ..QueueChange::default()
        };
        if change.lease_ms.is_some() || change.max_deliveries.is_some() {
            Box::pin(self.change_queue(name, |_| change.clone())).await?;
        }
        Ok(())
    }

    /// Adds the existing topics among `wanted` to a queue, as [`Gateway::share_heartbeat`] does.
    ///
    /// # Errors
    /// As [`Gateway::ensure_queue`].
    pub async fn add_share_topics(&self, name: &GroupId, wanted: &BTreeSet<TopicName>) -> Result<(), Error> {
        let image = self.metadata().image;
        let known = image.queues.get(name);
        let is_new = |topic: &&TopicName| known.is_none_or(|queue| !queue.settings.topics.contains(*topic));
        let existing = wanted.iter().filter(|topic| !topic.is_internal() && image.topic(topic.as_str()).is_some());
        let added = BTreeSet::from_iter(existing.filter(is_new).cloned());
        if added.is_empty() {
            return Ok(());
        }

        let config = image.share_config(name);
        let from = if config.begins_at_earliest { QueueStart::Earliest } else { QueueStart::Latest };
        if known.is_none() {
            let new = QueueChange {
                topics: Some(added.clone()),
                from,
                lease_ms: Some(config.lease_ms),
                max_deliveries: Some(Some(config.max_deliveries)),
                backoff_first_ms: Some(0),
                dead_letter_topic: Some(None),
                ..QueueChange::default()
            };
            match Box::pin(self.ensure_queue(name, &new)).await {
                // Another member created the queue first.
                Err(Error::QueueDiffers { .. }) => {}
                created => return created.map(drop),
            }
        }

        // Adding a topic affects others: every worker needs permission to read it, and whoever set up dead letters or
        // pushes did so for specific topics.
        let queue = self.queue_to_work(name)?;
        if queue.settings.has_destination() || queue.owner != self.owner() || self.has_scope() {
            self.authorize(Operation::AlterConfigs, Resource::group(name.as_str()))?;
        }
        let with_added =
            |now: &QueueSettings| QueueChange { topics: Some(&now.topics | &added), from, ..QueueChange::default() };
        Box::pin(self.change_queue(name, with_added)).await.map(drop)
    }
}
