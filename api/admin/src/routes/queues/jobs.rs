//! Routes that look up and change one job, and that end the backoff of all failed jobs.

use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::{JobPath, NoParameters, Query, QueuePath};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::FoundJob;
use tidegate_model::queues::{BackoffEnd, JobAction, JobState, RecordState};
use tidegate_types::{Offset, PartitionIndex, Timestamp};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(get_job))
        .routes(routes!(cancel_job))
        .routes(routes!(retry_job))
        .routes(routes!(resend_job))
        .routes(routes!(retry_failed_jobs))
        .routes(routes!(dead_letter_failed_jobs))
}

/// The delivery state of one record in a queue.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "id": "5c1e0b7a9d3f2e41-0-17", "topic": "orders", "partition": 0, "offset": 17, "state": "delayed", "failures": 2,
    "error": "busy", "due_at": 1_763_709_600_000_i64
}))]
struct JobStatus {
    /// The id that workers and push endpoints receive. Absent if the record has been deleted.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// The topic to which the job was written.
    topic: String,
    /// The job's partition.
    #[schema(value_type = u32)]
    partition: PartitionIndex,
    /// The job's offset.
    #[schema(value_type = u64, maximum = 9_007_199_254_740_991_i64)]
    offset: Offset,
    /// One of `unread`, `ready`, `blocked`, `delayed`, `leased`, `dead_lettering`, `dead` and `finished`. A finished
    /// job was acknowledged, cancelled, discarded or skipped, or has expired; the queue does not remember which.
    #[schema(value_type = String)]
    state: &'static str,
    /// The number of failed deliveries. Absent if the job is unread, dead or finished.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    failures: Option<u32>,
    /// The last error that a worker or the push endpoint reported.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The name of the worker that holds the lease.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<String>,
    /// The end of the delay or backoff, in ms since 1970-01-01 UTC.
    #[schema(value_type = Option<i64>, nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<Timestamp>,
    /// The offset of the job's copy in the dead-letter topic, if the job is dead or was redriven.
    #[schema(value_type = Option<u64>, nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_offset: Option<Offset>,
}

/// The result of a request that cancels, retries or resends a job.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "changed": true, "before": {"topic": "orders", "partition": 0, "offset": 17, "state": "delayed", "failures": 2}
}))]
struct JobChange {
    /// False if the request had no effect in the job's state.
    changed: bool,
    before: JobStatus,
}

/// The result of a request that ends the backoff of all failed jobs.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"count": 17}))]
struct FailedJobsChanged {
    /// The number of jobs that were waiting for a retry.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    count: u64,
}

impl From<FoundJob> for JobStatus {
    fn from(FoundJob { id, partition, offset, dead_letter_offset, state }: FoundJob) -> Self {
        let name = match &state {
            JobState::Unread => "unread",
            JobState::Dead => "dead",
            JobState::Finished => "finished",
            JobState::Open(open) => match open.state {
                RecordState::Ready => "ready",
                RecordState::Blocked => "blocked",
                RecordState::Delayed => "delayed",
                RecordState::Leased => "leased",
                RecordState::DeadLettering => "dead_lettering",
            },
        };
        let open = if let JobState::Open(open) = &state { Some(open) } else { None };
        Self {
            id,
            topic: partition.topic.into(),
            partition: partition.partition,
            offset,
            state: name,
            failures: open.map(|open| open.failures),
            error: open.and_then(|open| open.error.as_deref()).map(str::to_owned),
            worker: open.and_then(|open| open.holder.as_deref()).filter(|name| !name.is_empty()).map(str::to_owned),
            due_at: open.and_then(|open| open.due),
            dead_letter_offset,
        }
    }
}

/// Look up a job
///
/// Returns the delivery state of one record. A job is reported as `dead` only if it is among the newest 10,000 dead
/// letters (at most 64 MiB) and the caller may read the dead-letter topic; otherwise it is `finished`. The caller also
/// needs `read` on the queue's topics.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/jobs/{job}", operation_id = "getJob", tag = "queues", params(QueuePath, JobPath),
    responses((status = 200, description = "The job", body = JobStatus))
)]
async fn get_job(state: ApiState, path: QueuePath, job: JobPath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let _permit = gateway.description_permit().await?;
    Ok(JsonBody(JobStatus::from(gateway.find_job(&path.queue, &job.job).await?)).into_response())
}

/// Cancel a job
///
/// The job is not delivered again, and no longer blocks its key. A dead letter is discarded. A worker that already has
/// the job is not interrupted; its acknowledgement returns `finished`.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/jobs/{job}/cancel", operation_id = "cancelJob", tag = "queues",
    params(QueuePath, JobPath),
    responses((status = 200, description = "The change is durable", body = JobChange))
)]
async fn cancel_job(
    state: ApiState,
    path: QueuePath,
    job: JobPath,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    change(&state, &path, &job, JobAction::Cancel).await
}

/// Make a job due now
///
/// Ends the job's delay or backoff. A dead letter is redriven. A job in any other state is not changed.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/jobs/{job}/retry", operation_id = "retryJob", tag = "queues",
    params(QueuePath, JobPath),
    responses((status = 200, description = "The change is durable", body = JobChange))
)]
async fn retry_job(
    state: ApiState,
    path: QueuePath,
    job: JobPath,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    change(&state, &path, &job, JobAction::Retry).await
}

/// Resend a job
///
/// Delivers a finished job again, with the same id. The queue reads the record again, so its filter and the record's
/// delay and expiry apply. A dead letter is redriven. A job in any other state is not changed.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/jobs/{job}/resend", operation_id = "resendJob", tag = "queues",
    params(QueuePath, JobPath),
    responses((status = 200, description = "The change is durable", body = JobChange))
)]
async fn resend_job(
    state: ApiState,
    path: QueuePath,
    job: JobPath,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    change(&state, &path, &job, JobAction::Resend).await
}

async fn change(state: &ApiState, path: &QueuePath, job: &JobPath, action: JobAction) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let _permit = gateway.description_permit().await?;
    let (before, changed) = gateway.change_job(&path.queue, &job.job, action).await?;
    Ok(JsonBody(JobChange { changed, before: before.into() }).into_response())
}

/// Retry all failed jobs
///
/// Ends the backoff of all jobs that are waiting for a retry. Jobs that their producer has delayed are not changed. The
/// caller also needs `read` on the queue's topics.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/failed/retry", operation_id = "retryFailedJobs", tag = "queues", params(QueuePath),
    responses((status = 200, description = "The change is durable", body = FailedJobsChanged))
)]
async fn retry_failed_jobs(state: ApiState, path: QueuePath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let count = state.gateway()?.end_backoffs(&path.queue, BackoffEnd::Retry).await?;
    Ok(JsonBody(FailedJobsChanged { count }).into_response())
}

/// Dead-letter all failed jobs
///
/// Sends all jobs that are waiting for a retry to the dead-letter topic, which unblocks their keys. If the queue has no
/// dead-letter topic, the jobs are only counted. The caller also needs `read` on the queue's topics.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/failed/dead-letter", operation_id = "deadLetterFailedJobs", tag = "queues",
    params(QueuePath),
    responses((status = 200, description = "The change is durable", body = FailedJobsChanged))
)]
async fn dead_letter_failed_jobs(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    let count = state.gateway()?.end_backoffs(&path.queue, BackoffEnd::DeadLetter).await?;
    Ok(JsonBody(FailedJobsChanged { count }).into_response())
}
