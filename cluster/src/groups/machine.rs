//! The groups as the state machine of a coordinator.

use std::sync::Arc;

use tidegate_types::{BatchHeader, GroupId, Record};
use tokio::time::Instant;

use super::all_groups::{GroupCoordinator, Step};
use super::calls::{GroupCall, GroupReply};
use super::log_record;
use super::state::GroupRecord;
use crate::coordinator::wire::WireError;
use crate::coordinator::{Answer, InternalTopic, StateMachine};
use crate::error::Error;
use crate::metadata::image::MetadataImage;
use crate::peer::message::Kind;

/// The topic with the state of all groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

impl StateMachine for GroupCoordinator {
    /// As in Kafka.
    const TOPIC: InternalTopic = InternalTopic {
        name: OFFSETS_TOPIC,
        partitions: 50,
        config: &[("cleanup.policy", "compact"), ("segment.bytes", "104857600")],
    };
    const KIND: Kind = Kind::Group;
    const QUEUE: &'static str = "requests waiting for the coordinator of the group";

    type Call = GroupCall;
    type Reply = GroupReply;
    type Record = (GroupId, GroupRecord);

    fn encode((group, record): &Self::Record) -> (Vec<u8>, Option<Vec<u8>>) {
        log_record::encode(group, record)
    }

    fn replay(&mut self, batch: &BatchHeader, record: &Record<'_>) -> Result<(), WireError> {
        if let Some(key) = record.key.filter(|_| !batch.is_control())
            && let Some((group, entry)) = log_record::decode(key, record.value)?
        {
            self.apply(group, &entry, record.timestamp);
        }
        Ok(())
    }

    fn begin(&mut self, image: Arc<MetadataImage>, step: &mut Step) {
        Self::begin(self, image, step);
    }

    fn refresh(&mut self, image: Arc<MetadataImage>, step: &mut Step) {
        Self::refresh(self, image, step);
    }

    fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    fn answer(&mut self, call: GroupCall, step: &mut Step) -> Result<Answer<GroupReply>, Error> {
        if let GroupCall::News { group, member, call, wait } = &call
            && let Some(change) = self.news(group.clone(), member.clone(), *call)
        {
            return Ok(Answer::After { change, at_most: *wait, reply: GroupReply::Done });
        }
        self.decide(step, call).map(Answer::Now)
    }

    fn is_repeatable(call: &GroupCall) -> bool {
        use GroupCall::{Commit, Delete, DeleteOffsets, Leave};
        !matches!(call, Leave { .. } | Commit { .. } | Delete { .. } | DeleteOffsets { .. })
    }

    fn expire(&mut self, step: &mut Step) {
        Self::expire(self, step);
    }

    fn next_check(&self) -> Option<Instant> {
        Self::next_check(self)
    }
}
