//! Applies and validates the queue settings given in a request.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::hash::Hasher as _;
use std::ops::RangeInclusive;

use serde_json::{Value, json};
use siphasher::sip::SipHasher24;
use tidegate_model::error::{Difference, Error};
use tidegate_model::metadata::queue::{
    Backoff, OnExpiry, Order, Push, PushFormat, QueueRules, QueueSettings, SigningKey,
};
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, TopicName};

use crate::gateway::topics::violation;

/// The allowed durations, in ms, for which a worker can lease a record: up to 12 hours.
pub(super) const LEASE_MS: RangeInclusive<u32> = 100..=43_200_000;
/// The longest delay before a failed record is redelivered, in ms: 30 days.
pub(super) const BACKOFF_MS_MAX: u32 = 2_592_000_000;
const LEASE_MS_DEFAULT: u32 = 30_000;
const TOPICS_MAX: usize = 100;
/// How many leading characters of a queue's name are kept when its dead-letter topic's name must be shortened.
const NAME_CHARACTERS_KEPT: usize = 200;

/// Where a queue begins in a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum QueueStart {
    /// At the earliest record.
    #[default]
    Earliest,
    /// At the end of the log, so that only new records are delivered.
    Latest,
    /// At the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    Timestamp(i64),
}

/// The settings given in a request. See [`QueueSettings`] and [`QueueRules`] for their meanings.
#[derive(Debug, Clone, Default)]
#[expect(missing_docs, reason = "the settings have them")]
pub struct QueueChange {
    pub topics: Option<BTreeSet<TopicName>>,
    /// Where to start in newly added topics.
    pub from: QueueStart,
    /// An empty text removes the filter.
    pub filter: Option<String>,
    pub order: Option<Order>,
    pub lease_ms: Option<u32>,
    pub max_deliveries: Option<Option<u32>>,
    pub backoff_first_ms: Option<u32>,
    pub backoff_factor: Option<f64>,
    pub backoff_max_ms: Option<u32>,
    pub on_expiry: Option<OnExpiry>,
    pub is_paused: Option<bool>,
    pub dead_letter_topic: Option<Option<TopicName>>,
    pub push: Option<Option<Push>>,
    /// Whether the request has left out the headers in `push`. The current ones then stay if the URL is the same. They
    /// are secrets, so they never go to a URL for which they were not set.
    pub keeps_headers: bool,
    /// The key that signs the queue's pushes, instead of the current or a generated one.
    pub signing_key: Option<SigningKey>,
    /// The user that the queue runs as, instead of the caller. Naming another user requires `alter` on the cluster.
    pub runs_as: Option<Principal>,
}

impl QueueChange {
    /// Returns the settings of a new queue: the defaults, overridden by this request.
    pub(super) fn of_new(&self, name: &GroupId) -> Result<QueueSettings, Error> {
        let rules = QueueRules::default();
        let backoff = if matches!(self.push, Some(Some(_))) { Backoff::OF_PUSHES } else { rules.backoff };
        self.applied_to(&QueueSettings {
            topics: BTreeSet::new(),
            filter: None,
            lease_ms: LEASE_MS_DEFAULT,
            dead_letter_topic: dead_letter_topic_of(name),
            rules: QueueRules { backoff, ..rules },
            push: None,
        })
    }

    /// Applies this change to a queue's current settings, and validates the result.
    ///
    /// # Errors
    /// [`Error::Invalid`].
    pub(super) fn applied_to(&self, known: &QueueSettings) -> Result<QueueSettings, Error> {
        let QueueSettings { topics, filter, lease_ms, dead_letter_topic, rules, push } = known.clone();
        let first_ms = self.backoff_first_ms.unwrap_or(rules.backoff.first_ms);
        let backoff = Backoff {
            first_ms,
            factor: self.backoff_factor.unwrap_or(rules.backoff.factor),
            max_ms: self.backoff_max_ms.unwrap_or(rules.backoff.max_ms.max(first_ms)),
        };
        let settings = QueueSettings {
            topics: self.topics.clone().unwrap_or(topics),
            filter: self.filter.clone().or(filter).filter(|source| !source.is_empty()),
            lease_ms: self.lease_ms.unwrap_or(lease_ms),
            dead_letter_topic: self.dead_letter_topic.clone().unwrap_or(dead_letter_topic),
            rules: QueueRules {
                order: self.order.unwrap_or(rules.order),
                max_deliveries: self.max_deliveries.unwrap_or(rules.max_deliveries),
                backoff,
                on_expiry: self.on_expiry.unwrap_or(rules.on_expiry),
                is_paused: self.is_paused.unwrap_or(rules.is_paused),
            },
            push: self.applied_to_push(push),
        };
        if self.signing_key.is_some() && settings.push.is_none() {
            return Err(violation("/signing_secret", "no-push", "a signing secret needs a push endpoint"));
        }
        check(&settings).map(|()| settings)
    }

