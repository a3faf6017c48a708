//! A client that joins a group, polls, and then stops in one of several ways. It records every response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::history::{Answer, Commit, History, Membership};
use super::{GROUP, TOPIC};
use crate::proxy::Random;

/// The parts of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Members come and go.
    Churn,
    /// All stay.
    Settle,
    /// All leave.
    End,
}

/// What all clients of a run share.
#[derive(Debug, Clone)]
pub(super) struct Shared {
    pub(super) http: reqwest::Client,
    pub(super) url: String,
    pub(super) session_timeout: Duration,
    pub(super) long_pause: Duration,
    pub(super) begun: Instant,
    pub(super) phase: watch::Receiver<Phase>,
    pub(super) history: Arc<Mutex<History>>,
    /// Responses by their status, and failed requests as `0`.
    pub(super) answers: Arc<Mutex<BTreeMap<u16, u64>>>,
}

/// The longest wait of a poll.
const MAX_WAIT_MS: u64 = 300;
/// How long to wait before a failed request is repeated.
const REPEAT_AFTER: Duration = Duration::from_millis(20);

/// A response with its times.
pub(super) struct Reply {
    pub(super) sent: Duration,
    pub(super) received: Duration,
    pub(super) status: StatusCode,
    pub(super) body: Value,
    /// Whether this was the only attempt.
    is_first: bool,
}

impl Shared {
    pub(super) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(super) fn note(&self, note: impl FnOnce(&mut History)) {
        note(&mut self.history.lock());
    }

    fn is(&self, phase: Phase) -> bool {
        *self.phase.borrow() == phase
    }

    /// Repeats a request until the node has handled it.
    pub(super) async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Reply {
        let mut is_first = true;
        loop {
            let sent = self.elapsed();
            let mut request = self.http.request(method.clone(), format!("{}{path}", self.url));
            if let Some(body) = body {
                request = request.header("content-type", "application/json").body(body.to_string());
            }
            let response = async {
                let response = request.send().await?;
                Ok::<_, reqwest::Error>((response.status(), response.bytes().await?))
            };
            let response = response.await;
            let status = response.as_ref().map_or(0, |(status, _)| status.as_u16());
            *self.answers.lock().entry(status).or_default() += 1;
            match response {
                Ok((status, bytes)) if !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS => {
                    let body = serde_json::from_slice(&bytes).unwrap_or_default();
                    return Reply { sent, received: self.elapsed(), status, body, is_first };
                }
                _ => sleep(REPEAT_AFTER).await,
            }
            is_first = false;
        }
    }
}

/// How a membership ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// The client leaves with its last positions.
    Leave,
    /// The client ends while it processes records.
    Crash,
    /// The client ends while it waits for a response.
    Disconnect,
}

pub(super) struct Member {
    pub(super) shared: Shared,
    pub(super) number: usize,
    pub(super) random: Random,
    /// Steady members stay until the end.
    pub(super) is_steady: bool,
}

/// What a member knows.
struct State {
    path: String,
    cursor: Value,
    /// The positions in the cursor.
    positions: Vec<(u32, u64)>,
    /// The records of the last response, which are not processed yet.
    records: Vec<(u32, u64)>,
    seen: Membership,
}

impl Member {
    /// Joins again and again until the end of the run.
    pub(super) async fn live(mut self) -> anyhow::Result<()> {
        for life in 0_u64.. {
            let member = format!("{}-{life}", self.number);
            let mut state = State::join(&self.shared, member).await?;
            let result = self.stay(&mut state).await;
            let seen = std::mem::take(&mut state.seen);
            self.shared.note(|history| history.memberships.push(seen));
            result?;
            if self.shared.is(Phase::End) {
                break;
            }
            if self.shared.is(Phase::Churn) {
                sleep(self.random.duration(Duration::ZERO, self.shared.session_timeout / 2)).await;
            }
        }
        Ok(())
    }

    /// Polls until the membership ends.
    async fn stay(&mut self, state: &mut State) -> anyhow::Result<()> {
        loop {
            if self.shared.is(Phase::End) {
                return self.end(state, End::Leave).await;
            }
            if self.shared.is(Phase::Churn) && !self.is_steady {
                match self.random.below(100) {
                    0 => return self.end(state, End::Leave).await,
                    1 => return self.end(state, End::Crash).await,
                    2 => return self.end(state, End::Disconnect).await,
                    3 if self.random.below(20) == 0 => sleep(self.shared.long_pause).await,
                    3 => sleep(self.shared.session_timeout * 3 / 2).await,
                    _ => {}
                }
            }
            let poll = json!({"cursor": state.cursor, "max_records": 1 + self.random.below(200), "max_wait_ms": self.random.below(MAX_WAIT_MS)});
            let records = std::mem::take(&mut state.records);
            let reply = self.shared.call(Method::POST, &format!("{}/poll", state.path), Some(&poll)).await;
            let is_refused = matches!(reply.status, StatusCode::NOT_FOUND | StatusCode::CONFLICT);
            // A refused request commits nothing, so others must get the records. But if an earlier attempt was lost, it
            // may have committed them.
            if !is_refused || !reply.is_first {
                self.shared.note(|history| processed(history, records));
            }
            if is_refused {
                state.seen.ended = reply.received;
                if reply.status == StatusCode::CONFLICT {
                    // The member had timed out, and a late copy of its request to join has added it again.
                    state.seen.ended = Duration::ZERO;
                }
                return Ok(());
            }
            anyhow::ensure!(
                reply.status == StatusCode::OK,
                "a poll was answered with {}: {}",
                reply.status,
                reply.body
            );
            state.acknowledged(&self.shared, &reply)?;
            state.receive(&reply)?;
        }
    }

