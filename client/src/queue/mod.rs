//! Queues and their workers. A queue delivers each record of its topics to one worker at a time, and redelivers the
//! record until it is acknowledged.
//!
//! ```no_run
//! use tidegate_client::queue::{QueueSettings, AckType};
//!
//! # async fn send_mail(_: &tidegate_client::Record) -> std::io::Result<()> { Ok(()) }
//! # async fn example(client: tidegate_client::Client) -> Result<(), tidegate_client::Error> {
//! client.ensure_queue("mail", &QueueSettings::reading(["orders"])).await?;
//! let worker = client.queue_worker("mail").concurrency(8);
//! worker.run(async |job| AckType::of(send_mail(&job.record).await), std::future::pending()).await
//! # }
//! ```

mod admin;
mod description;
mod jobs;
mod snapshot;
mod work;
mod worker;

pub use self::admin::{DeadLetters, OffsetRange, Peek, PeekPage, PeekedRecord, QueuePosition, QueueSeek};
pub use self::description::{
    Backoff, LongKey, Push, PushAttempt, PushStatus, Queue, QueueSettings, QueueStatus, QueueTotals, Stall,
};
pub use self::jobs::{JobChange, JobStatus};
pub use self::snapshot::{QueueSnapshot, SnapshotSource};
pub use self::work::{AckType, Job, Outcome, Receive, Received};
pub use self::worker::QueueWorker;
