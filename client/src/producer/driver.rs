//! The producer's task: sends the batches that the accumulator returns, reports the responses to the accumulator, and
//! requests producer ids.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use serde_json::Value;
use tidegate_types::{Codec, ErrorCode, ProducerSequence, RecordBatch, SideEffects};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::accumulator::ReadyBatch;
use super::batch::{Batch, Body};
use super::batch_results::{BatchResult, RefusedRecord};
use super::partition_queue::PartitionKey;
use super::shared::Shared;
use crate::batch::MEDIA_TYPE;
use crate::error::{Error, Problem};
use crate::identity::ProducerIdentity;
use crate::produce::{AppendedBatches, ProduceOptions};
use crate::transport::backoff::deadline;
use crate::transport::call::Call;

/// The largest `timeout_ms` that servers accept.
const SERVER_TIMEOUT_MAX: Duration = Duration::from_secs(120);

/// The maximum number of invalid records that a server lists in one error response.
const REFUSED_MAX: usize = 1_000;

/// The outcome of a request that the producer has sent.
#[derive(Debug)]
enum Finished {
    Produce(Box<FinishedRequest>),
    ProducerId(Result<ProducerIdentity, Error>),
}

#[derive(Debug)]
struct FinishedRequest {
    key: PartitionKey,
    topic: Arc<str>,
    batch: Batch,
    /// Whether an earlier request may have written the batch.
    earlier: SideEffects,
    result: BatchResult,
    sent_bytes: usize,
}

