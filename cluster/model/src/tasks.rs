//! Spawns Tokio tasks with their types erased, to reduce compile time.
//!
//! Tokio generates several thousand lines of LLVM IR for each type of future or closure that it runs. With these
//! functions all tasks share three types, at the cost of one or two extra allocations per task.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Id, Runtime};
use tokio::task::{JoinError, JoinHandle};

/// The number of threads of [`run_read`].
pub const READ_THREADS_MAX: usize = 128;

/// The runtime for reads of stored records. Only its blocking thread pool is used.
static READ_THREADS: PerNode<Runtime> = PerNode::new(|| {
    let mut builder = Builder::new_current_thread();
    builder.thread_name("tidegate-read").max_blocking_threads(READ_THREADS_MAX);
    builder.build().expect("a runtime without I/O opens nothing")
});

/// A lazily created global value, of which each node in the process has its own instance. A server process has one
/// node, but the simulator runs many, and they must not share threads or limits. A node is identified by its runtime.
#[derive(Debug)]
pub struct PerNode<T> {
    create: fn() -> T,
    instances: Mutex<Vec<(Option<Id>, Arc<T>)>>,
}

impl<T> PerNode<T> {
    pub const fn new(create: fn() -> T) -> Self {
        Self { create, instances: Mutex::new(Vec::new()) }
    }

    /// Returns the instance for the calling thread's runtime. Instances live until the process exits.
    pub fn get(&self) -> Arc<T> {
        let runtime = Handle::try_current().ok().map(|handle| handle.id());
        let mut instances = self.instances.lock();
        if let Some((_, instance)) = instances.iter().rfind(|(owner, _)| *owner == runtime) {
            return Arc::clone(instance);
        }

        let instance = Arc::new((self.create)());
        instances.push((runtime, Arc::clone(&instance)));
        instance
    }
}

type AnyResult = Box<dyn Any + Send>;

/// A handle to a task's result. As with a [`JoinHandle`], dropping it does not cancel the task.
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

/// Like [`tokio::spawn`], for a task without a result.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

/// Like [`tokio::spawn`], for a task with a result.
pub fn run<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> Running<T> {
    let handle = run_boxed(Box::pin(task.map(|result| Box::new(result) as AnyResult)));
    Running { handle, result: PhantomData }
}

/// Like [`tokio::task::spawn_blocking`].
pub fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Running<T> {
    let handle = run_blocking_boxed(Box::new(|| Box::new(work())));
    Running { handle, result: PhantomData }
}

/// Like [`run_blocking`], for reading stored records. Clients can start any number of reads, so reads have their own
/// thread pool. A slow disk then cannot tie up the threads needed for checkpoints, new logs and health checks.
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
    READ_THREADS.get().spawn_blocking(read)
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
