//! The futures through which callers receive each record's result. The records of a batch share one [`Completion`].

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use tidegate_types::SideEffects;

use super::error::ProducerError;
use crate::produce::RecordPosition;

/// A future with the result of sending one record. Dropping it does not cancel the record.
///
/// A partition's futures complete in the order in which the server's responses arrive. With `max_in_flight = 1`, that
/// is the order of the [`super::Producer::send`] calls.
#[derive(Debug)]
#[must_use = "a record may fail after it was accepted: await its delivery, or count failures in `Producer::metrics`"]
pub struct Delivery {
    pub(super) completion: Arc<Completion>,
    /// The record's index in its batch.
    pub(super) index: u32,
    /// The record's timestamp.
    pub(super) timestamp: i64,
}

impl Future for Delivery {
    /// The record's position. The offset is [`RecordPosition::NO_OFFSET`] with [`crate::Acks::None`], and for a
    /// duplicate whose offset the partition has forgotten.
    type Output = Result<RecordPosition, ProducerError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.completion.lock();
        if let Some(result) = state.result(self.index) {
            let partition = self.completion.partition;
            let timestamp = self.timestamp;
            return Poll::Ready(result.map(|offset| RecordPosition { partition, offset, timestamp }));
        }
        let known = state.wakers.entry(self.index).or_insert_with(|| context.waker().clone());
        known.clone_from(context.waker());
        Poll::Pending
    }
}

/// The shared state in which a batch's results are stored for the futures of its records. It holds one result for the
/// whole batch or, if the batch was split, one for each range of records.
#[derive(Debug)]
pub(super) struct Completion {
    partition: u32,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The ranges of the batch's records that have been acknowledged or have failed, sorted by record index.
    completed: Vec<CompletedRange>,
    /// The number of the batch's records that have been neither acknowledged nor failed.
    open: u32,
    /// The wakers of the tasks that await a single record's result, by the record's index in the batch.
    wakers: BTreeMap<u32, Waker>,
    /// The wakers of the tasks that await the results of the whole batch.
    wakers_of_all: Vec<Waker>,
}

/// The result for the records with indexes `[start, end)` in a batch: the first record's offset, or an error.
#[derive(Debug, Clone)]
struct CompletedRange {
    start: u32,
    end: u32,
    result: Result<Option<u64>, ProducerError>,
}

impl State {
    fn result(&self, index: u32) -> Option<Result<u64, ProducerError>> {
        let behind = self.completed.partition_point(|range| range.start <= index);
        let range = self.completed[..behind].last().filter(|range| index < range.end)?;
        let at =
            |base: &Option<u64>| base.map_or(RecordPosition::NO_OFFSET, |base| base + u64::from(index - range.start));
        Some(range.result.as_ref().map(at).map_err(Clone::clone))
    }

    /// Stores the result of a range of records. Returns the wakers of the tasks that wait for it.
    fn complete(&mut self, range: CompletedRange) -> Vec<Waker> {
        let start = range.start;
        let end = range.end;
        let at = self.completed.partition_point(|other| other.start < start);
        self.completed.insert(at, range);
        self.open = self.open.saturating_sub(end - start);
        let mut wakers = if self.open == 0 { std::mem::take(&mut self.wakers_of_all) } else { Vec::new() };
        while let Some((index, _)) = self.wakers.range(start..end).next() {
            let index = *index;
            wakers.extend(self.wakers.remove(&index));
        }
        wakers
    }
}

impl Completion {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns a future that waits for the results of all records in the batch, and yields the error of the first
    /// failed record, if any.
    pub(super) fn all(self: &Arc<Self>) -> AllCompleted {
        AllCompleted { completion: Arc::clone(self), waker: None }
    }
}

/// The future of [`Completion::all`].
#[derive(Debug)]
pub(super) struct AllCompleted {
    completion: Arc<Completion>,
    /// This future's index in `wakers_of_all`, once it has registered a waker.
    waker: Option<usize>,
}

impl Future for AllCompleted {
    type Output = Result<(), ProducerError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let mut state = this.completion.lock();
        if state.open == 0 {
            let failure = state.completed.iter().find_map(|range| range.result.as_ref().err());
            return Poll::Ready(failure.map_or(Ok(()), |error| Err(error.clone())));
        }
        let waker = *this.waker.get_or_insert(state.wakers_of_all.len());
        match state.wakers_of_all.get_mut(waker) {
            Some(known) => known.clone_from(context.waker()),
            None => state.wakers_of_all.push(context.waker().clone()),
        }
        Poll::Pending
    }
}

/// The handle with which the producer resolves the `Delivery` futures of a batch's records. If the handle is dropped,
/// the futures fail with `Closed`.
#[derive(Debug)]
pub(super) struct DeliveryHandle {
    completion: Arc<Completion>,
    start: u32,
    end: u32,
    /// Whether a request may have written the records.
    side_effects: SideEffects,
}

impl DeliveryHandle {
    pub(super) fn new(partition: u32) -> Self {
        let completion = Arc::new(Completion { partition, state: Mutex::default() });
        Self { completion, start: 0, end: 0, side_effects: SideEffects::None }
    }

    pub(super) fn completion(&self) -> &Arc<Completion> {
        &self.completion
    }

