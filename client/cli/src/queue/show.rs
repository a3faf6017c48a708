//! Formats queues and their records for display.

use std::time::Duration;

use tidegate_client::Record;
use tidegate_client::queue::{
    LongKey, PeekedRecord, Push, PushAttempt, Queue, QueueSettings, QueueStatus, QueueTotals,
};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::{shown, took};
use tidegate_transfer::terminal::numbers::count;
use tidegate_transfer::terminal::output::{CellColor, Field, Format, Output, OutputStyle, paint, styled_table};
use tidegate_transfer::terminal::screen::{cut, visible};
use tidegate_types::amount;

use crate::security::words::{listed, safe};

/// The maximum number of characters of a key or value that a table shows.
const TEXT_WIDTH: usize = 40;

pub(super) fn list(queues: &[Queue], output: &Output) -> Result<(), Failure> {
    let row = |queue: &Queue| {
        let counter =
            |of: fn(&QueueStatus) -> u64| queue.status.as_ref().map_or_else(|| "?".into(), |it| Field::count(of(it)));
        let age =
            queue.status.as_ref().and_then(|status| Duration::try_from_secs_f64(status.oldest_ready_seconds?).ok());
        vec![
            safe(&queue.name).into(),
            state(queue),
            listed(queue.settings.topics.iter().flatten()).into(),
            counter(|it| it.unread + it.ready),
            counter(|it| it.blocked),
            counter(|it| it.delayed),
            counter(|it| it.leased),
            counter(|it| it.dead_lettering + it.dead),
            age.map_or_else(|| "-".to_owned(), took).into(),
        ]
    };
    let head = ["QUEUE", "STATE", "TOPICS", "READY", "BLOCKED", "DELAYED", "LEASED", "DEAD", "AGE"];
    output.list(queues, |queue| safe(&queue.name), |style| styled_table(style, &head, queues.iter().map(row)))
}

fn state(queue: &Queue) -> Field {
    match &queue.status {
        _ if queue.settings.paused == Some(true) => Field::new(CellColor::Doubtful, "paused"),
        None => Field::new(CellColor::Bad, "unknown"),
        Some(status) if status.stalls.is_empty() => Field::new(CellColor::Good, "running"),
        Some(_) => Field::new(CellColor::Bad, "stalled"),
    }
}

pub(super) fn describe(queue: &Queue, output: &Output) -> Result<(), Failure> {
    output.named(&safe(&queue.name), queue, |style| {
        let status = queue.status.clone().unwrap_or_default();
        let paused = if queue.settings.paused == Some(true) { ": paused" } else { "" };
        let facts = settings(&queue.settings)
            .into_iter()
            .chain(queue.settings.push.iter().flat_map(push_settings))
            .chain([("runs as", queue.settings.runs_as.clone())])
            .chain(counters(&status));
        let stalls = status
            .stalls
            .iter()
            .map(|it| paint(style.colour, CellColor::Bad, &safe(&format!("stalled: {}", it.detail))));

        let mut lines = vec![format!("queue {}{paused}", safe(&queue.name))];
        lines.extend(facts.filter_map(|(name, value)| Some(format!("  {name:<14}{}", safe(&value?)))));
        lines.extend(stalls);
        lines.extend(
            status.longest_keys.filter(|keys| !keys.is_empty()).map(|keys| format!("\n{}", keys_table(style, &keys))),
        );
        lines.join("\n")
    })
}

