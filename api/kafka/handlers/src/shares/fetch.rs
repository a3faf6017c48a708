//! Handles `ShareFetch` and `ShareAcknowledge`. Any node serves any partition, so a session survives a leader change.
//!
//! | Kafka | queue |
//! |---|---|
//! | accept, gap | ack |
//! | release, and the end of a session | nack |
//! | reject | reject |
//! | renew | extend |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::{GroupId, ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_protocol::protocol::StrBytes;
use tidegate_cluster::{Error, Job, ReceiveRequest, Received, RecordAck};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::code;
use tidegate_kafka::share_session::{PartitionKey, ShareSession};
use tidegate_kafka::wire::{Body, WireError};
use tidegate_model::queues::{AckType, Outcome, Receipt};
use tidegate_types::{PartitionIndex, TopicId};
use tokio::time::Instant;

use super::responses::{PartitionResponses, Refused};

const OPEN: i32 = 0;
const CLOSE: i32 = -1;
const RECORDS_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
const WAIT_MAX: Duration = Duration::from_secs(55);
/// How long to postpone the redelivery of a dead letter that a share consumer cannot receive. This happens when the
/// queue hands the record to a consumer that does not fetch the record's original partition.
const FOREIGN_DELAY_MS: u32 = 1_000;

/// Acknowledgements for a range of offsets: either one type for the whole range, or one type per offset.
struct Batch<'r> {
    at: PartitionKey,
    first: i64,
    last: i64,
    types: &'r [i8],
}

/// Collects the acknowledgement batches from the topics of a `ShareFetch` or `ShareAcknowledge` request. This is a
/// macro because the two requests use different Rust types for the same fields.
macro_rules! read_topics {
    ($request:expr, $answers:expr) => {{
        let mut batches = Vec::new();
        for topic in &$request.topics {
            for partition in &topic.partitions {
                let at = PartitionKey { topic_id: topic.topic_id, index: partition.partition_index };
                $answers.of(at);
                batches.extend(partition.acknowledgement_batches.iter().map(|batch| Batch {
                    at,
                    first: batch.first_offset,
                    last: batch.last_offset,
                    types: &batch.acknowledge_types,
                }));
            }
        }
        batches
    }};
}

/// A request's acknowledgements, each with the record that it applies to.
#[derive(Default)]
struct RecordAcks {
    all: Vec<RecordAck<Receipt>>,
    targets: Vec<AckTarget>,
}

/// The record that an acknowledgement applies to.
struct AckTarget {
    at: PartitionKey,
    offset: i64,
    receipt: Receipt,
}

pub(crate) async fn fetch(context: &Context, request: ShareFetchRequest) -> Result<Body, WireError> {
    let mut responses = PartitionResponses::default();
    let batches = read_topics!(request, responses);
    let mut slot = context.connection.share_session.lock().await;
    let epoch = request.share_session_epoch;
    if epoch == OPEN && !batches.is_empty() {
        return Refused::new(Kafka::InvalidRequest, &"a session's first request cannot acknowledge records").of_fetch();
    }
    let session = match enter(context, &mut slot, request.group_id.as_ref(), request.member_id.as_ref(), epoch) {
        Ok(session) => session,
        Err(refused) => return refused.of_fetch(),
    };

    session.partitions.extend(responses.partitions());
    for topic in &request.forgotten_topics_data {
        for index in &topic.partitions {
            session.partitions.remove(&PartitionKey { topic_id: topic.topic_id, index: *index });
        }
    }
    let acks = read_acks(context, session, &batches, &mut responses);
    let mut lease_ms = session.queue.settings.lease_ms;

    match receive_request(context, session, &request, &mut responses).filter(|_| epoch != CLOSE) {
        None => settle(context, &mut slot, acks, epoch, &mut responses).await,
        Some(wanted) => {
            let received = context.gateway.receive_held(&session.queue, &wanted, acks.all).await;
            note_outcomes(session, &acks.targets, received.as_ref().map(|it| it.outcomes.as_slice()), &mut responses);
            match received {
                Ok(received) => {
                    lease_ms = received.lease_ms;
                    deliver(context, session, received, &mut responses).await;
                }
                Err(error) => {
                    session.partitions.iter().for_each(|at| responses.of(*at).fail(fetch_code(&error), &error))
                }
            }
        }
    }
    responses.of_fetch(lease_ms)
}

