//! The builder that configures a consumer group member.

use std::time::Duration;

use serde::Serialize;

use crate::client::Client;

/// Configures a [`GroupConsumer`](super::GroupConsumer). Returned by [`Client::group_consumer`].
#[derive(Debug, Clone)]
pub struct GroupConsumerBuilder {
    pub(super) client: Client,
    pub(super) group: String,
    pub(super) subscription: GroupSubscription,
    pub(super) commits: bool,
    pub(super) sends_heartbeats: bool,
    pub(super) fetches_ahead: bool,
    pub(super) filter: Option<String>,
    pub(super) retry_timeout: Option<Duration>,
}

#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct GroupSubscription {
    topics: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_regex: Option<String>,
    offset_reset: &'static str,
    client_id: String,
    pub(super) join_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    instance_id: Option<String>,
    pub(super) takeover: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    session_timeout_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_poll_interval_ms: Option<u64>,
}

impl GroupConsumerBuilder {
    /// Subscribes to a topic. The topic need not exist yet.
    #[must_use]
    pub fn topic(mut self, name: &str) -> Self {
        self.subscription.topics.push(name.to_owned());
        self
    }

    /// Subscribes to all current and future topics whose whole name matches a regular expression.
    #[must_use]
    pub fn topics_matching(mut self, pattern: &str) -> Self {
        self.subscription.topic_regex = Some(pattern.to_owned());
        self
    }

    /// If the group has not read a topic before, starts at the topic's earliest record instead of at its end.
    #[must_use]
    pub fn from_earliest(mut self) -> Self {
        self.subscription.offset_reset = "earliest";
        self
    }

    /// Returns only records for which this CEL expression is true. The group skips the other records and commits past
    /// them.
    #[must_use]
    pub fn filter(mut self, expression: Option<&str>) -> Self {
        self.filter = expression.map(str::to_owned);
        self
    }

    /// Sets the application name that is shown when the group is described.
    #[must_use]
    pub fn client_id(mut self, name: &str) -> Self {
        name.clone_into(&mut self.subscription.client_id);
        self
    }

    /// Makes this a static member, with an id that stays the same across restarts. After
    /// [`leave_for_restart`](super::GroupConsumer::leave_for_restart), the restarted member gets its partitions back.
    /// With `takeover`, the first join also replaces an active member that has the same id.
    #[must_use]
    pub fn instance_id(mut self, name: &str, takeover: bool) -> Self {
        self.subscription.instance_id = Some(name.to_owned());
        self.subscription.takeover = takeover;
        self
    }

    /// Sets how long the group waits to hear from the member before reassigning the member's partitions
    /// (default: 45 s).
    #[must_use]
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.subscription.session_timeout_ms = u64::try_from(timeout.as_millis()).ok();
        self
    }

    /// Sets how long the application may take to process one poll's records (default: 5 min). After that, heartbeats
    /// stop and the partitions are reassigned. For [`GroupRecords`](super::GroupRecords), the limit applies to each
    /// record.
    #[must_use]
    pub fn max_poll_interval(mut self, interval: Duration) -> Self {
        self.subscription.max_poll_interval_ms = u64::try_from(interval.as_millis()).ok();
        self
    }

    /// Disables heartbeats, for applications that block their runtime's only thread. If the application dies while
    /// processing records, its partitions are reassigned only after [`GroupConsumerBuilder::max_poll_interval`].
    #[must_use]
    pub const fn without_heartbeats(mut self) -> Self {
        self.sends_heartbeats = false;
        self
    }

    /// Prefetches the next records while the application processes a poll response of at least 32 KiB. This does not
    /// change when offsets are committed. It has no effect if a filter is set or the member's heartbeats are disabled.
    #[must_use]
    pub const fn fetch_ahead(mut self) -> Self {
        self.fetches_ahead = true;
        self
    }

    /// Turns off the automatic commit that each poll performs.
    ///
    /// The application must then commit offsets by calling [`commit`](super::GroupConsumer::commit) or
    /// [`commit_offsets`](super::GroupConsumer::commit_offsets).
    #[must_use]
    pub const fn manual_commit(mut self) -> Self {
        self.commits = false;
        self
    }

    /// Sets how long to keep retrying after transient errors (default: `None`, which means forever).
    #[must_use]
    pub const fn retry_timeout(mut self, timeout: Option<Duration>) -> Self {
        self.retry_timeout = timeout;
        self
    }
}

impl Client {
    /// Returns a builder for a member of a group. The group need not exist.
    pub fn group_consumer(&self, group: &str) -> GroupConsumerBuilder {
        GroupConsumerBuilder {
            client: self.clone(),
            group: group.to_owned(),
            subscription: GroupSubscription { offset_reset: "latest", ..GroupSubscription::default() },
            commits: true,
            sends_heartbeats: true,
            fetches_ahead: false,
            filter: None,
            retry_timeout: None,
        }
    }
}