    async fn end(&self, state: &mut State, end: End) -> anyhow::Result<()> {
        state.seen.ended = self.shared.elapsed();
        let cursor = state.cursor.as_str().unwrap_or_default();
        match end {
            End::Crash => return Ok(()),
            End::Leave => {
                let reply = self.shared.call(Method::DELETE, &format!("{}?cursor={cursor}", state.path), None).await;
                anyhow::ensure!(
                    reply.status == StatusCode::NO_CONTENT,
                    "leaving was answered with {}: {}",
                    reply.status,
                    reply.body
                );
            }
            End::Disconnect => {
                let poll = json!({"cursor": cursor, "max_wait_ms": 10_000});
                let path = format!("{}/poll", state.path);
                let call = self.shared.call(Method::POST, &path, Some(&poll));
                // The records of a response that arrives in time are not processed.
                let _ = tokio::time::timeout(Duration::from_millis(5), call).await;
            }
        }
        self.shared.note(|history| processed(history, std::mem::take(&mut state.records)));
        Ok(())
    }
}

fn processed(history: &mut History, records: Vec<(u32, u64)>) {
    for (partition, offset) in records {
        history.processed.entry(partition).or_default().insert(offset);
    }
}

impl State {
    async fn join(shared: &Shared, member: String) -> anyhow::Result<Self> {
        let path = format!("/v1/groups/{GROUP}/members/{member}");
        let timeout = u64::try_from(shared.session_timeout.as_millis())?;
        let subscription = json!({
            "topics": [TOPIC], "offset_reset": "earliest", "session_timeout_ms": timeout, "max_poll_interval_ms": timeout, "join_id": member
        });
        let reply = shared.call(Method::PUT, &path, Some(&subscription)).await;
        anyhow::ensure!(reply.status == StatusCode::OK, "joining was answered with {}: {}", reply.status, reply.body);
        let seen = Membership { member, ..Membership::default() };
        let mut state = Self { path, cursor: Value::Null, positions: Vec::new(), records: Vec::new(), seen };
        state.receive(&reply)?;
        Ok(state)
    }

    /// Notes that the node has committed the positions of the last cursor.
    fn acknowledged(&self, shared: &Shared, reply: &Reply) -> anyhow::Result<()> {
        let rejected = reply.body["rejected"].as_array().context("no 'rejected'")?;
        let rejected: BTreeSet<u64> = rejected.iter().filter_map(|at| at["partition"].as_u64()).collect();
        let committed = self.positions.iter().filter(|(partition, _)| !rejected.contains(&u64::from(*partition)));
        let received = reply.received;
        shared.note(|history| {
            history.commits.extend(committed.map(|(partition, next_offset)| {
                let partition = *partition;
                let next_offset = *next_offset;
                Commit::Acknowledged { received, partition, next_offset }
            }));
        });
        Ok(())
    }

    fn receive(&mut self, reply: &Reply) -> anyhow::Result<()> {
        self.positions = positions(&reply.body["assignment"], "next_offset")?;
        self.records = match &reply.body["records"] {
            // The response to a request to join.
            Value::Null => Vec::new(),
            records => positions(records, "offset")?,
        };
        self.cursor = reply.body["cursor"].clone();
        let partitions: BTreeSet<u32> = self.positions.iter().map(|(partition, _)| *partition).collect();
        let read: BTreeSet<u32> = self.records.iter().map(|(partition, _)| *partition).collect();
        anyhow::ensure!(
            read.is_subset(&partitions),
            "records of partitions {read:?}, but the member has {partitions:?}"
        );
        self.seen.answers.push(Answer { sent: reply.sent, received: reply.received, partitions, read });
        Ok(())
    }
}

/// The partitions of a list, each with an offset.
pub(super) fn positions(list: &Value, offset: &str) -> anyhow::Result<Vec<(u32, u64)>> {
    let position = |at: &Value| Some((u32::try_from(at["partition"].as_u64()?).ok()?, at[offset].as_u64()?));
    list.as_array()
        .and_then(|list| list.iter().map(position).collect())
        .with_context(|| format!("no partitions and offsets: {list}"))
}
