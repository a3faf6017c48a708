//! The client's producer, configured so that the report can be exact: no duplicates, and no record of a partition after
//! a failed one.
//!
//! With `--acks all` batches have sequences, so a batch without an answer can be sent again. Otherwise it is not
//! repeated. Each partition has one request in flight; nothing is written behind a batch whose outcome is unknown.

use std::time::Duration;

use tidegate_client::{Acks, Client, Producer, TopicDescription};
use tidegate_types::Codec;
use tokio::runtime::{Builder, Runtime};

use crate::failure::Failure;

/// Bytes of records in the producer's buffer: enough for many partitions, and little enough to send after Ctrl-C.
const BUFFER_BYTES: usize = 8 << 20;
/// The time limit of a request without `--timeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A producer on its own runtime. [`Sender::abort`] ends it early; each delivery then says whether its record was sent.
#[derive(Debug)]
pub struct Sender {
    pub producer: Producer,
    pub topic: String,
    pub partition_count: u32,
    pub retry_for: Duration,
    runtime: Option<Runtime>,
}

impl Sender {
    /// Starts a producer with the settings in `arguments`.
    pub fn start(
        options: &SendOptions,
        client: &Client,
        topic: &TopicDescription,
        timeout: Option<Duration>,
    ) -> Result<Self, Failure> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("producer").enable_all().build()?;
        let delivery_timeout = options.linger.saturating_add(options.retry_for);
        let builder = client
            .producer()
            .resend_in_doubt(options.acks == Acks::All)
            .stop_at_failure(true)
            .max_in_flight(1)
            .acks(options.acks)
            .codec(options.codec)
            .batch_bytes(options.batch_bytes)
            .linger(options.linger)
            .buffer_bytes(BUFFER_BYTES)
            .request_timeout(timeout.unwrap_or(REQUEST_TIMEOUT))
            .delivery_timeout(delivery_timeout)
            // By then the buffered records are delivered or have failed, so the buffer has space.
            .max_block(delivery_timeout.saturating_add(REQUEST_TIMEOUT));
        let producer = {
            let _inside = runtime.enter();
            builder.build()?
        };
        let partition_count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX).max(1);
        Ok(Self {
            producer,
            topic: topic.name.clone(),
            partition_count,
            retry_for: options.retry_for,
            runtime: Some(runtime),
        })
    }

    /// Stops the producer at once. All its deliveries end.
    pub fn abort(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, which is not allowed inside another runtime.
        self.abort();
    }
}

/// What the flags of `produce` say about sending.
#[derive(Debug, Clone, Copy)]
pub struct SendOptions {
    pub acks: Acks,
    pub codec: Codec,
    pub batch_bytes: usize,
    pub linger: Duration,
    /// How long an unacknowledged record is retried.
    pub retry_for: Duration,
}
