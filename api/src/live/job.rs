//! Background work that keeps running while its subscription waits for a slow client, because other readers may be
//! waiting for the same result.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use tidegate_types::ErrorCode;
use tokio_util::task::AbortOnDropHandle;

use crate::error::ApiError;

/// The delay before retrying work that failed for lack of memory.
const OVERLOAD_PAUSE: Duration = Duration::from_millis(100);

/// A future that is spawned as a task only if it does not complete immediately. Dropping the job cancels it.
pub(super) enum Job<T> {
    Idle,
    Done(Result<T, ApiError>),
    Running(AbortOnDropHandle<Result<T, ApiError>>),
}

impl<T: Send + 'static> Job<T> {
    pub(super) fn start(work: impl Future<Output = Result<T, ApiError>> + Send + 'static) -> Self {
        let mut work = Box::pin(work);
        work.as_mut()
            .now_or_never()
            .map_or_else(|| Self::Running(AbortOnDropHandle::new(tokio::spawn(work))), Self::Done)
    }

    /// Takes the result; `None` if the job is idle.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<T>, ApiError>> {
        if let Self::Running(task) = self {
            let joined = std::task::ready!(Pin::new(task).poll(context));
            *self = Self::Done(joined.unwrap_or_else(|error| Err(ApiError::fault(ErrorCode::Internal, error))));
        }
        let Self::Done(result) = std::mem::replace(self, Self::Idle) else { return Poll::Ready(Ok(None)) };
        Poll::Ready(result.map(Some))
    }
}

/// If `result` is an `overloaded` error, sleeps briefly and returns `None`, so that the subscription tries again
/// instead of failing. Any other result is returned unchanged.
pub(super) async fn pause_on_overload<T>(result: Result<Option<T>, ApiError>) -> Result<Option<T>, ApiError> {
    if result.as_ref().is_err_and(|error| error.code() == ErrorCode::Overloaded) {
        tokio::time::sleep(OVERLOAD_PAUSE).await;
        return Ok(None);
    }
    result
}
