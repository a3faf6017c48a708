//! Validates transaction requests and passes them to the gateway. Each error points to the part of the request that
//! caused it.

use std::time::Duration;

use serde_json::json;
use tidegate_cluster::{
    AbortReason, CommittedTransaction, Gateway, GroupCursor, GroupProgress, NamedProducer, OffsetCommit,
    ProduceOptions, ProduceResponse, RetryBy, StepError, StepPart, TransactionOptions, TransactionStep,
};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::topic_config::Durability;
use tidegate_types::{ErrorCode, GroupId, MemberId, Offset, PartitionIndex, TopicName, TransactionId};

use super::problem::{Form, InputError, produce_problem, read_problem};
use super::response::places;
use super::submit::push_record;
use crate::error::ApiError;
use crate::records::read_error::UnknownFields;
use crate::records::read_json::read_record_list;
use crate::request::{GroupMemberPath, read_queue_name, read_transactional_id, require_partition, require_range};
use crate::schemas::commits::commits;
use crate::schemas::transactions::{
    BeginTransaction, ProducedPart, TransactionCommitted, TransactionGroup, TransactionPart, TransactionQueue,
    WriteStep,
};

/// The maximum number of entries in the `produce` list of one transaction request.
const PARTS_MAX: usize = 1_000;

/// One write request (step) of a transaction, with its records parsed.
pub(crate) struct ReadStep {
    step: TransactionStep,
    /// The error for the first rejected entry of the request's `produce` list.
    refusal: Option<ApiError>,
    /// The topic of each entry in the request's `produce` list.
    topics: Vec<String>,
    member: Option<MemberCursor>,
}

/// A consumer group member, and the positions that the transaction commits for it.
struct MemberCursor {
    path: GroupMemberPath,
    cursor: GroupCursor,
}

/// The outcome of a single-request transaction.
pub(crate) struct Executed {
    pub(crate) answer: TransactionCommitted,
    pub(crate) is_replay: bool,
    pub(crate) key_window_ms: Option<i64>,
}

impl ReadStep {
    /// Parses and validates a transaction's write request. With `is_repeatable`, its content is also recorded, so that
    /// a retry can be compared with earlier attempts.
    ///
    /// # Errors
    /// The consumer group is invalid, the `produce` list has too many entries, or the cluster does not support
    /// transactions.
    pub(crate) fn new(
        gateway: &Gateway,
        request: WriteStep,
        is_repeatable: bool,
        json_depth: usize,
        unknown: &mut UnknownFields,
    ) -> Result<Self, ApiError> {
        let mut step = gateway.transaction_step()?;
        let parts = request.produce.unwrap_or_default();
        require_range("/produce", parts.len(), 0, PARTS_MAX)?;
        let group = request.group.map(read_group).transpose().map_err(|error| error.within("/group"))?;
        if is_repeatable {
            add_content(&mut step, &parts, group.as_ref());
        }

        if let Some(TransactionQueue { name, ack }) = request.queue {
            step.add_content(json!([name, ack]).to_string().as_bytes());
            step.set_receipts(read_queue_name(&name)?, ack);
        }

        let member = match &group {
            Some(GroupProgress::Member { group, member, to, .. }) => {
                let path = GroupMemberPath { group: group.clone(), member: member.clone() };
                Some(MemberCursor { path, cursor: to.clone() })
            }
            _ => None,
        };
        if let Some(group) = group {
            step.set_group(group);
        }

        let refusal = parts.iter().enumerate().find_map(|(place, part)| {
            let before = unknown.count();
            let added = add_part(gateway, &mut step, part, json_depth, unknown);
            unknown.within(before, format_args!("/produce/{place}"));
            added.err().map(|error| error.within(&format!("/produce/{place}")))
        });
        Ok(Self { step, refusal, topics: parts.into_iter().map(|part| part.topic).collect(), member })
    }

