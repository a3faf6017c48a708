//! The flags for the settings that a queue can change.

use clap_complete::ArgValueCompleter;
use tidegate_client::queue::{Backoff, Push, QueueSeek, QueueSettings};
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::syntax::time::parse_long_duration;
use tidegate_types::Clock as _;
use tidegate_types::time::SystemClock;

use crate::syntax::topic_name;

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// A topic that it reads; can be repeated. In a change, name all of them
    #[arg(short, long = "topic", value_name = "NAME", add = ArgValueCompleter::new(topic_name::complete))]
    topics: Vec<String>,
    /// Where it begins in new topics: start, end, or a time (@2026-11-21T07:00, 1h for an hour ago) [default: start]
    #[arg(long, value_name = "PLACE", value_parser = parse_start, requires = "topics")]
    from: Option<QueueSeek>,
    /// The time that a worker has for a record [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration)]
    lease: Option<u64>,
    /// After so many failures, a record becomes a dead letter; -1 for no limit [default: 10]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_deliveries: Option<i32>,
    /// The pause after a record's first failure [default: 1s; with --push 5s]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration)]
    backoff: Option<u64>,
    /// Each further failure multiplies the pause by this [default: 2; with --push 4]
    #[arg(long, value_name = "N")]
    backoff_factor: Option<f64>,
    /// The longest pause [default: 15m; with --push 1d]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration)]
    backoff_max: Option<u64>,
    /// What becomes of expired records [default: count]
    #[arg(long, value_name = "WHAT", value_parser = ["count", "dead_letter"])]
    on_expiry: Option<String>,
    /// The topic for dead letters; with '' they are only counted [default: QUEUE.dlq]
    #[arg(long, value_name = "NAME")]
    dead_letter_topic: Option<String>,
    /// Send the records to this endpoint. The flags below have their defaults unless they are given too
    #[arg(long, value_name = "URL", help_heading = "Pushing")]
    push: Option<String>,
    /// The most requests at a time [default: 16]
    #[arg(long, value_name = "N", requires = "push", help_heading = "Pushing")]
    push_concurrency: Option<u32>,
    /// The most records in a request [default: 1]
    #[arg(long, value_name = "N", requires = "push", help_heading = "Pushing")]
    push_records: Option<u32>,
    /// The time for one request [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse_long_duration, requires = "push", help_heading = "Pushing")]
    push_timeout: Option<u64>,
    /// Send the value of one record as it is, not JSON
    #[arg(long, requires = "push", help_heading = "Pushing")]
    push_raw: bool,
}

/// Parses a place that is the same in all partitions.
pub(super) fn parse_start(text: &str) -> Result<QueueSeek, String> {
    match text.parse::<PositionArgument>().map_err(|error| error.to_string())? {
        PositionArgument::Start => Ok(QueueSeek::Earliest),
        PositionArgument::End => Ok(QueueSeek::Latest),
        place => {
            let time = place.time(SystemClock::new().wall().millis());
            time.map(QueueSeek::Timestamp).ok_or_else(|| "a queue takes start, end or a time, and no offset".to_owned())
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
