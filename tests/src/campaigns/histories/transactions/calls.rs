//! Sends transaction requests over HTTP or WebSocket, and records in the history what each response guarantees.

use std::ops::Range;
use std::thread::sleep;
use std::time::Instant;

use serde_json::{Value, json};

use super::clients::{BACKOFF, Client, Reply, Route, TIMEOUT, request};
use super::history::{Time, Transaction, Write, items, key_of, value_of};
use crate::http::Request;

/// A long transaction that has begun.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) number: usize,
    id: String,
    /// The number of the steps that were sent, with any outcome.
    steps: u32,
}

/// How a single request is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sending {
    /// Once. Each refusal is final.
    Once,
    /// With an `Idempotency-Key`, until the response is final.
    WithKey,
    /// Until the response is final. Only a group's offsets guard it, so an earlier attempt can cause a refusal.
    Repeatedly,
}

impl Client {
    /// Adds a transaction to the history, and returns its number.
    pub(super) fn plan(&self, workload: &'static str, writes: Vec<Write>) -> usize {
        let mut history = self.shared.history.lock();
        let has_read = writes.iter().filter_map(|write| write.copy_of).collect();
        history.transactions.push(Transaction {
            workload,
            planned: Time::now(),
            writes,
            has_read,
            ..Transaction::default()
        });
        history.transactions.len() - 1
    }

    pub(super) fn note<T>(&self, number: usize, change: impl FnOnce(&mut Transaction) -> T) -> T {
        change(&mut self.shared.history.lock().transactions[number])
    }

    pub(super) fn all_writes(&self, number: usize) -> Range<usize> {
        0..self.note(number, |it| it.writes.len())
    }

    /// The field `produce` with these writes. Neighbours with the same partition share a part.
    fn parts(&self, number: usize, mut indexes: Range<usize>) -> Value {
        let writes = self.note(number, |it| it.writes[indexes.clone()].to_vec());
        let part = |writes: &[Write]| {
            let values = indexes.by_ref().take(writes.len()).map(|index| value_of(number, index));
            let now = Time::now().millis();
            let records =
                values.map(|value| json!({"key": key_of(value).to_string(), "value": value, "timestamp": now}));

            let Write { log, expected_offset, .. } = writes[0];
            let mut part =
                json!({"topic": log.topic, "partition": log.partition, "records": Value::from_iter(records)});
            if let Some(offset) = expected_offset {
                part["expected_offset"] = offset.into();
            }
            part
        };
        writes.chunk_by(|one, next| one.log == next.log).map(part).collect()
    }

    fn note_offsets(&self, number: usize, indexes: Range<usize>, produced: &Value) {
        let results = items(produced).flat_map(|part| items(&part["results"]));
        let offsets = Vec::from_iter(results.filter_map(|result| result["offset"].as_u64()));
        if offsets.len() != indexes.len() {
            self.shared.wrong_answer(&format!("the results of transaction {number}"), produced);
        }
        self.note(number, |it| indexes.zip(offsets).for_each(|(index, offset)| it.writes[index].offset = Some(offset)));
    }

    fn note_commit(&self, number: usize, response: &Value) {
        let writes = self.note(number, |it| {
            it.is_acknowledged = true;
            it.visible = it.visible.or((response["visible"] == true).then(Time::now));
            it.writes.clone()
        });
        self.shared.commits.lock().extend(writes.iter().map(|write| (write.log, Instant::now())));
    }

    pub(super) fn note_sending(&self, number: usize) {
        self.note(number, |it| it.commit_sent = it.commit_sent.or(Some(Time::now())));
    }

    /// Sends the frame if the client has a socket, and else the request. A proxied request is repeated through other
    /// nodes until its response is final.
    fn call(&mut self, number: usize, route: Route, request: &Request, frame: &Value) -> Reply {
        loop {
            let sent = Time::now();
            let reply = if self.socket.is_some() {
                self.call_socket(frame.clone()).unwrap_or(Reply::Unknown(Value::Null))
            } else {
                self.send(route, request.clone())
            };
            let line = format!("{sent:?} to {:?} node {} {}: {}", Time::now(), self.node, frame["op"], reply.body());
            self.note(number, |it| it.trace.push(line));
            if self.socket.is_some() {
                return reply;
            }

            self.roam();
            if route == Route::Direct || !reply.is_transient() || !self.is_running() {
                return reply;
            }
            sleep(self.random.duration(BACKOFF / 10, 3 * BACKOFF));
        }
    }

    fn call_socket(&mut self, mut frame: Value) -> Option<Reply> {
        frame["id"] = self.random.below(1 << 31).into();
        let socket = self.socket.as_mut()?;
        socket.send(&frame).ok()?;

        loop {
            let mut response = socket.frame().ok()?;
            let is_ours = response["id"] == frame["id"];
            let reply = if response["op"] == "error" {
                self.shared.problem(&frame.to_string(), response["problem"].take())
            } else {
                Reply::Done(response)
            };
            if is_ours {
                return Some(reply);
            }
        }
    }

