//! Converts `--from` and `--until` to offsets of each partition.

use super::position::PositionArgument;

/// The offsets of a partition when reading starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitialOffsets {
    pub partition: u32,
    /// The first stored offset.
    pub earliest: u64,
    /// The partition's last stable offset, or `u64::MAX` if the leader does not know it yet. A read that needs the
    /// partition's end, such as `--from end`, fails instead of using `u64::MAX`.
    pub latest: u64,
}

/// The range of offsets to read from one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    pub partition: u32,
    /// The next offset to read.
    pub next: u64,
    /// The offset before which reading ends; `None` without an end.
    pub end: Option<u64>,
    /// Reading also stops at this timestamp, in milliseconds since 1970.
    pub end_time: Option<i64>,
}

impl Span {
    pub fn is_done(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }
}

/// The range given by `--from`, `--until` and `--follow`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    /// The value of `--from`.
    pub from: PositionArgument,
    /// The value of `--until`, if given.
    pub until: Option<PositionArgument>,
    /// Whether to keep waiting for new records after reaching the end of the topic.
    pub follow: bool,
}

impl Range {
    /// Resolves `--from` and `--until` to the offset range to read from one partition. `offset_at` returns the first
    /// offset at or after a timestamp. `tail_start` returns the offset that is a given number of records before the
    /// end.
    ///
    /// # Errors
    /// A message if the range begins before the first stored record.
    pub fn span(
        &self,
        known: InitialOffsets,
        now: i64,
        offset_at: impl Fn(i64) -> Option<u64>,
        tail_start: impl Fn(u64) -> u64,
    ) -> Result<Span, String> {
        let InitialOffsets { partition, earliest, latest } = known;
        let place = |point: PositionArgument| match point {
            PositionArgument::Start => earliest,
            PositionArgument::End => latest,
            PositionArgument::Offset(offset) => offset,
            PositionArgument::BeforeEnd(records) => tail_start(records).max(earliest),
            PositionArgument::Time(_) | PositionArgument::Ago(_) => {
                point.time(now).and_then(&offset_at).unwrap_or(latest)
            }
        };
        let next = place(self.from);
        if next < earliest {
            return Err(format!(
                "offset {next} of partition {partition} no longer exists; the earliest is {earliest}, where --from start begins"
            ));
        }
        // If the time is in the future, the records' timestamps show when it is reached.
        let end_time =
            self.until.and_then(|until| until.time(now)).filter(|time| self.follow && offset_at(*time).is_none());
        let end = match self.until {
            Some(_) if end_time.is_some() => None,
            Some(until) if self.follow => Some(place(until)),
            Some(until) => Some(place(until).min(latest)),
            None => (!self.follow).then_some(latest),
        };
        Ok(Span { partition, next, end, end_time })
    }

    /// Whether the partitions' current end offsets are needed. They are needed if `--from` or `--until` is relative to
    /// the end (`end` or `-N`). They are also needed if neither `--until` nor `--follow` is given, because reading then
    /// stops at the current end.
    pub(crate) fn needs_end(&self) -> bool {
        let is_from_end = |point| matches!(point, PositionArgument::End | PositionArgument::BeforeEnd(_));
        is_from_end(self.from) || self.until.map_or(!self.follow, is_from_end)
    }

    /// Checks that `--until` is not before `--from`. Only positions of the same kind are compared, such as two offsets
    /// or two times.
    ///
    /// # Errors
    /// A message if the range ends before it begins.
    pub fn check(&self, now: i64) -> Result<(), String> {
        let Self { from, until: Some(until), .. } = *self else { return Ok(()) };
        let is_backwards = match (from, until) {
            (PositionArgument::Offset(from), PositionArgument::Offset(until)) => until < from,
            (PositionArgument::BeforeEnd(from), PositionArgument::BeforeEnd(until)) => until > from,
            _ => from.time(now).zip(until.time(now)).is_some_and(|(from, until)| until < from),
        };
        if is_backwards {
            Err(format!("--until {until} is before --from {from}, so there is nothing to read"))
        } else {
            Ok(())
        }
    }

