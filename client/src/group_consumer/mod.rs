//! A member of a consumer group.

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

use self::ahead::{ANSWER_BYTES_MIN, BackgroundCall, PollAhead};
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

/// The size of the records of a poll, as JSON or as they are stored.
const POLL_BYTES: usize = 1 << 20;
/// After batches that are damaged or too large, the server decodes them for so many polls.
const JSON_POLLS: u32 = 100;
/// The most records that a server returns with its default limits.
const RECORDS_MAX: u64 = 10_000;
/// The same for a server with lower limits.
const RECORDS_MAX_LOW: u64 = 500;
/// The longest wait of one request. Proxies end requests after 30 seconds or more.
const WAIT_MAX: Duration = Duration::from_secs(25);
/// How long a server may take to answer, without that wait.
const ANSWER_TIME: Duration = Duration::from_secs(30);
/// The pause before the first retry, and the longest pause.
const RETRY_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

/// A member of a consumer group.
///
/// Each [`GroupConsumer::poll`] commits the records of the poll before. If the program ends between two polls, another
/// member gets the records of the last one again. A task sends heartbeats between the polls. A member that is dropped
/// without [`GroupConsumer::leave`] keeps its partitions for its session timeout.
#[derive(Debug)]
pub struct GroupConsumer {
    config: GroupConsumerBuilder,
    path: [String; 4],
    cursor: Option<String>,
    /// The cursor that the last poll has sent.
    previous_cursor: Option<String>,
    /// Whether a join was sent. The group may have the member even if the answer was lost.
    has_joined: bool,
    /// The partitions, and the offset behind the last returned record in each.
    positions: Vec<GroupPosition>,
    /// The partitions that the last poll has taken away. Their offsets can be committed until the next poll.
    given_up: Vec<GroupPosition>,
    /// The partitions that the last poll has reported to the program.
    reported: BTreeSet<GroupTopicPartition>,
    /// Whether the group has removed the member since then.
    has_lost_all: bool,
    /// What the answer to a join has reported.
    skipped: Vec<GroupGap>,
    /// Changes of partitions that a listener has not handled yet.
    unheard: Option<GroupPoll>,
    seeks: Vec<GroupPosition>,
    paused: BTreeSet<GroupTopicPartition>,
    records_max: Option<u64>,
    /// The most records that the server accepts as the limit of a poll, as far as is known.
    records_limit: u64,
    /// `None` before the first join, and if the member sends no heartbeats.
    timeouts: Option<Timeouts>,
    /// `None` during a poll.
    heartbeats: Option<Heartbeats>,
    /// How many of the next polls ask for JSON in place of stored batches.
    json_polls: u32,
    ahead: Option<PollAhead>,
}

impl GroupConsumerBuilder {
    /// Returns the member. It joins the group with its first poll.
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
    /// The member's partitions as of the last poll, and the offset behind the last returned record in each.
    pub fn positions(&self) -> &[GroupPosition] {
        &self.positions
    }

    /// Sets how many records each of the next polls returns at most. The limit is 10,000 records for `None` and for
    /// larger numbers.
    pub fn limit_records(&mut self, records: Option<u64>) {
        self.records_max = records;
    }

    /// Commits the records of the last poll, unless the member commits manually, and returns the next ones. Waits for
    /// records, or for a change of the member's partitions, for at most `max_wait`. Temporary errors can take longer.
    ///
    /// If the call fails or is cancelled, the next one returns the same records.
    ///
    /// # Errors
    /// A problem `instance-id-in-use`; errors of any call.
    pub async fn poll(&mut self, max_wait: Duration) -> Result<GroupPoll, Error> {
        self.poll_until(max_wait, false).await
    }

