//! `bench key-round JSON`: appends records with keys to a running server, as the fields of [`Round`] describe. Prints
//! the number of acknowledged records, and the seconds that they took. The first error response ends the program.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Instant;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use memchr::memmem;
use serde::Deserialize;
use tidegate_client::{NewRecord, batch};
use tidegate_types::Codec;
use tidegate_types::partitioner::partition_for_key;

use super::load::{Connection, Protocol};

/// For conditional appends, each connection has this many keys of its own, so that no condition fails.
const OWN_KEYS: usize = 16;
const JSON: &str = "application/json";

/// What a request contains.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Form {
    /// One JSON record.
    Record,
    /// One stored batch with records of one partition.
    Batch,
    /// One JSON record with `expected_key_end`.
    Conditional,
    /// One message with `Nats-Expected-Last-Subject-Sequence`.
    Nats,
    /// One `XADD` with the stream's next id, which fails if another writer has used that id.
    Redis,
    /// The creation of an empty stream, in the Durable Streams protocol.
    StreamCreation,
    /// One append to a stream.
    StreamAppend,
    /// One read of a stream from its beginning, which must return all of its `batch_records` values.
    StreamRead,
}

#[derive(Debug, Deserialize)]
struct Round {
    form: Form,
    address: SocketAddr,
    topic: String,
    token: Option<String>,
    partitions: u32,
    connections: usize,
    batch_records: usize,
    value_bytes: usize,
    /// The number of the first record. For conditional appends, it is the first of the keys, which must be new.
    first: usize,
    /// Record `n` has the key with the number `n % keys`.
    keys: usize,
    /// The round ends after this many records, or after `seconds`.
    records: usize,
    seconds: f64,
}

