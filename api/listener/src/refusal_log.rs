//! Logs warnings about rejected certificates, origins and host names, because browsers and TLS libraries hide the
//! reason from their users. The warnings are rate-limited, because anyone can trigger them.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The window for rate limiting. An identical warning is logged only once within this time.
const PERIOD: Duration = Duration::from_mins(10);
/// Maximum number of lines that one `RefusalLog` writes in any [`PERIOD`].
const LINES_MAX: usize = 20;
/// The length at which a logged warning is cut off.
const LINE_CHARS_MAX: usize = 500;

/// A rate-limited log of warnings about rejected clients. Each kind of rejection has its own instance, so that a flood
/// of one kind does not hide the others.
#[derive(Debug, Default)]
pub struct RefusalLog(Mutex<Vec<LoggedLine>>);

#[derive(Debug)]
struct LoggedLine {
    line: String,
    at: Instant,
}

impl RefusalLog {
    /// Logs a warning, unless the same line, or `LINES_MAX` lines in total, were logged within the last `PERIOD`.
    /// Client-supplied text in `line` must be escaped.
    pub fn warn(&self, line: &str) {
        if let Some(line) = self.admit(line, Instant::now()) {
            tracing::warn!("{line}");
        }
    }

    /// Applies the rate limit to a warning. Returns the text to log, or `None` if the warning is suppressed.
    fn admit(&self, line: &str, now: Instant) -> Option<String> {
        let line: String = line.chars().take(LINE_CHARS_MAX).collect();
        let mut recent = self.0.lock();
        recent.retain(|written| now.saturating_duration_since(written.at) < PERIOD);
        if recent.len() == LINES_MAX || recent.iter().any(|written| written.line == line) {
            return None;
        }

        recent.push(LoggedLine { line: line.clone(), at: now });
        Some(if recent.len() == LINES_MAX {
            format!("{line} (more refusals of this kind are not logged for now)")
        } else {
            line
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Repeated lines and floods are left out until the period is over, and the last logged line says that warnings are
    /// being left out.
    #[test]
    fn lines_are_limited() {
        let log = RefusalLog::default();
        let start = Instant::now();
        assert_eq!(log.admit("first", start).as_deref(), Some("first"));
        assert_eq!(log.admit("first", start + PERIOD / 2), None);

        let flood: Vec<_> =
            (0..100).filter_map(|number| log.admit(&format!("{number:<9000}"), start + PERIOD / 2)).collect();
        assert_eq!(flood.len(), LINES_MAX - 1);
        assert_eq!(flood[0].len(), LINE_CHARS_MAX);
        assert!(flood.last().unwrap().ends_with("not logged for now)"));

        assert!(log.admit("first", start + PERIOD).is_some());
        assert_eq!(log.admit("another", start + PERIOD), None);
    }
}