pub(crate) async fn acknowledge(context: &Context, request: ShareAcknowledgeRequest) -> Result<Body, WireError> {
    let mut responses = PartitionResponses::default();
    let batches = read_topics!(request, responses);
    let mut slot = context.connection.share_session.lock().await;
    let epoch = request.share_session_epoch;
    let entered = match epoch {
        OPEN => Err(Refused::new(Kafka::InvalidShareSessionEpoch, &"a share session must start with a fetch")),
        _ => enter(context, &mut slot, request.group_id.as_ref(), request.member_id.as_ref(), epoch),
    };
    let session = match entered {
        Ok(session) => session,
        Err(refused) => return refused.of_acknowledge(context.version),
    };

    let lease_ms = session.queue.settings.lease_ms;
    let acks = read_acks(context, session, &batches, &mut responses);
    settle(context, &mut slot, acks, epoch, &mut responses).await;
    responses.of_acknowledge(lease_ms, context.version)
}

/// Opens the request's share session, or validates the epoch of the existing session. A member that reopens its session
/// keeps its acquired records.
fn enter<'s>(
    context: &Context,
    slot: &'s mut Option<ShareSession>,
    group: Option<&GroupId>,
    member: Option<&StrBytes>,
    epoch: i32,
) -> Result<&'s mut ShareSession, Refused> {
    let group = group.and_then(|name| tidegate_types::GroupId::new(name).ok());
    let Some((group, member)) = group.zip(member.filter(|id| (1..=255).contains(&id.len()))) else {
        return Err(Refused::new(Kafka::InvalidRequest, &"the request needs a group id and a member id"));
    };
    let queue = context.gateway.queue_to_work(&group).map_err(|error| Refused::of(&error))?;

    slot.take_if(|session| session.queue.id != queue.id || session.member != *member);
    let session = match slot {
        Some(session) => session,
        None if epoch == OPEN => slot.insert(ShareSession::new(queue.clone(), member)),
        None => return Err(Refused::new(Kafka::ShareSessionNotFound, &"the connection has no such share session")),
    };
    if epoch == OPEN {
        session.partitions.clear();
    } else if epoch != CLOSE && epoch != session.epoch {
        return Err(Refused::new(
            Kafka::InvalidShareSessionEpoch,
            &format!("expected share session epoch {}", session.epoch),
        ));
    }

    session.epoch = epoch.checked_add(1).unwrap_or(1);
    session.queue = queue;
    Ok(session)
}

