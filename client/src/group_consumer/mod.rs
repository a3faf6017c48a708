//! A consumer that joins a consumer group, polls its assigned partitions and commits offsets.

mod ahead;
mod batches;
mod config;
mod heartbeats;
mod listener;
mod poll;
mod records;
mod refusals;
mod worker;

use std::collections::BTreeSet;
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};
use tidegate_types::ErrorCode;
use tokio::time::Instant;

use self::ahead::{BackgroundCall, PollAhead, RESPONSE_BYTES_MIN};
pub use self::config::GroupConsumerBuilder;
use self::heartbeats::{Heartbeats, Timeouts};
pub use self::listener::RebalanceListener;
use self::poll::Polled;
pub use self::poll::{GroupGap, GroupPoll, GroupPosition, GroupRecord};
pub use self::records::GroupRecords;
use self::refusals::{has_code, is_removed};
pub use self::worker::Worker;
use crate::admin::description::GroupTopicPartition;
use crate::admin::group::GroupOffset;
use crate::error::Error;
use crate::fetch::JSON_RECORD_BYTES;
use crate::transport::backoff::{backoff, deadline};
use crate::transport::call::{Call, HttpResponse, ResponseLimit};

/// The `max_bytes` of a poll, for both JSON records and binary batches.
const POLL_BYTES: usize = 1 << 20;
/// After a damaged or oversized binary response, this many polls request JSON records instead of binary batches.
const JSON_POLLS: u32 = 100;
/// The highest `max_records` that a server with default limits accepts.
const RECORDS_MAX: u64 = 10_000;
/// The `max_records` to fall back to if the server rejects a higher value.
const RECORDS_MAX_LOW: u64 = 500;
/// The maximum long-poll wait of one request. Proxies may time out a request after as little as 30 seconds.
const WAIT_MAX: Duration = Duration::from_secs(25);
/// The request timeout, not counting the long-poll wait.
const RESPONSE_TIME: Duration = Duration::from_secs(30);
/// The delay before the first retry of a request.
const RETRY_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

/// A member of a consumer group.
///
/// Each [`GroupConsumer::poll`] commits the records that the previous poll returned. If the application exits between
/// two polls, another member receives the last poll's records again. A background task sends heartbeats between polls.
/// A member that is dropped without [`GroupConsumer::leave`] keeps its partitions until its session times out.
#[derive(Debug)]
pub struct GroupConsumer {
    config: GroupConsumerBuilder,
    path: [String; 4],
    cursor: Option<String>,
    /// The cursor that was sent with the last poll request. A cursor is an opaque string in which the server encodes
    /// the member's read positions.
    previous_cursor: Option<String>,
    /// Whether a join request was sent. The member may have joined even if the response was lost.
    has_joined: bool,
    /// The partitions, and the offset after the last returned record in each.
    positions: Vec<GroupPosition>,
    /// The partitions that the last poll revoked. Their offsets can be committed until the next poll.
    given_up: Vec<GroupPosition>,
    /// The assignment that the application was last told about. It is compared with each new assignment to find added
    /// and revoked partitions.
    reported: BTreeSet<GroupTopicPartition>,
    /// Whether the group has removed the member since the last poll returned.
    has_lost_all: bool,
    /// Ranges of missing records that the join response reported. The next poll passes them to the application.
    skipped: Vec<GroupGap>,
    /// Assignment changes that the rebalance listener has not handled yet.
    unheard: Option<GroupPoll>,
    seeks: Vec<GroupPosition>,
    paused: BTreeSet<GroupTopicPartition>,
    records_max: Option<u64>,
    /// The highest `max_records` that the server is assumed to accept. Lowered if the server rejects it.
    records_limit: u64,
    /// The member's session and processing timeouts. `None` before the first join, or if heartbeats are disabled.
    timeouts: Option<Timeouts>,
    /// The task that sends heartbeats between polls. `None` during a poll.
    heartbeats: Option<Heartbeats>,
    /// How many more polls request JSON records instead of binary batches. The member falls back to JSON after a binary
    /// response was damaged or too large.
    json_polls: u32,
    ahead: Option<PollAhead>,
}