    /// Writes and commits this request as a complete transaction.
    ///
    /// # Errors
    /// The request is invalid, or the transaction failed. If the error's `side_effects` is `none`, this request commits
    /// nothing.
    pub(crate) async fn execute(
        self,
        gateway: &Gateway,
        begin: BeginTransaction,
        key: Option<&str>,
    ) -> Result<Executed, ApiError> {
        let Self { step, refusal, topics, member } = self;
        let options = read_options(&begin)?;

        let done = match (refusal, key) {
            (Some(refusal), None) => return Err(refusal),
            // An earlier attempt may have committed before a topic changed and made the records invalid.
            (Some(refusal), Some(key)) => gateway.committed_before(&options, key, &step).await?.ok_or(refusal)?,
            (None, _) => match gateway.execute(options, key, step).await {
                Ok(done) => done,
                Err(error) => {
                    let problem = step_problem(gateway, error, member).await;
                    return Err(problem.with_retry_advice(key.map(|_| RetryBy::Key)));
                }
            },
        };

        let answer = TransactionCommitted { produced: produced_parts(topics, &done.produced), ..committed(&done) };
        Ok(Executed { answer, is_replay: done.is_replay, key_window_ms: done.key_window_ms })
    }

    /// Writes this request as one numbered step of an open multi-request transaction.
    ///
    /// # Errors
    /// Some of the records were rejected, or the transaction failed.
    pub(crate) async fn write(
        self,
        gateway: &Gateway,
        id: TransactionId,
        number: u32,
    ) -> Result<Vec<ProducedPart>, ApiError> {
        self.refusal.map_or(Ok(()), Err)?;
        match gateway.write_step(id, number, self.step).await {
            Ok(produced) => Ok(produced_parts(self.topics, &produced)),
            Err(error) => Err(step_problem(gateway, error, self.member).await),
        }
    }
}

/// Validates the options with which a transaction begins.
///
/// # Errors
/// 422 `validation-failed`.
pub(crate) fn read_options(begin: &BeginTransaction) -> Result<TransactionOptions, ApiError> {
    let missing = |pointer| ApiError::invalid(pointer, "required", "specify both transactional_id and epoch");
    let name = match (&begin.transactional_id, begin.epoch) {
        (None, None) => None,
        (Some(name), Some(epoch)) => Some(NamedProducer { id: read_transactional_id(name)?, epoch }),
        (Some(_), None) => return Err(missing("/epoch")),
        (None, Some(_)) => return Err(missing("/transactional_id")),
    };
    Ok(TransactionOptions { timeout: begin.timeout_ms.map(Duration::from_millis), name })
}

/// Builds the response to the commit of a multi-request transaction.
pub(crate) fn committed(done: &CommittedTransaction) -> TransactionCommitted {
    TransactionCommitted {
        transaction_id: done.id.to_string(),
        state: "committed",
        visible: done.is_visible,
        durability: if done.durability == Durability::Fsync { "fsync" } else { "replicated" },
        produced: Vec::new(),
    }
}

/// Whether an abort request must be audited, which is the case if the caller aborted the transaction as an
/// administrator. `reason` alone cannot show this: if an administrator has already aborted the transaction, a later
/// abort by the transaction's owner returns the same `reason`. The caller must therefore also have the `Alter`
/// permission on the cluster.
pub(crate) fn is_audited_abort(caller: &Gateway, reason: AbortReason) -> bool {
    reason == AbortReason::Administrator && caller.authorize(Operation::Alter, Resource::CLUSTER).is_ok()
}

fn read_group(given: TransactionGroup) -> Result<GroupProgress, ApiError> {
    if given.sub.is_some() {
        let detail = "the field sub is valid only on a WebSocket, where it must be the subscription id of a group \
                      member; use either sub, or id and member_id";
        return Err(ApiError::invalid("/sub", "not-a-member", detail));
    }
    let id = given.id.ok_or_else(|| ApiError::invalid("/id", "required", "the field 'id' is required"))?;
    let group = GroupId::new(&id).map_err(|error| ApiError::invalid("/id", "group-name", error.to_string()))?;

    match (given.member_id, given.from_cursor, given.cursor, given.offsets) {
        (None, None, None, Some(offsets)) => Ok(GroupProgress::Offsets { group, commits: commits(offsets)? }),
        (Some(member), Some(from), Some(to), None) => {
            let member = MemberId::new(&member)
                .map_err(|error| ApiError::invalid("/member_id", "member-name", error.to_string()))?;
            let path = GroupMemberPath { group, member };
            let from = path.read_cursor(&from).map_err(|error| error.within("/from_cursor"))?;
            let to = path.read_cursor(&to).map_err(|error| error.within("/cursor"))?;
            let is_cumulative = given.is_of_socket;
            Ok(GroupProgress::Member { group: path.group, member: path.member, from, to, is_cumulative })
        }
        _ => Err(ApiError::invalid("", "exactly-one-of", "give either offsets, or member_id, from_cursor and cursor")),
    }
}