    /// Writes the only record of `number` without a transaction, once.
    pub(super) fn produce(&mut self, number: usize) {
        let write = self.note(number, |it| it.writes[0]);
        let query = write.expected_offset.map(|offset| format!("?expected_offset={offset}")).unwrap_or_default();
        let body = json!({"records": self.parts(number, 0..1)[0]["records"]});
        let request = request("POST", &format!("{}/records{query}", write.log.path()), &body);

        self.note_sending(number);
        match self.call(number, Route::Direct, &request, &json!({"op": "produce"})) {
            Reply::Done(answer) => {
                self.note_offsets(number, 0..1, &json!([answer]));
                self.note(number, |it| it.is_acknowledged = true);
            }
            Reply::Refused(_) => self.note(number, |it| it.is_refused = true),
            Reply::Unknown(_) => {}
        }
    }

    /// Sends all writes in a single request, with the fields of `body`.
    pub(super) fn execute(&mut self, number: usize, sending: Sending, mut body: Value) -> Reply {
        body["produce"] = self.parts(number, self.all_writes(number));
        body["timeout_ms"] = json!(TIMEOUT.as_millis());
        let mut request = request("POST", "/v1/transactions/execute", &body);
        if sending == Sending::WithKey {
            request = request.header("idempotency-key", number.to_string());
        }
        body["op"] = "execute".into();

        self.note_sending(number);
        let route = if sending == Sending::Once { Route::Direct } else { Route::Proxied };
        let reply = self.call(number, route, &request, &body);
        let is_final = sending == Sending::Once || sending == Sending::WithKey && !reply.is_transient();
        match &reply {
            Reply::Done(answer) => {
                self.note_commit(number, answer);
                self.note_offsets(number, self.all_writes(number), &answer["produced"]);
            }
            Reply::Refused(_) if is_final => self.note(number, |it| it.is_refused = true),
            Reply::Refused(_) | Reply::Unknown(_) => {}
        }
        reply
    }

    /// Begins a long transaction with the fields of `body`. Without a name, the client's node coordinates it.
    pub(super) fn begin(&mut self, number: usize, mut body: Value) -> Option<Open> {
        if body["timeout_ms"].is_null() {
            body["timeout_ms"] = json!(TIMEOUT.as_millis());
        }
        let request = request("POST", "/v1/transactions", &body);
        body["op"] = "begin".into();

        let response = self.call(number, Route::Proxied, &request, &body).done()?;
        Some(Open { number, id: response["transaction_id"].as_str()?.to_owned(), steps: 0 })
    }

    /// Sends these writes as the next step, with the fields of `body`.
    pub(super) fn step(&mut self, open: &mut Open, indexes: Range<usize>, mut body: Value) {
        body["produce"] = self.parts(open.number, indexes.clone());
        let request = request("PUT", &format!("/v1/transactions/{}/steps/{}", open.id, open.steps), &body);
        body["op"] = "step".into();
        body["transaction_id"] = open.id.as_str().into();
        body["step"] = open.steps.into();

        open.steps += 1;
        if let Reply::Done(answer) = self.call(open.number, Route::Proxied, &request, &body) {
            self.note_offsets(open.number, indexes, &answer["produced"]);
        }
    }

    /// Commits, also after a failed step: the coordinator has to refuse that. Returns whether it is acknowledged.
    pub(super) fn commit(&mut self, open: &Open) -> bool {
        let request = request("POST", &format!("/v1/transactions/{}/commit", open.id), &json!({"steps": open.steps}));
        let frame = json!({"op": "commit", "transaction_id": open.id, "steps": open.steps});

        self.note_sending(open.number);
        let reply = self.call(open.number, Route::Proxied, &request, &frame);
        match reply.code() {
            "transaction-aborted" => self.note(open.number, |it| it.is_refused = true),
            "sequence-gap" => self.abort(open),
            _ => {}
        }
        reply.done().inspect(|response| self.note_commit(open.number, response)).is_some()
    }

    pub(super) fn abort(&mut self, open: &Open) {
        let request = Request::new("POST", &format!("/v1/transactions/{}/abort", open.id));
        let frame = json!({"op": "abort", "transaction_id": open.id});

        let reply = self.call(open.number, Route::Proxied, &request, &frame);
        self.note(open.number, |it| {
            it.is_refused |= matches!(reply, Reply::Done(_));
            it.is_acknowledged |= reply.code() == "transaction-committed";
        });
    }

    /// Begins a long transaction with the fields of `begin`, and sends all writes in one step with those of `step`.
    pub(super) fn prepare(&mut self, number: usize, begin: Value, step: Value) -> Option<Open> {
        let mut open = self.begin(number, begin)?;
        self.step(&mut open, self.all_writes(number), step);
        Some(open)
    }
}
