//! Configures the client's producer so that `produce` can report exactly what was written: it writes no duplicates, and
//! stops writing to a partition after a record fails.
//!
//! With `--acks all`, batches have sequence numbers, so a batch that gets no response can be retried safely. With other
//! settings, such a batch is not retried. Each partition has at most one request in flight, so nothing is written after
//! a batch whose outcome is unknown.

use std::time::Duration;

use tidegate_client::{Acks, Client, Producer, TopicDescription};
use tidegate_types::Codec;
use tokio::runtime::{Builder, Runtime};

use crate::failure::Failure;

/// The size of the producer's buffer: large enough for many partitions, and small enough to flush after Ctrl-C.
const BUFFER_BYTES: usize = 8 << 20;
/// The timeout for a request without `--timeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A producer that runs on its own async runtime, so that [`Sender::abort`] can stop it at once.
///
/// After an abort, each unacknowledged record fails with an error that says whether the record may have been written.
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

    /// Stops the producer immediately. Every record that is waiting for an acknowledgement then gets its result.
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

/// The `produce` flags that configure the producer.
#[derive(Debug, Clone, Copy)]
pub struct SendOptions {
    pub acks: Acks,
    pub codec: Codec,
    pub batch_bytes: usize,
    pub linger: Duration,
    /// How long an unacknowledged record is retried.
    pub retry_for: Duration,
}
