//! The topics that a group awaits while no member has subscribed to them. The group gets offset 0 in each when it is
//! created, so its records are in the lag and in a backup, and a member that returns skips none.

use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_types::{MemberId, Offset, PartitionIndex, Timestamp, TopicName};

use super::member_state::Position;
use super::membership::{GroupChange, compile};
use super::state::{AwaitedTopic, AwaitedTopics, GroupRecord};

/// The names and patterns that one group awaits. Beyond that, the oldest names go first.
const AWAITED_MAX: usize = 256;

impl AwaitedTopic {
    /// Returns a test for the names of topics.
    pub(super) fn matcher(&self) -> impl Fn(&TopicName) -> bool {
        let regex = if let Self::Pattern(pattern) = self { compile(pattern).ok() } else { None };
        move |name| match &regex {
            Some(regex) => !name.is_internal() && regex.is_match(name.as_str()),
            None => name.as_str() == self.text(),
        }
    }
}

impl GroupChange<'_> {
    /// Awaits the topics that a leaving HTTP member would have got later.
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

    /// Stores the first offset in those of the `new` topics that the group awaits. [`GroupChange::complete_topics`]
    /// adds the others.
    pub(super) fn begin_awaited(&mut self, new: &[&Topic], wall: Timestamp) {
        if new.is_empty() {
            return;
        }
        for (awaited, since) in self.group.awaited.clone() {
            let is_match = awaited.matcher();
            // After a replay all topics are new, also those whose offsets the group has given up.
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

    /// No longer awaits the topics for which `is_meant` holds.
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
