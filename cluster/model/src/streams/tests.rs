//! Tests of the protocol's rules, on a log in memory.

use std::collections::HashMap;

use tidegate_types::time::TimeBounds;
use tidegate_types::{BatchBuilder, Key, LeaderEpoch, Offset, StoredBatch, StreamName, Timestamp};

use super::*;
use crate::error::StreamError;

/// One stream name in a partition. Its states are read back from the encoded records.
#[derive(Default)]
struct Log {
    end: Offset,
    stream: Option<StreamState>,
    producers: HashMap<Key, StreamState>,
    now_ms: i64,
    idle_ms: Option<i64>,
    /// How long each request has waited.
    delay_ms: i64,
    is_recovering: bool,
}

impl Log {
    fn send(&mut self, action: Action, values: &[&str]) -> Result<StreamReply, StreamError> {
        let now = Timestamp::from_millis(self.now_ms);
        let mut messages = Messages::default();
        values.iter().for_each(|value| messages.push(value.as_bytes()));
        let timestamp = Timestamp::from_millis(self.now_ms - self.delay_ms);
        let request = StreamRequest { name: StreamName::new(b"s").unwrap(), action, timestamp, messages };
        let situation = Situation {
            stream: self.stream.as_ref(),
            of_producer: request.producer_key().and_then(|key| self.producers.get(&key)),
            log_end: self.end,
            now: TimeBounds { earliest: now, latest: now },
            idle_ms: self.idle_ms,
            is_recovering: self.is_recovering,
        };

        match decide(&request, situation)? {
            Decision::Unchanged(reply) => Ok(reply),
            Decision::Write(state) => Ok(self.write(&request, &state)),
            deletion => {
                self.stream = None;
                self.end = self.end.next();
                if deletion == Decision::Delete { Ok(StreamReply::DELETED) } else { self.send(request.action, values) }
            }
        }
    }

    fn write(&mut self, request: &StreamRequest, state: &StreamState) -> StreamReply {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&request.records(state));
        let batch = builder.finish().sequence(self.end, LeaderEpoch::ZERO).unwrap();
        let batch = StoredBatch::parse(&batch.parts().concat().into()).unwrap();
        let records = batch.records().unwrap();
        let records = Vec::from_iter(records.iter().map(Result::unwrap));
        assert!(batch.bytes().len() <= request.batch_bytes() && records.len() == request.record_count());

        let last_data = records.iter().rfind(|record| matches!(Event::of(record), None | Some(Event::Create)));
        assert!(last_data.is_none_or(|record| offset_after(record) == state.end));
        self.stream = StreamState::of(records.last().unwrap());
        assert_eq!(self.stream.as_ref(), Some(state));
        self.producers.extend(request.producer_key().map(|key| (key, state.clone())));

        let reply = StreamReply::written(state);
        assert!(request.action == Action::Renew || replay(request, self.end, Some(state)) == reply);
        self.end = records.last().unwrap().offset.next();
        reply
    }

    fn is_written(&mut self, action: Action, values: &[&str]) -> Result<bool, StreamError> {
        self.send(action, values).map(|reply| reply.is_written)
    }
}

fn create(content_type: &str, lifetime: Option<Lifetime>) -> Action {
    Action::Create { content_type: ContentType(content_type.to_owned()), lifetime, closes: false }
}

fn append(producer: Option<(&str, u64, u64)>, seq: Option<&str>, closes: bool) -> Action {
    let producer = producer
        .map(|(id, epoch, seq)| StreamProducer { id: id.to_owned(), position: ProducerPosition { epoch, seq } });
    let content_type = Some(ContentType("TEXT/plain; charset=utf-8".to_owned()));
    Action::Append { content_type, seq: seq.map(str::to_owned), producer, closes }
}

#[test]
fn a_stream_is_created_once() {
    let mut log = Log::default();
    assert_eq!(log.is_written(append(None, None, false), &["a"]), Err(StreamError::NotFound));
    assert_eq!(log.is_written(create("text/html", None), &["a", "b"]), Ok(true));
    assert_eq!(log.is_written(create("Text/HTML; a=b", None), &["c"]), Ok(false));
    assert_eq!(log.is_written(create("text/plain", None), &[]), Err(StreamError::Differs));
    assert_eq!(log.is_written(create("text/html", Some(Lifetime::TtlMs(1))), &[]), Err(StreamError::Differs));
    assert_eq!(log.is_written(append(None, None, false), &["a"]), Err(StreamError::ContentType));
    assert_eq!(log.end.get(), 3);
}