impl GroupConsumerBuilder {
    /// Builds the group consumer. It joins the group with its first poll.
    pub fn build(self) -> GroupConsumer {
        GroupConsumer {
            path: ["groups".to_owned(), self.group.clone(), "members".to_owned(), random_id()],
            config: self,
            cursor: None,
            previous_cursor: None,
            has_joined: false,
            positions: Vec::new(),
            given_up: Vec::new(),
            reported: BTreeSet::new(),
            has_lost_all: false,
            skipped: Vec::new(),
            unheard: None,
            seeks: Vec::new(),
            paused: BTreeSet::new(),
            records_max: None,
            records_limit: RECORDS_MAX,
            timeouts: None,
            heartbeats: None,
            json_polls: 0,
            ahead: None,
        }
    }
}

impl GroupConsumer {
    /// The member's partitions as of the last poll, and the offset after the last returned record in each.
    pub fn positions(&self) -> &[GroupPosition] {
        &self.positions
    }

    /// Sets the maximum number of records per poll. `None` and values above 10,000 mean 10,000.
    pub fn limit_records(&mut self, records: Option<u64>) {
        self.records_max = records;
    }

    /// Commits the records of the last poll, and returns the next records. With `manual_commit`, nothing is committed.
    /// Waits at most `max_wait` for records or for a change of the member's partitions. Retries after transient errors
    /// can make the call take longer.
    ///
    /// If the call fails or is cancelled, the next one returns the same records.
    ///
    /// # Errors
    /// Fails with `instance-id-in-use`. The common request errors also apply.
    pub async fn poll(&mut self, max_wait: Duration) -> Result<GroupPoll, Error> {
        self.poll_until(max_wait, false).await
    }

