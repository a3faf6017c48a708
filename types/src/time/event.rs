//! Parses event timestamps: a Unix time in any common unit, or ISO 8601 with a time zone.
//!
//! | written | read as | written by |
//! |---|---|---|
//! | `1766473200`, `1766473200.123456`, `1.766473200123E9` | seconds | Fluent Bit, nginx, Java |
//! | `1766473200123` | milliseconds | JavaScript, log4j2 |
//! | `1766473200123456` | microseconds | journald |
//! | `1766473200123456789` | nanoseconds | OpenTelemetry, Loki |
//! | `2025-12-23T07:00:00.123456789Z`, `2025-12-23 08:00:00 +0100` | ISO 8601 | Vector, Logstash, Docker, Ruby |
//!
//! The unit follows from the size of the number, and is clear for all times from 1973 to 2286. Numbers are never
//! converted to floating point, and digits below a millisecond are cut off.

use jiff::fmt::temporal::Pieces;

use crate::Timestamp;

/// A unit in which a Unix timestamp may be given, such as seconds or milliseconds. The unit is inferred from the
/// number's size: this unit applies to numbers in `from..to`. Numbers are parsed into thousandths of their unit, and
/// dividing that value by `thousandths_per_ms` gives milliseconds.
struct Unit {
    from: u128,
    to: u128,
    thousandths_per_ms: u128,
}

const UNITS: [Unit; 4] = [
    Unit { from: 0, to: 100_000_000_000, thousandths_per_ms: 1 },
    Unit { from: 100_000_000_000, to: 10_000_000_000_000, thousandths_per_ms: 1_000 },
    Unit { from: 100_000_000_000_000, to: 10_000_000_000_000_000, thousandths_per_ms: 1_000_000 },
    Unit { from: 100_000_000_000_000_000, to: 10_000_000_000_000_000_000, thousandths_per_ms: 1_000_000_000 },
];

/// The largest accepted exponent, positive or negative, of a timestamp in scientific notation.
const EXPONENT_MAX: i32 = 30;
/// The number of fractional digits of a second that the date library accepts.
const DECIMALS_MAX: usize = 9;

/// Why a text could not be parsed as an event timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EventTimeError {
    #[error(
        "this is not a time; use seconds or milliseconds since 1970, or an ISO 8601 time such as 2026-11-21T07:00:00Z"
    )]
    NotATime,
    #[error("the time has no time zone; add one at the end, such as Z or +01:00")]
    NoZone,
    #[error("the time is before 1970, so it cannot be a record's timestamp")]
    Before1970,
    /// The number is ambiguous: for example, `20261121070000` may be a date written in digits or a Unix time in the far
    /// future.
    #[error(
        "cannot parse the timestamp, because the unit of this number is not clear; use seconds or milliseconds since \
         1970, or an ISO 8601 time such as 2026-11-21T07:00:00Z"
    )]
    UnclearUnit,
}

/// Parses an event timestamp, given as a Unix time or in ISO 8601.
///
/// # Errors
/// The text is not a time, or its meaning is not clear.
pub fn parse_event_time(text: &str) -> Result<Timestamp, EventTimeError> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let millis = match thousandths(unsigned) {
        Some(_) if unsigned.len() < text.len() => return Err(EventTimeError::Before1970),
        Some(number) => from_number(number)?,
        None => from_iso(text)?,
    };
    Ok(Timestamp::from_millis(millis))
}

fn from_number(thousandths: u128) -> Result<i64, EventTimeError> {
    let unit = UNITS
        .iter()
        .find(|unit| (unit.from..unit.to).contains(&(thousandths / 1_000)))
        .ok_or(EventTimeError::UnclearUnit)?;
    i64::try_from(thousandths / unit.thousandths_per_ms).map_err(|_| EventTimeError::UnclearUnit)
}

/// Parses a decimal number, multiplies it by 1,000 and drops the remaining fraction. Numbers that are too large become
/// `u128::MAX`. Returns `None` if the text is not a number.
fn thousandths(text: &str) -> Option<u128> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok().filter(|e| e.abs() <= EXPONENT_MAX)?),
        None => (text, 0),
    };
    let (whole, decimals) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let is_number = |digits: &str| !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    if !is_number(whole) || !is_number(decimals) {
        return None;
    }
    // The decimal point moves by the exponent, and by three digits.
    let count = i64::try_from(whole.len()).ok()? + i64::from(exponent) + 3;
    let digits =
        whole.bytes().chain(decimals.bytes()).chain(std::iter::repeat(b'0')).take(usize::try_from(count).unwrap_or(0));
    let number =
        digits.map(|digit| u128::from(digit - b'0')).try_fold(0_u128, |n, digit| n.checked_mul(10)?.checked_add(digit));
    Some(number.unwrap_or(u128::MAX))
}