    fn applied_to_push(&self, known: Option<Push>) -> Option<Push> {
        match (self.push.clone(), known) {
            (Some(Some(new)), Some(known)) if self.keeps_headers && new.url == known.url => {
                Some(Push { headers: known.headers, ..new })
            }
            (new, known) => new.unwrap_or(known),
        }
    }
}

/// The default dead-letter topic, `<name>.dlq`. If that is not a valid topic name, the name is sanitised, shortened and
/// given a hash suffix.
fn dead_letter_topic_of(name: &GroupId) -> Option<TopicName> {
    let plain = TopicName::new(&format!("{name}.dlq")).ok().filter(|topic| !topic.is_internal());
    plain.or_else(|| {
        let allowed = name.as_str().chars().map(|it| if it.is_ascii_alphanumeric() { it } else { '-' });
        let mut hash = SipHasher24::new();
        hash.write(name.as_str().as_bytes());
        let start = String::from_iter(allowed.take(NAME_CHARACTERS_KEPT));
        TopicName::new(&format!("{start}-{:08x}.dlq", hash.finish() >> 32)).ok()
    })
}

/// Checks that a request field's value is within `range`.
///
/// # Errors
/// [`Error::Invalid`].
pub(super) fn within<T: PartialOrd + Display + Copy>(
    pointer: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<(), Error> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(violation(
        pointer,
        "out-of-range",
        format!("the value must be from {} to {}, not {value}", range.start(), range.end()),
    ))
}

fn check(settings: &QueueSettings) -> Result<(), Error> {
    let QueueSettings { topics, lease_ms, dead_letter_topic, rules, push, .. } = settings;
    if topics.len() > TOPICS_MAX {
        return Err(violation("/topics", "out-of-range", format!("a queue can read at most {TOPICS_MAX} topics")));
    }
    if let Some(internal) = topics.iter().chain(dead_letter_topic).find(|topic| topic.is_internal()) {
        let pointer = if topics.contains(internal) { "/topics" } else { "/dead_letter_topic" };
        return Err(violation(
            pointer,
            "reserved-name",
            format!("'{internal}' is an internal topic, which a queue cannot use"),
        ));
    }
    if dead_letter_topic.as_ref().is_some_and(|topic| topics.contains(topic)) {
        return Err(violation("/dead_letter_topic", "own-topic", "a queue cannot read its own dead letters"));
    }

    within("/lease_ms", *lease_ms, LEASE_MS)?;
    within("/max_deliveries", rules.max_deliveries.unwrap_or(1), 1..=i32::MAX.cast_unsigned())?;
    within("/backoff/first_ms", rules.backoff.first_ms, 0..=BACKOFF_MS_MAX)?;
    within("/backoff/factor", rules.backoff.factor, 1.0..=100.0)?;
    within("/backoff/max_ms", rules.backoff.max_ms, rules.backoff.first_ms..=BACKOFF_MS_MAX)?;

    let Some(push) = push else { return Ok(()) };
    within("/push/concurrency", push.concurrency, 1..=256)?;
    within("/push/max_records", push.max_records, 1..=if push.format == PushFormat::Raw { 1 } else { 1_000 })?;
    within("/push/timeout_ms", push.timeout_ms, 100..=900_000)?;
    push.disable_after_ms.map_or(Ok(()), |millis| within("/push/disable_after_ms", millis, 1_000..=BACKOFF_MS_MAX))?;

    let is_taken = |it: &TopicName| it.is_internal() || topics.contains(it) || dead_letter_topic.as_ref() == Some(it);
    if push.attempts_topic.as_ref().is_some_and(is_taken) {
        let detail = "the topic for attempts must not be an internal topic, the dead-letter topic, or a topic that the \
                      queue reads";
        return Err(violation("/push/attempts_topic", "own-topic", detail));
    }
    Ok(())
}

