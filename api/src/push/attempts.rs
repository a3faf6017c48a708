//! Writes one record for each push request to the queue's `attempts_topic`.
//!
//! The records are written in the background, so a crash can lose the last few. If they cannot be written, a bounded
//! buffer fills up, and the queue then sends no more requests.

use std::time::Duration;

use serde_json::json;
use tidegate_cluster::{Gateway, Job, NewRecord, ProduceError, ProduceOptions, PushAttempt, RequestIdentity};
use tidegate_model::queues::{Push, QueueDefinition};
use tidegate_model::security::Direction;
use tidegate_model::tasks::spawn;
use tidegate_types::{Encoding, TopicName};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

/// One write lists at most this many pushed records, in at most `ATTEMPTS_PER_WRITE` attempts.
const IDS_PER_WRITE: usize = 5_000;
const ATTEMPTS_PER_WRITE: usize = 500;
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const ERROR_PAUSE: Duration = Duration::from_millis(500);
const NO_QUOTA: &str = "the push attempts wait, because the queue's user has used up the quota bytes_in_per_second";

/// The key and the value of a record that describes one request.
struct Entry {
    id: String,
    json: Vec<u8>,
}

pub(super) struct AttemptLog {
    unwritten: mpsc::Sender<Entry>,
    error: watch::Receiver<Option<String>>,
    writer: AbortOnDropHandle<()>,
}

impl AttemptLog {
    /// Starts writing with the permissions of `runner`. Returns `None` if the queue has no topic for attempts.
    pub(super) fn start(runner: &Gateway, push: &Push) -> Option<Self> {
        let topic = push.attempts_topic.clone()?;
        let per_write = (IDS_PER_WRITE / push.max_records as usize).min(ATTEMPTS_PER_WRITE);
        let (unwritten, entries) = mpsc::channel(per_write + push.concurrency as usize);
        let (errors, error) = watch::channel(None);

        let writer = AbortOnDropHandle::new(spawn(write_all(runner.clone(), topic, entries, per_write, errors)));
        Some(Self { unwritten, error, writer })
    }

    /// The number of attempts that fit into the buffer.
    pub(super) fn room(&self) -> u32 {
        u32::try_from(self.unwritten.capacity()).unwrap_or(u32::MAX)
    }

    pub(super) fn error(&self) -> Option<String> {
        self.error.borrow().clone()
    }

    /// Adds an attempt. The caller must have checked [`AttemptLog::room`] before it started the request.
    pub(super) fn add(&self, queue: &QueueDefinition, attempt: &PushAttempt, outcome: &str, jobs: &[Job]) {
        let PushAttempt { time, id, duration_ms, status, error, .. } = attempt;
        let records = Vec::from_iter(jobs.iter().map(|job| &job.record.id));
        let json = json!({
            "queue": queue.name, "time": time, "id": id, "records": records, "duration_ms": duration_ms,
            "outcome": outcome, "status": status, "error": error,
        });
        let _ = self.unwritten.try_send(Entry { id: id.clone(), json: json.to_string().into_bytes() });
    }

    /// Waits until the buffer is written, but not longer than one write may take.
    pub(super) async fn close(self) {
        drop(self.unwritten);
        let _ = timeout(WRITE_TIMEOUT, self.writer).await;
    }
}

async fn write_all(
    runner: Gateway,
    topic: TopicName,
    mut entries: mpsc::Receiver<Entry>,
    per_write: usize,
    errors: watch::Sender<Option<String>>,
) {
    let mut batch = Vec::new();
    while entries.recv_many(&mut batch, per_write).await > 0 {
        let key = Uuid::new_v4().to_string();
        while let Err(error) = write(&runner, &topic, &key, &batch).await {
            errors.send_replace(Some(format!("the push attempts cannot be written to '{topic}': {error}")));
            sleep(ERROR_PAUSE).await;
        }

        let mut wait = runner.charge(Direction::In, batch.drain(..).map(|entry| entry.json.len() as u64).sum());
        while !wait.is_zero() {
            errors.send_replace((wait > WRITE_TIMEOUT).then(|| NO_QUOTA.to_owned()));
            // The quota may be raised meanwhile.
            sleep(wait.min(ERROR_PAUSE)).await;
            wait = runner.charge(Direction::In, 0);
        }
        errors.send_replace(None);
    }
}

async fn write(runner: &Gateway, topic: &TopicName, key: &str, entries: &[Entry]) -> Result<(), ProduceError> {
    let options = ProduceOptions { identity: RequestIdentity::Key(key.to_owned()), ..ProduceOptions::default() };
    let topic = runner.topic(topic.as_str())?;
    let mut produce = runner.produce(&topic, runner.route(&topic, options).await?)?;
    for Entry { id, json } in entries {
        produce.push(&NewRecord {
            partition: None,
            key: Some(id.as_bytes()),
            encoding: Encoding::Json,
            value: Some(json),
            headers: &[],
            timestamp: None,
        })?;
    }
    produce.submit()?.wait(WRITE_TIMEOUT).await.map(drop)
}
