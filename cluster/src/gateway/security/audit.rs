//! Writes events to the audit topic.
//!
//! An event is queued in memory once its request has a response. Queued events are lost in a crash, or if the topic
//! stays unwritable for long. Account changes therefore go through the durable [outbox](super::audit_outbox) instead.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use serde::Serialize;
use tidegate_machines::coordinator::InternalTopic;
use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::audit::count_dropped;
use tidegate_model::security::{AUDIT_TOPIC, AuditKind, AuditedCall};
use tidegate_types::{Encoding, NodeId, PartitionIndex};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::gateway::produce::options::ProduceOptions;
use crate::gateway::produce::request_identity::RequestIdentity;
use crate::gateway::produce::topic_rules::NewRecord;
use crate::gateway::{Gateway, PendingProduce, ProduceError};

pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The number of write attempts after which events are dropped.
const ATTEMPTS_MAX: usize = 60;
/// How long queued events can delay the node's stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// The audit topic's configs. Each partition retains events for 90 days, up to 1 GiB.
const CONFIG: [(&str, &str); 6] = [
    ("durability", "fsync"),
    ("cleanup.policy", "delete"),
    ("retention.ms", "7776000000"),
    ("retention.bytes", "1073741824"),
    ("segment.bytes", "104857600"),
    ("max.message.bytes", "8388608"),
];

#[derive(Serialize)]
struct Event<E> {
    event: &'static str,
    event_id: Uuid,
    time: i64,
    node_id: NodeId,
    #[serde(flatten)]
    fields: E,
}

impl Gateway {
    /// Queues a request's event for the audit topic. A denied request is also counted in the metrics.
    pub fn audit(&self, kind: AuditKind, call: &AuditedCall<'_>) {
        if let Some(error) = call.error.filter(|_| kind == AuditKind::Refusal) {
            metrics::counter!("tidegate_access_refusals_total", "code" => error.code.as_str()).increment(1);
        }

        let source = call.caller.map_or_else(|| call.host.to_string(), |caller| caller.principal.to_string());
        let encode = || self.encode_event(kind, Uuid::new_v4(), call.fields()).into_bytes();
        self.broker.audit_queue().push(kind, &source, self.broker.fetch_context().clock.monotonic(), encode);
    }

    /// Writes queued events to the audit topic until `stop` completes, and then flushes the remaining events. Must be
    /// called on the node's own gateway.
    pub fn write_audit(self, stop: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = self.write_audit_until(stop) => {}
                _ = join_all(AuditKind::ALL.map(|kind| self.empty_outbox(kind))) => {}
            }
        })
    }

    async fn write_audit_until(&self, mut stop: BoxFuture<'static, ()>) {
        let queue = self.broker.audit_queue();
        let write_all = async || {
            while let Some((kind, events)) = queue.take() {
                self.write_with_retries(kind, &events).await;
            }
        };
        loop {
            let mut writing = pin!(write_all());
            tokio::select! {
                () = &mut writing => {}
                () = &mut stop => return drop(timeout(STOP_TIMEOUT, writing).await),
            }
            tokio::select! {
                () = queue.added.notified() => {}
                () = &mut stop => return drop(timeout(STOP_TIMEOUT, write_all()).await),
            }
        }
    }

    async fn write_with_retries(&self, kind: AuditKind, events: &[Vec<u8>]) {
        let key = Uuid::new_v4().to_string();
        let write = async |topic: &Arc<Topic>| {
            self.submit_events(topic, kind, events, &key)?.wait(WRITE_TIMEOUT).await.map(drop)
        };
        for attempt in 1..=ATTEMPTS_MAX {
            let written = match self.audit_topic().await {
                Ok(topic) => write(&topic).await.map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            match written {
                Ok(()) => return,
                Err(error) if attempt == ATTEMPTS_MAX => {
                    tracing::warn!(%error, events = events.len(), "audit events are dropped")
                }
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
        count_dropped(kind, events.len());
    }

    pub(super) fn encode_event(&self, kind: AuditKind, event_id: Uuid, fields: impl Serialize) -> String {
        let event = Event {
            event: kind.as_str(),
            event_id,
            time: self.now().millis(),
            node_id: self.broker.config().node_id,
            fields,
        };
        serde_json::to_string(&event).unwrap_or_else(|_| "{}".to_owned())
    }

    /// Returns the audit topic, creating it if it is missing.
    pub(super) async fn audit_topic(&self) -> Result<Arc<Topic>, Error> {
        self.internal_topic(InternalTopic { name: AUDIT_TOPIC, partitions: 3, config: &CONFIG }).await
    }

    /// Starts writing events to the audit topic. The idempotency key `key` makes a retry safe.
    pub(super) fn submit_events(
        &self,
        topic: &Arc<Topic>,
        kind: AuditKind,
        events: &[impl AsRef<[u8]>],
        key: &str,
    ) -> Result<PendingProduce, ProduceError> {
        let identity = RequestIdentity::Key(key.to_owned());
        let partition = Some(PartitionIndex::new(kind as u32));
        let request_bytes = events.iter().map(|event| event.as_ref().len()).sum();
        let divisible_records = Some(events.len());
        let mut produce = self.produce(
            topic,
            ProduceOptions { identity, partition, request_bytes, divisible_records, ..Default::default() },
        )?;
        for event in events {
            let value = Some(event.as_ref());
            produce.push(&NewRecord {
                partition: None,
                key: None,
                encoding: Encoding::Json,
                value,
                headers: &[],
                timestamp: None,
            })?;
        }
        produce.submit()
    }
}
