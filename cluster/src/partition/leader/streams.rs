//! Applies the requests for streams to the write that is being planned. `tidegate_model::streams` has their rules.
//!
//! A request's messages and the stream's new state are one batch, so the acknowledgement makes the same promise for
//! both as for any other append. A response that writes nothing waits until the records that caused it are replicated.

use std::time::Duration;

use tidegate_model::error::{Error, StreamError};
use tidegate_model::streams::{self, Action, Decision, Situation, StreamReply, StreamRequest};
use tidegate_storage::producer_state::PlannedState;
use tidegate_types::{Key, Offset, RecordSet};

use super::keys::KeyStates;
use super::{Leader, LeaderContext};
use crate::idempotence;
use crate::partition::write_batch::WriteBatch;
use crate::stored::append::{Append, Payload};
use crate::stored::streams::StreamAppend;

/// No TTL ends within this time after an election or a change of the in-sync replicas.
const RENEWAL_GRACE: Duration = Duration::from_secs(2);

/// The client's result, and the records that must be written for it.
struct Planned {
    result: Result<StreamReply, StreamError>,
    records: Option<RecordSet>,
}

impl Leader {
    pub(super) fn decide_stream(
        &mut self,
        mut append: Append,
        stream: StreamAppend,
        write: &mut WriteBatch,
        state: &mut PlannedState<'_>,
        context: LeaderContext<'_>,
    ) {
        let original = match idempotence::decide(&append, state, context.bound_epochs) {
            idempotence::Decision::Duplicate(first, _) => Some(first),
            idempotence::Decision::Write
                if stream.attempt.unsure_ms.is_none_or(|ms| ms <= self.keys.remembered_ms()) =>
            {
                None
            }
            // The partition has forgotten whether it has written an earlier attempt.
            _ => return append.reply.send(Err(Error::WriteOutcomeUnknown)),
        };

        let planned = match self.plan_stream(&stream, original, write, state, context) {
            Ok(planned) => planned,
            Err(error) => return append.reply.send(Err(error)),
        };
        let _ = stream.decided.send(planned.result);
        let Some(set) = planned.records else { return self.reject(append.reply, Error::NotWritten, write.end()) };
        append.payload = Some(Payload::Records { set, producer: stream.attempt.id });
        self.write(append, None, write, state, context);
    }

    /// Decides a request, and updates the states of its keys. `original` is the first offset of an earlier attempt.
    fn plan_stream(
        &mut self,
        stream: &StreamAppend,
        original: Option<Offset>,
        write: &mut WriteBatch,
        state: &mut PlannedState<'_>,
        context: LeaderContext<'_>,
    ) -> Result<Planned, Error> {
        let request = &*stream.attempt.request;
        let name = request.name.key();
        let shortage = self.high_watermark.shortage();
        let states = self.key_states.as_deref_mut().expect("an append is decided only when its keys are known");
        if let Some(first) = original {
            return Ok(Planned { result: Ok(streams::replay(request, first, states.stream(name)?)), records: None });
        }

        loop {
            let situation = Situation {
                stream: states.stream(name)?,
                of_producer: stream.producer_key.as_ref().map(|key| states.stream(key)).transpose()?.flatten(),
                log_end: write.end(),
                now: context.clock.bounds(),
                idle_ms: context.config.key_idle_ms,
                is_recovering: context.instant < context.assigned_at + RENEWAL_GRACE,
            };
            let (reply, records) = match (streams::decide(request, situation), shortage) {
                (Err(error), _) => return Ok(Planned { result: Err(error), records: None }),
                (Ok(Decision::Unchanged(reply)), _) => return Ok(Planned { result: Ok(reply), records: None }),
                (Ok(_), Some((in_sync, needed))) => return Err(Error::NotEnoughReplicas { in_sync, needed }),
                (Ok(Decision::Write(next)), None) => {
                    let written = (StreamReply::written(&next), request.records(&next));
                    states.set_stream(stream.keys(), next);
                    written
                }
                (Ok(Decision::Delete), None) => (StreamReply::DELETED, delete(states, name, request)),
                (Ok(Decision::Expire), None) => {
                    let set = delete(states, name, request);
                    let bytes = set.bytes();
                    write.push(Payload::Records { set, producer: None }, bytes, &self.queue)?;
                    state.write_plain(write.end());
                    metrics::counter!("tidegate_keys_expired_total").increment(1);
                    continue;
                }
            };

            count(request);
            return Ok(Planned { result: Ok(reply), records: Some(records) });
        }
    }
}

fn delete(states: &mut KeyStates, name: &Key, request: &StreamRequest) -> RecordSet {
    states.delete_stream(name);
    streams::tombstone(request)
}

fn count(request: &StreamRequest) {
    let count = |event| metrics::counter!("tidegate_stream_events_total", "event" => event).increment(1);
    match request.action {
        Action::Create { .. } => count("create"),
        Action::Delete => count("delete"),
        Action::Renew => count("renew"),
        Action::Append { .. } | Action::Expire => {}
    }
    if request.closes() {
        count("close");
    }
}
