//! The delayed records of a queue, in the order of their due times.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::terms::Timer;

/// A priority queue of delayed records, split into heaps of at most `HEAP_TIMERS` entries to save memory. A single
/// large heap would move to a buffer of twice the size whenever it is full, and the allocator does not return the old
/// buffers to the operating system while it is idle.
#[derive(Debug, Default)]
pub(super) struct Timers<const HEAP_TIMERS: usize = 65_536> {
    /// The heaps of delayed records, none of them empty. A queue's memory limit allows about a hundred full heaps.
    heaps: Vec<BinaryHeap<Reverse<Timer>>>,
}

impl<const HEAP_TIMERS: usize> Timers<HEAP_TIMERS> {
    pub(super) fn len(&self) -> usize {
        self.heaps.iter().map(BinaryHeap::len).sum()
    }

    #[cfg(test)]
    pub(super) fn capacities(&self) -> impl Iterator<Item = usize> {
        self.heaps.iter().map(BinaryHeap::capacity)
    }

    /// Iterates over the timers in arbitrary order.
    pub(super) fn iter(&self) -> impl Iterator<Item = Timer> {
        self.heaps.iter().flatten().map(|Reverse(timer)| *timer)
    }

    pub(super) fn first(&self) -> Option<Timer> {
        self.heaps.iter().filter_map(BinaryHeap::peek).max().map(|Reverse(timer)| *timer)
    }

    pub(super) fn push(&mut self, timer: Timer) {
        if let Some(heap) = self.heaps.iter_mut().find(|heap| heap.len() < HEAP_TIMERS) {
            return heap.push(Reverse(timer));
        }
        let mut heap = BinaryHeap::with_capacity(if self.heaps.is_empty() { 0 } else { HEAP_TIMERS });
        heap.push(Reverse(timer));
        self.heaps.push(heap);
    }

    /// Removes the first timer if it `is_due`.
    pub(super) fn pop_if(&mut self, is_due: impl FnOnce(&Timer) -> bool) -> Option<Timer> {
        let (place, heap) = self.heaps.iter_mut().enumerate().max_by(|(_, a), (_, b)| a.peek().cmp(&b.peek()))?;
        let timer = heap.peek().map(|Reverse(timer)| *timer).filter(is_due)?;
        heap.pop();

        if heap.is_empty() {
            self.heaps.swap_remove(place);
        } else if heap.len() < heap.capacity() / 4 {
            heap.shrink_to(2 * heap.len());
        }
        Some(timer)
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&Timer) -> bool) {
        self.heaps.retain_mut(|heap| {
            heap.retain(|Reverse(timer)| is_kept(timer));
            heap.shrink_to_fit();
            !heap.is_empty()
        });
    }
}
