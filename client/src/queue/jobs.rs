//! Requests that look up and change one job, and that end the backoff of all failed jobs.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// The delivery state of one record in a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatus {
    /// The id that workers and push endpoints receive. `None` if the record has been deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    pub topic: String,
    pub partition: u32,
    pub offset: u64,
    /// One of `unread`, `ready`, `blocked`, `delayed`, `leased`, `dead_lettering`, `dead` and `finished`. A finished
    /// job was acknowledged, cancelled, discarded or skipped, or has expired; the queue does not remember which.
    pub state: String,
    /// The number of failed deliveries. `None` if the job is unread, dead or finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<u32>,
    /// The last error that a worker or the push endpoint reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The name of the worker that holds the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// When the job's delay or backoff ends, in ms since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due_at: Option<i64>,
    /// The offset of the job's copy in the dead-letter topic, if the job is dead or was redriven.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter_offset: Option<u64>,
}

/// The result of cancelling, retrying or resending a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobChange {
    /// False if the request had no effect in the job's state.
    pub changed: bool,
    /// The job as it was before the request.
    pub before: JobStatus,
}

impl Client {
    /// Looks up a job. `job` is the job's id, or its position in the form `topic-partition@offset`.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `record-not-found`. The common request errors also apply.
    pub async fn describe_job(&self, queue: &str, job: &str) -> Result<JobStatus, Error> {
        self.send(&Call::new(Method::GET, ["queues", queue, "jobs", job])).await?.json()
    }

    /// Cancels a job, so that it is not delivered again and no longer blocks its key. A dead letter is discarded. A
    /// worker that already has the job is not interrupted.
    ///
    /// # Errors
    /// Same as [`Client::describe_job`].
    pub async fn cancel_job(&self, queue: &str, job: &str) -> Result<JobChange, Error> {
        self.change_job(queue, job, "cancel").await
    }

    /// Ends a job's delay or backoff. A dead letter is redriven.
    ///
    /// # Errors
    /// Same as [`Client::describe_job`].
    pub async fn retry_job(&self, queue: &str, job: &str) -> Result<JobChange, Error> {
        self.change_job(queue, job, "retry").await
    }

    /// Delivers a finished job again, with the same id. A dead letter is redriven.
    ///
    /// # Errors
    /// Same as [`Client::describe_job`].
    pub async fn resend_job(&self, queue: &str, job: &str) -> Result<JobChange, Error> {
        self.change_job(queue, job, "resend").await
    }

    async fn change_job(&self, queue: &str, job: &str, action: &str) -> Result<JobChange, Error> {
        self.send(&Call::new(Method::POST, ["queues", queue, "jobs", job, action])).await?.json()
    }

    /// Ends the backoff of all jobs that are waiting for a retry, and returns their number.
    ///
    /// # Errors
    /// Same as [`Client::describe_queue`].
    pub async fn retry_failed_jobs(&self, queue: &str) -> Result<u64, Error> {
        self.change_failed_jobs(queue, "retry").await
    }

    /// Dead-letters all jobs that are waiting for a retry, and returns their number.
    ///
    /// # Errors
    /// Same as [`Client::describe_queue`].
    pub async fn dead_letter_failed_jobs(&self, queue: &str) -> Result<u64, Error> {
        self.change_failed_jobs(queue, "dead-letter").await
    }

    async fn change_failed_jobs(&self, queue: &str, action: &str) -> Result<u64, Error> {
        #[derive(Deserialize)]
        struct Changed {
            count: u64,
        }

        let changed: Changed =
            self.send(&Call::new(Method::POST, ["queues", queue, "failed", action])).await?.json()?;
        Ok(changed.count)
    }
}