/// Converts a share consumer's acknowledgement batches into acknowledgements of queue records. If a batch is invalid,
/// all batches of its partition are ignored. Acknowledging an offset that the consumer has not acquired sets an error
/// for the partition, but the other offsets are still acknowledged.
fn read_acks(
    context: &Context,
    session: &mut ShareSession,
    batches: &[Batch<'_>],
    answers: &mut PartitionResponses,
) -> RecordAcks {
    let count = |batch: &Batch<'_>| usize::try_from(batch.last.checked_sub(batch.first)?).ok()?.checked_add(1);
    let is_valid = |batch: &Batch<'_>| {
        let fits = count(batch).is_some_and(|count| batch.types.len() == 1 || batch.types.len() == count);
        fits && (0..i64::MAX).contains(&batch.last) && batch.types.iter().all(|kind| (0..=4).contains(kind))
    };
    let invalid = BTreeSet::from_iter(batches.iter().filter(|batch| !is_valid(batch)).map(|batch| batch.at));
    invalid
        .iter()
        .for_each(|at| answers.of(*at).refuse(Kafka::InvalidRequest.code(), &"an acknowledgement is invalid"));

    let mut acks = RecordAcks::default();
    let renewed_until = Instant::now() + Duration::from_millis(session.queue.settings.lease_ms.into());
    let image = context.gateway.metadata().image;
    for batch in batches.iter().filter(|batch| !invalid.contains(&batch.at)) {
        let held = session.take(batch.at, batch.first..batch.last + 1);
        if image.topic_by_id(TopicId::new(batch.at.topic_id)).is_none() {
            answers.of(batch.at).refuse(Kafka::UnknownTopicId.code(), &"there is no such topic");
        }

        let gaps =
            if batch.types == [0] { count(batch) } else { Some(batch.types.iter().filter(|it| **it == 0).count()) };
        if Some(held.len() + gaps.unwrap_or(0)) < count(batch) {
            answers.of(batch.at).refuse(Kafka::InvalidRecordState.code(), &"cannot acknowledge a record not held");
        }

        for (offset, receipt) in held {
            let place = usize::try_from(offset - batch.first).unwrap_or(0).min(batch.types.len() - 1);
            let ack_type = match batch.types[place] {
                2 => AckType::Nack { delay_ms: None },
                3 => AckType::Reject,
                4 => AckType::Extend { lease_ms: None },
                _ => AckType::Ack,
            };
            if matches!(ack_type, AckType::Extend { .. }) {
                session.hold(batch.at, offset, receipt, renewed_until);
            }
            acks.all.push(RecordAck { receipt, ack_type, error: None });
            acks.targets.push(AckTarget { at: batch.at, offset, receipt });
        }
    }
    acks
}

/// Applies a share consumer's acknowledgements without fetching. If the request closes the share session, the records
/// that are still acquired count as failed deliveries.
async fn settle(
    context: &Context,
    slot: &mut Option<ShareSession>,
    acks: RecordAcks,
    epoch: i32,
    answers: &mut PartitionResponses,
) {
    let Some(session) = slot else { return };
    let RecordAcks { mut all, targets } = acks;
    if epoch == CLOSE {
        let error = || Some("its consumer was closed".to_owned());
        let failed = |receipt| RecordAck { receipt, ack_type: AckType::Nack { delay_ms: None }, error: error() };
        all.extend(session.take_all().into_iter().map(failed));
    }

    let outcomes = context.gateway.settle_held(&session.queue, all).await;
    note_outcomes(session, &targets, outcomes.as_deref(), answers);
    slot.take_if(|_| epoch == CLOSE);
}

/// Adds the results of the acknowledgements to the response. If the request failed as a whole, the records are put back
/// into the share session, so that the client can acknowledge them again.
fn note_outcomes(
    session: &mut ShareSession,
    targets: &[AckTarget],
    outcomes: Result<&[Outcome], &Error>,
    answers: &mut PartitionResponses,
) {
    match outcomes {
        Ok(outcomes) => {
            // An already finished record is not an error, because this node may have retried after a failover.
            let failed = targets
                .iter()
                .map(|place| &place.at)
                .zip(outcomes)
                .filter(|(_, outcome)| **outcome != Outcome::Finished);
            for (at, error) in failed.filter_map(|(at, outcome)| Some((at, outcome.error()?))) {
                answers.of(*at).refuse(Kafka::InvalidRecordState.code(), &error);
            }
        }
        Err(error) => {
            let until = Instant::now() + Duration::from_millis(session.queue.settings.lease_ms.into());
            for &AckTarget { at, offset, receipt } in targets {
                session.hold(at, offset, receipt, until);
                answers.of(at).refuse(code(error), error);
            }
        }
    }
}

