//! A loop that gives each record of a queue to a handler, and keeps its lease meanwhile.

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

/// The time that a server has for an answer, besides the wait of a receive.
const ANSWER_TIME: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Runs a handler for the records of a queue. Returned by [`Client::queue_worker`].
///
/// Temporary errors are retried without a limit. A record can reach a handler more than once, with the same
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

    /// Sets the name that operators see with its records.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.request.worker = name.into();
        self
    }

    /// Sets the length of its leases, in place of the queue's. After a crash, its records return within this time.
    pub const fn lease(mut self, length: Duration) -> Self {
        self.request.lease = Some(length);
        self
    }

    /// Sets a function that gets each temporary error, for a log.
    pub fn on_error(mut self, observer: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.on_error = Arc::new(observer);
        self
    }

    /// Handles records until `stop`, and then lets the running handlers finish.
    ///
    /// The lease of a record is extended while its handler runs. If the server reports that it has ended, the handler
    /// is dropped, because another worker may have the record. If this call is dropped, the leases run out.
    ///
    /// # Errors
    /// The first permanent error, such as a problem `queue-not-found` or `forbidden`. Other handlers finish first.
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
            let call = call.within(self.request.max_wait + ANSWER_TIME);
            let answer = tokio::select! {
                biased;
                _ = stopping.changed() => None,
                answer = self.send(&call) => Some(answer?),
            };
            let Some(answer) = answer else {
                // After an error, a lease runs out.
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

    /// Returns when the lease has ended.
    async fn keep_lease(&self, receipt: &str, length: Duration) -> Result<(), Error> {
        loop {
            sleep(length / 3).await;
            if matches!(self.settle(receipt, AckType::Extend).await?, Outcome::LeaseOver | Outcome::LeaseLost) {
                return Ok(());
            }
        }
    }

    /// Releases the record of a receive whose answer was not read. The same key finds its lease.
    async fn give_back(&self, key: String) -> Result<(), Error> {
        let request = Receive { max_wait: Duration::ZERO, ..self.request.clone() };
        let answer = self.client.send(&receive_call(&self.queue, &request, key)?.within(PAUSE_MAX)).await?;
        for job in read_received(&answer, &request)?.jobs {
            self.client.send(&settle_call(&self.queue, &[(&job.receipt, AckType::Release)])?.within(PAUSE_MAX)).await?;
        }
        Ok(())
    }

    async fn settle(&self, receipt: &str, ack_type: AckType) -> Result<Outcome, Error> {
        let acks = [(receipt, ack_type)];
        let answer = self.send(&settle_call(&self.queue, &acks)?.within(ANSWER_TIME)).await?;
        Ok(read_outcomes(&answer, &acks)?.pop().unwrap_or(Outcome::Other))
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
