//! The producer: collects records into batches, sends them to the partitions' leaders, and retries requests after
//! transient errors.
//!
//! ```no_run
//! # use tidegate_client::{Client, NewRecord, ProducerError};
//! # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! let producer = client.producer().build()?;
//! // Waits for space in the buffer.
//! let delivery = producer.send("hello", NewRecord::text("world").key("greeting")).await?;
//! // Waits for the acknowledgement.
//! let position = delivery.await?;
//! println!("at {} of partition {}", position.offset, position.partition);
//! producer.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - **Exactly once, within `delivery_timeout`.** A batch is sent until it is acknowledged, fails permanently, or
//!   expires. All attempts have the same bytes, producer id, epoch and sequence, so the partition recognises
//!   duplicates. A record that failed with side effects `Possible` was written once or not at all. If the caller sends
//!   it again, it counts as a new record and can be a duplicate.
//! - **In order.** The records of a partition are written in the order of [`Producer::send`], with up to five requests
//!   in flight. If a batch fails permanently, the batches after it continue in a new epoch, but only when the outcome
//!   of all requests in flight is known. There is no order between partitions. Deliveries complete as responses arrive,
//!   so a later one may complete first.
//! - Both guarantees need servers that support idempotent producers; older ones reject the records. With
//!   `idempotent(false)` a batch whose response was lost may be written twice, and records are in order only with
//!   `max_in_flight = 1`. With `resend_in_doubt(false)` such a batch fails instead, so each record is written at most
//!   once.
//! - With `stop_at_failure(true)` no record after a failed one is sent to its partition.
//! - **Bounded memory.** A record counts towards the buffer from `send` until it completes, and each batch adds 1 KiB.
//!   `send` waits while `buffer_bytes` is reached. A growing batch reserves up to twice its size, and a batch that is
//!   being encoded exists twice, so memory stays below three times the buffer.
//! - **An invalid record does not fail its batch.** A batch that is too large is split, and a rejected record is
//!   removed from its batch.
//! - **The producer replaces its id** if the cluster does not know it or another producer has fenced it. Batches that
//!   may have been written with a fenced id fail with side effects `Possible`.
//!
//! | module | subject |
//! |---|---|
//! | `config` | the configuration and its builder |
//! | `accumulator`, `batch_results` | which batches are sent, and what follows a response; no I/O and no clock |
//! | `partition_queue` | the batches of one partition |
//! | `sequence`, `producer_id` | producer ids, epochs and sequences |
//! | `batch` | one batch: its records, and its encoded bytes |
//! | `intake` | accepting records |
//! | `driver` | the task that sends requests |
//! | `shared` | state shared by the producer's clones and its task |
//! | `delivery`, `error`, `metrics` | results for callers |

mod accumulator;
mod batch;
mod batch_results;
mod config;
mod delivery;
mod driver;
mod error;
mod intake;
mod metrics;
#[cfg(test)]
mod model;
mod partition_queue;
mod producer_id;
mod sequence;
mod shared;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use parking_lot::Mutex;
use tidegate_types::time::SystemClock;
use tokio::runtime::Handle as Runtime;
use tokio::sync::Notify;

pub use config::{ProducerBuilder, ProducerConfig};
pub use delivery::Delivery;
pub use error::ProducerError;
pub use metrics::ProducerMetrics;

use shared::{Shared, State};

use crate::client::Client;
use crate::error::Error;
use crate::record::NewRecord;

/// Sends records in batches, with automatic retries. Clones share one buffer and one background task.
///
/// If the last clone is dropped without [`Producer::close`], accepted records are still sent while the runtime exists.
#[derive(Debug, Clone)]
pub struct Producer {
    shared: Arc<Shared>,
    _guard: Arc<CloseOnDrop>,
}

/// Closes the producer when the last clone is dropped.
#[derive(Debug)]
struct CloseOnDrop(Arc<Shared>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Producer {
    fn start(client: Client, config: ProducerConfig) -> Result<Self, Error> {
        config.check()?;
        let runtime = Runtime::try_current()
            .map_err(|_| Error::Input("a producer must be built inside a tokio runtime".to_owned()))?;
        let shared = Arc::new(Shared {
            client,
            server_timeout: driver::server_timeout(config.request_timeout),
            state: Mutex::new(State::new(&config)),
            config,
            clock: SystemClock::new(),
            runtime: runtime.clone(),
            work: Notify::new(),
            space: Notify::new(),
            permit: tokio::sync::Mutex::new(()),
        });
        runtime.spawn(driver::drive(Arc::clone(&shared)));
        Ok(Self { _guard: Arc::new(CloseOnDrop(Arc::clone(&shared))), shared })
    }

    /// Accepts a record for a topic. Unless the record specifies a partition, the partitioner chooses one. The call
    /// waits for space in the buffer, `max_block` at most. The returned delivery waits for the record's result. A
    /// record without a timestamp gets the current time.
    ///
    /// # Errors
    /// [`ProducerError::BufferFull`], [`ProducerError::TooLarge`], [`ProducerError::Input`],
    /// [`ProducerError::Unroutable`], [`ProducerError::Stopped`] or [`ProducerError::Closed`]; the record was not
    /// accepted.
    pub async fn send(&self, topic: &str, record: NewRecord) -> Result<Delivery, ProducerError> {
        let partition = record.partition;
        self.shared.accept(topic, partition, record).await
    }

    /// Like `send`, but sends the record to the given partition.
    ///
    /// # Errors
    /// Same as [`Producer::send`].
    pub async fn send_to(&self, topic: &str, partition: u32, record: NewRecord) -> Result<Delivery, ProducerError> {
        self.shared.accept(topic, Some(partition), record).await
    }

    /// Sends all batches without waiting for more records, and waits for the results of all records accepted so far.
    /// This takes at most `delivery_timeout`.
    ///
    /// # Errors
    /// The first failure among these records. Each delivery has its own result.
    pub async fn flush(&self) -> Result<(), ProducerError> {
        let pending = self.shared.lock().accumulator.flush();
        self.shared.work.notify_one();
        let mut first = Ok(());
        for completion in pending {
            let result = completion.all().await;
            first = first.and(result);
        }
        first
    }

    /// Stops accepting records, in all clones of this producer, and flushes.
    ///
    /// # Errors
    /// Same as [`Producer::flush`].
    pub async fn close(&self) -> Result<(), ProducerError> {
        self.shared.close();
        self.flush().await
    }

    /// Lets a partition that has stopped at a failed record ([`ProducerConfig::stop_at_failure`]) accept records again.
    /// Call [`Producer::flush`] first, because records that were in flight at the same time as the failed one may still
    /// be retried.
    pub fn resume(&self, topic: &str, partition: u32) {
        self.shared.lock().accumulator.resume(topic, partition);
    }

    /// Returns the configuration.
    pub fn config(&self) -> &ProducerConfig {
        &self.shared.config
    }

    /// Returns a snapshot of the producer's metrics.
    pub fn metrics(&self) -> ProducerMetrics {
        self.shared.lock().accumulator.metrics()
    }
}

impl ProducerBuilder {
    /// Starts the producer. Its task runs on the current runtime.
    ///
    /// # Errors
    /// [`Error::Input`] if the configuration cannot work, or without a tokio runtime.
    pub fn build(mut self) -> Result<Producer, Error> {
        self.config.idempotent &= self.is_explicit || self.config.may_be_idempotent();
        Producer::start(self.client, self.config)
    }
}
