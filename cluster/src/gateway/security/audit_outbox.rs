//! Audits account changes reliably. Each event is stored together with its change in an outbox in the metadata, and
//! is moved from there to the audit topic.
//!
//! ```text
//!   AuditedAccounts ─ response ─ the leader of the event's partition appends it ─ acknowledged ─ AuditWritten
//! ```
//!
//! After a crash before the last step, the next leader appends the event again. The partition recognises the duplicate
//! by its idempotency key.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, CommandRejection};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::security::{AUDIT_TOPIC, AccountChange, AuditEvent, AuditKind, AuditedRequest};
use tidegate_types::PartitionIndex;
use tokio::time::sleep;
use uuid::Uuid;

use super::audit::{RETRY_PAUSE, WRITE_TIMEOUT};
use crate::gateway::Gateway;

/// The maximum number of events moved to the audit topic at a time, chosen to fit into a partition's append queue.
const ROUND_EVENTS: usize = 500;
const ROUND_BYTES: usize = 4 << 20;
/// The pause between writes to the audit topic. Pending events accumulate in the cluster metadata meanwhile, so that
/// they can be moved in batches.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

impl Gateway {
    /// Returns a gateway for one request, which stores an audit event together with every account change.
    #[must_use]
    pub fn for_request(&self, request: Arc<AuditedRequest>) -> Self {
        Self { request: Some(request), ..self.clone() }
    }

    /// Proposes a change of users, tokens, ACLs or quotas together with its audit event. The event waits in the cluster
    /// metadata until it is written to the audit topic.
    ///
    /// If too many events are waiting, the change is made without an event, because the change may be needed to repair
    /// the audit topic.
    pub(super) async fn propose_audited(&self, change: AccountChange) -> Result<Result<u64, CommandRejection>, Error> {
        let change = Box::new(change);
        if let Some(request) = &self.request {
            let id = Uuid::new_v4();
            let created = if let AccountChange::CreateToken(token) | AccountChange::CreateTokenOnly(token) = &*change {
                Some(token.id())
            } else {
                None
            };
            let json = self.encode_event(request.kind, id, (request.describe)(created));
            let event = AuditEvent { id, kind: request.kind, owner: self.caller().clone(), json };

            let decided = self.broker.propose(Command::AuditedAccounts { change: change.clone(), event }).await?;
            if decided != Err(CommandRejection::AuditOutboxFull) {
                return Ok(decided.inspect(|_| request.set_recorded()));
            }
        }
        self.broker.propose(Command::Accounts(change)).await
    }

    pub(crate) fn show_audit_outbox(&self) {
        let image = self.metadata().image;
        let events: usize = AuditKind::ALL.into_iter().map(|kind| image.audit_outbox.count(kind)).sum();
        metrics::gauge!("tidegate_audit_outbox_events").set(u32::try_from(events).unwrap_or(u32::MAX));
    }

    /// Moves the audit events of one kind from the metadata to the audit topic whenever this node leads their
    /// partition. Runs until the metadata quorum stops.
    pub(super) async fn empty_outbox(&self, kind: AuditKind) {
        let mut metadata = self.broker.fetch_context().metadata.clone();
        let mut has_failed = false;

        while metadata.wait_for(|now| self.has_outbox_work(&now.image, kind)).await.is_ok() {
            let failure = self.write_round(kind).await.err();
            if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
                tracing::warn!(%error, "the audit topic cannot be written; account events are kept in the metadata");
            }
            has_failed = failure.is_some();
            sleep(if has_failed { RETRY_PAUSE } else { ROUND_PAUSE }).await;
        }
    }

    /// Whether audit events of this kind are waiting and this node must act, because it leads their partition or the
    /// audit topic has yet to be created.
    fn has_outbox_work(&self, image: &MetadataImage, kind: AuditKind) -> bool {
        let partition = || image.topic(AUDIT_TOPIC)?.partition(PartitionIndex::new(kind as u32));
        image.audit_outbox.count(kind) > 0
            && partition().is_none_or(|state| state.leader == Some(self.broker.config().node_id))
    }

    /// Writes the oldest audit events that wait in the metadata to the audit topic, and removes them from the metadata.
    /// If the audit topic is missing, only creates it.
    async fn write_round(&self, kind: AuditKind) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let image = self.metadata().image;
        let Some(topic) = image.topic(AUDIT_TOPIC) else { return Ok(self.audit_topic().await.map(drop)?) };

        // Each event has its own append and idempotency key, because the next leader may group events differently.
        let mut appends = Vec::new();
        let mut bytes = 0;
        let mut through = 0;
        for waiting in image.audit_outbox.waiting(kind).take(ROUND_EVENTS) {
            match self.submit_events(topic, kind, &[&waiting.event.json], &waiting.event.id.to_string()) {
                // The round's own appends can fill the partition's queue, so the remaining events wait for the next.
                Err(_) if !appends.is_empty() => break,
                submitted => appends.push(submitted?),
            }
            through = waiting.version;
            bytes += waiting.event.json.len();
            if bytes >= ROUND_BYTES {
                break;
            }
        }

        for append in appends {
            append.wait(WRITE_TIMEOUT).await?;
        }
        self.broker.propose(Command::AuditWritten { kind, through }).await??;
        Ok(())
    }
}
