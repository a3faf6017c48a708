//! A worker loop that passes each record of a queue to a handler, and extends the lease while the handler runs.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::sleep;

use super::work::{AckType, Job, Outcome, Receive, read_outcomes, read_received, receive_call, settle_call};
use crate::client::Client;
use crate::error::Error;
use crate::retry;
use crate::transport::backoff::backoff;
use crate::transport::call::{Call, HttpResponse};

/// The request timeout, not counting the long-poll wait of a receive request.
const RESPONSE_TIME: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Runs a handler for the records of a queue. Returned by [`Client::queue_worker`].
///
/// Transient errors are retried without a limit. A record can reach a handler more than once, with the same
/// [`Job::id`].
#[derive(Clone)]
#[must_use]
pub struct QueueWorker {
    client: Client,
    queue: String,
    request: Receive,
    concurrency: usize,
    on_error: Arc<dyn Fn(&Error) + Send + Sync>,
}

impl fmt::Debug for QueueWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueWorker").field("queue", &self.queue).finish_non_exhaustive()
    }
}

impl Client {
    /// Returns a worker that handles one record at a time.
    pub fn queue_worker(&self, queue: &str) -> QueueWorker {
        let request = Receive::default();
        QueueWorker {
            client: self.clone(),
            queue: queue.to_owned(),
            request,
            concurrency: 1,
            on_error: Arc::new(|_| {}),
        }
    }
}

impl QueueWorker {
    /// Sets the number of records that are handled at a time.
    pub fn concurrency(mut self, records: usize) -> Self {
        self.concurrency = records.max(1);
        self
    }

    /// Sets the worker's name, which operators see next to the records that it has leased.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.request.worker = name.into();
        self
    }

    /// Overrides the queue's lease duration. If the worker crashes, its records return to the queue within this time.
    pub const fn lease(mut self, length: Duration) -> Self {
        self.request.lease = Some(length);
        self
    }

    /// Sets a callback that receives each transient error, for example to log it.
    pub fn on_error(mut self, observer: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.on_error = Arc::new(observer);
        self
    }

    /// Handles records until `stop` completes, and then lets the running handlers finish.
    ///
    /// The lease of a record is extended while its handler runs. If the server reports that the lease has ended, the
    /// handler is dropped, because another worker may have the record. If this future is dropped, the leases expire.
    ///
    /// # Errors
    /// The first permanent error, such as `queue-not-found` or `forbidden`. Other handlers finish first.
    pub async fn run<F>(&self, handler: impl Fn(Job) -> F, stop: impl Future<Output = ()>) -> Result<(), Error>
    where
        F: Future<Output = AckType>,
    {
        let stopping = watch::Sender::new(false);
        let mut loops = FuturesUnordered::from_iter((0..self.concurrency).map(|_| self.work(&handler, &stopping)));
        let mut stop = pin!(stop);
        let mut result = Ok(());
        loop {
            tokio::select! {
                () = &mut stop, if !*stopping.borrow() => {}
                ended = loops.next() => match ended {
                    Some(ended) => result = result.and(ended),
                    None => return result,
                },
            }
            stopping.send_replace(true);
        }
    }

    async fn work<F>(&self, handler: &impl Fn(Job) -> F, stopping: &watch::Sender<bool>) -> Result<(), Error>
    where
        F: Future<Output = AckType>,
    {
        let mut stopping = stopping.subscribe();
        while !*stopping.borrow() {
            let key = retry::new_key();
            let call = receive_call(&self.queue, &self.request, key.clone())?;
            let call = call.within(self.request.max_wait + RESPONSE_TIME);
            let answer = tokio::select! {
                biased;
                _ = stopping.changed() => None,
                answer = self.send(&call) => Some(answer?),
            };
            let Some(answer) = answer else {
                // If this fails, the lease expires by itself.
                let _ = self.give_back(key).await;
                break;
            };

            let received = read_received(&answer, &self.request)?;
            for job in received.jobs {
                let receipt = job.receipt.clone();
                let ack_type = tokio::select! {
                    biased;
                    ack_type = handler(job) => Some(ack_type),
                    ended = self.keep_lease(&receipt, received.lease) => ended.map(|()| None)?,
                };
                if let Some(ack_type) = ack_type {
                    self.settle(&receipt, ack_type).await?;
                }
            }
        }
        Ok(())
    }

    /// Periodically extends the worker's lease on a record. Returns when the server reports that the worker no longer
    /// holds the lease.
    async fn keep_lease(&self, receipt: &str, length: Duration) -> Result<(), Error> {
        loop {
            sleep(length / 3).await;
            if matches!(self.settle(receipt, AckType::Extend).await?, Outcome::LeaseOver | Outcome::LeaseLost) {
                return Ok(());
            }
        }
    }

    /// Cleans up after a cancelled receive request, which may have leased a record that the worker never saw. Resends
    /// the request with the same idempotency `key` to get that record, and releases the record back to the queue.
    async fn give_back(&self, key: String) -> Result<(), Error> {
        let request = Receive { max_wait: Duration::ZERO, ..self.request.clone() };
        let response = self.client.send(&receive_call(&self.queue, &request, key)?.within(PAUSE_MAX)).await?;
        for job in read_received(&response, &request)?.jobs {
            self.client.send(&settle_call(&self.queue, &[(&job.receipt, AckType::Release)])?.within(PAUSE_MAX)).await?;
        }
        Ok(())
    }

    async fn settle(&self, receipt: &str, ack_type: AckType) -> Result<Outcome, Error> {
        let acks = [(receipt, ack_type)];
        let response = self.send(&settle_call(&self.queue, &acks)?.within(RESPONSE_TIME)).await?;
        Ok(read_outcomes(&response, &acks)?.pop().unwrap_or(Outcome::Other))
    }

    async fn send(&self, call: &Call) -> Result<HttpResponse, Error> {
        let mut failures = 0;
        loop {
            match self.client.send(call).await {
                Err(error) if error.is_transient() => {
                    (self.on_error)(&error);
                    sleep(backoff(PAUSE, PAUSE_MAX, failures, fastrand::f64()).max(error.retry_after())).await;
                    failures = failures.saturating_add(1);
                }
                result => return result,
            }
        }
    }
}
