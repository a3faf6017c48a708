//! How many partitions of each topic each subscriber has.
//!
//! Partitions of one topic are interchangeable, so the sticky assignor first decides these numbers, and then which
//! partitions they are.

use super::group::Member;

/// The division of a topic's partitions.
pub(super) struct TopicAllotments {
    /// The number of partitions that no member has.
    pub(super) free: usize,
    /// One for each subscriber, in the order of members.
    pub(super) allotments: Vec<Allotment>,
}

/// The part of a topic that one member has.
pub(super) struct Allotment {
    pub(super) member: Member,
    /// The number of partitions that the member had until now, and still can have.
    pub(super) before: usize,
    /// The number of partitions that it gets.
    pub(super) count: usize,
}

impl TopicAllotments {
    pub(super) fn partitions(&self) -> usize {
        self.free + self.allotments.iter().map(|allotment| allotment.count).sum::<usize>()
    }

    /// Gives a free partition to a subscriber.
    pub(super) fn give(&mut self, subscriber: usize) {
        self.free -= 1;
        self.allotments[subscriber].count += 1;
    }

    /// Takes a partition from a subscriber.
    pub(super) fn take(&mut self, subscriber: usize) {
        self.free += 1;
        self.allotments[subscriber].count -= 1;
    }
}

impl Allotment {
    /// The number of partitions that have to move if this member gets one more: 0, or -1 if one of its own comes back.
    pub(super) fn moves_to_add(&self) -> isize {
        if self.count < self.before { -1 } else { 0 }
    }

    /// The number of partitions that have to move if this member gets one less.
    pub(super) fn moves_to_remove(&self) -> isize {
        if self.count <= self.before { 1 } else { 0 }
    }
}
