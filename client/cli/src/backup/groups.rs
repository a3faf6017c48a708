//! The offsets of groups in a backup.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tidegate_client::Client;
use tidegate_client::backup::SavedOffset;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::ErrorCode;

use super::manifest::{GroupOffsets, OffsetBackup, TopicBackup};
use super::retry::{RetryLimit, unless};

/// Groups that are read or written at the same time.
const CALLS_MAX: usize = 16;
/// So many offsets fit into a request, with the longest texts.
const REQUEST_OFFSETS: usize = 250;
/// No ACL names this group, so only one for all groups covers it.
const ANY_GROUP: &str = "0.any-group-of-a-backup";

/// Whether the list of groups has them all.
pub(super) async fn sees_all(client: &Client) -> bool {
    let answer = client.export_offsets(ANY_GROUP).await.map_err(Failure::from);
    !matches!(unless(&[ErrorCode::Forbidden], answer), Ok(None))
}

/// All groups of a cluster.
pub(super) struct Groups {
    pub(super) by_topic: BTreeMap<String, GroupOffsets>,
    pub(super) without_offsets: BTreeSet<String>,
}

/// The offsets of all groups.
pub(super) async fn read(client: &Client, retry: RetryLimit<'_>) -> Result<Groups, Failure> {
    let groups = retry.call(async || client.list_groups().await).await?;
    let calls = stream::iter(&groups).map(async |group| {
        let offsets = retry.call(async || client.export_offsets(&group.group_id).await).await;
        unless(&[ErrorCode::GroupNotFound], offsets).map(|offsets| (&group.group_id, offsets.unwrap_or_default()))
    });

    let mut answers = calls.buffer_unordered(CALLS_MAX);
    let mut topics = BTreeMap::<_, GroupOffsets>::new();
    let mut without_offsets = BTreeSet::new();
    while let Some((group, offsets)) = answers.try_next().await? {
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
    /// Whether the offsets that a group has in the topic are newer than the backup.
    pub(super) keeps_present: bool,
}

impl OffsetRestore<'_> {
    /// Returns the number of groups that have got their offsets.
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
