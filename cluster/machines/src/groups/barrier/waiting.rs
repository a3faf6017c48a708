//! Holds the `JoinGroup` and `SyncGroup` requests that wait for a rebalance, at most one per member.

use std::collections::HashMap;

use tidegate_model::error::MemberError;
use tidegate_types::{GroupId, MemberId};
use tokio::sync::oneshot;

use crate::groups::kafka_calls::{KafkaReply, KafkaResult};

#[derive(Debug, Default)]
pub(crate) struct PendingReplies {
    requests: HashMap<(GroupId, MemberId), oneshot::Sender<KafkaResult>>,
    /// Replies that are held back until the group's changes have been written to the log and acknowledged.
    decided: Vec<(oneshot::Sender<KafkaResult>, KafkaResult)>,
}

impl PendingReplies {
    /// Registers a waiting request, replacing any earlier request of the same member.
    pub(crate) fn add(&mut self, group: &GroupId, member: MemberId) -> KafkaReply {
        self.decide(group, member.clone(), Err(MemberError::Rebalancing));

        let (request, reply) = oneshot::channel();
        self.requests.insert((group.clone(), member), request);
        KafkaReply::Later(reply)
    }

    /// Queues the reply to a member's waiting request, if there is one.
    pub(crate) fn decide(&mut self, group: &GroupId, member: MemberId, reply: KafkaResult) {
        self.decided.extend(self.requests.remove(&(group.clone(), member)).map(|request| (request, reply)));
    }

    /// Sends the queued `JoinGroup` and `SyncGroup` replies. The group changes that they report must already be written
    /// to the log and acknowledged.
    pub(crate) fn send(&mut self) {
        for (request, reply) in self.decided.drain(..) {
            // The client may have disconnected.
            let _ = request.send(reply);
        }
    }
}
