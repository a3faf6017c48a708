//! Exactly-once consume-transform-produce: a group member that commits its output and its offsets in one transaction.

use std::time::Duration;

use serde_json::json;
use tidegate_types::ErrorCode;

use super::GroupConsumer;
use super::config::GroupConsumerBuilder;
use super::poll::GroupPoll;
use super::refusals::{has_code, is_removed};
use crate::error::Error;
use crate::transaction::{Step, TransactionOptions};

/// A consumer group member that writes each input record's results exactly once, even if the application crashes.
///
/// Call [`Worker::poll`] and [`Worker::commit`] alternately. A record can be returned more than once, so only the
/// writes in the [`Step`] passed to `commit` happen exactly once. Any other side effect of processing the record can be
/// repeated. Both calls are safe to cancel.
#[derive(Debug)]
pub struct Worker {
    /// The underlying group consumer. Its position advances past a poll's records only when their output is committed.
    member: GroupConsumer,
    /// The cursor (position token) to commit for the last poll's records; `None` if no records await a commit.
    pending: Option<String>,
}

impl GroupConsumerBuilder {
    /// Builds a group member that commits its output records and its offsets in one transaction. It joins the group
    /// with its first poll.
    pub fn build_worker(self) -> Worker {
        Worker { member: self.build(), pending: None }
    }
}

impl Worker {
    /// Sets the maximum number of records per poll. Choose it so that the output for one poll's records fits in one
    /// commit request.
    pub fn limit_records(&mut self, records: Option<u64>) {
        self.member.limit_records(records);
    }

    /// Returns the next records. If the last poll was not committed, its records are returned again.
    ///
    /// # Errors
    /// Same as [`GroupConsumer::poll`].
    pub async fn poll(&mut self, max_wait: Duration) -> Result<GroupPoll, Error> {
        self.pending = None;
        let polled = self.member.poll_until(max_wait, true).await?;

        if !polled.records.is_empty() {
            self.pending = std::mem::replace(&mut self.member.cursor, self.member.previous_cursor.take());
        }
        Ok(polled)
    }

    /// Writes the output records in `results`, if any, and commits the last poll's offsets, in one transaction.
    ///
    /// Returns `false` if the polled records were already committed, or their partition now belongs to another member.
    /// In that case this call writes nothing, although an earlier attempt to commit the same records may have
    /// succeeded. The next poll continues at the group's committed offsets.
    ///
    /// # Errors
    /// Same as [`crate::Client::execute`]. Also [`Error::Input`] if `results` sets group offsets itself, or if it has
    /// output records although no polled records await a commit. It is safe to keep polling after any error.
    pub async fn commit(&mut self, mut results: Step) -> Result<bool, Error> {
        if results.group.is_some() || (self.pending.is_none() && results.has_records()) {
            return Err(Error::Input(
                "a worker can commit only its last poll's results, and only once; call `poll` before each `commit`, \
                 and do not set offsets in the step"
                    .to_owned(),
            ));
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

    /// Leaves the group. The partitions are reassigned immediately, and their new owners receive the uncommitted
    /// records.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn leave(self) -> Result<(), Error> {
        self.member.leave_without_commit().await
    }
}
