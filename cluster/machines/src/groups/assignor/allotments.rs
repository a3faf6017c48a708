//! Allotments: how many partitions of each topic each subscriber gets.
//!
//! The partitions of a topic are interchangeable, so the sticky assignor decides these counts first and chooses the
//! actual partitions afterwards.

use super::group::Member;

/// How one topic's partitions are divided among its subscribers.
pub(super) struct TopicAllotments {
    /// The number of partitions that no member has.
    pub(super) free: usize,
    /// Each subscriber's partition count, in the order of the group's members.
    pub(super) allotments: Vec<Allotment>,
}

/// The number of partitions of one topic that one member gets.
pub(super) struct Allotment {
    pub(super) member: Member,
    /// The number of the topic's partitions that the member had in the previous assignment.
    pub(super) before: usize,
    /// The number of partitions in the new assignment.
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
    /// The stickiness cost of giving this member one more partition, counted in partitions that change owner. It is -1
    /// if the member regains a partition of its previous assignment, and otherwise 0.
    pub(super) fn moves_to_add(&self) -> isize {
        if self.count < self.before { -1 } else { 0 }
    }

    /// The stickiness cost of taking one partition from this member, counted in partitions that change owner. It is 1
    /// if the member loses a partition of its previous assignment, and otherwise 0.
    pub(super) fn moves_to_remove(&self) -> isize {
        if self.count <= self.before { 1 } else { 0 }
    }
}
