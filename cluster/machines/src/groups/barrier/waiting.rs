//! The requests that wait at the barriers of a coordinator: at most one for each member.

use std::collections::HashMap;

use tidegate_model::error::MemberError;
use tidegate_types::{GroupId, MemberId};
use tokio::sync::oneshot;

use crate::groups::kafka_calls::{KafkaReply, KafkaResult};

#[derive(Debug, Default)]
pub(crate) struct PendingReplies {
    requests: HashMap<(GroupId, MemberId), oneshot::Sender<KafkaResult>>,
    /// Replies whose records are not acknowledged yet.
    decided: Vec<(oneshot::Sender<KafkaResult>, KafkaResult)>,
}

impl PendingReplies {
    /// Lets a request wait, in place of an earlier one of the member.
    pub(crate) fn add(&mut self, group: &GroupId, member: MemberId) -> KafkaReply {
        self.decide(group, member.clone(), Err(MemberError::Rebalancing));

        let (request, reply) = oneshot::channel();
        self.requests.insert((group.clone(), member), request);
        KafkaReply::Later(reply)
    }

    /// Notes the reply to a member's request, if one waits.
    pub(crate) fn decide(&mut self, group: &GroupId, member: MemberId, reply: KafkaResult) {
        self.decided.extend(self.requests.remove(&(group.clone(), member)).map(|request| (request, reply)));
    }

    /// Sends the replies. The records of their step must be acknowledged.
    pub(crate) fn send(&mut self) {
        for (request, reply) in self.decided.drain(..) {
            // The client may have disconnected.
            let _ = request.send(reply);
        }
    }
}
