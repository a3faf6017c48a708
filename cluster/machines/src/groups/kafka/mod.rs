//! Group membership for Kafka clients.
//!
//! A group with only classic members rebalances at a [barrier](super::barrier). In any other group the coordinator
//! [assigns](super::membership) the partitions, to HTTP, KIP-848 and classic members alike.
//!
//! | file | subject |
//! |---|---|
//! | [`classic`] | groups with only classic members |
//! | [`consumer`] | members that use the consumer protocol (KIP-848) |
//! | [`mixed`] | classic members in a group that also has other members |
//! | [`conversion`] | switching between client-side assignment and assignment by the coordinator |
//! | [`checks`] | the member that a request names, and whether it may commit |
//! | [`describe`] | descriptions of groups |

mod checks;
mod classic;
mod consumer;
mod conversion;
mod describe;
mod mixed;

use tidegate_model::error::{Error, MemberError};
use tidegate_model::security::Credential;
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, MemberId};

use super::all_groups::{CallBatch, GroupCoordinator};
use super::kafka_calls::{KafkaCall, KafkaMember, KafkaReply};

impl KafkaCall {
    /// The member that sent this request, if it is a join or a heartbeat.
    pub(super) fn member(&self) -> Option<MemberId> {
        match self {
            Self::Join { join, new_id } if join.member_id.is_empty() => Some(new_id.clone()),
            Self::Join { join, .. } => MemberId::new(&join.member_id).ok(),
            Self::Heartbeat(named) => MemberId::new(&named.member_id).ok(),
            Self::Consumer(beat) => MemberId::new(&beat.member.member_id).ok(),
            Self::Sync(_) | Self::Leave(_) | Self::Describe => None,
        }
    }
}

impl GroupCoordinator {
    /// Handles a Kafka client's group request, such as `JoinGroup` or `Heartbeat`.
    pub(super) fn decide_kafka(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        call: KafkaCall,
        caller: Option<Principal>,
    ) -> Result<KafkaReply, Error> {
        let is_mixed = self.groups.get(id).is_some_and(|group| !group.subscriptions.is_empty());
        match call {
            KafkaCall::Join { join, new_id } => {
                let member = if join.member_id.is_empty() { Ok(new_id) } else { MemberId::new(&join.member_id) };
                let member = member.map_err(|_| MemberError::Unnamed)?;
                if is_mixed {
                    return self.join_mixed(batch, id, member, &join, caller);
                }
                self.join_barrier(batch, id, member, join, caller)
            }
            KafkaCall::Sync(sync) if is_mixed => Ok(self.sync_mixed(batch.now, id, sync)?),
            KafkaCall::Sync(sync) => self.sync_barrier(batch, id, sync, caller),
            KafkaCall::Heartbeat(named) if is_mixed => Ok(self.heartbeat_mixed(batch.now, id, &named)?),
            KafkaCall::Heartbeat(named) => Ok(self.heartbeat_barrier(batch.now, id, &named)?),
            KafkaCall::Leave(all) => {
                Ok(KafkaReply::Left(all.iter().map(|named| self.leave_named(batch, id, named)).collect()))
            }
            KafkaCall::Consumer(beat) => self.consumer_heartbeat(batch, id, beat, caller).map(KafkaReply::Consumer),
            KafkaCall::Describe => Ok(KafkaReply::Described(self.describe_for_kafka(id))),
        }
    }

    fn has_member(&self, id: &GroupId, member: &MemberId) -> bool {
        self.groups.get(id).is_some_and(|group| {
            group.subscriptions.contains_key(member)
                || group.barrier.as_ref().is_some_and(|it| it.members.contains_key(member))
        })
    }

    pub(super) fn note_credential(&mut self, id: &GroupId, member: MemberId, credential: Option<Credential>) {
        if let Some(credential) = credential.filter(|_| self.has_member(id, &member)) {
            self.credentials.insert((id.clone(), member), credential);
        }
    }

    /// Removes every member whose credential has been revoked, whatever its protocol, and drops the credentials of
    /// members that have left.
    pub(super) fn remove_revoked(&mut self, batch: &mut CallBatch) {
        for ((group, member), credential) in std::mem::take(&mut self.credentials) {
            if !batch.is_revoked(Some(&credential)) {
                self.note_credential(&group, member, Some(credential));
                continue;
            }
            if self.leave(batch, &group, &member) {
                tracing::info!(%group, %member, "a member was removed because its credential was revoked");
            }
        }
    }

    /// Removes a member from a group, whichever protocol the member uses. If the request has an instance id but no
    /// member id, as in an administrator's request, the static member with that instance id is removed.
    fn leave_named(&mut self, batch: &mut CallBatch, id: &GroupId, named: &KafkaMember) -> Result<(), MemberError> {
        let group = self.groups.get(id).ok_or_else(|| named.unknown())?;
        let member = match named.instance_id.as_ref().filter(|_| named.member_id.is_empty()) {
            Some(instance) => group.holder(instance).cloned().ok_or(MemberError::Unnamed)?,
            None => named.id(|instance| group.holder(instance))?,
        };
        if self.leave(batch, id, &member) { Ok(()) } else { Err(MemberError::Unknown(member)) }
    }
}
