//! Defines the flags that `queue create` and `queue alter` have in common.

use std::collections::BTreeMap;

use clap_complete::ArgValueCompleter;
use tidegate_client::Secret;
use tidegate_client::queue::{Backoff, Push, QueueSeek, QueueSettings};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::syntax::time::parse_long_duration;
use tidegate_types::Clock as _;
use tidegate_types::time::SystemClock;

use crate::invocation::access::file_lines;
use crate::security::prompt;
use crate::syntax::topic_name;

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// Topic that the queue reads; can be repeated. With `queue alter`, this replaces the whole list of topics
    #[arg(short, long = "topic", value_name = "NAME", add = ArgValueCompleter::new(topic_name::complete))]
    topics: Vec<String>,
    /// Where to start reading newly added topics: start, end, or a time (@2026-11-21T07:00, or 1h for an hour ago)
    /// [default: start]
    #[arg(long, value_name = "POSITION", value_parser = parse_start, requires = "topics")]
    from: Option<QueueSeek>,
    /// Deliver only records that match this CEL expression. A change applies to unread records; '' removes the filter
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// How long a worker has to process a record before its lease expires [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration)]
    lease: Option<u64>,
    /// Number of failed deliveries after which a record is dead-lettered; -1 for no limit [default: 10]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_deliveries: Option<i32>,
    /// Delay before a failed record's first retry [default: 1s, or 5s with --push]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration)]
    backoff: Option<u64>,
    /// Factor by which the retry delay grows after each further failure [default: 2, or 4 with --push]
    #[arg(long, value_name = "N")]
    backoff_factor: Option<f64>,
    /// Maximum retry delay [default: 15m, or 1d with --push]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration)]
    backoff_max: Option<u64>,
    /// Whether records whose time to live has expired are only counted, or are dead-lettered [default: count]
    #[arg(long, value_name = "WHAT", value_parser = ["count", "dead_letter"])]
    on_expiry: Option<String>,
    /// Topic to copy dead letters to; use '' to only count them [default: QUEUE.dlq]
    #[arg(long, value_name = "NAME")]
    dead_letter_topic: Option<String>,
    /// Push records to this HTTP endpoint. Any push option that you omit is reset to its default, except that the
    /// headers are kept if the URL stays the same
    #[arg(long, value_name = "URL", help_heading = "Pushing")]
    push: Option<String>,
    /// Maximum number of concurrent push requests [default: 16]
    #[arg(long, value_name = "N", requires = "push", help_heading = "Pushing")]
    push_concurrency: Option<u32>,
    /// Maximum number of records in a push request [default: 1]
    #[arg(long, value_name = "N", requires = "push", help_heading = "Pushing")]
    push_records: Option<u32>,
    /// Timeout for each push request [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration, requires = "push", help_heading = "Pushing")]
    push_timeout: Option<u64>,
    /// Send each record's raw value as the request body instead of wrapping it in JSON
    #[arg(long, requires = "push", help_heading = "Pushing")]
    push_raw: bool,
    /// Add this header to each push request; can be repeated, and replaces all current headers. NAME:@FILE reads the
    /// value from a file
    #[arg(long = "push-header", value_name = "NAME:VALUE", requires = "push", help_heading = "Pushing")]
    push_headers: Vec<String>,
    /// Remove all custom headers from the push requests
    #[arg(long, requires = "push", conflicts_with = "push_headers", help_heading = "Pushing")]
    no_push_headers: bool,
    /// Pause the queue once the endpoint has accepted no record for this long [default: 5d]
    #[arg(long, value_name = "DURATION|never", value_parser = parse_disable_after)]
    #[arg(requires = "push", help_heading = "Pushing")]
    push_disable_after: Option<i64>,
    /// Write a record for each push request to this topic, which is created if it does not exist
    #[arg(long, value_name = "NAME", requires = "push", help_heading = "Pushing")]
    push_attempts_topic: Option<String>,
    /// Sign pushes with the secret (whsec_...) in this file instead of a generated one; - for standard input
    #[arg(long, value_name = "FILE", help_heading = "Pushing")]
    signing_secret_file: Option<String>,
}

/// Parses a duration in ms, or `never`, which the API writes as -1.
fn parse_disable_after(text: &str) -> Result<i64, String> {
    if text == "never" {
        return Ok(-1);
    }
    let millis = parse_long_duration(text).map_err(|error| format!("{error}, or never"))?;
    Ok(i64::try_from(millis).unwrap_or(i64::MAX))
}

