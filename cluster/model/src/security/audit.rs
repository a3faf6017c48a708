//! Defines audit events, and queues them in memory until they are written to the audit topic. Requests never wait for
//! that write.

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
/// The maximum size of the queued events of one kind.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// The maximum size of one write to the audit topic. A larger event is written on its own.
const WRITE_BYTES_MAX: usize = 256 << 10;
/// Anyone can send requests that are denied, so at most this many denials per second are recorded.
const REFUSALS_PER_SECOND: usize = 100;
/// Anyone can choose the path of a denied request, so the recorded path is truncated to this length.
const PATH_CHARACTERS_MAX: usize = 600;

/// The kind of an event. Each kind has its own partition, so that a flood of denied requests cannot push change events
/// out of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditKind {
    /// A request to change topics, groups, the cluster or accounts. Partition 0.
    Change = 0,
    /// A request that failed authentication or authorization. Partition 1.
    Refusal = 1,
    /// A request that mints or revokes a token, which every user can make. Partition 2.
    Token = 2,
}

impl AuditKind {
    /// All kinds, by partition.
    pub const ALL: [Self; 3] = [Self::Change, Self::Refusal, Self::Token];

    /// The kind's name in audit events and metrics.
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
    /// The target of the request. Any tokens in it are redacted in the event.
    pub path: &'r str,
    pub request_id: &'r str,
    /// The client's address.
    pub host: IpAddr,
    /// The caller's identity; `None` if the request had no valid credential.
    pub caller: Option<&'r Identity>,
    /// Why the request failed; `None` if it succeeded.
    pub error: Option<AuditedError<'r>>,
    /// The request's content, from which the protocol handler has removed any secrets.
    pub body: Option<&'r Value>,
    /// The token that the request has made.
    pub created: Option<TokenId>,
}

/// Why an audited request has failed.
#[derive(Debug, Clone, Copy)]
pub struct AuditedError<'r> {
    pub code: ErrorCode,
    /// The message for the client. Any tokens in it are redacted in the event.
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

/// An audited request. If it changes the accounts, its audit event is stored atomically with the change.
pub struct AuditedRequest {
    pub kind: AuditKind,
    pub describe: Box<dyn Fn(Option<TokenId>) -> Value + Send + Sync>,
    is_recorded: AtomicBool,
}

impl AuditedRequest {
    /// Creates the audit context of a request. `describe` builds the audit event's fields as a JSON object, assuming
    /// that the request succeeds. It is passed the id of the token that the request creates, if any.
    pub fn new(kind: AuditKind, describe: impl Fn(Option<TokenId>) -> Value + Send + Sync + 'static) -> Self {
        Self { kind, describe: Box::new(describe), is_recorded: AtomicBool::new(false) }
    }

    /// Whether the request's audit event has been stored in the metadata. If not, the protocol handler must queue an
    /// audit event itself, with `Gateway::audit`.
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

/// Counts how many denied requests were audited in the current second, to limit the rate of these audit events.
#[derive(Debug, Default)]
struct Refusals {
    second: u64,
    by_source: HashMap<String, usize>,
}

impl Refusals {
    /// Decides whether a denied request from `source` gets an audit event, and if so counts the event. All sources
    /// together get at most 100 events per second, and one source gets at most about three quarters of what the others
    /// have left unused.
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
    /// Queues the audit event that `encode` returns. The event is dropped and counted if the queue for its kind is full
    /// (`QUEUED_BYTES_MAX`). An event for a denied request is also dropped if `source` has caused too many in this
    /// second.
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

    /// Takes the oldest queued events of one kind for a write to the audit topic. Change events have priority.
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

    /// A flood of denied requests from one source does not keep another source's denials from being audited.
    #[test]
    fn sources_share_the_refusals_of_a_second() {
        let queue = AuditQueue::default();
        for (source, second, recorded) in [("a", 0, 75), ("b", 0, 18), ("a", 1, 75)] {
            (0..200).for_each(|_| queue.push(AuditKind::Refusal, source, Duration::from_secs(second), || vec![0]));
            assert_eq!(queue.take().map(|(_, events)| events.len()), Some(recorded));
        }
    }
}
