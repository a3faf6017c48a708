//! Defines the flags that `queue create` and `queue alter` have in common.

use clap_complete::ArgValueCompleter;
use tidegate_client::queue::{Backoff, Push, QueueSeek, QueueSettings};
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::syntax::time::parse_long_duration;
use tidegate_types::Clock as _;
use tidegate_types::time::SystemClock;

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
    /// Push records to this HTTP endpoint. Any push option that you omit is reset to its default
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
    pub(super) fn to_change(&self) -> QueueSettings {
        let backoff = Backoff { first_ms: self.backoff, factor: self.backoff_factor, max_ms: self.backoff_max };
        let push = self.push.clone().map(|url| Push {
            url,
            concurrency: self.push_concurrency,
            max_records: self.push_records,
            timeout_ms: self.push_timeout,
            format: self.push_raw.then(|| "raw".to_owned()),
        });
        QueueSettings {
            topics: Some(self.topics.clone()).filter(|topics| !topics.is_empty()),
            from: (self.from == Some(QueueSeek::Latest)).then(|| "latest".to_owned()),
            from_timestamp: if let Some(QueueSeek::Timestamp(millis)) = self.from { Some(millis) } else { None },
            lease_ms: self.lease,
            max_deliveries: self.max_deliveries,
            backoff: Some(backoff).filter(|backoff| *backoff != Backoff::default()),
            on_expiry: self.on_expiry.clone(),
            dead_letter_topic: self.dead_letter_topic.clone(),
            push,
            ..QueueSettings::default()
        }
    }
}
