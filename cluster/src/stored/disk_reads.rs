//! Divides the threads for disk reads among their users, so that nobody waits behind another user's backlog.

use std::io;
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::tasks::{PerNode, READ_THREADS_MAX, Running, run, run_blocking, run_read};
use tokio::task::JoinError;
use tokio::time::Instant;

use crate::limits::{Limit, LimitKind, Permits};

const THREAD_WAIT: Duration = Duration::from_secs(60);

/// Limits the number of concurrent disk reads.
static THREADS: PerNode<Limit> = PerNode::new(|| Limit::new(LimitKind::DiskReads, READ_THREADS_MAX).with_metrics());

/// On whose behalf a disk read runs. Owners take turns, so that one owner's backlog does not delay the others.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReadOwner {
    /// Reads for followers, and for the node's own checks of its logs.
    Node,
    /// Offset lookups in one partition. The number identifies the partition.
    Search(usize),
    /// Reads for one client user, identified by [`Limit::owner_key`].
    Caller(usize),
}

impl ReadOwner {
    /// Returns the queue in which this owner's disk reads wait for a thread. Each queue has a numeric key: 0 for the
    /// node's own reads, 1 for offset lookups (subdivided by partition), and [`Limit::owner_key`] for a client user. A
    /// user's key is a memory address, so it is never 0 or 1.
    fn sub_limit(self) -> Limit {
        match self {
            Self::Node => THREADS.get().class_limit(0),
            Self::Search(partition) => THREADS.get().class_limit(1).class_limit(partition),
            Self::Caller(key) => THREADS.get().class_limit(key),
        }
    }

    /// Runs `read` on a disk read thread. A spawned task waits for the thread, so that the read starts as soon as one
    /// is free, even if the caller is busy with a slow client.
    pub(crate) async fn read<T: Send + 'static>(self, read: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
        run(self.wait_and_read(read)).await.map_err(|error| cancelled(&error))?
    }

    async fn wait_and_read<T: Send + 'static>(self, read: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
        let mut permits = Permits::default();
        permits.wait(&self.sub_limit(), 1, Instant::now() + THREAD_WAIT).await?;
        run_read(read).await.map_err(|error| cancelled(&error))
    }
}

/// Runs a CPU-intensive `job` on a separate thread, with one permit of `threads`. Such permits are always acquired last
/// and the job waits for nothing else, so the caller may hold any other permits without risking a deadlock.
///
/// # Errors
/// [`Error::Overloaded`] if no thread becomes available in time; [`Error::Internal`] if the job panicked.
pub(crate) async fn compute_on<T: Send + 'static>(
    threads: &Limit,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let mut permit = Permits::default();
    Box::pin(permit.wait(threads, 1, Instant::now() + THREAD_WAIT)).await?;

    let job = move || {
        let _permit = permit;
        job()
    };
    let done = run_blocking(job).await;
    done.map_err(|error| Error::Internal(format!("a job on a worker thread did not finish: {error}")))
}

fn cancelled(error: &JoinError) -> Error {
    Error::Internal(format!("a read was cancelled: {error}"))
}

/// Starts `read` on a disk read thread, in the queue of the user that [`owner`](tidegate_storage::FileRange::owner)
/// identifies.
pub fn start_read<T: Send + 'static>(
    owner: usize,
    read: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Running<io::Result<T>> {
    run(async move { ReadOwner::Caller(owner).wait_and_read(read).await.map_err(io::Error::other)? })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use tokio::sync::RwLock;

    use super::*;

    #[tokio::test]
    async fn a_backlog_of_reads_delays_no_other_user_and_no_follower() {
        let disk = Arc::new(RwLock::new(()));
        let hanging = disk.write().await;
        let hang = |_| {
            let disk = Arc::clone(&disk);
            Box::pin(ReadOwner::Caller(8).read(move || drop(disk.blocking_read())))
        };
        let mut backlog = Vec::from_iter((0..2 * READ_THREADS_MAX).map(hang));
        assert!(backlog.iter_mut().all(|read| read.now_or_never().is_none()));

        for owner in [ReadOwner::Caller(16), ReadOwner::Node, ReadOwner::Search(8)] {
            tokio::time::timeout(THREAD_WAIT / 2, owner.read(|| ())).await.unwrap().unwrap();
        }

        drop(hanging);
        assert!(join_all(backlog).await.iter().all(Result::is_ok));
    }
}