fn from_iso(text: &str) -> Result<i64, EventTimeError> {
    let time = text.parse::<jiff::Timestamp>().or_else(|_| {
        let usual = usual_form(text).ok_or(EventTimeError::NotATime)?;
        usual.parse().map_err(|_| match Pieces::parse(&usual) {
            Ok(pieces) if pieces.offset().is_none() => EventTimeError::NoZone,
            _ => EventTimeError::NotATime,
        })
    })?;
    if time < jiff::Timestamp::UNIX_EPOCH { Err(EventTimeError::Before1970) } else { Ok(time.as_millisecond()) }
}

/// Normalizes a timestamp so that the date library accepts it: removes the space before the time zone, replaces `UTC`
/// with `Z`, and drops digits below a nanosecond.
fn usual_form(text: &str) -> Option<String> {
    const LENGTH_MAX: usize = 100;
    if text.len() > LENGTH_MAX || !text.is_ascii() {
        return None;
    }
    let mut usual = match text.strip_suffix("UTC").or_else(|| text.strip_suffix("GMT")) {
        Some(time) => format!("{}Z", time.trim_end()),
        None => text.replace(" +", "+").replace(" -", "-"),
    };
    if let Some(point) = usual.find(['.', ',']) {
        let decimals = usual[point + 1..].bytes().take_while(u8::is_ascii_digit).count();
        usual.replace_range(point + 1 + decimals.min(DECIMALS_MAX)..point + 1 + decimals, "");
    }
    Some(usual)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2025-12-23T07:00:00.123Z.
    const TIME: i64 = 1_766_473_200_123;

    /// All notations of a time have the same value, to the millisecond.
    #[test]
    fn notations() {
        for text in [
            "1766473200.123",
            "1766473200.123999999999",
            "1.766473200123E9",
            "17664732001239e-4",
            "1766473200123",
            "1766473200123.9",
            "1766473200123456",
            "1766473200123456789",
            "2025-12-23T07:00:00.123Z",
            "2025-12-23T07:00:00.123999999Z",
            "2025-12-23T07:00:00.123999999999999Z",
            "2025-12-23t07:00:00,123z",
            "2025-12-23 08:00:00.123+01:00",
            "2025-12-23T08:00:00.123+0100",
            "2025-12-23 08:00:00.123+01",
            "2025-12-23 08:00:00.123 +0100",
            "2025-12-23 02:00:00.123 -0500",
            "2025-12-23 07:00:00.123 UTC",
            "2025-12-23T08:00:00.123+01:00[Europe/Berlin]",
        ] {
            assert_eq!(parse_event_time(text), Ok(Timestamp::from_millis(TIME)), "{text}");
        }
        for (text, millis) in [
            ("0", 0),
            ("0.0019", 1),
            ("1e-30", 0),
            ("99999999999", 99_999_999_999_000),
            ("100000000000", 100_000_000_000),
            ("9999999999999", 9_999_999_999_999),
            ("2026-11-21T07:00Z", 1_795_244_400_000),
        ] {
            assert_eq!(parse_event_time(text), Ok(Timestamp::from_millis(millis)), "{text}");
        }
    }

    /// A text whose meaning is not clear is an error that names the reason.
    #[test]
    fn unclear_times() {
        let huge = "9".repeat(1_000_000);
        for (text, error) in [
            ("", EventTimeError::NotATime),
            ("true", EventTimeError::NotATime),
            ("soon", EventTimeError::NotATime),
            ("1.", EventTimeError::NotATime),
            ("+1766473200", EventTimeError::NotATime),
            ("1e99999999999", EventTimeError::NotATime),
            ("2025-13-23T07:00:00Z", EventTimeError::NotATime),
            ("23/Dec/2025:07:00:00 +0000", EventTimeError::NotATime),
            ("2025-12-23T07:00:00", EventTimeError::NoZone),
            ("2025-12-23 07:00:00,123", EventTimeError::NoZone),
            ("2025-12-23", EventTimeError::NoZone),
            ("-1", EventTimeError::Before1970),
            ("1969-12-31T23:59:59.9999Z", EventTimeError::Before1970),
            ("20251223070000", EventTimeError::UnclearUnit),
            ("10000000000000000000", EventTimeError::UnclearUnit),
            (&huge, EventTimeError::UnclearUnit),
        ] {
            assert_eq!(parse_event_time(text), Err(error), "{text:.40}");
        }
    }
}
