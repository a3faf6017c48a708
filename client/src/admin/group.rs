//! Administration of consumer groups: listing, describing and deleting groups, and resetting their offsets.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::description::GroupTopicPartition;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// A group in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSummary {
    /// The group's name.
    pub group_id: String,
    /// The group's state: `empty` (no members), `reconciling` (partitions are moving between members) or `stable`.
    pub state: String,
    /// The number of members.
    pub member_count: usize,
    /// The group's owner. The group counts against this user's resource limits. `None` if the group has no owner, or if
    /// the caller lacks `describe` on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// A group with its members, committed offsets and lag.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupDescription {
    /// The group's name.
    pub group_id: String,
    /// The group's state: `empty` (no members), `reconciling` (partitions are moving between members) or `stable`.
    pub state: String,
    /// The group epoch, which increases whenever the members, their subscriptions or the subscribed topics change.
    pub epoch: i32,
    /// The number of records that the group has not read yet.
    pub lag_records: u64,
    /// The age of the oldest unread record, based on its timestamp; `None` if that record cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    pub members: Vec<GroupMember>,
    /// The partitions that the group reads or has read.
    pub partitions: Vec<GroupPartition>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMember {
    /// The member's name.
    pub member_id: String,
    /// The name of the client's program.
    pub client_id: String,
    /// The member's partitions.
    pub assignment: Vec<GroupTopicPartition>,
    /// The id that a static member keeps across restarts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_id: Option<String>,
    /// Whether this static member has left the group in order to restart. It keeps its partitions until its session
    /// times out.
    #[serde(default)]
    pub away: bool,
    /// The group protocol of a Kafka client: `classic` or `consumer`. `None` for a member that uses HTTP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka_protocol: Option<String>,
}

/// A group's committed offset and lag in one partition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupPartition {
    pub topic: String,
    pub partition: u32,
    /// The committed offset, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_offset: Option<u64>,
    /// The end of the partition; `None` if it is not available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_offset: Option<u64>,
    /// The records that the group has not read yet; `None` if the partition is not available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_records: Option<u64>,
    /// The age of the oldest unread record, based on its timestamp; `None` if that record cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// The member that reads the partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
}

/// An offset to commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: u32,
    /// The offset of the next record to read.
    pub next_offset: u64,
    /// If set, the commit succeeds only if the currently committed offset equals this value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_next_offset: Option<u64>,
}

/// The target of an offset reset. An offset that is out of range is clamped to the partition's start or end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupReset {
    /// Resets to the partition's earliest record.
    Earliest,
    /// Resets to the end of the partition.
    Latest,
    /// Resets to this offset.
    Offset(u64),
    /// Resets to the first record with at least this timestamp, in ms since 1970, or to the end of the partition if
    /// there is no such record.
    Timestamp(i64),
    /// Resets to this number of records before the end of the partition.
    Tail(u64),
    /// Moves the group's position forward by this many offsets, or back if the number is negative.
    Shift(i64),
}

impl Client {
    /// Computes the offsets for a reset of `topics`, or of all the group's topics if `topics` is empty. Pass the result
    /// to [`Client::commit_offsets`] to apply it.
    ///
    /// # Errors
    /// Fails with `group-not-found` or `topic-not-found`. The common request errors also apply.
    pub async fn plan_reset(&self, group: &str, topics: &[String], to: GroupReset) -> Result<Vec<GroupOffset>, Error> {
        #[derive(Deserialize)]
        struct Plan {
            offsets: Vec<GroupOffset>,
        }
        let (field, value) = match to {
            GroupReset::Earliest => ("at", json!("earliest")),
            GroupReset::Latest => ("at", json!("latest")),
            GroupReset::Offset(offset) => ("offset", json!(offset)),
            GroupReset::Timestamp(millis) => ("timestamp", json!(millis)),
            GroupReset::Tail(records) => ("tail", json!(records)),
            GroupReset::Shift(by) => ("shift_by", json!(by)),
        };
        let call = Call::new(Method::POST, ["groups", group, "offsets", "reset"])
            .json(&json!({"topics": topics, field: value}))?;
        Ok(self.send(&call).await?.json::<Plan>()?.offsets)
    }

    /// Lists the groups.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_groups(&self) -> Result<Vec<GroupSummary>, Error> {
        #[derive(Deserialize)]
        struct Page {
            items: Vec<GroupSummary>,
        }
        let page: Page = self.send(&Call::new(Method::GET, ["groups"])).await?.json()?;
        Ok(page.items)
    }

    /// Returns how many records a group has not read yet; `None` if the lag of a partition is unknown.
    ///
    /// # Errors
    /// Fails with `group-not-found`. The common request errors also apply.
    pub async fn group_lag(&self, group: &str) -> Result<Option<u64>, Error> {
        #[derive(Deserialize)]
        struct Lag {
            records: u64,
            unavailable_partitions: u64,
        }
        let lag: Lag = self.send(&Call::new(Method::GET, ["groups", group, "lag"])).await?.json()?;
        Ok((lag.unavailable_partitions == 0).then_some(lag.records))
    }

    /// Describes a group.
    ///
    /// # Errors
    /// Fails with `group-not-found`. The common request errors also apply.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, Error> {
        self.send(&Call::new(Method::GET, ["groups", group])).await?.json()
    }

    /// Deletes a group. The group must have no members.
    ///
    /// # Errors
    /// Fails with `group-not-found` or `group-not-empty`. The common request errors also apply.
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["groups", group])).await.map(|_| ())
    }

    /// Deletes a group's offsets in a topic. No member of the group may be reading the topic.
    ///
    /// # Errors
    /// Fails with `group-not-found`, `topic-not-found` or `group-not-empty`. The common request errors also apply.
    pub async fn delete_offsets(&self, group: &str, topic: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["groups", group, "offsets"]).query("topic", topic)).await.map(|_| ())
    }

    /// Sets a group's offsets atomically. The group must have no members.
    ///
    /// # Errors
    /// Fails with `group-not-empty` or `offset-changed`. The common request errors also apply.
    pub async fn commit_offsets(&self, group: &str, offsets: &[GroupOffset]) -> Result<(), Error> {
        let call = Call::new(Method::PUT, ["groups", group, "offsets"]).json(&json!({"offsets": offsets}))?;
        self.send(&call).await.map(|_| ())
    }
}
