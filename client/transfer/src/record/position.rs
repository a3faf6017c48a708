//! Parses positions in a partition, as given in `--from` and `--until`.
//!
//! | written | means |
//! |---|---|
//! | `start`, `end` | the first stored record, the current end |
//! | `12345` | an offset |
//! | `-100` | 100 records before the end of each partition |
//! | `@2026-11-21T07:00`, `@2026-11-21`, `@1700000000000` | the first record from this [time] on |
//! | `1h`, `30m`, `2d`, `1h30m` | a duration before now |
//!
//! [time]: crate::syntax::time

use std::fmt;
use std::str::FromStr;

use jiff::{SignedDuration, Span, SpanRelativeTo};
use tidegate_types::Offset;

use crate::syntax::time::{parse_time, shown};

/// Position names that other tools use, each with the Tidegate name to suggest instead.
const OTHER_WORDS: [(&str, &str); 9] = [
    ("beginning", "start"),
    ("begin", "start"),
    ("earliest", "start"),
    ("first", "start"),
    ("latest", "end"),
    ("last", "end"),
    ("tail", "end"),
    ("now", "end"),
    ("stop", "end"),
];
/// A position as given on the command line, before it is resolved to an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PositionArgument {
    /// The first stored record.
    Start,
    /// The current end of the partition.
    End,
    /// An offset.
    Offset(u64),
    /// This number of records before the end.
    BeforeEnd(u64),
    /// The first record with this timestamp or a later one, in milliseconds since 1970.
    Time(i64),
    /// This number of milliseconds ago.
    Ago(i64),
}

impl PositionArgument {
    /// Returns the position as a timestamp in milliseconds since 1970; `None` if the position is not based on time.
    pub fn time(self, now: i64) -> Option<i64> {
        match self {
            Self::Time(millis) => Some(millis),
            Self::Ago(millis) => Some(now.saturating_sub(millis).max(0)),
            Self::Start | Self::End | Self::Offset(_) | Self::BeforeEnd(_) => None,
        }
    }
}

impl fmt::Display for PositionArgument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("start"),
            Self::End => f.write_str("end"),
            Self::Offset(offset) => write!(f, "{offset}"),
            Self::BeforeEnd(records) => write!(f, "-{records}"),
            Self::Time(millis) => write!(f, "@{}", shown(*millis)),
            Self::Ago(millis) => write!(f, "{:#}", SignedDuration::from_millis(*millis)),
        }
    }
}

impl FromStr for PositionArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "start" => return Ok(Self::Start),
            "end" => return Ok(Self::End),
            "" => return Err(format!("the position is empty; {WANTED}")),
            _ => {}
        }
        if let Some(time) = text.strip_prefix('@') {
            // `@1h` means the same as `1h`. For other text the error about times is more useful.
            return parse_time(time)
                .map(Self::Time)
                .or_else(|reason| parse_ago(time).map(Self::Ago).map_err(|_| reason));
        }
        if let Some(records) = text.strip_prefix('-') {
            let is_number = !records.is_empty() && records.bytes().all(|b| b.is_ascii_digit());
            return if is_number {
                parse_number(records).map(Self::BeforeEnd)
            } else {
                Err(format!("after '-' a number of records is expected; {WANTED}"))
            };
        }
        if text.bytes().all(|b| b.is_ascii_digit()) {
            return parse_number(text).map(Self::Offset);
        }
        let lower = text.to_lowercase();
        if let Some((_, ours)) = OTHER_WORDS.iter().find(|(theirs, _)| *theirs == lower) {
            return Err(format!("did you mean '{ours}'?"));
        }
        if lower == "start" || lower == "end" {
            return Err(format!("did you mean '{lower}'?"));
        }
        if looks_like_a_time(text) {
            return Err(format!("a time must begin with '@': did you mean '@{text}'?"));
        }
        parse_ago(text).map(Self::Ago)
    }
}

const WANTED: &str =
    "expected start, end, an offset (12345), records before the end (-100), a time (@2026-11-21T07:00) or an age (1h)";

fn parse_number(digits: &str) -> Result<u64, String> {
    let largest = Offset::MAX.get();
    digits
        .parse()
        .ok()
        .filter(|n| *n <= largest)
        .ok_or_else(|| format!("{digits} is beyond the largest offset, {largest}"))
}

fn looks_like_a_time(text: &str) -> bool {
    let bytes = text.as_bytes();
    bytes.len() >= 8 && bytes[..4].iter().all(u8::is_ascii_digit) && bytes[4] == b'-'
}

