//! Handles `Fetch` and fetch sessions. A connection has at most one session, which ends when the connection closes.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::FetchRequest;
use tidegate_cluster::gateway::{ReadPosition, ReadSet, TopicRef};
use tidegate_cluster::{Error, FetchLimits};
use tidegate_model::security::Direction;
use tidegate_types::{Offset, TopicId};
use uuid::Uuid;

use super::fetch_response::ResponseWriter;
use super::fields::{duration, epoch, isolation, partition, size};
use crate::context::Context;
use crate::wire::Body;

/// From this version on, requests name topics by their ids.
const TOPIC_ID_VERSION: i16 = 13;
/// The session epoch of a full fetch request that uses no fetch session.
const WITHOUT_SESSION: i32 = -1;
const NEW_SESSION: i32 = 0;

/// Limits a fetch response to this many seconds' worth of the caller's byte quota. A response that exceeds the quota
/// delays the next fetch in proportion to its size, and that delay must stay below the 30 s after which clients give up
/// on a request.
const QUOTA_TIME_MAX: Duration = Duration::from_secs(10);

/// The number of fetch sessions that this process has created.
static SESSIONS: AtomicU32 = AtomicU32::new(0);

/// What a connection keeps between its fetches.
#[derive(Debug, Default)]
pub(crate) struct FetchState {
    /// The partitions being fetched. Kept even without a session, because the next request usually lists the same ones.
    partitions: ReadSet,
    session: Option<Session>,
}

#[derive(Debug, Clone, Copy)]
struct Session {
    id: i32,
    next_epoch: i32,
    has_topic_ids: bool,
}

pub(crate) async fn fetch(context: &Context, state: &mut FetchState, request: FetchRequest) -> Body {
    let writer = ResponseWriter::new(context.version);
    let session = match next_session(state.session, &request, context.version >= TOPIC_ID_VERSION) {
        Ok(session) => session,
        Err(error) => return writer.write(error.code(), 0, &state.partitions, &[]),
    };
    if let Err(error) = update(context, &mut state.partitions, &request) {
        context.connection.close(&error.to_string());
        return writer.write(0, 0, &state.partitions, &[]);
    }
    state.session = session.filter(|_| !state.partitions.is_empty());

    let quota_bytes = context.gateway.bytes_within(Direction::Out, QUOTA_TIME_MAX);
    let limits = FetchLimits {
        max_bytes: size(request.max_bytes).min(quota_bytes),
        min_bytes: size(request.min_bytes),
        max_wait: duration(request.max_wait_ms),
        max_offsets: None,
    };
    let responses = state.partitions.read(&context.gateway, limits, isolation(request.isolation_level)).await;
    writer.write(0, state.session.map_or(0, |session| session.id), &state.partitions, &responses)
}

/// Validates a request's fetch session id and epoch, and returns the connection's session for the next request.
fn next_session(known: Option<Session>, request: &FetchRequest, has_topic_ids: bool) -> Result<Option<Session>, Kafka> {
    match (request.session_epoch, known.filter(|known| known.id == request.session_id)) {
        (WITHOUT_SESSION, _) => Ok(None),
        (NEW_SESSION, _) => {
            let id = (SESSIONS.fetch_add(1, Ordering::Relaxed) % i32::MAX.cast_unsigned()).cast_signed() + 1;
            Ok(Some(Session { id, next_epoch: 1, has_topic_ids }))
        }
        (_, None) => Err(Kafka::FetchSessionIdNotFound),
        (epoch, Some(known)) if epoch != known.next_epoch => Err(Kafka::InvalidFetchSessionEpoch),
        (_, Some(known)) if has_topic_ids != known.has_topic_ids => Err(Kafka::FetchSessionTopicIdError),
        (epoch, Some(known)) => Ok(Some(Session { next_epoch: epoch.checked_add(1).unwrap_or(1), ..known })),
    }
}

fn update(context: &Context, partitions: &mut ReadSet, request: &FetchRequest) -> Result<(), Error> {
    let gateway = &context.gateway;
    let topic_ref = |name: &str, id: Uuid| match context.version {
        TOPIC_ID_VERSION.. => TopicRef::Id(TopicId::new(id)),
        _ => TopicRef::Name(name.into()),
    };
    let continues = request.session_epoch > NEW_SESSION;
    partitions.begin(gateway, continues)?;

    for topic in &request.topics {
        let key = partitions.add_topic(gateway, topic_ref(&topic.topic, topic.topic_id))?;
        for wanted in &topic.partitions {
            let position = ReadPosition {
                offset: Offset::from_i64(wanted.fetch_offset),
                epoch: epoch(wanted.current_leader_epoch),
                max_bytes: size(wanted.partition_max_bytes),
            };
            partitions.set(gateway, key, partition(wanted.partition), position)?;
        }
    }

    for topic in request.forgotten_topics_data.iter().filter(|_| continues) {
        partitions.remove(&topic_ref(&topic.topic, topic.topic_id), topic.partitions.iter().copied().map(partition));
    }
    Ok(())
}
