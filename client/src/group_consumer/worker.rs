//! A member that commits its results together with its offsets: consume, transform, produce, exactly once.

use std::time::Duration;

use serde_json::json;
use tidegate_types::ErrorCode;

use super::GroupConsumer;
use super::config::GroupConsumerBuilder;
use super::poll::GroupPoll;
use super::refusals::{has_code, is_removed};
use crate::error::Error;
use crate::transaction::{Step, TransactionOptions};

/// A member of a consumer group whose results are written once for each record, wherever the program ends.
///
/// Call [`Worker::poll`] and [`Worker::commit`] in turn. A record can be returned more than once, so only effects
/// within the [`Step`] happen once. Both calls can be cancelled.
#[derive(Debug)]
pub struct Worker {
    /// Its cursor stays before the records of a poll until their results are committed.
    member: GroupConsumer,
    /// The cursor after those records.
    pending: Option<String>,
}

impl GroupConsumerBuilder {
    /// Returns a member that commits with transactions. It joins the group with its first poll.
    pub fn build_worker(self) -> Worker {
        Worker { member: self.build(), pending: None }
    }
}

impl Worker {
    /// Sets how many records a poll returns at most. The results of a poll must fit into one request.
    pub fn limit_records(&mut self, records: Option<u64>) {
        self.member.limit_records(records);
    }

    /// Returns the next records. If the last poll was not committed, its records come again.
    ///
    /// # Errors
    /// As [`GroupConsumer::poll`].
    pub async fn poll(&mut self, max_wait: Duration) -> Result<GroupPoll, Error> {
        self.pending = None;
        let polled = self.member.poll_until(max_wait, true).await?;

        if !polled.records.is_empty() {
            self.pending = std::mem::replace(&mut self.member.cursor, self.member.previous_cursor.take());
        }
        Ok(polled)
    }

    /// Commits the results of the last poll and its offsets in one transaction. The step can be empty.
    ///
    /// Returns `false` if the group has passed the records or has given them to another member. The results are
    /// dropped, unless an earlier attempt has committed them. The next poll then continues where the group is.
    ///
    /// # Errors
    /// As [`crate::Client::execute`]. Polling on is safe after any error. [`Error::Input`] if the step has offsets,
    /// or if it has records although no polled records wait for a commit.
    pub async fn commit(&mut self, mut results: Step) -> Result<bool, Error> {
        if results.group.is_some() || (self.pending.is_none() && results.has_records()) {
            return Err(Error::Input("a worker commits only the results of its last poll, and only once".to_owned()));
        }
        let Some(cursor) = &self.pending else { return Ok(true) };

        let member = &mut self.member;
        let [_, group, _, id] = &member.path;
        results.group = Some(json!({"id": group, "member_id": id, "from_cursor": member.cursor, "cursor": cursor}));
        let Err(error) = member.config.client.execute(&results, &TransactionOptions::default()).await else {
            member.cursor = self.pending.take();
            return Ok(true);
        };

        if has_code(&error, ErrorCode::OffsetChanged) {
            // Without a cursor, the next poll joins again, and gets the committed offsets that way.
            member.cursor = error.problem().and_then(|it| it.extras.get("cursor")?.as_str()).map(str::to_owned);
        } else if is_removed(&error) || has_code(&error, ErrorCode::PartitionNotAssigned) {
            member.cursor = None;
            member.has_lost_all = true;
        } else {
            return Err(error);
        }
        self.pending = None;
        Ok(false)
    }

    /// Leaves the group. Others get the partitions at once, with the records that are not committed.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn leave(self) -> Result<(), Error> {
        self.member.leave_without_commit().await
    }
}
