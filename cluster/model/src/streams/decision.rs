//! Decides what a request does to its stream. These are all of the protocol's rules that depend on a stream's state.

use tidegate_types::Offset;
use tidegate_types::time::TimeBounds;

use super::request::{Action, StreamReply, StreamRequest};
use super::state::{Lifetime, ProducerPosition, StreamState};
use crate::error::StreamError;

/// What the leader knows when it decides a request.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'s> {
    /// The stream's state; `None` if it does not exist.
    pub stream: Option<&'s StreamState>,
    /// The state after the producer's last write under this name, which may have been to an earlier stream.
    pub of_producer: Option<&'s StreamState>,
    /// The offset that the request's first record would get.
    pub log_end: Offset,
    pub now: TimeBounds,
    /// The topic's `key.idle.ms`.
    pub idle_ms: Option<i64>,
    /// Whether the partition may just have been unavailable, so that readers' renewals are still on their way.
    pub is_recovering: bool,
}

/// What the leader does with a request that is not rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Write the request's records, with this state.
    Write(StreamState),
    /// Write a tombstone.
    Delete,
    /// The stream is overdue. Write a tombstone, and then decide the request again.
    Expire,
    /// Write nothing.
    Unchanged(StreamReply),
}

impl StreamReply {
    pub const DELETED: Self = Self { is_written: true, end: None, is_closed: false, producer: None };

    /// The result of the write that has led to `state`.
    pub fn written(state: &StreamState) -> Self {
        Self { is_written: true, end: Some(state.end), is_closed: state.is_closed, producer: state.producer }
    }
}

fn unchanged(stream: &StreamState, producer: Option<ProducerPosition>) -> Decision {
    Decision::Unchanged(StreamReply { is_written: false, producer, ..StreamReply::written(stream) })
}

/// Decides a request that is not a retry by the node itself.
///
/// # Errors
/// [`StreamError`].
pub fn decide(request: &StreamRequest, situation: Situation<'_>) -> Result<Decision, StreamError> {
    let Situation { now, idle_ms, .. } = situation;
    let Some(stream) = situation.stream else { return create(request, situation) };

    // A request that has waited for a failover counts from its arrival.
    let arrival = TimeBounds { earliest: now.earliest.min(request.timestamp), ..now };
    let awaits_renewal = situation.is_recovering && stream.ttl_ms(idle_ms).is_some();
    if stream.is_overdue(arrival, idle_ms) && !awaits_renewal {
        return Ok(Decision::Expire);
    }

    match &request.action {
        Action::Create { content_type, lifetime, closes } => {
            let is_equal = stream.content_type.matches(content_type)
                && (stream.lifetime, stream.is_closed) == (*lifetime, *closes);
            if is_equal { Ok(unchanged(stream, None)) } else { Err(StreamError::Differs) }
        }
        Action::Append { content_type, seq, closes, .. } => {
            if !stream.is_closed && content_type.as_ref().is_some_and(|given| !given.matches(&stream.content_type)) {
                return Err(StreamError::ContentType);
            }
            append(request, seq.as_ref(), *closes, stream, situation)
        }
        Action::Delete => Ok(Decision::Delete),
        Action::Renew if stream.needs_renewal(now, idle_ms) => {
            Ok(Decision::Write(StreamState { used_at: now.latest, producer: None, ..stream.clone() }))
        }
        Action::Renew | Action::Expire => Ok(unchanged(stream, None)),
    }
}

fn create(request: &StreamRequest, situation: Situation<'_>) -> Result<Decision, StreamError> {
    let Situation { log_end, now, idle_ms, .. } = situation;
    let (Action::Create { content_type, lifetime, closes }, Some(end)) = (&request.action, request.end_from(log_end))
    else {
        return Err(StreamError::NotFound);
    };

    let asked_ms = lifetime.map(|lifetime| match lifetime {
        Lifetime::TtlMs(ttl_ms) => ttl_ms,
        Lifetime::At(deadline) => deadline.millis().saturating_sub(now.latest.millis()),
    });
    if let Some(limit_ms) = idle_ms.filter(|_| asked_ms > idle_ms) {
        return Err(StreamError::LifetimeTooLong { limit_ms });
    }

    Ok(Decision::Write(StreamState {
        created: log_end,
        content_type: content_type.clone(),
        end,
        used_at: now.latest,
        lifetime: *lifetime,
        seq: None,
        is_closed: *closes,
        producer: None,
    }))
}

fn append(
    request: &StreamRequest,
    seq: Option<&String>,
    closes: bool,
    stream: &StreamState,
    situation: Situation<'_>,
) -> Result<Decision, StreamError> {
    let sent = request.producer().map(|producer| producer.position);
    let last = situation.of_producer.filter(|state| state.created == stream.created).and_then(|state| state.producer);

    // A duplicate is found first, because its original may have closed the stream or used its `Stream-Seq`.
    if let Some((sent, last)) = sent.zip(last) {
        if sent.epoch < last.epoch {
            return Err(StreamError::Fenced { current: last.epoch });
        }
        if sent.epoch == last.epoch && sent.seq <= last.seq {
            return Ok(unchanged(stream, Some(last)));
        }
    }
    if stream.is_closed {
        let only_closes = request.messages.is_empty() && sent.is_none();
        return if only_closes { Ok(unchanged(stream, None)) } else { Err(StreamError::Closed { end: stream.end }) };
    }
    sent.map_or(Ok(()), |sent| check_next(sent, last))?;
    if seq.is_some() && seq <= stream.seq.as_ref() {
        return Err(StreamError::OldSequence);
    }

    Ok(Decision::Write(StreamState {
        created: stream.created,
        content_type: stream.content_type.clone(),
        end: request.end_from(situation.log_end).unwrap_or(stream.end),
        used_at: situation.now.latest,
        lifetime: stream.lifetime,
        seq: seq.or(stream.seq.as_ref()).cloned(),
        is_closed: closes,
        producer: sent,
    }))
}

/// Checks that a producer's request directly follows its last one.
fn check_next(sent: ProducerPosition, last: Option<ProducerPosition>) -> Result<(), StreamError> {
    let expected = match last {
        Some(last) if sent.epoch == last.epoch => last.seq.saturating_add(1),
        Some(_) if sent.seq > 0 => return Err(StreamError::EpochStart),
        _ => 0,
    };
    if sent.seq == expected { Ok(()) } else { Err(StreamError::Gap { expected, received: sent.seq }) }
}

/// The result of a request whose earlier attempt was written from the offset `first` on. `stream` is the present state.
pub fn replay(request: &StreamRequest, first: Offset, stream: Option<&StreamState>) -> StreamReply {
    // A request without messages has closed the stream, so the end has not moved since.
    let closed_end = stream.filter(|stream| request.closes() && stream.created < first).map(|stream| stream.end);
    StreamReply {
        is_written: true,
        end: request.end_from(first).or(closed_end),
        is_closed: request.closes(),
        producer: request.producer().map(|producer| producer.position),
    }
}
