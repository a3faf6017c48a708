//! Parses and formats times and durations. All commands and flags use the same syntax.
//!
//! | written | means |
//! |---|---|
//! | `2026-11-21`, `2026-11-21T07:00` | UTC |
//! | `2026-11-21T07:00+01:00`, `2026-11-21T07:00Z` | with an offset from UTC |
//! | `2026-11-21T07:00[Europe/Berlin]` | local time; an ambiguous time needs its offset; a skipped one is refused |
//! | `1700000000000` | milliseconds since 1970 |

use std::time::Duration;

use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::{DateTimeParser, Pieces};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use tidegate_types::Offset;

use crate::terminal::numbers::count;

/// The smallest plausible timestamp in milliseconds (26 April 1970). A smaller number probably means seconds.
pub(crate) const MILLIS_PLAUSIBLE: i64 = 10_000_000_000;

pub const LONG_DURATION: &str = "the value must be a duration such as 10m, 12h or 30d";
const WANTED: &str = "expected 2026-11-21, 2026-11-21T07:00, 2026-11-21T07:00:00.123+01:00, \
    2026-11-21T07:00[Europe/Berlin] (UTC if no zone is given), or milliseconds since 1970";

/// Formats a time for file names: UTC, in seconds, such as `20261121T070000Z`.
pub fn file_name(millis: i64) -> String {
    Timestamp::from_millisecond(millis).unwrap_or_default().strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// Parses a time. Returns milliseconds since 1970.
///
/// # Errors
/// A message that explains why `text` is not a valid time.
pub(crate) fn parse_time(text: &str) -> Result<i64, String> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    if !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()) {
        return parse_millis(text);
    }
    let millis = parse_written(text)?.as_millisecond();
    if millis < 0 { Err(format!("'{text}' is before 1970")) } else { Ok(millis) }
}

fn parse_written(text: &str) -> Result<Timestamp, String> {
    let no_time = || format!("'{text}' is not a time; {WANTED}");
    let pieces = Pieces::parse(text).map_err(|_| no_time())?;
    let civil = DateTime::from_parts(pieces.date(), pieces.time().unwrap_or(Time::midnight()));
    match (pieces.time_zone_annotation().is_some(), pieces.offset().is_some()) {
        (false, _) if text.contains('[') => {
            Err(format!("'{text}': brackets can only contain a time zone, such as [Europe/Berlin]"))
        }
        (false, false) => civil.to_zoned(TimeZone::UTC).map(|zoned| zoned.timestamp()).map_err(|_| no_time()),
        (false, true) => text.parse().map_err(|_| no_time()),
        (true, _) => {
            let unknown =
                |_| format!("'{text}': this machine knows no such time zone; give it as +01:00, or the time in UTC");
            let zone = pieces.to_time_zone().map_err(unknown)?.ok_or_else(no_time)?;
            if pieces.offset().is_some() {
                let disagrees =
                    |_| format!("'{text}': the offset before the brackets does not match the zone at this time");
                return DateTimeParser::new().parse_zoned(text).map(|zoned| zoned.timestamp()).map_err(disagrees);
            }
            in_zone(text, civil, &zone)
        }
    }
}

fn in_zone(text: &str, civil: DateTime, zone: &TimeZone) -> Result<Timestamp, String> {
    let ambiguous = zone.to_ambiguous_timestamp(civil);
    match ambiguous.offset() {
        AmbiguousOffset::Unambiguous { .. } => {
            ambiguous.unambiguous().map_err(|_| format!("'{text}' is not a time; {WANTED}"))
        }
        AmbiguousOffset::Gap { .. } => {
            Err(format!("'{text}' does not exist in that time zone, because clocks go forward then"))
        }
        AmbiguousOffset::Fold { before, after } => Err(format!(
            "'{text}' exists twice in that time zone, because clocks go back then; write {before} or {after} before the brackets"
        )),
    }
}

fn parse_millis(text: &str) -> Result<i64, String> {
    let millis: i64 = text
        .parse()
        .ok()
        .filter(|n| (0..=Offset::MAX.to_i64()).contains(n))
        .ok_or_else(|| format!("{text} is out of range; {WANTED}"))?;
    if text.len() == 10 && millis < MILLIS_PLAUSIBLE {
        return Err(format!("{text} looks like seconds, but milliseconds are expected: did you mean {text}000?"));
    }
    Ok(millis)
}

/// Parses a duration that is longer than zero.
///
/// # Errors
/// A message with examples of valid input, if `text` is not a duration or is not longer than zero.
pub fn parse_positive_duration(text: &str) -> Result<Duration, String> {
    let wrong = || "the value must be a duration such as 500ms, 30s or 2m".to_owned();
    let signed: SignedDuration = text.parse().map_err(|_| wrong())?;
    Duration::try_from(signed).ok().filter(|duration| !duration.is_zero()).ok_or_else(wrong)
}

