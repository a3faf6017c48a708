//! Operations on queues (`docs/decisions/queues.md`). A queue's coordinator tracks only offsets and delivery state;
//! the gateway reads the records themselves.
//!
//! | file | subject |
//! |---|---|
//! | `settings`, `admin` | checking settings; creating, changing and deleting a queue |
//! | `work`, `receipt` | receiving and settling records |
//! | `describe`, `positions` | statistics and unfinished records; seeking, redriving and discarding |
//! | `jobs`, `dead_letter_search` | looking up and changing one record; listing and searching dead letters |
//! | `gaps` | what a queue must know before a trim |
//! | `share` | Kafka's share consumers |
//! | `background`, `scanner`, `key_order`, `dead_letters` | the tasks on the node of the coordinator |
//! | `read` | reading the records that a coordinator refers to by offset |

pub(super) mod admin;
pub(super) mod background;
pub(super) mod dead_letter_search;
mod dead_letters;
pub(super) mod describe;
mod gaps;
pub(super) mod jobs;
mod key_order;
pub(super) mod positions;
pub(super) mod read;
mod receipt;
mod scanner;
pub(super) mod settings;
pub(super) mod share;
mod snapshots;
pub(super) mod work;

use std::num::NonZeroU64;
use std::sync::Arc;

use tidegate_machines::queues::QueueCoordinator;
use tidegate_machines::queues::calls::{Call, QueueCall, Reply, SourceRefs};
use tidegate_model::error::{Error, QueueError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_model::metadata::queue::QueueDefinition;
use tidegate_model::security::{AccessError, Operation, Resource};
use tidegate_types::{GroupId, TopicName};

use super::Gateway;

/// A bit that is set in the hashes that queues compute, such as those of record keys and receipts, so that no such hash
/// is 0.
const HASH_KIND: i64 = 1 << 62;
/// The fixed key with which record keys and record ids are hashed. It is the same in all clusters, so that the hashes
/// stay valid after a restore.
const PUBLIC_HASH: ClusterSecret = ClusterSecret::new([0; 32]);

impl Gateway {
    /// Finds a queue.
    ///
    /// # Errors
    /// [`Error::Access`] unless the caller may describe it; only then [`QueueError::NotFound`].
    pub fn queue(&self, name: &GroupId) -> Result<Arc<QueueDefinition>, Error> {
        self.queue_for(Operation::Describe, name)
    }

    fn queue_for(&self, operation: Operation, name: &GroupId) -> Result<Arc<QueueDefinition>, Error> {
        self.authorize(operation, Resource::group(name.as_str()))?;
        let found = self.broker.fetch_context().metadata.borrow().image.queues.get(name).cloned();
        Ok(found.ok_or_else(|| QueueError::NotFound(name.clone()))?)
    }

    /// Finds a queue, and checks that the caller may receive its records.
    ///
    /// # Errors
    /// [`Error::Access`] without `read` on the queue and on each of its topics, or if the caller's token has a filter
    /// that differs from the queue's; [`QueueError::NotFound`].
    pub fn queue_to_work(&self, name: &GroupId) -> Result<Arc<QueueDefinition>, Error> {
        let queue = self.queue_for(Operation::Read, name)?;
        self.authorize_member(name, queue.settings.topics.iter().map(TopicName::as_str))?;
        if self.read_filter().is_some_and(|filter| queue.settings.filter != Some(filter)) {
            return Err(
                AccessError::forbidden("this token works only on queues whose filter equals its scope.filter").into()
            );
        }
        Ok(queue)
    }

    /// Finds a queue, and checks that the caller may administer its records: peek, seek, export, import, and redeliver
    /// or discard dead letters. This needs `read` on the queue and its topics. Tokens that are restricted to certain
    /// records are rejected.
    fn queue_to_manage(&self, name: &GroupId) -> Result<Arc<QueueDefinition>, Error> {
        self.refuse_record_rules("manage a queue")?;
        self.queue_to_work(name)
    }

    /// Checks that the caller may read topics that were just added to a queue. The coordinator can deliver their
    /// records before this node's metadata lists them in the queue's definition.
    fn authorize_sources(&self, queue: &QueueDefinition, sources: &SourceRefs) -> Result<(), Error> {
        let topics = sources.values().filter(|source| !source.has_dead_letters).map(|source| &source.of.topic);
        let mut unknown = topics.filter(|topic| !queue.settings.topics.contains(*topic)).peekable();
        match unknown.peek() {
            Some(_) => self.authorize_member(&queue.name, unknown.map(TopicName::as_str)),
            None => Ok(()),
        }
    }

    /// Whether the caller may administer a queue's records, for example peek or seek. A denial is not written to the
    /// audit log.
    fn may_manage(&self, queue: &QueueDefinition) -> bool {
        let topics = queue.settings.topics.iter().map(|topic| Resource::topic(topic.as_str()));
        let mut needed = topics.chain([Resource::group(queue.name.as_str())]);
        self.bound_identity().is_none() && needed.all(|resource| self.may(Operation::Read, resource))
    }

    /// Checks that no queue has this name, because consumer groups and queues share one namespace.
    ///
    /// # Errors
    /// [`QueueError::NameOfQueue`].
    pub(super) fn check_is_no_queue(&self, group: &GroupId) -> Result<(), Error> {
        let is_queue = self.broker.fetch_context().metadata.borrow().image.queues.contains_key(group);
        if is_queue { Err(QueueError::NameOfQueue(group.clone()).into()) } else { Ok(()) }
    }

    fn coordinator_of_queue(&self, queue: &QueueDefinition) -> Result<PartitionRef, Error> {
        let metadata = self.broker.fetch_context().metadata.borrow();
        QueueCoordinator::partition_of(&metadata.image, queue).ok_or(Error::LeaderUnavailable)
    }

    /// Sends a request to a queue's coordinator, on whichever node it runs.
    async fn call_queue(&self, queue: &QueueDefinition, call: QueueCall) -> Result<Reply, Error> {
        let call = Call::Queue { id: queue.id, call: Box::new(call) };
        match self.broker.queues().call(&self.coordinator_of_queue(queue)?, call).await {
            // Whether a queue exists is decided by the caller's metadata.
            Err(Error::Queue(QueueError::Unknown)) => {
                let exists = self.metadata().image.queues.get(&queue.name).is_some_and(|now| now.id == queue.id);
                Err(if exists { Error::LeaderUnavailable } else { QueueError::NotFound(queue.name.clone()).into() })
            }
            result => result,
        }
    }

    fn secret(&self) -> Result<ClusterSecret, Error> {
        self.broker.fetch_context().metadata.borrow().image.secret.ok_or(Error::LeaderUnavailable)
    }
}

/// The hash that identifies a key in a queue. It is stored in queue state, so the algorithm must never change.
fn key_hash(topic: &str, key: &[u8]) -> NonZeroU64 {
    let hash = PUBLIC_HASH.derive_id(HASH_KIND, &[b"queue key", topic.as_bytes(), key]);
    NonZeroU64::new(hash.cast_unsigned()).unwrap_or(NonZeroU64::MIN)
}

/// The error for a coordinator reply of the wrong type.
fn unexpected() -> Error {
    Error::Internal("the queue coordinator returned a reply of the wrong type".to_owned())
}