    /// Whether the range ends before it begins in every partition.
    pub(crate) fn is_backwards(&self, spans: &[Span]) -> bool {
        self.until.is_some()
            && !spans.is_empty()
            && spans.iter().all(|span| span.end.is_some_and(|end| end < span.next))
    }

    /// Returns the timestamps in `--from` and `--until`, which the node has to resolve to offsets.
    pub fn times(&self, now: i64) -> Vec<i64> {
        [Some(self.from), self.until].into_iter().flatten().filter_map(|point| point.time(now)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: InitialOffsets = InitialOffsets { partition: 3, earliest: 10, latest: 100 };

    fn tail_start(records: u64) -> u64 {
        KNOWN.latest.saturating_sub(records)
    }

    fn span(from: &str, until: Option<&str>, follow: bool) -> Result<(u64, Option<u64>, Option<i64>), String> {
        let range = Range { from: from.parse().unwrap(), until: until.map(|u| u.parse().unwrap()), follow };
        // The record at time t has offset t. There are no records from time 100 on.
        let offset_at = |time| u64::try_from(time).ok().filter(|t| *t < 100).map(|t| t.max(10));
        let span = range.span(KNOWN, 90, offset_at, tail_start)?;
        assert_eq!(span.partition, 3);
        Ok((span.next, span.end, span.end_time))
    }

    /// Each notation leads to its offset.
    #[test]
    fn positions() {
        for (from, next) in [
            ("start", 10),
            ("end", 100),
            ("42", 42),
            ("-5", 95),
            ("-1000", 10),
            ("@50", 50),
            ("@0", 10),
            ("@100", 100),
            ("30ms", 60),
        ] {
            assert_eq!(span(from, None, false), Ok((next, Some(100), None)), "{from}");
            assert_eq!(span(from, None, true), Ok((next, None, None)), "{from}");
        }
        assert!(span("5", None, false).unwrap_err().contains("earliest is 10"));
    }

    /// A range that ends before it begins is found. An empty range is valid.
    #[test]
    fn backwards() {
        let range = |from: &str, until: &str| Range {
            from: from.parse().unwrap(),
            until: Some(until.parse().unwrap()),
            follow: false,
        };
        for (from, until) in [("50", "20"), ("-5", "-10"), ("@50", "@20"), ("10ms", "30ms"), ("@80", "30ms")] {
            let reason = range(from, until).check(90).unwrap_err();
            assert!(reason.contains(&format!("--until {} is before", range(from, until).until.unwrap())), "{reason}");
            assert_eq!(range(until, from).check(90), Ok(()));
            assert_eq!(range(from, from).check(90), Ok(()));
        }
        // Positions of different kinds can only be compared within a partition.
        let of = |from: &str, until: &str| {
            let range = range(from, until);
            range.check(90).unwrap();
            range.is_backwards(&[range.span(KNOWN, 90, |time| u64::try_from(time).ok(), tail_start).unwrap()])
        };
        assert!(of("end", "start") && of("90", "-50") && of("50", "@20"));
        assert!(!of("start", "end") && !of("-10", "100") && !of("start", "start"));
    }

    /// Reading ends at the given position, and waits for new records only with `--follow`.
    #[test]
    fn ends() {
        assert_eq!(span("start", Some("50"), false), Ok((10, Some(50), None)));
        assert_eq!(span("start", Some("500"), false), Ok((10, Some(100), None)));
        assert_eq!(span("start", Some("500"), true), Ok((10, Some(500), None)));
        assert_eq!(span("start", Some("end"), true), Ok((10, Some(100), None)));
        assert_eq!(span("start", Some("-5"), true), Ok((10, Some(95), None)));
        assert_eq!(span("start", Some("@50"), true), Ok((10, Some(50), None)));
        assert_eq!(span("start", Some("@200"), false), Ok((10, Some(100), None)));
        assert_eq!(span("start", Some("@200"), true), Ok((10, None, Some(200))));
    }
}