/// Lists the settings whose actual values differ from the requested ones.
pub(super) fn differences(wanted: &QueueSettings, actual: &QueueSettings) -> Vec<Difference> {
    let mut found = Vec::from_iter(differing(fields(wanted), fields(actual)));
    match (&wanted.push, &actual.push) {
        (Some(wanted), Some(actual)) => {
            found.extend(secret_difference(wanted, actual));
            found.extend(differing(push_fields(wanted), push_fields(actual)));
        }
        (Some(_), None) => found.push(difference("/push", "an endpoint", "null")),
        (None, Some(_)) => found.push(difference("/push", "null", "an endpoint")),
        (None, None) => {}
    }
    found
}

fn difference(pointer: &str, wanted: &str, actual: &str) -> Difference {
    Difference { pointer: pointer.to_owned(), wanted: wanted.to_owned(), actual: actual.to_owned() }
}

fn differing<const N: usize>(
    wanted: [(&'static str, Value); N],
    actual: [(&'static str, Value); N],
) -> impl Iterator<Item = Difference> {
    let pairs = wanted.into_iter().zip(actual).filter(|(wanted, actual)| wanted != actual);
    pairs.map(|((pointer, wanted), (_, actual))| difference(pointer, &text_of(&wanted), &text_of(&actual)))
}

fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Reports a different URL or different headers without their values, which can be secret. Headers belong to their
/// URL, so they are compared only if the URL is the same.
fn secret_difference(wanted: &Push, actual: &Push) -> Option<Difference> {
    if wanted.url != actual.url {
        return Some(difference("/push/url", "the URL in the request", "another URL"));
    }
    let has_same_names = wanted.headers.0.keys().eq(actual.headers.0.keys());
    let other = if has_same_names { "a set with other values" } else { "a set with other names" };
    (wanted.headers != actual.headers).then(|| difference("/push/headers", "the headers in the request", other))
}

fn push_fields(push: &Push) -> [(&'static str, Value); 6] {
    let Push { url: _, headers: _, concurrency, max_records, timeout_ms, format, disable_after_ms, attempts_topic } =
        push;
    [
        ("/push/concurrency", json!(concurrency)),
        ("/push/max_records", json!(max_records)),
        ("/push/timeout_ms", json!(timeout_ms)),
        ("/push/format", json!(format)),
        ("/push/disable_after_ms", json!(disable_after_ms)),
        ("/push/attempts_topic", json!(attempts_topic)),
    ]
}

fn fields(settings: &QueueSettings) -> [(&'static str, Value); 11] {
    let QueueSettings { topics, filter, lease_ms, dead_letter_topic, rules, push: _ } = settings;
    let QueueRules { order, max_deliveries, backoff, on_expiry, is_paused } = rules;
    [
        ("/topics", json!(topics)),
        ("/filter", json!(filter)),
        ("/order", json!(order)),
        ("/lease_ms", json!(lease_ms)),
        ("/max_deliveries", json!(max_deliveries)),
        ("/backoff/first_ms", json!(backoff.first_ms)),
        ("/backoff/factor", json!(backoff.factor)),
        ("/backoff/max_ms", json!(backoff.max_ms)),
        ("/on_expiry", json!(on_expiry)),
        ("/paused", json!(is_paused)),
        ("/dead_letter_topic", json!(dead_letter_topic)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every queue name maps to a distinct dead-letter topic name that is valid and not internal.
    #[test]
    fn dead_letter_topics_have_valid_names() {
        let long = "x".repeat(255);
        let names = ["mail", "a b", "a/b", "ä", "__tidegate", &long];
        let topics = BTreeSet::from_iter(names.map(|name| dead_letter_topic_of(&GroupId::new(name).unwrap()).unwrap()));

        assert!(topics.contains("mail.dlq"));
        assert_eq!(topics.iter().filter(|topic| !topic.is_internal()).count(), names.len());
    }
}