/// Parses a duration, which can be in days, such as `30d`. Returns milliseconds.
///
/// # Errors
/// A message with examples of valid input, if `text` is not a valid duration.
pub fn parse_long_duration(text: &str) -> Result<u64, String> {
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u32>().ok());
    let millis = || u64::try_from(parse_duration(text).ok()?.as_millis()).ok();
    days.map(|days| u64::from(days) * 86_400_000).or_else(millis).ok_or_else(|| LONG_DURATION.to_owned())
}

/// Parses a duration, such as `5ms` or `1m30s`.
///
/// # Errors
/// A message with examples of valid input, if `text` is not a valid duration.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration: SignedDuration =
        text.parse().map_err(|_| format!("'{text}' is not a duration, such as 5ms, 2s or 1m30s"))?;
    duration.try_into().map_err(|_| format!("'{text}' is negative"))
}

/// Formats a timestamp as a human-readable UTC date and time, with millisecond precision.
pub fn shown(millis: i64) -> String {
    Timestamp::from_millisecond(millis).map_or_else(|_| millis.to_string(), |time| format!("{time:.3}"))
}

/// Formats an elapsed time: `3 ms`, `1.4 s`, `75 s`.
pub fn took(duration: Duration) -> String {
    match duration.as_millis() {
        0..1_000 => format!("{} ms", duration.as_millis()),
        1_000..60_000 => format!("{:.1} s", duration.as_secs_f64()),
        _ => format!("{} s", count(duration.as_secs())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-11-21T07:00Z.
    const SEVEN: i64 = 1_795_244_400_000;

    /// All notations of a time have the same value.
    #[test]
    fn notations() {
        for text in [
            "1795244400000",
            "2026-11-21T07:00",
            "2026-11-21 07:00:00.000",
            "2026-11-21T07:00Z",
            "2026-11-21T08:00+01:00",
            "2026-11-21T08:00[Europe/Berlin]",
            "2026-11-21T08:00+01:00[Europe/Berlin]",
            "2026-11-21T07:00Z[Europe/Berlin]",
            "2026-11-21T02:00[America/New_York]",
            "2026-11-21T08:00[+01:00]",
        ] {
            assert_eq!(parse_time(text), Ok(SEVEN), "{text}");
        }
        assert_eq!(parse_time("2026-11-21[Europe/Berlin]"), Ok(SEVEN - 8 * 3_600_000));
        assert_eq!(shown(SEVEN), "2026-11-21T07:00:00.000Z");
    }

    /// Invalid parts of a time are errors, not ignored.
    #[test]
    fn invalid_times() {
        for (text, help) in [
            ("2026-11-21T07:00[Nowhere/Land]", "knows no such time zone"),
            ("2026-11-21T07:00[]", "not a time"),
            ("2026-11-21T07:00[u-ca=hebrew]", "can only contain a time zone"),
            ("2026-11-21T07:00Z[u-ca=hebrew]", "can only contain a time zone"),
            ("2026-11-21T07:00+02:00[Europe/Berlin]", "does not match the zone"),
            ("2026-03-29T02:30[Europe/Berlin]", "does not exist"),
            ("2026-10-25T02:30[Europe/Berlin]", "write +02 or +01"),
            ("2026-11-21T07:00+99:00", "not a time"),
            ("9999-12-31T23:59-25:00", "not a time"),
            ("2026-11-21T07:00 Europe/Berlin", "not a time"),
            ("2026-13-01", "not a time"),
            ("soon", "not a time"),
            ("", "not a time"),
            ("1969-12-31", "before 1970"),
            ("1700000000", "did you mean 1700000000000"),
            ("99999999999999999999", "out of range"),
            ("-5", "out of range"),
        ] {
            let error = parse_time(text).unwrap_err();
            assert!(error.contains(help), "{text}: {error}");
        }
        assert_eq!(parse_time("2026-10-25T02:30+02:00[Europe/Berlin]"), parse_time("2026-10-25T00:30"));
        assert_eq!(parse_time("2026-10-25T02:30+01:00[Europe/Berlin]"), parse_time("2026-10-25T01:30"));
    }

    /// Durations have a unit and are longer than zero.
    #[test]
    fn positive_durations() {
        assert_eq!(parse_positive_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_positive_duration("1m30s"), Ok(Duration::from_secs(90)));
        for wrong in ["", "5", "0s", "-1s", "soon", "99999999999999999999h"] {
            assert!(parse_positive_duration(wrong).is_err(), "{wrong}");
        }
    }

    /// Elapsed times have a suitable unit.
    #[test]
    fn elapsed_times() {
        let of = |millis| took(Duration::from_millis(millis));
        assert_eq!(
            (of(0), of(47), of(1_449), of(3_600_000)),
            ("0 ms".into(), "47 ms".into(), "1.4 s".into(), "3,600 s".into())
        );
    }
}