    /// With `separates_changes`, a result has either records or changes of the member's partitions.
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
            // A server that cannot wait answers at once.
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    fn start_heartbeats(&mut self) -> Result<(), Error> {
        // The new cursor would confirm that the program has given up the partitions that the poll has removed.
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
                // The program has yet to learn of the partitions that the join has returned.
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
                    // The same poll without records leaves the cursor before them.
                    withheld.extend(polled.assignment.into_iter().map(|at| at.partition));
                    wait = Duration::ZERO;
                }
                // The group has removed the member, because it was silent for too long. Others may have its partitions.
                Err(error) if is_removed(&error) => self.forget_membership(),
                Err(error) if self.drop_seeks(&error) => {}
                Err(error) if self.records_limit > RECORDS_MAX_LOW && has_code(&error, ErrorCode::ValidationFailed) => {
                    self.records_limit = RECORDS_MAX_LOW;
                }
                Err(error) => {
                    if has_code(&error, ErrorCode::OffsetOutOfRange) {
                        // It would fail each poll.
                        self.seeks.clear();
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Starts the poll that follows an answer with many batches.
    fn poll_after(&self, answer: &HttpResponse) -> Option<PollAhead> {
        // Without heartbeats, a poll that finds no records would leave the program only its session timeout.
        let is_allowed = self.config.fetches_ahead && self.timeouts.is_some();
        if !is_allowed || answer.body.len() < ANSWER_BYTES_MIN || !batches::are_in(answer) {
            return None;
        }
        // After a change, the new cursor would confirm that the program has given up the removed partitions.
        let (polled, _) = batches::split(&answer.body).filter(|(polled, _)| !self.is_changed(&polled.assignment))?;

        let request = self.poll_request(&polled.cursor, &BTreeSet::new());
        let call = self.poll_call(request.clone(), false, Duration::ZERO).ok()?;
        Some(PollAhead { request, call: BackgroundCall::start(&self.config.client, call) })
    }

    /// The records that were fetched ahead, if the next poll can return them. An ordinary poll reports any error.
    async fn take_ahead(&mut self) -> Option<Polled> {
        let ahead = self.ahead.take()?;
        let cursor = self.cursor.clone()?;
        // A seek, a pause or another limit changes the request.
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

    /// The fields of a poll that select its records.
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
        let mut call = self.call(Method::POST, Some("poll")).json(&request)?.bounded(limit).within(wait + ANSWER_TIME);
        call.headers.extend((self.json_polls == 0).then(|| ("accept", format!("{}, */*", batches::MEDIA_TYPE))));
        Ok(call)
    }

    /// Parses the answer to a poll. `None` if the poll has to be repeated.
    fn read(&mut self, answer: &HttpResponse) -> Result<Option<Polled>, Error> {
        if self.json_polls > 0 || !batches::are_in(answer) {
            self.json_polls = self.json_polls.saturating_sub(1);
            return answer.json().map(Some);
        }

        let polled = batches::read(&answer.body);
        self.json_polls = if polled.is_some() { 0 } else { JSON_POLLS };
        Ok(polled)
    }

    /// Lets the next poll join again. The member then continues at the committed offsets.
    fn forget_membership(&mut self) {
        self.cursor = None;
        self.has_lost_all = true;
        self.seeks.clear();
        self.paused.clear();
    }

    /// Drops the seeks in a topic that `error` reports as deleted. Returns whether there were any.
    fn drop_seeks(&mut self, error: &Error) -> bool {
        let Some(problem) = error.problem().filter(|_| has_code(error, ErrorCode::TopicNotFound)) else { return false };
        let deleted = problem.extras.get("topic");
        let before = self.seeks.len();
        self.seeks.retain(|at| deleted.is_some_and(|topic| *topic != at.partition.topic));
        self.seeks.len() < before
    }

    /// Whether the program knows other partitions than these.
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

    /// Commits all records that the polls have returned, also those of partitions that the last poll has taken away.
    ///
    /// # Errors
    /// As [`GroupConsumer::commit_offsets`].
    pub async fn commit(&self) -> Result<(), Error> {
        let offset = |at: &GroupPosition| GroupOffset {
            topic: at.partition.topic.clone(),
            partition: at.partition.partition,
            next_offset: at.next_offset,
            expected_next_offset: None,
        };
        self.commit_offsets(&self.positions.iter().chain(&self.given_up).map(offset).collect::<Vec<_>>()).await
    }

    /// Commits offsets of the member's partitions: all of them, or none. They can also move back.
    ///
    /// # Errors
    /// A problem `unknown-member`, `partition-not-assigned` or `offset-changed`, or [`Error::Input`] if the group has
    /// removed the member and it has not joined again: nothing was committed, and another member may have read on.
    /// Errors of any call.
    pub async fn commit_offsets(&self, offsets: &[GroupOffset]) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let Some(cursor) = &self.cursor else {
            return Err(Error::Input("nothing was committed: the client is not a member of the group now".to_owned()));
        };
        let call = self.call(Method::PUT, Some("offsets")).json(&json!({"cursor": cursor, "offsets": offsets}))?;
        self.send(&call).await.map(|_| ())
    }

    /// Continues a partition at another offset, from the next poll on, unless the member has lost the partition by
    /// then. The committed offset moves back only with a [`GroupConsumer::commit`].
    ///
    /// # Errors
    /// [`Error::Input`] if the member does not have the partition.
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
    /// [`Error::Input`] if the member does not have the partition.
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let partition = self.own(topic, partition)?;
        self.paused.insert(partition);
        Ok(())
    }

    /// Continues a paused partition.
    ///
    /// # Errors
    /// [`Error::Input`] if the member does not have the partition.
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let partition = self.own(topic, partition)?;
        self.paused.remove(&partition);
        Ok(())
    }

    /// Leaves the group. Others get the partitions at once. Commits the records of the last poll, unless the member
    /// commits manually.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn leave(self) -> Result<(), Error> {
        self.end(false, self.config.commits).await
    }

    /// As [`GroupConsumer::leave`], but commits nothing: others get the records of the last poll again.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn leave_without_commit(self) -> Result<(), Error> {
        self.end(false, false).await
    }

    /// As [`GroupConsumer::leave`], but keeps the partitions for the session timeout. Until then, a member that joins
    /// with the same [`GroupConsumerBuilder::instance_id`] gets them.
    ///
    /// # Errors
    /// Errors of any call.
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
        // Two clients with the same instance id would replace each other for ever.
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
            Err(Error::Input(format!("the member does not have partition {partition} of {topic}")))
        }
    }

    fn call(&self, method: Method, what: Option<&str>) -> Call {
        Call::new(method, self.path.iter().map(String::as_str).chain(what)).within(ANSWER_TIME)
    }

    /// Sends a call, and repeats it after temporary errors. All calls of a member can be repeated.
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
