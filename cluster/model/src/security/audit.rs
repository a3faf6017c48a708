//! The fields of audit events, and the events that wait in memory for the audit topic. Requests never wait for them.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidegate_types::ErrorCode;
use tokio::sync::Notify;

use super::identity::Identity;
use super::token::{TokenId, TokenSecret};
use crate::user_limit::user_limit;

/// The internal topic with the events, as JSON.
pub const AUDIT_TOPIC: &str = "__audit";
/// The bytes of the waiting events of one kind.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// The bytes of the events in one write, unless the first is larger.
const WRITE_BYTES_MAX: usize = 256 << 10;
/// Anybody can cause refusals, so only this many in a second are recorded.
const REFUSALS_PER_SECOND: usize = 100;
/// Anybody can choose the path of a refusal, so it is cut off.
const PATH_CHARACTERS_MAX: usize = 600;

/// The kind of an event. Each has its own partition, so that a flood of refusals pushes out no change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditKind {
    /// A request to change topics, groups, the cluster or accounts. Partition 0.
    Change = 0,
    /// A request that was refused for its credential or its rights. Partition 1.
    Refusal = 1,
    /// A request that mints or revokes a token, which every user can make. Partition 2.
    Token = 2,
}

impl AuditKind {
    /// All kinds, by partition.
    pub const ALL: [Self; 3] = [Self::Change, Self::Refusal, Self::Token];

    /// The name in events and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Refusal => "refusal",
            Self::Token => "token",
        }
    }
}

/// A request of any protocol and its outcome, as its audit event describes them.
#[derive(Debug, Clone, Copy)]
pub struct AuditedCall<'r> {
    /// The protocol's name for the operation.
    pub operation: &'r str,
    /// What the request addresses. The event leaves out tokens in it.
    pub path: &'r str,
    pub request_id: &'r str,
    /// The client's address.
    pub host: IpAddr,
    /// `None` without a valid credential.
    pub caller: Option<&'r Identity>,
    /// `None` for a success.
    pub error: Option<AuditedError<'r>>,
    /// The request's content. The protocol has removed its secrets.
    pub body: Option<&'r Value>,
    /// The token that the request has made.
    pub created: Option<TokenId>,
}

/// Why an audited request has failed.
#[derive(Debug, Clone, Copy)]
pub struct AuditedError<'r> {
    pub code: ErrorCode,
    /// The message for the client. The event leaves out tokens in it.
    pub detail: &'r str,
}

#[derive(Serialize)]
struct Fields<'r> {
    operation: &'r str,
    path: String,
    request_id: &'r str,
    host: IpAddr,
    /// `ok`, or the code of the error.
    outcome: &'static str,
    #[serde(flatten)]
    others: serde_json::Map<String, Value>,
}

impl AuditedCall<'_> {
    /// The fields of the event.
    pub fn fields(&self) -> impl Serialize {
        let others = [
            ("principal", self.caller.map(|it| it.principal.name().into())),
            ("credential", self.caller.map(|it| it.method.as_str().into())),
            ("token_id", self.caller.and_then(|it| Some(it.token?.to_string().into()))),
            ("detail", self.error.map(|error| TokenSecret::redact(error.detail).into())),
            ("body", self.body.cloned()),
            ("created_token_id", self.created.map(|id| id.to_string().into())),
        ];
        Fields {
            operation: self.operation,
            path: TokenSecret::redact(self.path).chars().take(PATH_CHARACTERS_MAX).collect(),
            request_id: self.request_id,
            host: self.host,
            outcome: self.error.map_or("ok", |error| error.code.as_str()),
            others: others.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect(),
        }
    }
}

/// A request whose event is stored together with its change of the accounts, if it makes one.
pub struct AuditedRequest {
    pub kind: AuditKind,
    pub describe: Box<dyn Fn(Option<TokenId>) -> Value + Send + Sync>,
    is_recorded: AtomicBool,
}