/// Adds the request's content to the hash by which a retry is recognized, over HTTP or WebSocket. Coordinators store
/// the hash, so this format must never change.
fn add_content(step: &mut TransactionStep, parts: &[TransactionPart], group: Option<&GroupProgress>) {
    for TransactionPart { topic, partition, expected_offset, records } in parts {
        step.add_content(json!([topic, partition, expected_offset]).to_string().as_bytes());
        step.add_content(records.get().as_bytes());
    }

    match group {
        None => {}
        Some(GroupProgress::Member { group, member, from, to, .. }) => {
            step.add_content(json!([group, member]).to_string().as_bytes());
            step.add_content(&from.encode(group, member));
            step.add_content(&to.encode(group, member));
        }
        Some(GroupProgress::Offsets { group, commits }) => {
            for OffsetCommit { partition: at, next_offset, leader_epoch, metadata, expected } in commits {
                let fields = json!([group, at.topic, at.partition, next_offset, leader_epoch, metadata, expected]);
                step.add_content(fields.to_string().as_bytes());
            }
        }
    }
}

fn add_part(
    gateway: &Gateway,
    step: &mut TransactionStep,
    part: &TransactionPart,
    json_depth: usize,
    unknown: &mut UnknownFields,
) -> Result<(), ApiError> {
    // Errors quote the name, so its length is checked first.
    let name =
        TopicName::new(&part.topic).map_err(|error| ApiError::invalid("/topic", "topic-name", error.to_string()))?;
    if name.is_internal() {
        return Err(ApiError::invalid("/topic", "reserved-name", "this name is reserved for an internal topic"));
    }

    let topic = gateway.topic(name.as_str())?;
    let partition = part.partition.map(PartitionIndex::new);
    partition.map_or(Ok(()), |partition| require_partition(&topic, partition))?;
    require_range("/expected_offset", part.expected_offset.unwrap_or(0), 0, Offset::MAX.get())?;

    let text = part.records.get();
    let expected_offset = part.expected_offset.and_then(Offset::new);
    let options = ProduceOptions { partition, expected_offset, request_bytes: text.len(), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&topic, options)?;

    let read = read_record_list(text, json_depth, unknown, |record| push_record(&mut produce, record));
    read.and_then(|()| Ok(step.add_part(produce)?)).map_err(|error| match error {
        InputError::Read(error) => read_problem(error, text, Form::Record, json_depth),
        InputError::Produce(error) => produce_problem(error, Form::Envelope),
    })
}

fn produced_parts(topics: Vec<String>, produced: &[ProduceResponse]) -> Vec<ProducedPart> {
    let parts = topics.into_iter().zip(produced);
    parts.map(|(topic, part)| ProducedPart { topic, results: places(part).collect() }).collect()
}

async fn step_problem(gateway: &Gateway, failed: StepError, member: Option<MemberCursor>) -> ApiError {
    let mut problem = ApiError::from(failed.error);
    if let Some(MemberCursor { path, cursor }) = member.filter(|_| problem.code() == ErrorCode::OffsetChanged) {
        // The client cannot continue without the committed cursor, so a failure to get it is reported instead.
        problem = match gateway.committed_cursor(&path.group, &path.member, &cursor).await {
            Ok(cursor) => problem.with("cursor", path.write_cursor(&cursor)),
            Err(error) => error.into(),
        };
    }

    let pointer = failed.part.map(|part| match part {
        StepPart::Produce(place) => format!("/produce/{place}"),
        StepPart::Group => "/group".to_owned(),
        StepPart::Queue => "/queue".to_owned(),
    });
    problem.with_some("pointer", pointer)
}