/// Reads the only line of a file, or a line of standard input if `path` is `-`. `what` names the secret in the prompt.
/// Errors name `flag` instead of the path, because a user may have passed the secret itself by mistake.
async fn read_secret(path: &str, what: &str, flag: &str) -> Result<Secret, Failure> {
    if path == "-" {
        return prompt::secret(what).await;
    }
    let lines = file_lines(path).map_err(|error| Failure::Local(format!("{flag}: cannot read the file: {error}")))?;
    match lines.as_slice() {
        [line] => Ok(line.as_str().into()),
        _ => Err(Failure::Usage(format!("{flag}: the file must contain exactly one line"))),
    }
}

/// Returns the flags that set `push` again, with placeholders for the URL and the header values, which can be secrets.
pub(crate) fn push_flags(push: &Push) -> String {
    let duration = |millis: i64| if millis < 0 { "never".to_owned() } else { format!("{millis}ms") };
    let settings = [
        Some("--push URL".to_owned()),
        push.concurrency.map(|count| format!("--push-concurrency {count}")),
        push.max_records.map(|count| format!("--push-records {count}")),
        push.timeout_ms.map(|millis| format!("--push-timeout {millis}ms")),
        (push.format.as_deref() == Some("raw")).then(|| "--push-raw".to_owned()),
        push.disable_after_ms.map(|millis| format!("--push-disable-after {}", duration(millis))),
        push.attempts_topic.as_ref().filter(|it| !it.is_empty()).map(|topic| format!("--push-attempts-topic {topic}")),
    ];
    let headers = push.header_names.iter().flatten().map(|name| format!("--push-header {name}:@FILE"));
    Vec::from_iter(settings.into_iter().flatten().chain(headers)).join(" ")
}

/// Parses a position that applies to all partitions: `start`, `end` or a time.
pub(super) fn parse_start(text: &str) -> Result<QueueSeek, String> {
    match text.parse::<PositionArgument>().map_err(|error| error.to_string())? {
        PositionArgument::Start => Ok(QueueSeek::Earliest),
        PositionArgument::End => Ok(QueueSeek::Latest),
        place => {
            let time = place.time(SystemClock::new().wall().millis());
            time.map(QueueSeek::Timestamp).ok_or_else(|| "expected start, end or a time, not an offset".to_owned())
        }
    }
}

impl Settings {
    /// Returns the settings that the flags change. Fails if a header is malformed, or a secret cannot be read.
    pub(super) async fn to_change(&self) -> Result<QueueSettings, Failure> {
        let headers = self.headers().await?;
        let signing_secret = match &self.signing_secret_file {
            Some(path) => Some(read_secret(path, "signing secret", "--signing-secret-file").await?),
            None => None,
        };

        let backoff = Backoff { first_ms: self.backoff, factor: self.backoff_factor, max_ms: self.backoff_max };
        let push = self.push.clone().map(|url| Push {
            url,
            concurrency: self.push_concurrency,
            max_records: self.push_records,
            timeout_ms: self.push_timeout,
            format: self.push_raw.then(|| "raw".to_owned()),
            headers: (self.no_push_headers || !headers.is_empty()).then_some(headers),
            header_names: None,
            disable_after_ms: self.push_disable_after,
            attempts_topic: self.push_attempts_topic.clone(),
        });
        Ok(QueueSettings {
            topics: Some(self.topics.clone()).filter(|topics| !topics.is_empty()),
            from: (self.from == Some(QueueSeek::Latest)).then(|| "latest".to_owned()),
            from_timestamp: if let Some(QueueSeek::Timestamp(millis)) = self.from { Some(millis) } else { None },
            filter: self.filter.clone(),
            lease_ms: self.lease,
            max_deliveries: self.max_deliveries,
            backoff: Some(backoff).filter(|backoff| *backoff != Backoff::default()),
            on_expiry: self.on_expiry.clone(),
            dead_letter_topic: self.dead_letter_topic.clone(),
            push,
            signing_secret,
            ..QueueSettings::default()
        })
    }

    /// Parses the headers. This is not left to clap, because its errors repeat the value, which can be a secret.
    async fn headers(&self) -> Result<BTreeMap<String, Secret>, Failure> {
        let malformed = || Failure::Usage("--push-header: expected NAME:VALUE or NAME:@FILE".to_owned());
        let mut headers = BTreeMap::new();
        for header in &self.push_headers {
            let (name, value) = header.split_once(':').ok_or_else(malformed)?;
            let value = match value.trim().strip_prefix('@') {
                Some(path) => read_secret(path, "header value", "--push-header").await?,
                None => Secret::from(value.trim()),
            };
            headers.insert(name.trim().to_ascii_lowercase(), value);
        }
        Ok(headers)
    }
}
