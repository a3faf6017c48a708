//! The record headers that control a queue's delivery: due time, expiry and priority. Each holds a decimal number, and
//! any producer can set it.

use crate::record::Headers;
use crate::time::Timestamp;

/// The name of a record header. Its value is the earliest time at which a queue may deliver the record, in ms since
/// 1970-01-01 UTC.
pub const DELIVER_AT: &str = "tg-deliver-at";
/// The name of the record header that holds the expiry time, in ms since 1970-01-01 UTC. Queues do not deliver the
/// record from then on.
pub const EXPIRES_AT: &str = "tg-expires-at";
/// The name of the record header that holds the record's delivery priority in a queue, from 0 to [`PRIORITY_MAX`].
pub const PRIORITY: &str = "tg-priority";
/// The highest priority, which is delivered first.
pub const PRIORITY_MAX: u8 = 9;

/// A record's due time, expiry and priority in a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Schedule {
    /// The earliest time at which a queue delivers the record, from the [`DELIVER_AT`] header.
    pub deliver_at: Option<Timestamp>,
    /// The time at which queues stop delivering the record, from the [`EXPIRES_AT`] header.
    pub expires_at: Option<Timestamp>,
    /// The record's delivery priority, from the [`PRIORITY`] header. Higher priorities are delivered first.
    pub priority: Option<u8>,
}

/// The error for a due time, expiry or priority header whose value is not a number in the allowed range. Holds the
/// header's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the header {0} has an invalid value; use a decimal number: milliseconds since 1970 for a time, or 0 to 9 for a \
     priority"
)]
pub struct InvalidHeader(pub &'static str);

impl Schedule {
    /// Reads the due time, expiry and priority from a record's headers. If a header occurs more than once, the last
    /// value applies.
    ///
    /// # Errors
    /// [`InvalidHeader`] if any occurrence of one of these headers has an invalid value.
    pub fn of(headers: Headers<'_>) -> Result<Self, InvalidHeader> {
        let mut schedule = Self::default();
        for header in headers.iter() {
            let time = |name| decimal(header.value).map(Timestamp::from_millis).ok_or(InvalidHeader(name));
            match header.name {
                DELIVER_AT => schedule.deliver_at = Some(time(DELIVER_AT)?),
                EXPIRES_AT => schedule.expires_at = Some(time(EXPIRES_AT)?),
                PRIORITY => {
                    let level = decimal(header.value).filter(|level| *level <= PRIORITY_MAX);
                    schedule.priority = Some(level.ok_or(InvalidHeader(PRIORITY))?);
                }
                _ => {}
            }
        }
        Ok(schedule)
    }
}

/// Parses a header value as a number; `None` unless the value consists only of digits.
pub fn decimal<T: std::str::FromStr>(value: Option<&[u8]>) -> Option<T> {
    let digits = value.filter(|value| value.iter().all(u8::is_ascii_digit))?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::put_bytes;

    fn read(headers: &[(&str, Option<&str>)]) -> Result<Schedule, InvalidHeader> {
        let mut bytes = Vec::new();
        for (name, value) in headers {
            put_bytes(&mut bytes, Some(name.as_bytes()));
            put_bytes(&mut bytes, value.map(str::as_bytes));
        }
        Schedule::of(Headers::take(&mut bytes.as_slice(), headers.len()).unwrap())
    }

    #[test]
    fn only_decimal_numbers_are_read() {
        let schedule =
            read(&[(DELIVER_AT, Some("1")), ("other", None), (PRIORITY, Some("09")), (DELIVER_AT, Some("7"))]);
        let deliver_at = Some(Timestamp::from_millis(7));
        assert_eq!(schedule, Ok(Schedule { deliver_at, expires_at: None, priority: Some(9) }));

        for value in ["", "-1", "+1", " 1", "1.0", "1e3", "2026-01-01T00:00:00Z", "9223372036854775808"] {
            assert_eq!(read(&[(EXPIRES_AT, Some(value))]), Err(InvalidHeader(EXPIRES_AT)), "{value}");
        }
        assert_eq!(read(&[(PRIORITY, Some("10"))]), Err(InvalidHeader(PRIORITY)));
        assert_eq!(read(&[(DELIVER_AT, None), (DELIVER_AT, Some("1"))]), Err(InvalidHeader(DELIVER_AT)));
    }
}
