//! The calls that a group coordinator accepts, and its replies. Local and remote callers use the same types.

use std::collections::HashSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_model::error::{Error, MemberError};
use tidegate_model::log_state::{LogStates, PartitionRef};
use tidegate_model::marker::Marker;
use tidegate_model::security::Credential;
use tidegate_model::security::principal::Principal;
use tidegate_model::verification::VerificationGuard;
use tidegate_types::{GroupId, MemberId, Offset, PartitionIndex, ProducerEpoch, TopicId, TopicName, TopicPartition};

use super::admin::{GroupDescription, GroupSummary, OffsetCommit};
use super::all_groups::{CallBatch, GroupCoordinator};
use super::cursor::CursorPosition;
use super::kafka_calls::{KafkaCall, KafkaGroup, KafkaReply};
use super::kafka_offsets::{FetchedOffset, OffsetsCall};
use super::member_state::{MemberState, MemberTimeout, Position};
use super::membership::MemberEpoch;
use super::offsets_by_topic::OffsetsByTopic;
use super::owners::Addition;
use super::state::GroupSubscription;
use super::transactions::TransactionalOffsets;

/// A request to the group coordinator of one partition of `__consumer_offsets`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupCall {
    /// Asks for the topics in which the group already has a position: those in which it has offsets and, if the group
    /// is empty, those created since its last member left. Sent before a member joins.
    Prepare {
        group: GroupId,
        member: MemberId,
    },
    Join {
        group: GroupId,
        member: MemberId,
        presented: Option<MemberEpoch>,
        subscription: GroupSubscription,
        starts: Vec<(Position, TopicName)>,
        takes_over: bool,
        credential: Option<Box<Credential>>,
        /// The calling user; `None` if the cluster has no accounts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        caller: Option<Principal>,
    },
    /// An HTTP member's heartbeat or poll. `wait` is how long the request may wait.
    Call {
        group: GroupId,
        member: MemberId,
        progress: Progress,
        wait: Duration,
    },
    /// A long poll that waits up to `wait` for the member's assignment to change. `call` is the number that the
    /// coordinator gave to the member's latest heartbeat or poll. Any change since that request ends the wait.
    News {
        group: GroupId,
        member: MemberId,
        call: u64,
        wait: Duration,
    },
    EndCall {
        group: GroupId,
        member: MemberId,
        call: u64,
        #[serde(rename = "silence")]
        timeout: MemberTimeout,
    },
    Leave {
        group: GroupId,
        member: MemberId,
        progress: Option<Progress>,
        keeps_partitions: bool,
    },
    Commit {
        group: GroupId,
        member: Option<(MemberId, MemberEpoch)>,
        commits: Vec<(TopicId, OffsetCommit)>,
        /// The calling user; `None` if the cluster has no accounts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        caller: Option<Principal>,
    },
    /// Writes offsets that stay pending until their transaction commits. `number` identifies the request within the
    /// transaction.
    WriteOffsets {
        group: GroupId,
        producer: ProducerEpoch,
        number: u32,
        offsets: TransactionalOffsets,
    },
    /// Commits or drops the pending offsets of a transaction, in all groups.
    EndTransaction {
        marker: Marker,
    },
    /// Revokes a producer's verification guards (KIP-890), so that its late transactional writes are rejected.
    RevokeGuards {
        producer: ProducerEpoch,
    },
    Describe {
        group: GroupId,
    },
    Delete {
        group: GroupId,
    },
    DeleteOffsets {
        group: GroupId,
        topic: TopicName,
    },
    List,
    /// Lists the committed offsets of all groups.
    OffsetsByTopic,
    #[serde(skip)]
    Kafka {
        group: GroupId,
        call: Box<KafkaCall>,
        credential: Option<Credential>,
        caller: Option<Principal>,
    },
    #[serde(skip)]
    ListForKafka,
    #[serde(skip)]
    KafkaOffsets {
        group: GroupId,
        call: OffsetsCall,
    },
}

/// What a member reports with a request: the version of its assignment, and the positions to commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Progress {
    pub presented: MemberEpoch,
    pub acknowledged: Vec<Position>,
    /// The offset ranges and leader epochs of the member's partitions, used to detect log truncation. They are sent
    /// with the request because the coordinator does not contact partition leaders.
    pub logs: LogStates,
}

/// The reply to a [`GroupCall`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupReply {
    /// The topics in which the group already has a position to continue from.
    Prepared(HashSet<TopicId>),
    Member(Box<MemberState>),
    /// Whether the member existed.
    Left(bool),
    /// Whether the commit or abort marker ended an open transaction. If false, nothing was written to the log. The
    /// reply may then come from a coordinator that has been replaced, because only an acknowledged write would rule
    /// that out.
    TransactionEnded(bool),
    /// The producer's verification guards were revoked. Contains the first offset of its open transaction, if any.
    GuardsRevoked(Option<Offset>),
    Described(Option<GroupDescription>),
    Listed(Vec<GroupSummary>),
    OffsetsByTopic(OffsetsByTopic),
    Done,
    #[serde(skip)]
    Kafka(KafkaReply),
    #[serde(skip)]
    ListedForKafka(Vec<KafkaGroup>),
    #[serde(skip)]
    Guard(VerificationGuard),
    #[serde(skip)]
    Fetched(Vec<(TopicPartition, FetchedOffset)>),
    /// The partitions whose offsets were not deleted, because a member reads their topic.
    #[serde(skip)]
    InUse(Vec<PartitionRef>),
}