    /// The index of the first record within the original batch, before any split.
    pub(super) fn start(&self) -> u32 {
        self.start
    }

    /// The number of records.
    pub(super) fn len(&self) -> u32 {
        self.end - self.start
    }

    pub(super) fn side_effects(&self) -> SideEffects {
        self.side_effects
    }

    pub(super) fn set_side_effects(&mut self, side_effects: SideEffects) {
        self.side_effects = side_effects;
    }

    /// Adds a record. Returns its index.
    pub(super) fn add(&mut self) -> u32 {
        self.end += 1;
        self.end - 1
    }

    /// Finalizes the number of records in the batch.
    pub(super) fn seal(&self) {
        self.completion.lock().open = self.end;
    }

    /// Splits the handle when its batch is split: keeps the first `count` records, and returns a handle for the rest.
    pub(super) fn split_off(&mut self, count: u32) -> Self {
        let middle = self.start + count.min(self.len());
        let rest = Self {
            completion: Arc::clone(&self.completion),
            start: middle,
            end: self.end,
            side_effects: self.side_effects,
        };
        self.end = middle;
        rest
    }

    /// Resolves the records' `Delivery` futures, given the first record's offset or an error.
    pub(super) fn complete(mut self, result: Result<Option<u64>, ProducerError>) {
        self.complete_once(result);
    }

    fn complete_once(&mut self, result: Result<Option<u64>, ProducerError>) {
        let range = CompletedRange { start: self.start, end: self.end, result };
        self.start = self.end;
        let wakers = self.completion.lock().complete(range);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Drop for DeliveryHandle {
    fn drop(&mut self) {
        if self.start < self.end {
            self.complete_once(Err(ProducerError::Closed { side_effects: self.side_effects }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(completion: &Arc<Completion>, index: u32) -> Poll<Result<RecordPosition, ProducerError>> {
        let mut delivery = Delivery { completion: Arc::clone(completion), index, timestamp: 7 };
        Pin::new(&mut delivery).poll(&mut Context::from_waker(Waker::noop()))
    }

    /// Each record gets its own offset or the error of its part, even if the batch was split or dropped.
    #[test]
    fn results_of_a_split_batch() {
        let mut whole = DeliveryHandle::new(3);
        let indexes: Vec<u32> = (0..5).map(|_| whole.add()).collect();
        assert_eq!(indexes, [0, 1, 2, 3, 4]);
        whole.seal();
        let completion = Arc::clone(whole.completion());
        let mut middle = whole.split_off(2);
        let last = middle.split_off(1);
        assert!(poll(&completion, 0).is_pending());
        last.complete(Ok(Some(100)));
        assert!(matches!(
            poll(&completion, 4),
            Poll::Ready(Ok(RecordPosition { partition: 3, offset: 101, timestamp: 7 }))
        ));
        middle.complete(Err(ProducerError::TooLarge { actual: 2, limit: 1 }));
        assert!(matches!(poll(&completion, 2), Poll::Ready(Err(ProducerError::TooLarge { .. }))));
        assert!(poll(&completion, 1).is_pending());
        drop(whole);
        assert!(matches!(poll(&completion, 1), Poll::Ready(Err(ProducerError::Closed { .. }))));
        assert_eq!(completion.lock().open, 0);
    }

    #[derive(Default)]
    struct Wakes(std::sync::atomic::AtomicUsize);

    impl std::task::Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        }
    }

    /// A delivery is woken once, when its own record has a result. Tasks that wait for all records are woken after the
    /// last one.
    #[test]
    fn wakers() {
        let mut first = DeliveryHandle::new(0);
        for _ in 0..3 {
            first.add();
        }
        first.seal();
        let wait = |index| Delivery { completion: Arc::clone(first.completion()), index, timestamp: 0 };
        let mut deliveries = [wait(0), wait(1), wait(2)];
        let mut all = first.completion().all();
        let wakes: [Arc<Wakes>; 4] = Default::default();
        let count = |n: usize| wakes[n].0.load(std::sync::atomic::Ordering::SeqCst);
        let mut last = first.split_off(2);
        let middle = first.split_off(1);
        let mut poll = |n: usize| {
            Pin::new(&mut deliveries[n]).poll(&mut Context::from_waker(&Arc::clone(&wakes[n]).into())).is_ready()
        };
        assert!(!poll(0) && !poll(1) && !poll(2));
        assert!(Pin::new(&mut all).poll(&mut Context::from_waker(&Arc::clone(&wakes[3]).into())).is_pending());
        first.complete(Ok(Some(0)));
        assert_eq!([0, 1, 2, 3].map(count), [1, 0, 0, 0]);
        assert!(poll(0) && !poll(2) && !poll(1) && !poll(1));
        assert!(Pin::new(&mut all).poll(&mut Context::from_waker(&Arc::clone(&wakes[3]).into())).is_pending());
        last.set_side_effects(SideEffects::Possible);
        drop(last);
        assert_eq!([0, 1, 2, 3].map(count), [1, 0, 1, 0]);
        assert!(poll(2) && !poll(1));
        middle.complete(Ok(Some(1)));
        assert_eq!([0, 1, 2, 3].map(count), [1; 4]);
        assert!(poll(1));
    }
}