fn parse_ago(text: &str) -> Result<i64, String> {
    let refuse = || format!("'{text}' is not a position in a partition; {WANTED}");
    let span: Span = text.parse().map_err(|_| refuse())?;
    let duration = span
        .to_duration(SpanRelativeTo::days_are_24_hours())
        .map_err(|_| format!("'{text}': weeks are the largest unit, as in 52w, 1d, 1h30m"))?;
    if duration.is_negative() {
        return Err(refuse());
    }
    i64::try_from(duration.as_millis()).map_err(|_| refuse())
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use jiff::tz::TimeZone;
    use proptest::prelude::*;

    use super::*;
    use crate::syntax::time::MILLIS_PLAUSIBLE;

    /// All documented notations are accepted.
    #[test]
    fn notations() {
        for (text, point) in [
            ("start", PositionArgument::Start),
            ("end", PositionArgument::End),
            ("0", PositionArgument::Offset(0)),
            ("12345", PositionArgument::Offset(12_345)),
            ("-100", PositionArgument::BeforeEnd(100)),
            ("@0", PositionArgument::Time(0)),
            ("@1700000000000", PositionArgument::Time(1_700_000_000_000)),
            ("@2026-11-21", PositionArgument::Time(1_795_219_200_000)),
            ("@2026-11-21T07:00", PositionArgument::Time(1_795_244_400_000)),
            ("@2026-11-21 07:00:00", PositionArgument::Time(1_795_244_400_000)),
            ("@2026-11-21T07:00:00.123Z", PositionArgument::Time(1_795_244_400_123)),
            ("@2026-11-21T08:00:00+01:00", PositionArgument::Time(1_795_244_400_000)),
            ("1h", PositionArgument::Ago(3_600_000)),
            ("1h30m", PositionArgument::Ago(5_400_000)),
            ("2d", PositionArgument::Ago(172_800_000)),
            ("1w", PositionArgument::Ago(604_800_000)),
            ("500ms", PositionArgument::Ago(500)),
            ("@1h", PositionArgument::Ago(3_600_000)),
            ("@2026-11-21T08:00[Europe/Berlin]", PositionArgument::Time(1_795_244_400_000)),
        ] {
            assert_eq!(text.parse(), Ok(point), "{text}");
        }
    }

    /// Errors say what to write instead.
    #[test]
    fn errors() {
        for (text, help) in [
            ("", "expected"),
            ("earliest", "'start'"),
            ("LATEST", "'end'"),
            ("Start", "'start'"),
            ("-", "number of records"),
            ("-1h", "number of records"),
            ("2026-11-21T07:00", "'@2026-11-21T07:00'"),
            ("@yesterday", "2026-11-21T07:00"),
            ("@2026-13-01", "not a time"),
            ("@1969-12-31", "before 1970"),
            ("@1700000000", "1700000000000"),
            ("@-5", "out of range"),
            ("@-1h", "not a time"),
            ("@2026-11-21T07:00[Nowhere/Land]", "no such time zone"),
            ("99999999999999999999", "largest offset"),
            ("9007199254740993", "largest offset"),
            ("3 months", "the largest unit"),
            ("half an hour", "an age (1h)"),
            ("1x", "an age (1h)"),
            ("1h ago", "an age (1h)"),
        ] {
            let error = text.parse::<PositionArgument>().unwrap_err();
            assert!(error.contains(help), "{text}: {error}");
        }
    }

    /// Times before now are computed correctly and are never before 1970.
    #[test]
    fn times_before_now() {
        assert_eq!(PositionArgument::Ago(1_000).time(5_000), Some(4_000));
        assert_eq!(PositionArgument::Ago(i64::MAX).time(5_000), Some(0));
        assert_eq!(PositionArgument::Offset(7).time(5_000), None);
    }

    fn point() -> impl Strategy<Value = PositionArgument> {
        prop_oneof![
            Just(PositionArgument::Start),
            Just(PositionArgument::End),
            (0..=Offset::MAX.get()).prop_map(PositionArgument::Offset),
            (0..=Offset::MAX.get()).prop_map(PositionArgument::BeforeEnd),
            (MILLIS_PLAUSIBLE..=Offset::MAX.to_i64()).prop_map(PositionArgument::Time),
            (0..=1_000_000_000_000_i64).prop_map(PositionArgument::Ago),
        ]
    }

    proptest! {
        /// Every position is the same after formatting and parsing.
        #[test]
        fn round_trip(point in point()) {
            prop_assert_eq!(point.to_string().parse(), Ok(point));
        }

        /// All notations of a time are equal.
        #[test]
        fn equal_times(millis in 0_i64..4_000_000_000_000) {
            let time = Timestamp::from_millisecond(millis).unwrap();
            prop_assert_eq!(format!("@{time}").parse(), Ok(PositionArgument::Time(millis)));
            let civil = TimeZone::UTC.to_datetime(time);
            prop_assert_eq!(format!("@{civil}").parse(), Ok(PositionArgument::Time(millis)));
        }

        /// Invalid text returns an error with a message.
        #[test]
        fn any_text(text in "\\PC{0,24}|[-@0-9a-z:.T+]{0,24}") {
            if let Err(reason) = text.parse::<PositionArgument>() {
                prop_assert!(!reason.is_empty());
            }
        }
    }
}