/// The state that the connections share.
struct Writer {
    round: Round,
    value: String,
    begun: Instant,
    taken: Cell<usize>,
    /// The records of each partition's next batch.
    pending: RefCell<Vec<Vec<NewRecord>>>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(json: &str) -> anyhow::Result<()> {
    let round: Round = serde_json::from_str(json).context("key-round JSON")?;
    let protocol = match round.form {
        Form::Nats => Protocol::Nats,
        Form::Redis => Protocol::Redis,
        _ => Protocol::Http,
    };
    let mut connections = Vec::new();
    for _ in 0..round.connections {
        connections.push(Connection::open(round.address, protocol).await?);
    }

    let writer = Writer {
        value: "x".repeat(round.value_bytes),
        begun: Instant::now(),
        taken: Cell::new(0),
        pending: RefCell::new(vec![Vec::new(); round.partitions as usize]),
        round,
    };
    let writes = connections.into_iter().enumerate().map(|(index, connection)| writer.write(index, connection));
    let acknowledged: usize = try_join_all(writes).await?.into_iter().sum();
    println!("{acknowledged} {}", writer.begun.elapsed().as_secs_f64());
    Ok(())
}

impl Writer {
    /// Sends requests on one connection until the round ends. Returns the number of acknowledged records.
    async fn write(&self, index: usize, mut connection: Connection) -> anyhow::Result<usize> {
        let Self { round, value, .. } = self;
        let topic = &round.topic;
        let inbox = connection.inbox()?;
        let template = NewRecord::bytes(value.clone()).timestamp(1_763_709_600_000);
        let mut versions = [0_u64; OWN_KEYS];
        let mut acknowledged = 0;
        while self.begun.elapsed().as_secs_f64() < round.seconds {
            if matches!(round.form, Form::Batch) {
                let Some((partition, records)) = self.next_batch(&template) else { break };
                let body = batch::encode(&records, Codec::None)?;
                let request = self.post(&format!("partitions/{partition}/batches"), batch::MEDIA_TYPE, &body);
                connection.call(&request).await?;
                acknowledged += records.len();
                continue;
            }

            let Some(number) = self.next_key() else { break };
            if matches!(round.form, Form::StreamCreation | Form::StreamAppend | Form::StreamRead) {
                self.call_stream(&mut connection, number).await?;
                acknowledged += 1;
                continue;
            }

            let slot = acknowledged % OWN_KEYS;
            let own = round.first + index * OWN_KEYS + slot;
            let key = key_name(if matches!(round.form, Form::Record) { number } else { own });
            let version = versions[slot];
            versions[slot] = match round.form {
                Form::Conditional => {
                    let body =
                        format!(r#"{{"records":[{{"key":"{key}","text":"{value}","expected_key_end":{version}}}]}}"#);
                    let request = self.post("records", JSON, body.as_bytes());
                    number_after(connection.call(&request).await?, "\"offset\":")? + 1
                }
                Form::Nats => {
                    let headers = format!("NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: {version}\r\n\r\n");
                    let sizes = format!("{} {}", headers.len(), headers.len() + value.len());
                    let request = format!("HPUB {topic}.{key} {inbox} {sizes}\r\n{headers}{value}\r\n");
                    number_after(connection.call(request.as_bytes()).await?, "\"seq\":")?
                }
                Form::Redis => {
                    let id = format!("{}-0", version + 1);
                    let words = ["XADD", key.as_str(), id.as_str(), "value", value.as_str()];
                    let request = words.map(|word| format!("${}\r\n{word}\r\n", word.len())).concat();
                    connection.call(format!("*5\r\n{request}").as_bytes()).await?;
                    version + 1
                }
                _ => {
                    let body = format!(r#"{{"records":[{{"key":"{key}","text":"{value}"}}]}}"#);
                    connection.call(&self.post("records", JSON, body.as_bytes())).await?;
                    0
                }
            };
            acknowledged += 1;
        }
        Ok(acknowledged)
    }

    async fn call_stream(&self, connection: &mut Connection, number: usize) -> anyhow::Result<()> {
        let (method, body, returned_bytes) = match self.round.form {
            Form::StreamCreation => ("PUT", "", 0),
            Form::StreamAppend => ("POST", self.value.as_str(), 0),
            _ => ("GET", "", self.round.batch_records * self.value.len()),
        };
        let target = format!("/v1/stream/{}-{}", self.round.topic, key_name(number));
        let headers = format!("Host: localhost\r\nContent-Type: text/plain\r\nContent-Length: {}", body.len());
        let request = format!("{method} {target} HTTP/1.1\r\n{headers}\r\n\r\n{body}");

        let response = connection.call(request.as_bytes()).await?;
        anyhow::ensure!(response.len() > returned_bytes, "{target} has only {} bytes", response.len());
        Ok(())
    }

    /// The number of the next record's key; `None` after the last record.
    fn next_key(&self) -> Option<usize> {
        let taken = self.taken.replace(self.taken.get() + 1);
        (taken < self.round.records).then(|| (self.round.first + taken) % self.round.keys)
    }

    /// The next batch with its partition. Only the last batch of each partition can be short.
    fn next_batch(&self, template: &NewRecord) -> Option<(usize, Vec<NewRecord>)> {
        let mut pending = self.pending.borrow_mut();
        let partition = loop {
            let Some(number) = self.next_key() else { break pending.iter().position(|records| !records.is_empty())? };
            let key = key_name(number);
            let partition = partition_for_key(key.as_bytes(), self.round.partitions).get() as usize;
            pending[partition].push(template.clone().key(key));
            if pending[partition].len() == self.round.batch_records {
                break partition;
            }
        };
        Some((partition, std::mem::replace(&mut pending[partition], Vec::with_capacity(self.round.batch_records))))
    }

    /// The bytes of a POST request to a path below the topic.
    fn post(&self, path: &str, content_type: &str, body: &[u8]) -> Vec<u8> {
        let Round { topic, token, .. } = &self.round;
        let token = token.as_ref().map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        let headers = format!("{token}Content-Type: {content_type}\r\nContent-Length: {}\r\n", body.len());
        let head = format!("POST /v1/topics/{topic}/{path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
        [head.as_bytes(), body].concat()
    }
}

/// Different numbers give different keys. Their order is scrambled, because sorted keys would favour the index. The
/// suite has the same function.
fn key_name(number: usize) -> String {
    format!("{:016x}", (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// The number that follows `field` in a response.
fn number_after(response: &[u8], field: &str) -> anyhow::Result<u64> {
    let start = memmem::find(response, field.as_bytes()).with_context(|| format!("a response has no {field}"))?;
    let digits = response[start + field.len()..].trim_ascii_start().iter().take_while(|byte| byte.is_ascii_digit());
    Ok(digits.fold(0_u64, |number, digit| number * 10 + u64::from(*digit - b'0')))
}