/// Converts a `ShareFetch` into a receive request for the group's queue. `None` if the client asks for no records, or
/// the session has no memory to track more.
fn receive_request(
    context: &Context,
    session: &mut ShareSession,
    request: &ShareFetchRequest,
    answers: &mut PartitionResponses,
) -> Option<ReceiveRequest> {
    let image = context.gateway.metadata().image;
    let mut partitions = BTreeSet::new();
    for at in &session.partitions {
        let index = PartitionIndex::new(at.index.cast_unsigned());
        match image.topic_by_id(TopicId::new(at.topic_id)) {
            None => answers.of(*at).fail(Kafka::UnknownTopicId.code(), &"there is no such topic"),
            Some(topic) if topic.partition(index).is_none() => {
                answers.of(*at).fail(Kafka::UnknownTopicOrPartition.code(), &"there is no such partition");
            }
            Some(topic) => _ = partitions.insert((topic.id, index)),
        }
    }
    if let Err(error) = session.count_memory(&context.gateway) {
        context.connection.close(&error.to_string());
        return None;
    }

    let positive = |number: i32| usize::try_from(number).ok().filter(|number| *number > 0);
    Some(ReceiveRequest {
        max_records: positive(request.max_records)?.min(RECORDS_MAX),
        max_bytes: positive(request.max_bytes)?.min(BYTES_MAX),
        max_wait: Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0)).min(WAIT_MAX),
        partitions: Some(Some(partitions).filter(|partitions| !partitions.is_empty())?),
        ..ReceiveRequest::new(format!("{} {}", &*context.client_id, &*session.member))
    })
}

/// Adds the received records to the response, by partition. A redelivered dead letter appears with its original
/// partition and offset.
async fn deliver(
    context: &Context,
    session: &mut ShareSession,
    received: Received,
    responses: &mut PartitionResponses,
) {
    let image = context.gateway.metadata().image;
    let until = Instant::now() + Duration::from_millis(received.lease_ms.into());
    let mut by_partition = BTreeMap::<_, BTreeMap<i64, &Job>>::new();
    let mut foreign = Vec::new();
    for job in &received.jobs {
        let topic = image.topic(job.record.partition.topic.as_str());
        let index = job.record.partition.partition.get().cast_signed();
        let at = topic.map(|topic| PartitionKey { topic_id: topic.public_id().get(), index });
        let offset = job.record.record.get().offset.to_i64();

        let own = at.filter(|at| session.partitions.contains(at)).map(|at| (at, by_partition.entry(at).or_default()));
        match own.filter(|(_, jobs)| !jobs.contains_key(&offset)) {
            Some((at, jobs)) => {
                jobs.insert(offset, job);
                session.hold(at, offset, job.delivery.receipt, until);
            }
            None => {
                let is_read = at.is_some() && received.queue.settings.topics.contains(&job.record.partition.topic);
                let (ack_type, error) = if is_read {
                    (AckType::Postpone { delay_ms: FOREIGN_DELAY_MS }, None)
                } else {
                    (
                        AckType::Nack { delay_ms: None },
                        Some("not deliverable to a share consumer: the queue no longer reads its topic".to_owned()),
                    )
                };
                foreign.push(RecordAck { receipt: job.delivery.receipt, ack_type, error });
            }
        }
    }
    by_partition.into_iter().for_each(|(at, jobs)| responses.of(at).add_records(jobs.into_values()));

    // If this fails, the records' leases simply expire.
    let _ = context.gateway.settle_held(&session.queue, foreign).await;
}

/// Maps an error to a partition error code for `ShareFetch`. The Java client's `ShareFetchCollector` throws on
/// unexpected codes, so every code that is not listed here becomes `NotLeaderOrFollower`, which makes the client
/// refresh its metadata and fetch again.
fn fetch_code(error: &Error) -> i16 {
    let known = [
        Kafka::TopicAuthorizationFailed,
        Kafka::UnknownTopicOrPartition,
        Kafka::KafkaStorageError,
        Kafka::CorruptMessage,
    ];
    known
        .map(|known| known.code())
        .into_iter()
        .find(|known| *known == code(error))
        .unwrap_or(Kafka::NotLeaderOrFollower.code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_error_lets_the_consumer_fetch_again() {
        for error in [Error::Overloaded { what: "memory" }, Error::NoController, Error::LeaderUnavailable] {
            assert_eq!(fetch_code(&error), Kafka::NotLeaderOrFollower.code(), "{error}");
        }
    }
}