/// Runs until the producer is closed and all its records are completed.
pub(super) async fn drive(shared: Arc<Shared>) {
    let _guard = CompleteOnDrop(Arc::clone(&shared));
    let mut requests: JoinSet<Finished> = JoinSet::new();
    loop {
        let now = shared.now();
        let (sendings, needs_producer_id, next_wake, is_done) = {
            let mut state = shared.lock();
            let sendings = state.accumulator.poll(now);
            let needs_producer_id = state.accumulator.needs_producer_id(now);
            (sendings, needs_producer_id, state.accumulator.next_wake(), state.is_closed && state.accumulator.is_idle())
        };
        if is_done {
            return;
        }
        shared.space.notify_waiters();
        for sending in sendings {
            let shared = Arc::clone(&shared);
            requests.spawn(async move { Finished::Produce(Box::new(shared.request(sending).await)) });
        }
        if needs_producer_id {
            let shared = Arc::clone(&shared);
            requests.spawn(async move {
                Finished::ProducerId(shared.client.init_producer_within(shared.config.request_timeout).await)
            });
        }
        let until = next_wake.map(|at| deadline(at.saturating_sub(shared.now())));
        let first = tokio::select! {
            () = shared.work.notified() => None,
            () = sleep_until(until) => None,
            finished = requests.join_next(), if !requests.is_empty() => finished,
        };
        for finished in std::iter::successors(first, |_| requests.try_join_next()) {
            match finished {
                Ok(Finished::ProducerId(response)) => {
                    shared.lock().accumulator.producer_id_received(shared.now(), response, fastrand::f64());
                }
                Ok(Finished::Produce(produced)) => {
                    let FinishedRequest { key, topic, mut batch, earlier, result, sent_bytes } = *produced;
                    batch.deliveries.set_side_effects(earlier);
                    let mut state = shared.lock();
                    if is_unknown_partition(&result) {
                        state.forget(&topic);
                    }
                    state.accumulator.finished(shared.now(), key, batch, result, sent_bytes, fastrand::f64());
                }
                // A request is cancelled only when the runtime ends, which also ends this task.
                Err(error) => match error.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    Err(_) => return,
                },
            }
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// A guard that fails the remaining records and wakes all blocked `send` calls when the producer's background task
/// ends, even after a panic.
struct CompleteOnDrop(Arc<Shared>);

impl Drop for CompleteOnDrop {
    fn drop(&mut self) {
        {
            let mut state = self.0.lock();
            state.is_closed = true;
            state.accumulator.clear();
        }
        self.0.space.notify_waiters();
    }
}

impl Shared {
    async fn request(&self, sending: ReadyBatch) -> FinishedRequest {
        let ReadyBatch { key, topic, partition, mut batch, timeout } = sending;
        let earlier = batch.deliveries.side_effects();
        let body =
            match encode(std::mem::replace(&mut batch.body, Body::empty()), self.config.codec, batch.producer).await {
                Ok(body) => body,
                Err(reason) => {
                    let result = BatchResult::Failed(Arc::new(Error::Input(reason)), SideEffects::None);
                    return FinishedRequest { key, topic, batch, earlier, result, sent_bytes: 0 };
                }
            };
        batch.body = Body::Encoded(body.clone());
        let body = body.into_bytes();
        let sent_bytes = batch.body.len();
        // If this task is cancelled before the driver has the result, the outcome is unknown.
        batch.deliveries.set_side_effects(SideEffects::Possible);
        let options = ProduceOptions { acks: self.config.acks, timeout: self.server_timeout };
        let path = ["topics", &topic, "partitions", &partition.to_string(), "batches"];
        let call = options
            .on(Call::new(Method::POST, path).body(MEDIA_TYPE, body))
            .within(timeout.max(Duration::from_millis(1)));
        let response = self.client.router().send_to_leader(&topic, partition, &call).await;
        let records = Some(u64::from(batch.deliveries.len()));
        let appended = response.and_then(|response| AppendedBatches::read(&response, self.config.acks, records));
        if let Err(Error::Problem(problem)) = &appended
            && matches!(problem.known_code(), Some(ErrorCode::TopicNotFound | ErrorCode::PartitionNotFound))
        {
            self.client.router().forget(&topic);
        }
        let result = batch_result(appended, batch.producer.is_some());
        FinishedRequest { key, topic, batch, earlier, result, sent_bytes }
    }
}

/// Whether the server does not know the topic or the partition.
fn is_unknown_partition(result: &BatchResult) -> bool {
    let BatchResult::Failed(error, _) = result else { return false };
    let code = error.problem().and_then(Problem::known_code);
    matches!(code, Some(ErrorCode::TopicNotFound | ErrorCode::PartitionNotFound))
}

/// Encodes a batch. Compression runs on a blocking thread, because it would delay other tasks.
async fn encode(body: Body, codec: Codec, producer: Option<ProducerSequence>) -> Result<RecordBatch, String> {
    match body {
        Body::Records(_) if codec != Codec::None => {
            match tokio::task::spawn_blocking(move || body.encode(codec, producer)).await {
                Ok(encoded) => encoded,
                Err(error) => Err(error.to_string()),
            }
        }
        Body::Records(_) | Body::Encoded(_) => body.encode(codec, producer),
    }
}

/// Converts the request timeout to the `timeout_ms` parameter of produce requests; `None` if it equals the server's
/// default.
pub(super) fn server_timeout(request_timeout: Duration) -> Option<Duration> {
    const SERVER_DEFAULT: Duration = Duration::from_secs(30);
    let timeout = request_timeout.clamp(Duration::from_millis(1), SERVER_TIMEOUT_MAX);
    (timeout != SERVER_DEFAULT).then_some(timeout)
}

/// Classifies a produce response, so that the batch can be completed, retried, split or failed. `has_sequence` is true
/// if the batch has an idempotent producer's sequence number.
fn batch_result(response: Result<AppendedBatches, Error>, has_sequence: bool) -> BatchResult {
    let error = match response {
        Ok(appended) => return BatchResult::Written(appended.base_offset),
        Err(error) => error,
    };
    let side_effects = error.side_effects();
    if let Some(problem) = error.problem() {
        match problem.known_code() {
            Some(ErrorCode::SequenceGap) if has_sequence => {
                let expected = problem
                    .extras
                    .get("expected_seq")
                    .and_then(Value::as_i64)
                    .and_then(|expected| expected.try_into().ok());
                return BatchResult::Gap(expected, Arc::new(error));
            }
            Some(ErrorCode::ProducerFenced) if has_sequence => return BatchResult::Fenced(Arc::new(error)),
            Some(ErrorCode::UnknownProducerId) if has_sequence => return BatchResult::UnknownId(Arc::new(error)),
            Some(ErrorCode::RecordTooLarge | ErrorCode::BodyTooLarge) => return BatchResult::TooLarge(Arc::new(error)),
            Some(code @ (ErrorCode::RecordRejected | ErrorCode::CorruptBatch)) => {
                let refused = refused_records(problem, code);
                if !refused.is_empty() {
                    return BatchResult::Rejected(refused, Arc::new(error));
                }
            }
            _ => {}
        }
    }
    if error.is_transient() {
        BatchResult::Retry(Arc::new(error), side_effects)
    } else {
        BatchResult::Failed(Arc::new(error), side_effects)
    }
}

/// The invalid records that the server lists, each with its own error.
fn refused_records(problem: &Problem, code: ErrorCode) -> Vec<RefusedRecord> {
    let errors = problem.extras.get("errors").and_then(Value::as_array);
    let refused = errors.into_iter().flatten().take(REFUSED_MAX).filter_map(|error| {
        let index = error.get("index")?.as_u64()?.try_into().ok()?;
        let reason = error.get("detail").and_then(Value::as_str).unwrap_or(code.description());
        let own = Problem {
            status: problem.status,
            code: code.as_str().to_owned(),
            title: code.title().to_owned(),
            detail: format!("record {index}: {reason}"),
            request_id: None,
            retryable: false,
            side_effects: SideEffects::None.as_str().to_owned(),
            extras: std::iter::once(("errors".to_owned(), Value::from(vec![error.clone()]))).collect(),
        };
        Some(RefusedRecord { index, error: Arc::new(Error::Problem(Box::new(own))) })
    });
    refused.collect()
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use serde_json::json;

    use super::super::intake::Attempt;
    use super::*;
    use crate::client::Client;
    use crate::record::NewRecord;
    use crate::transport::routing::TopicRoute;

    fn problem(code: &str, status: u16, extras: &serde_json::Value) -> Error {
        let mut problem: Problem = serde_json::from_value(json!({"code": code, "status": status})).unwrap();
        problem.extras = extras.as_object().unwrap().clone();
        let known = problem.known_code();
        problem.retryable = known.is_some_and(ErrorCode::is_retryable);
        problem.side_effects = known.map_or("possible", |code| code.side_effects().as_str()).to_owned();
        Error::Problem(Box::new(problem))
    }

    /// Only transient errors lead to a retry. Invalid records are found, and possible side effects are kept.
    #[test]
    fn batch_results() {
        let gap = || problem("sequence-gap", 409, &json!({"expected_seq": 5, "received_seq": 7}));
        let fenced = || problem("producer-fenced", 409, &json!({"current_epoch": 7}));
        assert!(matches!(batch_result(Err(gap()), true), BatchResult::Gap(Some(5), _)));
        assert!(matches!(batch_result(Err(fenced()), true), BatchResult::Fenced(_)));
        let unknown = || problem("unknown-producer-id", 422, &json!({}));
        assert!(matches!(batch_result(Err(unknown()), true), BatchResult::UnknownId(_)));
        let batch_result = |error| batch_result(Err(error), false);
        assert!(matches!(
            [batch_result(gap()), batch_result(fenced()), batch_result(unknown())],
            [BatchResult::Failed(..), BatchResult::Failed(..), BatchResult::Failed(..)]
        ));
        assert!(matches!(
            batch_result(problem("overloaded", 503, &json!({}))),
            BatchResult::Retry(_, SideEffects::None)
        ));
        assert!(matches!(batch_result(Error::Broken(String::new())), BatchResult::Retry(_, SideEffects::Possible)));
        assert!(matches!(batch_result(problem("record-too-large", 413, &json!({}))), BatchResult::TooLarge(_)));
        let errors = json!([{"index": 7, "detail": "no"}, {"index": 3, "detail": "never"}, {}, {"index": -1}, {"index": 1_u64 << 32}, 5]);
        let rejected = batch_result(problem("record-rejected", 422, &json!({"errors": errors})));
        let BatchResult::Rejected(refused, _) = rejected else { panic!("{rejected:?}") };
        let errors: Vec<_> = refused.iter().map(|RefusedRecord { index, error }| (*index, error.to_string())).collect();
        assert_eq!(
            errors,
            [(7, "record 7: no (record-rejected)".to_owned()), (3, "record 3: never (record-rejected)".to_owned())]
        );
        assert!(matches!(
            batch_result(problem("record-rejected", 422, &json!({"errors": [{"detail": "x"}]}))),
            BatchResult::Failed(_, SideEffects::None)
        ));
        assert!(matches!(
            batch_result(problem("topic-not-found", 404, &json!({}))),
            BatchResult::Failed(_, SideEffects::None)
        ));
        assert!(matches!(
            batch_result(problem(Problem::FOREIGN, 502, &json!({}))),
            BatchResult::Retry(_, SideEffects::Possible)
        ));
        assert!(matches!(
            batch_result(problem(Problem::FOREIGN, 500, &json!({}))),
            BatchResult::Failed(_, SideEffects::Possible)
        ));
        let response = Error::BadResponse { call: String::new(), reason: String::new() };
        assert!(matches!(batch_result(response), BatchResult::Failed(_, SideEffects::Possible)));
    }

    /// If the runtime ends before the driver has the response, the records may have been written.
    #[test]
    fn lost_response_has_possible_side_effects() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = Client::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let node = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let body = r#"{"base_offset":7,"last_offset":7,"durability":"fsync"}"#;
            let response = format!(
                "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
            stream.write_all(response.as_bytes()).unwrap();
            stream
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let _inside = runtime.enter();
        let producer = client.producer().idempotent(false).linger(Duration::ZERO).build().unwrap();
        producer.shared.lock().set_route(Arc::new(TopicRoute::made_up("t", 1)));
        let attempt = producer.shared.try_accept("t", None, &NewRecord::text("x"), 100, false).unwrap();
        let Attempt::Accepted(delivery) = attempt else { panic!("not accepted") };
        let sending = producer.shared.lock().accumulator.poll(producer.shared.now()).remove(0);
        let produced = runtime.block_on(producer.shared.request(sending));
        assert!(matches!(produced.result, BatchResult::Written(Some(7))), "{:?}", produced.result);
        drop(produced);
        assert_eq!(runtime.block_on(delivery).unwrap_err().side_effects(), SideEffects::Possible);
        drop(node.join());
    }

    /// The clock includes the time while the machine sleeps.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    #[tokio::test]
    async fn time_includes_sleep() {
        let producer = Client::new("http://127.0.0.1:1").unwrap().producer().build().unwrap();
        let boot_time = || Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Boottime)).unwrap();
        let before = boot_time();
        let now = producer.shared.now();
        let after = boot_time();
        assert!((before..=after).contains(&now), "{before:?} {now:?} {after:?}");
    }

    /// The client's timeout is passed to the server, capped at the maximum that servers accept.
    #[test]
    fn timeouts_for_servers() {
        let seconds = Duration::from_secs;
        assert_eq!([30, 5, 500].map(|s| server_timeout(seconds(s))), [None, Some(seconds(5)), Some(seconds(120))]);
    }
}
