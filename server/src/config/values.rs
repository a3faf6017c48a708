//! Typed access to configuration values that have already been validated.

use std::collections::BTreeMap;

use tidegate_types::Limits;

use super::definition;

/// Gives typed access to config values that have already been validated.
pub(super) struct Values<'a> {
    pub(super) by_name: BTreeMap<&'static str, &'a str>,
}

impl Values<'_> {
    pub(super) fn text(&self, name: &'static str) -> &str {
        // A test checks that every name used here is defined.
        self.by_name.get(name).copied().unwrap_or_else(|| unreachable!("no key '{name}'"))
    }

    pub(super) fn optional(&self, name: &'static str) -> Option<&str> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    pub(super) fn number<N: TryFrom<i64>>(&self, name: &'static str) -> N {
        let number = self.text(name).parse::<i64>().ok().and_then(|n| N::try_from(n).ok());
        number.unwrap_or_else(|| unreachable!("the bounds of '{name}' are wider than its type"))
    }

    pub(super) fn list(&self, name: &'static str) -> Vec<String> {
        definition::words(self.text(name)).map(str::to_owned).collect()
    }

    pub(super) fn limits(&self) -> Limits {
        Limits {
            body_bytes: self.number("limit.body.bytes"),
            records_per_request: self.number("limit.records.per.request"),
            key_bytes: self.number("limit.key.bytes"),
            headers_per_record: self.number("limit.headers.per.record"),
            header_bytes_per_record: self.number("limit.header.bytes.per.record"),
            json_depth: self.number("limit.json.depth"),
            head_bytes: self.number("limit.head.bytes"),
            head_timeout_ms: self.number("limit.head.timeout.ms"),
            body_idle_timeout_ms: self.number("limit.body.idle.timeout.ms"),
            in_flight_bytes: self.number("limit.in.flight.bytes"),
            partition_in_flight_bytes: self.number("limit.partition.in.flight.bytes"),
            partition_in_flight_requests: self.number("limit.partition.in.flight.requests"),
            max_wait_ms: self.number("limit.max.wait.ms"),
            max_bytes: self.number("limit.max.bytes"),
            produce_timeout_ms: self.number("limit.produce.timeout.ms"),
            connections: self.number("limit.connections"),
            partitions: self.number("limit.partitions"),
            ..Limits::default()
        }
    }
}
