//! The processes that run Kafka's clients, and the calls to them.
//!
//! A driver prints its port, and ends with its standard input. Each connection to it has at most one producer and one
//! consumer. A call is a line `[name, argument]`. Its response is a line with the result, or with `error` and `detail`.
//!
//! | call | argument | result |
//! |---|---|---|
//! | `producer`, `consumer` | configs | |
//! | `init`, `begin`, `commit`, `abort` | | |
//! | `send` | records | their offsets |
//! | `send_offsets`, `assign`, `seek` | partitions with offsets | |
//! | `subscribe` | a topic | |
//! | `poll` | | at most 90 `records` |
//! | `end` | a partition | its last stable offset |

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;
use serde_json::{Value, json};

use super::super::clients::Client;
use super::super::history::Time;

/// The errors that no fault explains, as Java and librdkafka name them. All others are only counted.
#[rustfmt::skip] // A list.
const WRONG: [&str; 19] = [
    "OutOfOrderSequenceException", "OffsetOutOfRangeException", "LogTruncationException", "UnknownServerException",
    "NoOffsetForPartitionException", "CorruptRecordException", "InvalidRecordException", "InvalidRequestException",
    "SaslAuthenticationException", "NumberFormatException",
    "OUT_OF_ORDER_SEQUENCE_NUMBER", "_AUTO_OFFSET_RESET", "_LOG_TRUNCATION", "UNKNOWN", "INVALID_MSG", "INVALID_RECORD",
    "INVALID_REQUEST", "_BAD_MSG", "_INCONSISTENT",
];

/// A running driver.
#[derive(Debug)]
pub(super) struct Driver {
    process: Child,
    port: u16,
}

impl Driver {
    pub(super) fn start(command: &mut Command) -> anyhow::Result<Self> {
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = spawned.with_context(|| format!("{command:?} cannot be run"))?;
        let mut line = String::new();
        BufReader::new(process.stdout.take().context("no output")?).read_line(&mut line)?;
        Ok(Self { process, port: line.trim().parse().with_context(|| format!("{command:?} has not started"))? })
    }

    /// `name` is that of the workload or reader.
    pub(super) fn session(&self, name: &'static str) -> Option<Session> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok()?;
        Some(Session { name, stream: BufReader::new(stream) })
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // An error means that it has ended.
        let _ = (self.process.kill(), self.process.wait());
    }
}

/// A connection to a driver. Dropping it closes its producer and its consumer.
#[derive(Debug)]
pub(super) struct Session {
    name: &'static str,
    stream: BufReader<TcpStream>,
}

impl Session {
    /// Creates the `producer` or the `consumer`.
    pub(super) fn create(&mut self, client: &Client, kind: &str, mut config: Value) -> Option<()> {
        let nodes = (1..=u8::MAX).take(client.shared.proxies.len());
        let addresses = Vec::from_iter(nodes.map(|node| client.shared.at.kafka(node).to_string()));
        config["bootstrap.servers"] = addresses.join(",").into();
        config["client.id"] = self.name.replace(' ', "-").into();
        config["reconnect.backoff.max.ms"] = 500.into();
        if let Some(token) = client.token() {
            config["security.protocol"] = "SASL_PLAINTEXT".into();
            config["sasl.mechanism"] = "PLAIN".into();
            config["sasl.username"] = "admin".into();
            config["sasl.password"] = token.into();
        }
        self.call(client, kind, &config).map(drop)
    }

    /// Returns the result, or counts the error.
    pub(super) fn call(&mut self, client: &Client, call: &str, argument: &Value) -> Option<Value> {
        self.answer(client, call, argument).ok()
    }

    /// As [`Session::call`], with a line in the trace of a transaction.
    pub(super) fn traced(&mut self, client: &Client, number: usize, call: &str, argument: &Value) -> Option<Value> {
        let sent = Time::now();
        let answer = self.answer(client, call, argument);
        let (Ok(body) | Err(body)) = &answer;
        client.note(number, |it| it.trace.push(format!("{sent:?} to {:?} {call}: {body}", Time::now())));
        answer.ok()
    }

    fn answer(&mut self, client: &Client, call: &str, argument: &Value) -> Result<Value, Value> {
        let answer = self.exchange(&json!([call, argument]));
        let is_broken = answer.is_err();
        let answer = answer.unwrap_or_else(|error| json!({"error": "driver failed", "detail": error.to_string()}));
        let Some(error) = answer["error"].as_str() else { return Ok(answer) };

        let context = format!("{}, {call}", self.name);
        *client.shared.problems.lock().entry(format!("{context}: {error}")).or_default() += 1;
        if is_broken || WRONG.contains(&error) {
            client.shared.wrong_answer(&context, &answer);
        }
        Err(answer)
    }

    fn exchange(&mut self, call: &Value) -> anyhow::Result<Value> {
        self.stream.get_mut().write_all(format!("{call}\n").as_bytes())?;
        let mut line = String::new();
        self.stream.read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }
}
