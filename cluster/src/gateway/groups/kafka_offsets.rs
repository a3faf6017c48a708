//! Commits, fetches and deletes group offsets for Kafka clients. Each partition has its own result, and offsets are not
//! validated against the logs.
//!
//! An outer error applies to all partitions. A node that is not the coordinator returns [`Error::LeaderUnavailable`].

use std::collections::BTreeMap;

use tidegate_machines::groups::{
    FetchedOffset, GroupCall, GroupReply, KafkaCommit, KafkaMember, KafkaOffset, OffsetsCall,
};
use tidegate_model::error::{CommitError, Error};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::{Operation, Resource};
use tidegate_model::verification::{KafkaProducer, VerificationGuard};
use tidegate_types::{GroupId, TopicPartition};

use super::unexpected;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;

/// The maximum length of a committed offset's metadata. Like Kafka's `offset.metadata.max.bytes`, it counts characters.
const METADATA_MAX: usize = 4_096;
/// The maximum size of one offset commit, whose records must fit into one batch.
const COMMIT_BYTES_MAX: usize = 4 << 20;
/// The maximum size of an offset record, excluding its strings.
const RECORD_BYTES: usize = 100;

impl Gateway {
    /// Commits a Kafka consumer's offsets. If `client` names a transactional producer, they take effect only when its
    /// transaction commits. Returns the rejected partitions, each with its error, such as [`Error::Invalid`] for
    /// metadata that is too long.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the commit as a whole is too large, or the reason why the member or transaction was
    /// rejected.
    pub async fn commit_kafka_offsets(
        &self,
        group: &GroupId,
        member: KafkaMember,
        client: Option<&KafkaProducer>,
        offsets: BTreeMap<TopicPartition, KafkaOffset>,
    ) -> Result<BTreeMap<TopicPartition, Error>, Error> {
        client.map_or(Ok(()), |client| self.authorize_name(&client.name))?;
        self.authorize_member(group, [])?;
        self.check_is_no_queue(group)?;

        let mut refused = BTreeMap::new();
        let mut checked = Vec::new();
        let mut bytes = 0;
        for (at, offset) in offsets {
            match self.partition_for(Operation::Read, &at) {
                Err(error) => _ = refused.insert(at, error),
                Ok(_) if offset.metadata.chars().count() > METADATA_MAX => {
                    refused.insert(at, violation("/metadata", "too-long", "the metadata of an offset is too long"));
                }
                Ok(of) => {
                    bytes += RECORD_BYTES + group.as_str().len() + of.topic.as_str().len() + offset.metadata.len();
                    checked.push((of, offset));
                }
            }
        }
        if bytes > COMMIT_BYTES_MAX {
            return Err(violation(
                "/offsets",
                "too-many",
                format!("a commit can have at most {COMMIT_BYTES_MAX} bytes; commit fewer offsets at a time"),
            ));
        }
        if checked.is_empty() {
            return Ok(refused);
        }

        let at = self.coordinator(group).await?;
        let guard = match client {
            Some(client) => Some(self.offsets_guard(&at, group, client).await?),
            None => None,
        };
        let commit = KafkaCommit { member, offsets: checked, guard, caller: self.owner() };
        self.ask_for_offsets(&at, group, OffsetsCall::Commit(commit)).await.map(|_| refused)
    }

    async fn offsets_guard(
        &self,
        at: &PartitionRef,
        group: &GroupId,
        client: &KafkaProducer,
    ) -> Result<VerificationGuard, Error> {
        let GroupReply::Guard(guard) = self.ask_for_offsets(at, group, OffsetsCall::Guard(client.clone())).await?
        else {
            return Err(unexpected());
        };
        if !guard.is_valid() {
            self.verify_with_coordinator(client, vec![at.clone()], Some(group.clone())).await?;
            guard.confirm();
        }
        Ok(guard)
    }

    /// Returns a group's offsets in the given partitions or, if none are given, in all topics that the caller may
    /// describe.
    ///
    /// # Errors
    /// [`Error::Access`], [`Error::Member`].
    pub async fn fetch_kafka_offsets(
        &self,
        group: &GroupId,
        member: KafkaMember,
        partitions: Option<Vec<TopicPartition>>,
    ) -> Result<BTreeMap<TopicPartition, Result<FetchedOffset, Error>>, Error> {
        self.authorize(Operation::Describe, Resource::group(group.as_str()))?;
        let are_named = partitions.is_some();
        let at = self.coordinator(group).await?;
        let reply = self.ask_for_offsets(&at, group, OffsetsCall::Fetch { member, partitions }).await?;
        let GroupReply::Fetched(mut fetched) = reply else { return Err(unexpected()) };

        fetched.retain(|(at, _)| are_named || self.sees_topic(at.topic.as_str()));
        let checked = fetched.into_iter().map(|(at, offset)| {
            let allowed = self.authorize(Operation::Describe, Resource::topic(at.topic.as_str()));
            (at, allowed.map(|()| offset))
        });
        Ok(checked.collect())
    }

    /// Deletes a group's committed offsets in these partitions. Returns the partitions whose offsets were not deleted,
    /// each with its error.
    ///
    /// # Errors
    /// [`Error::Access`], [`CommitError::GroupNotFound`], [`CommitError::GroupNotEmpty`]; [`Error::Transaction`] if a
    /// transaction that is still open has written one of the offsets.
    pub async fn delete_kafka_offsets(
        &self,
        group: &GroupId,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, Error>, Error> {
        self.authorize(Operation::Delete, Resource::group(group.as_str()))?;
        let mut refused = BTreeMap::new();
        let mut checked = Vec::new();
        for at in partitions {
            match self.partition_for(Operation::Read, &at) {
                Ok(of) => checked.push(of),
                Err(error) => _ = refused.insert(at, error),
            }
        }

        let at = self.coordinator(group).await?;
        let GroupReply::InUse(in_use) = self.ask_for_offsets(&at, group, OffsetsCall::Delete(checked)).await? else {
            return Err(unexpected());
        };
        refused.extend(in_use.into_iter().map(|of| (of.name(), Error::from(CommitError::TopicInUse(of.topic)))));
        Ok(refused)
    }

    async fn ask_for_offsets(&self, at: &PartitionRef, id: &GroupId, call: OffsetsCall) -> Result<GroupReply, Error> {
        self.broker.groups().call_local(at, GroupCall::KafkaOffsets { group: id.clone(), call }).await
    }
}