    /// Polls for up to `max_wait`. If `separates_changes` is set, a change of the member's partition assignment is
    /// returned on its own, without records.
    async fn poll_until(&mut self, max_wait: Duration, separates_changes: bool) -> Result<GroupPoll, Error> {
        let until = deadline(max_wait);
        self.heartbeats = None;
        loop {
            let wait = until.saturating_duration_since(Instant::now()).min(WAIT_MAX);
            let polled = self.poll_once(wait, separates_changes).await?;
            if !polled.is_empty() || Instant::now() + RETRY_AFTER >= until {
                self.start_heartbeats()?;
                return Ok(polled);
            }
            // Avoid a busy loop, because a server that cannot hold a long poll responds immediately.
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    fn start_heartbeats(&mut self) -> Result<(), Error> {
        // Use the previous cursor. The new one would tell the group that the application has already released the
        // partitions that this poll revoked.
        let (Some(timeouts), Some(cursor)) = (self.timeouts, &self.previous_cursor) else { return Ok(()) };
        let heartbeat = self.call(Method::POST, Some("heartbeat")).json(&json!({"cursor": cursor}))?;
        self.heartbeats = Some(Heartbeats::start(self.config.client.clone(), heartbeat, timeouts));
        Ok(())
    }

    async fn poll_once(&mut self, mut wait: Duration, separates_changes: bool) -> Result<GroupPoll, Error> {
        if let Some(polled) = self.take_ahead().await {
            return Ok(self.accept(polled));
        }

        let mut withheld = BTreeSet::new();
        loop {
            let cursor = match &self.cursor {
                Some(cursor) => cursor.clone(),
                None => self.join().await?,
            };
            if self.is_changed(&self.positions) {
                // Do not wait for records, because the application has not been told about its new assignment yet.
                wait = Duration::ZERO;
            }
            let call = self.poll_call(self.poll_request(&cursor, &withheld), self.config.commits, wait)?;
            match self.send(&call).await {
                Ok(answer) => {
                    self.ahead = self.poll_after(&answer);
                    let Some(polled) = self.read(&answer)? else { continue };
                    if !separates_changes || polled.records.is_empty() || !self.is_changed(&polled.assignment) {
                        return Ok(self.accept(polled));
                    }
                    // Poll again with all partitions paused, to get the new assignment without advancing the cursor.
                    withheld.extend(polled.assignment.into_iter().map(|at| at.partition));
                    wait = Duration::ZERO;
                }
                // The member timed out and was removed. Its partitions may have been reassigned.
                Err(error) if is_removed(&error) => self.forget_membership(),
                Err(error) if self.drop_seeks(&error) => {}
                Err(error) if self.records_limit > RECORDS_MAX_LOW && has_code(&error, ErrorCode::ValidationFailed) => {
                    self.records_limit = RECORDS_MAX_LOW;
                }
                Err(error) => {
                    if has_code(&error, ErrorCode::OffsetOutOfRange) {
                        // An out-of-range seek would make every later poll fail too.
                        self.seeks.clear();
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Starts prefetching the next poll's records, and returns the pending request. Does so only if prefetching and
    /// heartbeats are enabled, and the last poll's `response` is binary, is at least 32 KiB long, and did not change
    /// the member's assignment. Otherwise returns `None`.
    fn poll_after(&self, response: &HttpResponse) -> Option<PollAhead> {
        // Prefetching needs heartbeats. After an empty prefetch, the application would otherwise have only the session
        // timeout to finish processing.
        let is_allowed = self.config.fetches_ahead && self.timeouts.is_some();
        if !is_allowed || response.body.len() < RESPONSE_BYTES_MIN || !batches::are_in(response) {
            return None;
        }
        // Do not prefetch after an assignment change. The new cursor would tell the group that the application has
        // already released the revoked partitions.
        let (polled, _) = batches::split(&response.body).filter(|(polled, _)| !self.is_changed(&polled.assignment))?;

        let request = self.poll_request(&polled.cursor, &BTreeSet::new());
        let call = self.poll_call(request.clone(), false, Duration::ZERO).ok()?;
        Some(PollAhead { request, call: BackgroundCall::start(&self.config.client, call) })
    }

    /// Returns the prefetched records, unless a seek, a pause, a new record limit or a change in the member's state has
    /// invalidated them. Errors are ignored, because the ordinary poll that follows reports them.
    async fn take_ahead(&mut self) -> Option<Polled> {
        let ahead = self.ahead.take()?;
        let cursor = self.cursor.clone()?;
        // A seek, a pause or a new record limit invalidates the prefetched records.
        if ahead.request != self.poll_request(&cursor, &BTreeSet::new()) {
            return None;
        }

        let body = json!({"cursor": cursor, "ack": self.config.commits});
        let heartbeat = self.call(Method::POST, Some("heartbeat")).json(&body).ok()?;
        let heartbeat = BackgroundCall::start(&self.config.client, heartbeat);
        let answer = ahead.call.answer().await?;
        let next = self.poll_after(&answer);
        let polled = self.read(&answer).ok()??;
        let member: Polled = heartbeat.answer().await?.json().ok()?;
        if member.cursor != cursor || polled.records.is_empty() || self.is_changed(&polled.assignment) {
            return None;
        }

        self.ahead = next;
        Some(polled)
    }

    /// Builds the request fields that determine which records a poll returns.
    fn poll_request(&self, cursor: &str, withheld: &BTreeSet<GroupTopicPartition>) -> Value {
        let mut request = json!({
            "cursor": cursor, "max_bytes": POLL_BYTES,
            "max_records": self.records_max.unwrap_or(RECORDS_MAX).clamp(1, self.records_limit),
            "seek": self.seeks, "paused": &self.paused | withheld,
        });
        if let Some(filter) = &self.config.filter {
            request["filter"] = filter.as_str().into();
        }
        request
    }

    fn poll_call(&self, mut request: Value, commits: bool, wait: Duration) -> Result<Call, Error> {
        request["ack"] = commits.into();
        request["max_wait_ms"] = u64::try_from(wait.as_millis()).unwrap_or(0).into();
        if self.timeouts.is_some() {
            request["sends_heartbeats"] = true.into();
        }

        let limit = ResponseLimit::Bytes(POLL_BYTES + JSON_RECORD_BYTES);
        let mut call =
            self.call(Method::POST, Some("poll")).json(&request)?.bounded(limit).within(wait + RESPONSE_TIME);
        call.headers.extend((self.json_polls == 0).then(|| ("accept", format!("{}, */*", batches::MEDIA_TYPE))));
        Ok(call)
    }

    /// Parses the response to a poll. Returns `None` if a binary response is damaged or too large; the poll must then
    /// be retried, and the retry asks for JSON.
    fn read(&mut self, response: &HttpResponse) -> Result<Option<Polled>, Error> {
        if self.json_polls > 0 || !batches::are_in(response) {
            self.json_polls = self.json_polls.saturating_sub(1);
            return response.json().map(Some);
        }

        let polled = batches::read(&response.body);
        self.json_polls = if polled.is_some() { 0 } else { JSON_POLLS };
        Ok(polled)
    }

    /// Clears the membership state, so that the next poll rejoins the group and resumes at the committed offsets.
    fn forget_membership(&mut self) {
        self.cursor = None;
        self.has_lost_all = true;
        self.seeks.clear();
        self.paused.clear();
    }

    /// If `error` is `topic-not-found`, cancels the pending seeks in the topic that it names, or all pending seeks if
    /// it names none. Returns whether any seek was cancelled.
    fn drop_seeks(&mut self, error: &Error) -> bool {
        let Some(problem) = error.problem().filter(|_| has_code(error, ErrorCode::TopicNotFound)) else { return false };
        let deleted = problem.extras.get("topic");
        let before = self.seeks.len();
        self.seeks.retain(|at| deleted.is_some_and(|topic| *topic != at.partition.topic));
        self.seeks.len() < before
    }

    /// Whether `assignment` differs from the assignment that was last reported to the application.
    fn is_changed(&self, assignment: &[GroupPosition]) -> bool {
        self.has_lost_all
            || assignment.len() != self.reported.len()
            || assignment.iter().any(|at| !self.reported.contains(&at.partition))
    }

    fn accept(&mut self, polled: Polled) -> GroupPoll {
        let now: BTreeSet<_> = polled.assignment.iter().map(|at| at.partition.clone()).collect();
        let before = std::mem::replace(&mut self.reported, now.clone());
        let is_lost = std::mem::take(&mut self.has_lost_all);
        let (added, removed) = match is_lost {
            true => (now.iter().cloned().collect(), before.into_iter().collect()),
            false => (now.difference(&before).cloned().collect(), before.difference(&now).cloned().collect()),
        };
        let positions = std::mem::replace(&mut self.positions, polled.assignment);
        self.given_up = positions.into_iter().filter(|at| !now.contains(&at.partition)).collect();
        self.previous_cursor = self.cursor.replace(polled.cursor);
        self.seeks.clear();
        self.paused.retain(|partition| now.contains(partition));
        let skipped = std::mem::take(&mut self.skipped).into_iter().chain(polled.skipped).collect();
        GroupPoll { records: polled.records, added, removed, is_lost, skipped }
    }

    /// Commits all records returned so far, including records of partitions that the last poll revoked.
    ///
    /// # Errors
    /// Same as [`GroupConsumer::commit_offsets`].
    pub async fn commit(&self) -> Result<(), Error> {
        let offset = |at: &GroupPosition| GroupOffset {
            topic: at.partition.topic.clone(),
            partition: at.partition.partition,
            next_offset: at.next_offset,
            expected_next_offset: None,
        };
        self.commit_offsets(&self.positions.iter().chain(&self.given_up).map(offset).collect::<Vec<_>>()).await
    }

    /// Commits offsets for the member's partitions atomically. An offset may be lower than the committed one.
    ///
    /// # Errors
    /// Fails with `unknown-member`, `partition-not-assigned` or `offset-changed`, or with [`Error::Input`] if the
    /// member was removed and has not rejoined. In these cases nothing was committed, and another member may have read
    /// further. The common request errors also apply.
    pub async fn commit_offsets(&self, offsets: &[GroupOffset]) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let Some(cursor) = &self.cursor else {
            return Err(Error::Input(
                "nothing was committed: the client is no longer a member of the group".to_owned(),
            ));
        };
        let call = self.call(Method::PUT, Some("offsets")).json(&json!({"cursor": cursor, "offsets": offsets}))?;
        self.send(&call).await.map(|_| ())
    }

    /// Makes the next poll read a partition from `next_offset`. The seek is ignored if the member has lost the
    /// partition by then.
    ///
    /// Seeking backwards does not lower the group's committed offset unless you also call [`GroupConsumer::commit`].
    ///
    /// # Errors
    /// [`Error::Input`] if the partition is not assigned to this member.
    pub fn seek(&mut self, topic: &str, partition: u32, next_offset: u64) -> Result<(), Error> {
        let partition = self.own(topic, partition)?;
        self.positions.iter_mut().filter(|at| at.partition == partition).for_each(|at| at.next_offset = next_offset);
        self.seeks.retain(|at| at.partition != partition);
        self.seeks.push(GroupPosition { partition, next_offset });
        Ok(())
    }

    /// Pauses a partition: polls return none of its records until [`GroupConsumer::resume`], or until the member loses
    /// the partition.
    ///
    /// # Errors
    /// [`Error::Input`] if the partition is not assigned to this member.
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let partition = self.own(topic, partition)?;
        self.paused.insert(partition);
        Ok(())
    }

    /// Resumes a paused partition.
    ///
    /// # Errors
    /// [`Error::Input`] if the partition is not assigned to this member.
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let partition = self.own(topic, partition)?;
        self.paused.remove(&partition);
        Ok(())
    }

    /// Commits the records of the last poll, and leaves the group. With `manual_commit`, nothing is committed. The
    /// partitions are reassigned immediately.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn leave(self) -> Result<(), Error> {
        self.end(false, self.config.commits).await
    }

    /// Like [`GroupConsumer::leave`], but commits nothing, so other members receive the records of the last poll again.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn leave_without_commit(self) -> Result<(), Error> {
        self.end(false, false).await
    }

    /// Like [`GroupConsumer::leave`], but keeps the partitions for the session timeout. A member that joins within that
    /// time with the same [`GroupConsumerBuilder::instance_id`] gets the partitions.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn leave_for_restart(self) -> Result<(), Error> {
        self.end(true, self.config.commits).await
    }

    async fn end(&self, keeps_partitions: bool, commits: bool) -> Result<(), Error> {
        if !self.has_joined {
            return Ok(());
        }
        let call = self.call(Method::DELETE, None).query("keep_partitions", &keeps_partitions);
        self.send(&call.query_if("cursor", self.cursor.as_ref().filter(|_| commits))).await.map(|_| ())
    }

    async fn join(&mut self) -> Result<String, Error> {
        self.config.subscription.join_id = random_id();
        let call = self.call(Method::PUT, None).json(&self.config.subscription)?;
        self.has_joined = true;
        let joined: Polled = self.send(&call).await?.json()?;
        // Take over only on the first join. Otherwise two clients with one instance id would keep replacing each other.
        self.config.subscription.takeover = false;
        self.timeouts = joined.timeouts().filter(|_| self.config.sends_heartbeats);
        self.cursor = Some(joined.cursor.clone());
        self.positions = joined.assignment;
        self.skipped = joined.skipped;
        Ok(joined.cursor)
    }

    fn own(&self, topic: &str, partition: u32) -> Result<GroupTopicPartition, Error> {
        let named = GroupTopicPartition { topic: topic.to_owned(), partition };
        let is_own = self.positions.iter().any(|at| at.partition == named);
        if is_own {
            Ok(named)
        } else {
            Err(Error::Input(format!("the member does not have partition {partition} of {topic} assigned to it")))
        }
    }

    fn call(&self, method: Method, what: Option<&str>) -> Call {
        Call::new(method, self.path.iter().map(String::as_str).chain(what)).within(RESPONSE_TIME)
    }

    /// Sends a request, and retries it after transient errors. All of a member's requests are safe to retry.
    async fn send(&self, call: &Call) -> Result<HttpResponse, Error> {
        let start = Instant::now();
        let mut failures = 0;
        loop {
            match self.config.client.send(call).await {
                Err(error)
                    if error.is_transient()
                        && self.config.retry_timeout.is_none_or(|limit| start.elapsed() < limit) =>
                {
                    tokio::time::sleep(
                        backoff(RETRY_AFTER, RETRY_AFTER_MAX, failures, fastrand::f64()).max(error.retry_after()),
                    )
                    .await;
                    failures += 1;
                }
                result => return result,
            }
        }
    }
}

fn random_id() -> String {
    (0..4).map(|_| format!("{:08x}", fastrand::u32(..))).collect::<Vec<_>>().join("-")
}