#[test]
fn each_sequence_of_a_producer_counts_once() {
    let mut log = Log::default();
    log.send(create("text/plain", None), &[]).unwrap();
    for (producer, seq, expected) in [
        (("p", 3, 2), None, Err(StreamError::Gap { expected: 0, received: 2 })),
        (("p", 3, 0), Some("2"), Ok(true)),
        (("p", 3, 0), Some("2"), Ok(false)),
        (("q", 0, 0), None, Ok(true)),
        (("p", 3, 1), Some("10"), Err(StreamError::OldSequence)),
        (("p", 3, 2), None, Err(StreamError::Gap { expected: 1, received: 2 })),
        (("p", 3, 1), Some("3"), Ok(true)),
        (("p", 3, 0), None, Ok(false)),
        (("p", 4, 1), None, Err(StreamError::EpochStart)),
        (("p", 4, 0), None, Ok(true)),
        (("p", 3, 2), None, Err(StreamError::Fenced { current: 4 })),
    ] {
        assert_eq!(log.is_written(append(Some(producer), seq, false), &["a"]), expected, "{producer:?}");
    }

    // A new stream with the same name knows no producer.
    log.send(Action::Delete, &[]).unwrap();
    log.send(create("text/plain", None), &[]).unwrap();
    assert_eq!(log.is_written(append(Some(("p", 0, 0)), Some("1"), false), &["a"]), Ok(true));
}

#[test]
fn a_closed_stream_keeps_its_end() {
    let mut log = Log::default();
    let end = log.send(create("text/plain", None), &["a"]).unwrap().end.unwrap();
    assert_eq!(log.send(append(Some(("p", 0, 0)), None, true), &[]).unwrap().end, Some(end));
    assert_eq!(log.is_written(append(Some(("p", 0, 0)), None, true), &[]), Ok(false));
    assert_eq!(log.is_written(append(None, None, true), &[]), Ok(false));
    for action in [append(None, None, false), append(None, None, true), append(Some(("p", 1, 0)), None, false)] {
        assert_eq!(log.is_written(action, &["b"]), Err(StreamError::Closed { end }));
    }
    assert_eq!(log.is_written(create("text/plain", None), &[]), Err(StreamError::Differs));
}

/// A stream lives for at least its TTL after each read, and a quarter longer at most.
#[test]
fn reads_renew_a_ttl_but_not_a_date() {
    let ttl = Some(Lifetime::TtlMs(1_000));
    let date = Some(Lifetime::At(Timestamp::from_millis(1_000)));
    for (lifetime, idle_ms, read_at, expires_at) in [
        (ttl, None, 250, 1_250),
        (ttl, None, 251, 1_501),
        (ttl, Some(9_000), 1_249, 2_499),
        (None, Some(1_000), 900, 2_150),
        (date, Some(1_000), 900, 1_000),
    ] {
        let mut log = Log { idle_ms, ..Log::default() };
        log.send(create("text/plain", lifetime), &[]).unwrap();
        log.now_ms = read_at;
        log.send(Action::Renew, &[]).unwrap();
        log.now_ms = expires_at - 1;
        assert_eq!(log.is_written(Action::Expire, &[]), Ok(false), "{lifetime:?}, read at {read_at}");
        log.now_ms = expires_at;
        assert_eq!(log.is_written(Action::Renew, &[]), Err(StreamError::NotFound), "{lifetime:?}, read at {read_at}");
    }

    for lifetime in [ttl, date] {
        let result = Log { idle_ms: Some(999), ..Log::default() }.send(create("text/plain", lifetime), &[]);
        assert_eq!(result, Err(StreamError::LifetimeTooLong { limit_ms: 999 }));
    }
}

/// An outage does not cost a stream that is in use, but does not extend a date.
#[test]
fn an_outage_delays_expiry() {
    let ttl = Lifetime::TtlMs(1_000);
    let date = Lifetime::At(Timestamp::from_millis(1_000));
    for (lifetime, delay_ms, is_recovering, is_alive) in
        [(ttl, 0, false, false), (ttl, 8_000, false, true), (ttl, 0, true, true), (date, 0, true, false)]
    {
        let mut log = Log::default();
        log.send(create("text/plain", Some(lifetime)), &[]).unwrap();
        log = Log { now_ms: 9_000, delay_ms, is_recovering, ..log };
        assert_eq!(log.send(Action::Renew, &[]).is_ok(), is_alive, "{lifetime:?} {delay_ms} {is_recovering}");
    }
}

/// The size limit of a batch holds for the longest names, types, ids and sequences that the API accepts.
#[test]
fn the_largest_state_fits_its_estimate() {
    let text = "\"".repeat(255);
    let mut log = Log::default();
    log.send(create(&format!("text/plain;{text}"), Some(Lifetime::TtlMs(i64::MAX))), &[]).unwrap();
    log.send(append(Some((&text, u64::MAX, 0)), Some(&text), true), &["a"]).unwrap();
}
