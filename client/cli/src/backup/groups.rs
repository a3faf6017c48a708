//! Saves the committed offsets of consumer groups in a backup, and restores them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tidegate_client::Client;
use tidegate_client::backup::SavedOffset;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::ErrorCode;

use super::manifest::{GroupOffsets, OffsetBackup, TopicBackup};
use super::retry::{RetryLimit, unless};

/// The maximum number of groups that are read or written concurrently.
const CALLS_MAX: usize = 16;
/// The number of group offsets restored in one request. This many fit within the request size limit even if all their
/// strings have the maximum length.
const REQUEST_OFFSETS: usize = 250;
/// A made-up group name for testing whether the caller may describe every group. No ACL mentions this name, so only a
/// wildcard ACL can grant access to it.
const ANY_GROUP: &str = "0.any-group-of-a-backup";

/// Whether the caller may describe every group, in which case the group list is complete.
pub(super) async fn sees_all(client: &Client) -> bool {
    let response = client.export_offsets(ANY_GROUP).await.map_err(Failure::from);
    !matches!(unless(&[ErrorCode::Forbidden], response), Ok(None))
}

/// The consumer groups read from the cluster for a backup, with their committed offsets.
pub(super) struct Groups {
    pub(super) by_topic: BTreeMap<String, GroupOffsets>,
    pub(super) without_offsets: BTreeSet<String>,
}

/// Fetches the committed offsets of all consumer groups.
pub(super) async fn read(client: &Client, retry: RetryLimit<'_>) -> Result<Groups, Failure> {
    let groups = retry.call(async || client.list_groups().await).await?;
    let calls = stream::iter(&groups).map(async |group| {
        let offsets = retry.call(async || client.export_offsets(&group.group_id).await).await;
        unless(&[ErrorCode::GroupNotFound], offsets).map(|offsets| (&group.group_id, offsets.unwrap_or_default()))
    });

    let mut responses = calls.buffer_unordered(CALLS_MAX);
    let mut topics = BTreeMap::<_, GroupOffsets>::new();
    let mut without_offsets = BTreeSet::new();
    while let Some((group, offsets)) = responses.try_next().await? {
        if offsets.is_empty() {
            without_offsets.insert(group.clone());
        }
        for SavedOffset { topic, partition, next_offset, metadata } in offsets {
            topics.entry(topic).or_default().entry(group.clone()).or_default().push(OffsetBackup {
                partition,
                next_offset,
                metadata,
            });
        }
    }
    Ok(Groups { by_topic: topics, without_offsets })
}

/// Restores the offsets of groups in one topic.
pub(super) struct OffsetRestore<'r> {
    pub(super) client: &'r Client,
    pub(super) retry: RetryLimit<'r>,
    pub(super) output: &'r Output,
    pub(super) topic: &'r str,
    pub(super) backup: &'r TopicBackup,
    /// Whether a group's committed offsets in the cluster take precedence over those in the backup. True if the
    /// original topic still exists or an earlier restore completed the topic, because the cluster's offsets are then
    /// newer.
    pub(super) keeps_present: bool,
}

impl OffsetRestore<'_> {
    /// Restores the groups' committed offsets in the topic, and returns the number of groups restored.
    pub(super) async fn run(&self) -> Result<usize, Failure> {
        let calls = stream::iter(&self.backup.groups).map(|(group, offsets)| self.group(group, offsets));
        calls
            .buffer_unordered(CALLS_MAX)
            .try_fold(0, async |count, is_restored| Ok(count + usize::from(is_restored)))
            .await
    }

    async fn group(&self, group: &str, saved: &[OffsetBackup]) -> Result<bool, Failure> {
        let Self { client, retry, topic, .. } = *self;
        if self.keeps_present {
            let present =
                unless(&[ErrorCode::GroupNotFound], retry.call(async || client.export_offsets(group).await).await)?;
            if present.iter().flatten().any(|offset| offset.topic == topic) {
                self.output.note(&format!("group {group} keeps its present offsets in topic {topic}"));
                return Ok(false);
            }
        }

        // A client can commit an offset above the last stable offset.
        let within = |saved: &OffsetBackup| {
            let next_offset = saved.next_offset.min(self.backup.partitions.get(saved.partition as usize)?.end_offset);
            Some(SavedOffset {
                topic: topic.to_owned(),
                partition: saved.partition,
                next_offset,
                metadata: saved.metadata.clone(),
            })
        };
        let offsets: Vec<_> = saved.iter().filter_map(within).collect();
        let tolerated: &[_] = if self.keeps_present { &[ErrorCode::GroupNotEmpty] } else { &[] };
        for part in offsets.chunks(REQUEST_OFFSETS) {
            if unless(tolerated, retry.call(async || client.import_offsets(group, part).await).await)?.is_none() {
                self.output.warning(&format!(
                    "not restored: the offsets of group {group} in topic {topic}, because it has members"
                ));
                return Ok(false);
            }
        }
        Ok(true)
    }
}