fn settings(settings: &QueueSettings) -> [(&'static str, Option<String>); 7] {
    let time = |millis: Option<u64>| amount::millis(millis.unwrap_or(0).cast_signed());
    let backoff = settings.backoff.clone().unwrap_or_default();
    let factor = backoff.factor.unwrap_or(1.0);
    let deliveries =
        settings.max_deliveries.map(|most| if most < 0 { "no limit".to_owned() } else { format!("at most {most}") });
    let dead_letters =
        settings.dead_letter_topic.clone().map(|it| if it.is_empty() { "only counted".to_owned() } else { it });
    [
        ("topics", settings.topics.as_ref().map(|topics| topics.join(", "))),
        ("filter", settings.filter.clone()),
        ("order", settings.order.clone()),
        ("lease", Some(time(settings.lease_ms))),
        ("deliveries", deliveries),
        ("backoff", Some(format!("{}, times {factor}, at most {}", time(backoff.first_ms), time(backoff.max_ms)))),
        ("dead letters", dead_letters),
    ]
}

fn push_settings(push: &Push) -> [(&'static str, Option<String>); 4] {
    let disable_after = |millis: i64| if millis < 0 { "never".to_owned() } else { amount::millis(millis) };
    [
        ("push", Some(push.url.clone())),
        ("headers", push.header_names.as_ref().map(|names| names.join(", ")).filter(|names| !names.is_empty())),
        ("disable after", push.disable_after_ms.map(disable_after)),
        ("attempts in", push.attempts_topic.clone().filter(|topic| !topic.is_empty())),
    ]
}

fn counters(status: &QueueStatus) -> [(&'static str, Option<String>); 5] {
    let text = |counters: &[(u64, &str)]| {
        let parts = counters
            .iter()
            .filter(|(number, _)| *number > 0)
            .map(|(number, name)| format!("{} {name}", count(*number)));
        Some(Vec::from_iter(parts).join(", ")).filter(|text| !text.is_empty())
    };
    let QueueStatus { unread, ready, blocked, delayed, leased, dead_lettering, .. } = *status;
    let QueueTotals { acknowledged, dead, expired, compacted, lost, skipped, cancelled } = status.totals;
    let open = text(&[
        (unread, "unread"),
        (ready, "ready"),
        (blocked, "blocked by key"),
        (delayed, "delayed"),
        (leased, "leased"),
        (dead_lettering, "being dead-lettered"),
        (status.dead, "dead"),
    ]);
    let ended = text(&[
        (acknowledged, "acknowledged"),
        (dead, "dead"),
        (expired, "expired"),
        (compacted, "compacted"),
        (lost, "lost"),
        (skipped, "skipped"),
        (cancelled, "cancelled"),
    ]);
    [
        ("last push", status.push.as_ref().and_then(|push| push.attempts.first()).map(answer)),
        ("failing since", status.push.as_ref().and_then(|push| push.failing_since).map(shown)),
        ("workers", text(&[(status.waiting_workers, "waiting"), (status.share_consumers, "share consumers")])),
        ("open", open.or_else(|| Some("nothing".to_owned()))),
        ("ended", ended),
    ]
}

fn keys_table(style: OutputStyle, keys: &[LongKey]) -> String {
    let row = |it: &LongKey| {
        vec![
            safe(&it.topic).into(),
            short(Some(it.key.as_bytes())),
            Field::count(it.records),
            safe(&it.state).into(),
            Field::number(it.failures),
            listed(&it.error).into(),
        ]
    };
    styled_table(style, &["TOPIC", "KEY", "RECORDS", "FIRST IS", "FAILURES", "ERROR"], keys.iter().map(row))
}

pub(super) fn answer(attempt: &PushAttempt) -> String {
    let status = attempt.status.map(|status| format!("the endpoint returned {status}"));
    safe(&attempt.error.clone().or(status).unwrap_or_default())
}

pub(super) fn open_records(records: &[PeekedRecord], output: &Output) -> Result<(), Failure> {
    let head = ["RECORD", "KEY", "VALUE", "STATE", "FAILURES", "DUE OR WORKER", "ERROR"];
    records_table(records, output, &head, |it| {
        let failures = Field::number(it.failures.unwrap_or(0));
        let more = listed(it.due_at.map(shown).or_else(|| it.worker.clone()));
        common(it).chain([safe(&it.state).into(), failures, more.into(), listed(&it.error).into()]).collect()
    })
}

pub(super) fn dead_letters(letters: &[PeekedRecord], output: &Output) -> Result<(), Failure> {
    records_table(letters, output, &["OFFSET", "TIME", "RECORD", "KEY", "VALUE", "REASON", "ERROR"], |it| {
        let offset = Field::number(it.dead_letter_offset.unwrap_or(0));
        let time = Field::from(listed(it.dead_at.map(shown)));
        let why = ["tg-reason", "__dlq.errors.message"].map(|name| header(&it.record, name));
        [offset, time].into_iter().chain(common(it)).chain(why).collect()
    })
}

fn records_table(
    records: &[PeekedRecord],
    output: &Output,
    head: &[&str],
    row: impl Fn(&PeekedRecord) -> Vec<Field>,
) -> Result<(), Failure> {
    let texts = Vec::from_iter(records.iter().map(|it| &it.json));
    match output.format() {
        Format::Table | Format::Wide => output.text(&styled_table(output.style(), head, records.iter().map(row))),
        Format::Name => output.text(&Vec::from_iter(records.iter().map(|it| safe(&it.id))).join("\n")),
        Format::Json | Format::Ndjson => output.list(&texts, |_| String::new(), |_| String::new()),
        Format::Yaml => {
            let values = serde_json::to_value(texts).map_err(|error| Failure::Local(error.to_string()))?;
            output.result(&values, |_| String::new())
        }
    }
}

fn common(PeekedRecord { topic, record, .. }: &PeekedRecord) -> impl Iterator<Item = Field> + use<> {
    let place = safe(&format!("{topic}-{}@{}", record.partition, record.offset));
    [place.into(), short(record.key.as_deref()), short(record.value.as_bytes())].into_iter()
}

fn header(record: &Record, name: &str) -> Field {
    let value = record.headers.iter().rfind(|header| header.name == name).and_then(|header| header.value.as_deref());
    value.map_or_else(|| "-".to_owned(), visible).into()
}

fn short(bytes: Option<&[u8]>) -> Field {
    let start = bytes.map(|bytes| &bytes[..bytes.len().min(8 * TEXT_WIDTH)]);
    start.map_or_else(|| "-".to_owned(), |bytes| cut(&visible(bytes), TEXT_WIDTH)).into()
}