impl AuditedRequest {
    /// `describe` returns a JSON object with the fields of a success. It gets the token that the change creates, if
    /// any.
    pub fn new(kind: AuditKind, describe: impl Fn(Option<TokenId>) -> Value + Send + Sync + 'static) -> Self {
        Self { kind, describe: Box::new(describe), is_recorded: AtomicBool::new(false) }
    }

    /// Whether the metadata has the event. If not, the protocol queues one with
    /// `Gateway::audit`.
    pub fn is_recorded(&self) -> bool {
        self.is_recorded.load(Ordering::Relaxed)
    }

    pub fn set_recorded(&self) {
        self.is_recorded.store(true, Ordering::Relaxed);
    }
}

impl fmt::Debug for AuditedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditedRequest").field("kind", &self.kind).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
pub struct AuditQueue {
    state: Mutex<State>,
    pub added: Notify,
}

#[derive(Debug, Default)]
struct State {
    by_kind: [Queued; 3],
    refusals: Refusals,
}

#[derive(Debug, Default)]
struct Queued {
    events: VecDeque<Vec<u8>>,
    bytes: usize,
}

/// The refusals that were recorded in one second of the monotonic clock.
#[derive(Debug, Default)]
struct Refusals {
    second: u64,
    by_source: HashMap<String, usize>,
}

impl Refusals {
    /// Counts a refusal, unless its source has had its share of the second.
    fn admit(&mut self, source: &str, now: Duration) -> bool {
        if self.second != now.as_secs() {
            *self = Self { second: now.as_secs(), by_source: HashMap::new() };
        }

        let free = REFUSALS_PER_SECOND - self.by_source.values().sum::<usize>();
        let held = self.by_source.get(source).copied().unwrap_or(0);
        let has_room = free > 0 && held < user_limit(held, free).max(1);
        if has_room {
            self.by_source.insert(source.to_owned(), held + 1);
        }
        has_room
    }
}

impl AuditQueue {
    /// Queues the event that `encode` returns, or counts it as dropped.
    pub fn push(&self, kind: AuditKind, source: &str, now: Duration, encode: impl FnOnce() -> Vec<u8>) {
        let mut state = self.state.lock();
        let is_flood = kind == AuditKind::Refusal && !state.refusals.admit(source, now);
        let Queued { events, bytes } = &mut state.by_kind[kind as usize];
        if is_flood || *bytes >= QUEUED_BYTES_MAX {
            return count_dropped(kind, 1);
        }
        let event = encode();
        *bytes += event.len();
        events.push_back(event);
        self.added.notify_one();
    }

    /// Takes the oldest events for one write; changes come first.
    pub fn take(&self) -> Option<(AuditKind, Vec<Vec<u8>>)> {
        let mut state = self.state.lock();
        let kind = AuditKind::ALL.into_iter().find(|kind| !state.by_kind[*kind as usize].events.is_empty())?;
        let Queued { events, bytes } = &mut state.by_kind[kind as usize];
        let mut taken = Vec::new();
        let mut size = 0;
        while let Some(event) = events.pop_front_if(|event| size == 0 || size + event.len() <= WRITE_BYTES_MAX) {
            size += event.len();
            taken.push(event);
        }
        *bytes -= size;
        Some((kind, taken))
    }
}

pub fn count_dropped(kind: AuditKind, events: usize) {
    metrics::counter!("tidegate_audit_events_dropped_total", "kind" => kind.as_str()).increment(events as u64);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A flood of refusals from one source leaves room for those of the next.
    #[test]
    fn sources_share_the_refusals_of_a_second() {
        let queue = AuditQueue::default();
        for (source, second, recorded) in [("a", 0, 75), ("b", 0, 18), ("a", 1, 75)] {
            (0..200).for_each(|_| queue.push(AuditKind::Refusal, source, Duration::from_secs(second), || vec![0]));
            assert_eq!(queue.take().map(|(_, events)| events.len()), Some(recorded));
        }
    }
}
