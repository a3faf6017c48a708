//! Consumer groups from outside: their members, and how far they are.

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
    /// `empty`, `reconciling` or `stable`.
    pub state: String,
    /// The number of members.
    pub member_count: usize,
    /// The user in whose share the group counts; `None` if it has none, or without `describe` on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// A group with its members, and how far it is.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupDescription {
    /// The group's name.
    pub group_id: String,
    /// `empty`, `reconciling` or `stable`.
    pub state: String,
    /// Rises with each change of members, subscriptions and topics.
    pub epoch: i32,
    /// The records that the group has not read yet.
    pub lag_records: u64,
    /// The age of the oldest of them in seconds, by its timestamp; `None` if it cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// The members.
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
    /// The name that the client keeps when it starts again, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_id: Option<String>,
    /// Whether the member has left, and its partitions are kept for it.
    #[serde(default)]
    pub away: bool,
    /// `classic` or `consumer` for a Kafka client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka_protocol: Option<String>,
}

/// How far a group is in a partition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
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
    /// The age of the oldest of them in seconds, by its timestamp; `None` if it cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// The member that reads the partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
}

/// An offset to commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset of the next record to read.
    pub next_offset: u64,
    /// If given, the offset that must be committed now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_next_offset: Option<u64>,
}

/// Where a group continues in each partition. An offset outside a partition becomes its nearest end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupReset {
    /// At the earliest record.
    Earliest,
    /// At the end.
    Latest,
    /// At this offset.
    Offset(u64),
    /// At the first record with at least this timestamp, in ms since 1970; at the end if there is none.
    Timestamp(i64),
    /// This number of records before the end.
    Tail(u64),
    /// This number of offsets later; earlier if it is negative.
    Shift(i64),
}

impl Client {
    /// Plans new offsets in `topics`, or without any in all topics of the group. [`Client::commit_offsets`] applies the
    /// plan.
    ///
    /// # Errors
    /// A problem `group-not-found` or `topic-not-found`; errors of any call.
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
    /// Errors of any call.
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
    /// A problem `group-not-found`; errors of any call.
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
    /// A problem `group-not-found`; errors of any call.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, Error> {
        self.send(&Call::new(Method::GET, ["groups", group])).await?.json()
    }

    /// Deletes a group without members.
    ///
    /// # Errors
    /// A problem `group-not-found` or `group-not-empty`; errors of any call.
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["groups", group])).await.map(|_| ())
    }

    /// Deletes a group's offsets in a topic that none of its members reads.
    ///
    /// # Errors
    /// A problem `group-not-found`, `topic-not-found` or `group-not-empty`; errors of any call.
    pub async fn delete_offsets(&self, group: &str, topic: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["groups", group, "offsets"]).query("topic", topic)).await.map(|_| ())
    }

    /// Sets offsets of a group without members: all of them, or none.
    ///
    /// # Errors
    /// A problem `group-not-empty` or `offset-changed`; errors of any call.
    pub async fn commit_offsets(&self, group: &str, offsets: &[GroupOffset]) -> Result<(), Error> {
        let call = Call::new(Method::PUT, ["groups", group, "offsets"]).json(&json!({"offsets": offsets}))?;
        self.send(&call).await.map(|_| ())
    }
}