impl GroupCoordinator {
    /// Dispatches a request to its handler, and returns the reply immediately. Any waiting for a long poll is left to
    /// the caller.
    pub(super) fn decide(&mut self, batch: &mut CallBatch, call: GroupCall) -> Result<GroupReply, Error> {
        Ok(match call {
            GroupCall::Prepare { group, .. } => GroupReply::Prepared(self.known_topics(&group)),
            GroupCall::Join { group, member, presented, subscription, starts, takes_over, caller, credential } => {
                let offsets = starts.iter().map(|(start, topic)| (topic, start.partition, "")).collect();
                let addition = Addition { caller, member: Some((&member, &subscription)), offsets };
                self.with_room(batch, &group, &addition, |groups, batch| {
                    if takes_over && presented.is_none() {
                        groups.take_over(batch, (&group, &member), &subscription)?;
                    }
                    let state = groups.join(batch, (&group, &member), presented, &subscription, &starts)?;
                    groups.note_credential(&group, member.clone(), credential.map(|it| *it));
                    Ok(GroupReply::Member(state.into()))
                })?
            }
            GroupCall::Call { group, member, progress, wait } => {
                GroupReply::Member(self.progress(batch, (&group, &member), &progress, wait)?.into())
            }
            GroupCall::News { .. } => GroupReply::Done,
            GroupCall::EndCall { group, member, call, timeout } => {
                self.end_call(batch, &group, &member, call, timeout)?;
                GroupReply::Done
            }
            GroupCall::Leave { group, member, progress, keeps_partitions } => {
                // A fenced member has nothing to commit, and another client may be using its member id.
                let is_fenced = progress
                    .is_some_and(|last| self.progress(batch, (&group, &member), &last, Duration::ZERO).is_err());
                let may_leave = !is_fenced || self.is_away(&group, &member);
                let leave = if keeps_partitions { Self::mark_away } else { Self::leave };
                GroupReply::Left(may_leave && leave(self, batch, &group, &member))
            }
            GroupCall::Commit { group, member, mut commits, caller } => {
                commits.extend(self.left_out(&group, &commits));
                let offsets = commits
                    .iter()
                    .map(|(_, it)| (&it.partition.topic, it.partition.partition, it.metadata.as_str()))
                    .collect();
                self.with_room(batch, &group, &Addition { caller, member: None, offsets }, |groups, batch| {
                    groups.commit_offsets(batch, (&group, member.as_ref()), &commits)?;
                    Ok(GroupReply::Done)
                })?
            }
            GroupCall::WriteOffsets { group, producer, number, offsets } => {
                self.write_offsets(batch, &group, producer, number, &offsets).map(|()| GroupReply::Done)?
            }
            GroupCall::EndTransaction { marker } => GroupReply::TransactionEnded(self.end_transaction(batch, marker)),
            GroupCall::RevokeGuards { producer } => GroupReply::GuardsRevoked(self.producers.revoke_guards(producer)?),
            GroupCall::KafkaOffsets { group, call } => self.decide_offsets(batch, &group, call)?,
            GroupCall::Describe { group } => GroupReply::Described(self.describe(&group)),
            GroupCall::Delete { group } => self.delete_group(batch, &group).map(|()| GroupReply::Done)?,
            GroupCall::DeleteOffsets { group, topic } => {
                self.delete_offsets(batch, &group, &topic).map(|()| GroupReply::Done)?
            }
            GroupCall::Kafka { group, call, caller, credential } => {
                let member = call.member();
                let reply = self.decide_kafka(batch, &group, *call, caller)?;
                if let Some(member) = member {
                    self.note_credential(&group, member, credential);
                }
                GroupReply::Kafka(reply)
            }
            GroupCall::ListForKafka => GroupReply::ListedForKafka(self.list_for_kafka()),
            GroupCall::List => GroupReply::Listed(self.list()),
            GroupCall::OffsetsByTopic => GroupReply::OffsetsByTopic(self.offsets()),
        })
    }

    fn decide_offsets(
        &mut self,
        batch: &mut CallBatch,
        group: &GroupId,
        call: OffsetsCall,
    ) -> Result<GroupReply, Error> {
        match call {
            OffsetsCall::Guard(client) => Ok(GroupReply::Guard(self.producers.guard(&client))),
            OffsetsCall::Commit(commit) => self.commit_for_kafka(batch, group, commit).map(|()| GroupReply::Done),
            OffsetsCall::Fetch { member, partitions } => {
                self.fetch_for_kafka(group, &member, partitions).map(GroupReply::Fetched)
            }
            OffsetsCall::Delete(partitions) => self.delete_for_kafka(batch, group, partitions).map(GroupReply::InUse),
        }
    }

    fn progress(
        &mut self,
        batch: &mut CallBatch,
        ids: (&GroupId, &MemberId),
        progress: &Progress,
        wait: Duration,
    ) -> Result<MemberState, MemberError> {
        let resume_at = |topic: &TopicName, partition: PartitionIndex, at: CursorPosition| {
            progress.logs.resume_at(topic, partition, at.next_offset, at.leader_epoch)
        };
        self.call(batch, ids, progress.presented, (&progress.acknowledged, &resume_at), wait)
    }
}
