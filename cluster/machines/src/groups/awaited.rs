//! Awaited topics. Such a topic does not exist yet, and no current member subscribes to it, but the group expects to
//! read it.
//!
//! When such a topic is created, the group gets offset 0 in it. The topic's records therefore count towards the group's
//! lag, backups include the offset, and a member that returns skips no records.

use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_types::{MemberId, Offset, PartitionIndex, Timestamp, TopicName};

use super::member_state::Position;
use super::membership::{GroupChange, compile};
use super::state::{AwaitedTopic, AwaitedTopics, GroupRecord};

/// The maximum number of names and patterns that a group remembers for topics that do not exist yet. Beyond this limit,
/// the oldest names are dropped first.
const AWAITED_MAX: usize = 256;

impl AwaitedTopic {
    /// Returns a predicate that tests whether a topic has this name, or matches this pattern.
    pub(super) fn matcher(&self) -> impl Fn(&TopicName) -> bool {
        let regex = if let Self::Pattern(pattern) = self { compile(pattern).ok() } else { None };
        move |name| match &regex {
            Some(regex) => !name.is_internal() && regex.is_match(name.as_str()),
            None => name.as_str() == self.text(),
        }
    }
}

impl GroupChange<'_> {
    /// Called when a member leaves. For an HTTP member, the group remembers the member's topic pattern and the names of
    /// its subscribed topics that do not exist yet. If a matching topic is created later, the group reads it from
    /// offset 0.
    pub(super) fn await_topics_of(&mut self, member: &MemberId, image: &MetadataImage, wall: Timestamp) {
        let Some(subscription) = self.group.subscriptions.get(member).filter(|it| it.protocol.is_http()) else {
            return;
        };
        let missing = subscription.topics.iter().filter(|name| image.topic(name.as_str()).is_none());
        let pattern = subscription.topic_regex.clone().map(AwaitedTopic::Pattern);
        self.await_topics(missing.cloned().map(AwaitedTopic::Name).chain(pattern).collect(), wall);
    }

    pub(super) fn await_topics(&mut self, topics: Vec<AwaitedTopic>, wall: Timestamp) {
        if topics.is_empty() {
            return;
        }
        let mut awaited = self.group.awaited.clone();
        awaited.extend(topics.into_iter().map(|topic| (topic, wall)));

        let mut by_value = Vec::from_iter(awaited);
        by_value.sort_by_key(|(topic, since)| (matches!(topic, AwaitedTopic::Pattern(_)), *since));
        self.set_awaited(by_value.into_iter().rev().take(AWAITED_MAX).collect());
    }

    /// Makes the group read a new topic from offset 0, if the group was waiting for the topic's creation and has no
    /// offsets in it. Commits offset 0 in the topic's partition 0; [`GroupChange::complete_topics`] then does the same
    /// for the other partitions.
    pub(super) fn begin_awaited(&mut self, new: &[&Topic], wall: Timestamp) {
        if new.is_empty() {
            return;
        }
        for (awaited, since) in self.group.awaited.clone() {
            let is_match = awaited.matcher();
            // After a replay, `new` contains all topics, including those whose offsets the group has dropped.
            let is_later = |topic: &Topic| matches!(awaited, AwaitedTopic::Name(_)) || topic.created_at >= since;
            for topic in new.iter().filter(|topic| is_later(topic) && is_match(&topic.name)) {
                if self.group.offsets_in(&topic.name).next().is_none() {
                    let start = Position {
                        topic: topic.id,
                        partition: PartitionIndex::new(0),
                        next_offset: Offset::ZERO,
                        leader_epoch: None,
                    };
                    self.begin_at(&topic.name, start, wall);
                }
            }
        }
    }

    /// Stops waiting for the creation of the topics for which `is_meant` returns true.
    pub(super) fn forget_awaited(&mut self, is_meant: impl Fn(&AwaitedTopic, Timestamp) -> bool) {
        let mut awaited = self.group.awaited.clone();
        awaited.retain(|topic, since| !is_meant(topic, *since));
        self.set_awaited(awaited);
    }

    fn set_awaited(&mut self, awaited: AwaitedTopics) {
        if awaited != self.group.awaited {
            self.emit(GroupRecord::TargetEpoch { value: Some(self.group.target_epoch), awaited });
        }
    }
}
