//! Starts tokio's tasks with their types erased.
//!
//! Tokio compiles several thousand lines of LLVM code for each type of future or closure that it runs. Through these
//! functions, all tasks share three types, at the price of one or two more allocations for each task.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinError, JoinHandle};

/// The number of threads of [`run_read`].
pub const READ_THREADS_MAX: usize = 128;

/// Only its blocking threads are used.
static READ_THREADS: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_current_thread();
    builder.thread_name("tidegate-read").max_blocking_threads(READ_THREADS_MAX);
    builder.build().expect("a runtime without I/O opens nothing")
});

type AnyResult = Box<dyn Any + Send>;

/// The result of a task. As with a [`JoinHandle`], the task goes on if this is dropped.
#[derive(Debug)]
pub struct Running<T> {
    handle: JoinHandle<AnyResult>,
    result: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for Running<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.handle.poll_unpin(context).map_ok(|result| *result.downcast().expect("the task has boxed a `T`"))
    }
}

/// As [`tokio::spawn`], for a task without a result.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

/// As [`tokio::spawn`], for a task with a result.
pub fn run<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> Running<T> {
    let handle = run_boxed(Box::pin(task.map(|result| Box::new(result) as AnyResult)));
    Running { handle, result: PhantomData }
}

/// As [`tokio::task::spawn_blocking`].
pub fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Running<T> {
    let handle = run_blocking_boxed(Box::new(|| Box::new(work())));
    Running { handle, result: PhantomData }
}

/// As [`run_blocking`], for a read of stored records. Clients can start any number of those, so they have threads of
/// their own, and a slow disk leaves the node its threads for checkpoints, new logs and health checks.
pub fn run_read<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Running<T> {
    let handle = run_read_boxed(Box::new(|| Box::new(read())));
    Running { handle, result: PhantomData }
}

fn spawn_boxed(task: BoxFuture<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(task)
}

fn run_boxed(task: BoxFuture<'static, AnyResult>) -> JoinHandle<AnyResult> {
    tokio::spawn(task)
}

fn run_blocking_boxed(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    tokio::task::spawn_blocking(work)
}

fn run_read_boxed(read: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    READ_THREADS.spawn_blocking(read)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_slow_read_takes_no_thread_from_other_work() {
        let runtime = Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        runtime.block_on(async {
            let read = run_read(move || receiver.recv_timeout(Duration::from_secs(60)));
            run_blocking(move || sender.send(())).await.unwrap().unwrap();
            read.await.unwrap().unwrap();
        });
    }
}
