//! Finds the anomalies in a history.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::history::{Claim, History, Log, Read, Record, Time, Transaction, key_of, value_of, writer_of};

/// The kinds of anomalies, and their meanings.
pub(super) const KINDS: [(&str, &str); 13] = [
    ("hanging", "a transaction holds up readers 5 s after the fault and its deadline"),
    ("aborted-read", "a value of an aborted or refused transaction is read"),
    ("early-read", "a value is read, or counts as stable, before its commit was sent"),
    ("torn", "only some values or offsets of a transaction are there"),
    ("lost-commit", "an acknowledged value is not at its offset"),
    ("twice", "a value is there twice"),
    ("stale-read", "a read lacks a value or an offset that was visible before it began"),
    ("cycle", "transactions have read each other's writes"),
    ("not-once", "the output of the workers differs from their input"),
    ("lost-update", "a commit has passed a condition that did not hold"),
    ("zombie", "a commit has begun after its fence was answered"),
    ("disagreement", "a reader or replica differs from the final log, or the last stable offset has gone back"),
    ("wrong-answer", "a client has got an error or a gap that no fault explains"),
];

#[derive(Debug)]
pub(super) struct Anomaly {
    pub(super) kind: &'static str,
    pub(super) details: String,
    /// The number of the transaction that it concerns.
    pub(super) transaction: Option<usize>,
}

/// The highest value so far, at each point.
#[derive(Debug, Default)]
struct Rising<K, V>(BTreeMap<K, V>);

impl<K: Ord + Copy, V: Ord + Copy + Default> Rising<K, V> {
    fn of(points: impl IntoIterator<Item = (K, V)>) -> Self {
        let mut highest = V::default();
        let rise = |(point, value)| {
            highest = highest.max(value);
            (point, highest)
        };
        Self(BTreeSet::from_iter(points).into_iter().map(rise).collect())
    }

    fn before(&self, point: K) -> V {
        self.0.range(..point).next_back().map(|(_, value)| *value).unwrap_or_default()
    }
}

/// What the reads of one partition are held against.
#[derive(Debug)]
struct Facts<'a> {
    /// `None` if the log is not complete.
    records: Option<&'a [Record]>,
    /// The last stable offset that readers were told.
    stable: Rising<Time, u64>,
    /// The offset after the last record whose commit was reported as visible.
    visible: Rising<Time, u64>,
    /// The offset after the last input whose copy was reported as visible.
    copied: Rising<Time, u64>,
    /// When the last commit of the records below an offset was sent.
    sent: Rising<u64, Time>,
    /// For each key, the committed values by their offsets.
    keys: BTreeMap<usize, BTreeMap<u64, usize>>,
}

impl<'a> Facts<'a> {
    fn within(&self, offsets: Range<u64>) -> &'a [Record] {
        let records = self.records.unwrap_or_default();
        let rest = &records[records.partition_point(|record| record.offset < offsets.start)..];
        &rest[..rest.partition_point(|record| record.offset < offsets.end)]
    }

    /// The offset below which a read must have all committed records.
    fn due(&self, read: &Read) -> u64 {
        self.stable.before(read.question.asked).max(self.visible.before(read.question.asked))
    }
}

struct Check<'a> {
    history: &'a History,
    /// The offsets of each value in the final logs.
    offsets: BTreeMap<usize, Vec<u64>>,
    /// The transactions that have a value in the final logs.
    committed: BTreeMap<usize, &'a Transaction>,
    /// For each input, the committed transactions that have copied it.
    copies: BTreeMap<usize, Vec<usize>>,
    found: Vec<Anomaly>,
}

pub(super) fn anomalies(history: &History) -> Vec<Anomaly> {
    let mut check = Check::new(history);
    for (number, transaction) in history.transactions.iter().enumerate() {
        check.outcome(number, transaction);
        check.writes(number, transaction);
    }
    check.copies();
    check.cycles();

    let mut facts = BTreeMap::new();
    for read in &history.reads {
        let facts = facts.entry(read.log).or_insert_with(|| check.facts(read.log));
        check.values(read);
        check.claim(read, facts);
    }

    history.wrong_answers.iter().for_each(|response| check.report("wrong-answer", None, response.clone()));
    check.found
}

impl<'a> Check<'a> {
    fn new(history: &'a History) -> Self {
        let mut offsets = BTreeMap::<_, Vec<_>>::new();
        let mut committed = BTreeMap::new();
        let mut copies = BTreeMap::<_, Vec<_>>::new();
        for record in history.logs.values().flatten() {
            let number = writer_of(record.value);
            offsets.entry(record.value).or_default().push(record.offset);
            committed.extend(history.transactions.get(number).map(|transaction| (number, transaction)));
            if let Some(input) = history.write_of(record.value).and_then(|write| write.copy_of) {
                copies.entry(input).or_default().push(number);
            }
        }
        Self { history, offsets, committed, copies, found: Vec::new() }
    }

    fn report(&mut self, kind: &'static str, transaction: Option<usize>, details: String) {
        self.found.push(Anomaly { kind, details, transaction });
    }

    fn report_read(&mut self, kind: &'static str, read: &Read, verb: &str, record: &Record) {
        let Record { value, offset, .. } = record;
        self.report(kind, Some(writer_of(*value)), format!("{read}: it {verb} {value} at offset {offset}"));
    }

    fn outcome(&mut self, number: usize, transaction: &Transaction) {
        if !self.committed.contains_key(&number) {
            if transaction.is_acknowledged {
                self.report("lost-commit", Some(number), "the final logs have none of its values".to_owned());
            }
        } else if transaction.is_aborted() {
            self.report("aborted-read", Some(number), "the final logs have its values".to_owned());
        } else if let Some(fenced) = transaction.fenced.filter(|fenced| Some(*fenced) < transaction.commit_sent) {
            self.report("zombie", Some(number), format!("its name has a new holder since {fenced:?}"));
        }
    }

    fn writes(&mut self, number: usize, transaction: &Transaction) {
        if !self.committed.contains_key(&number) {
            return;
        }

        for (index, write) in transaction.writes.iter().enumerate() {
            let Some(records) = self.history.logs.get(&write.log) else { continue };
            let value = value_of(number, index);
            let offsets = self.offsets.get(&value).map_or(&[][..], Vec::as_slice);
            let first_from = |from| records.get(records.partition_point(|it| it.offset < from)).map(|it| it.value);
            let kind = match offsets {
                [] => "torn",
                [_, _, ..] => "twice",
                [offset] if write.offset.is_some_and(|told| told != *offset) => "lost-commit",
                [_] if write.expected_offset.is_some_and(|from| first_from(from) != Some(value)) => "lost-update",
                [_] => continue,
            };
            self.report(kind, Some(number), format!("{value} is at the offsets {offsets:?}; {write:?}"));
        }
    }

    fn copies(&mut self) {
        let mut copies = self.copies.clone();
        for (log, records) in self.history.logs.iter().filter(|(log, _)| log.is_input()) {
            for Record { offset, value, .. } in records {
                let workers = copies.remove(value).unwrap_or_default();
                if workers.len() != 1 {
                    let details = format!("{value} at {log}/{offset} is copied by the transactions {workers:?}");
                    self.report("not-once", workers.last().copied(), details);
                }
            }
        }

        for (value, workers) in copies {
            self.report("not-once", workers.last().copied(), format!("{value} is copied, but is no input"));
        }
    }

    /// Removes the transactions that have read only removed ones. The rest is on a cycle, or behind one.
    fn cycles(&mut self) {
        let mut sources = BTreeMap::<usize, BTreeSet<usize>>::new();
        let mut readers = BTreeMap::<usize, BTreeSet<usize>>::new();
        for (reader, transaction) in &self.committed {
            for writer in transaction.has_read.iter().copied().map(writer_of).filter(|writer| writer != reader) {
                sources.entry(*reader).or_default().insert(writer);
                readers.entry(writer).or_default().insert(*reader);
            }
        }

        let mut free = Vec::from_iter(readers.keys().copied().filter(|writer| !sources.contains_key(writer)));
        while let Some(writer) = free.pop() {
            for reader in readers.remove(&writer).unwrap_or_default() {
                let left = sources.entry(reader).or_default();
                left.remove(&writer);
                free.extend(left.is_empty().then_some(reader));
            }
        }

        for (reader, left) in sources.into_iter().filter(|(_, left)| !left.is_empty()) {
            self.report("cycle", Some(reader), format!("it has read the transactions {left:?}"));
        }
    }

    fn facts(&self, log: Log) -> Facts<'a> {
        let mut keys = BTreeMap::<_, BTreeMap<_, _>>::new();
        let mut visible = Vec::new();
        for (number, transaction) in &self.committed {
            for (index, write) in transaction.writes.iter().enumerate() {
                let Some(offset) = write.offset.filter(|_| write.log == log) else { continue };
                let value = value_of(*number, index);
                keys.entry(key_of(value)).or_default().insert(offset, value);
                visible.extend(transaction.visible.map(|time| (time, offset + 1)));
            }
        }

        let records = self.history.logs.get(&log).map(Vec::as_slice);
        let all = || records.into_iter().flatten();
        let stable = self.history.reads.iter().filter_map(|read| match read.claim {
            Claim::Stable(offset) if read.log == log => Some((read.answered, offset)),
            _ => None,
        });
        let copied = all().filter_map(|record| Some((self.copier(record)?.visible?, record.offset + 1)));
        let sent = all().filter_map(|it| Some((it.offset, self.committed.get(&writer_of(it.value))?.commit_sent?)));
        Facts {
            records,
            stable: Rising::of(stable),
            visible: Rising::of(visible),
            copied: Rising::of(copied),
            sent: Rising::of(sent),
            keys,
        }
    }

    fn copier(&self, input: &Record) -> Option<&'a Transaction> {
        self.committed.get(self.copies.get(&input.value)?.first()?).copied()
    }

    /// Checks that the reader was allowed to get each of its records.
    fn values(&mut self, read: &Read) {
        for record in &read.records {
            let is_written = self.history.write_of(record.value).is_some_and(|write| write.log == read.log);
            let kind = match self.committed.get(&writer_of(record.value)) {
                _ if !is_written => "disagreement",
                _ if matches!(read.claim, Claim::Uncommitted(_)) => continue,
                None => "aborted-read",
                Some(transaction) if transaction.commit_sent > Some(read.answered) => "early-read",
                Some(_) => continue,
            };
            self.report_read(kind, read, "has", record);
        }
    }

    fn claim(&mut self, read: &Read, facts: &Facts<'_>) {
        match read.claim.clone() {
            Claim::Range(offsets) | Claim::Uncommitted(offsets) => self.range(read, facts, offsets),
            Claim::ToEnd(offsets) => {
                self.end(read, facts, offsets.end);
                self.range(read, facts, offsets);
            }
            Claim::State => self.state(read, facts),
            Claim::Stable(offset) => self.stable(read, facts, offset),
            Claim::FirstAt { timestamp, offset } => {
                let end = offset.map_or_else(|| facts.due(read), |offset| offset + 1);
                let first = facts.within(0..end).iter().find(|record| record.timestamp >= timestamp);
                if first.map(|record| record.offset) != offset {
                    self.report("disagreement", None, format!("{read}: the first one is {first:?}"));
                }
            }
            Claim::Copied(offset) => self.group_offset(read, facts, offset),
            Claim::Settled { high_watermark, stable } if stable < high_watermark => {
                let is_holder =
                    |it: &Transaction| it.writes.iter().any(|it| it.log == read.log && it.offset == Some(stable));
                self.report("hanging", self.history.transactions.iter().rposition(is_holder), read.to_string());
            }
            Claim::Settled { .. } => {}
        }
    }

    fn range(&mut self, read: &Read, facts: &Facts<'_>, offsets: Range<u64>) {
        if facts.records.is_none() {
            return;
        }

        let is_exact = !matches!(read.claim, Claim::Uncommitted(_));
        let mut expected = facts.within(offsets).iter().peekable();
        for record in &read.records {
            if expected.peek().is_some_and(|next| next.offset < record.offset) {
                break;
            }
            if expected.next_if(|next| next.offset == record.offset && next.value == record.value).is_none() && is_exact
            {
                return self.report_read("disagreement", read, "has", record);
            }
        }
        if let Some(missing) = expected.next() {
            self.report_read("disagreement", read, "lacks", missing);
        }
    }

    fn end(&mut self, read: &Read, facts: &Facts<'_>, end: u64) {
        if let Some(missing) = facts.within(end..facts.due(read)).last() {
            self.report_read("stale-read", read, "ends before", missing);
        }
    }

    fn stable(&mut self, read: &Read, facts: &Facts<'_>, offset: u64) {
        let earlier = facts.stable.before(read.question.asked);
        if offset < earlier {
            return self.report("disagreement", None, format!("{read}: an earlier answer had {earlier}"));
        }

        let sent = facts.sent.before(offset);
        if sent > read.answered {
            self.report("early-read", None, format!("{read}: the commit of an earlier record was sent at {sent:?}"));
        }
        self.end(read, facts, offset);
    }

    fn state(&mut self, read: &Read, facts: &Facts<'_>) {
        let latest = BTreeMap::from_iter(read.records.iter().map(|record| (key_of(record.value), record.offset)));
        for (key, values) in &facts.keys {
            if let Some((&offset, &value)) = values.range(..facts.due(read)).next_back()
                && latest.get(key) < Some(&offset)
            {
                self.report_read("stale-read", read, "lacks", &Record { offset, value, timestamp: 0 });
            }
        }
    }

    /// The group's offset moves with the commits of its copies: not before them, and not later.
    fn group_offset(&mut self, read: &Read, facts: &Facts<'_>, offset: u64) {
        if let Some(input) = facts.within(offset..facts.copied.before(read.question.asked)).last() {
            self.report_read("stale-read", read, "has not passed the copied", input);
        }
        if let Some(input) = facts.within(0..offset).last()
            && self.copier(input).is_none_or(|copier| copier.commit_sent > Some(read.answered))
        {
            self.report_read("torn", read, "has passed the uncopied", input);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::history::{Question, Write};
    use super::*;

    const INPUT: Log = Log::SIDE;
    const OUTPUT: Log = Log::COPIES[0];

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    fn record(offset: u64, value: usize) -> Record {
        Record { offset, value, timestamp: 7 }
    }

    /// Transaction 0 commits from second 10 to 11. Transaction 1 copies its input from second 20 to 21. Transaction 2
    /// is aborted, and the outcome of 3 is unknown.
    fn valid_history() -> History {
        let write = |log, offset| Write { offset: Some(offset), ..Write::to(log) };
        let committed = |second, writes| Transaction {
            writes,
            commit_sent: Some(at(second)),
            visible: Some(at(second + 1)),
            is_acknowledged: true,
            ..Transaction::default()
        };
        let copy = Write { copy_of: Some(0), ..write(OUTPUT, 0) };
        let increment = Write { expected_offset: Some(1), ..write(Log::COUNTER, 2) };
        let transactions = vec![
            committed(10, vec![write(INPUT, 0), write(Log::COUNTER, 0), write(Log::TABLE, 0)]),
            Transaction { has_read: vec![0], ..committed(20, vec![copy, increment]) },
            Transaction { writes: vec![write(INPUT, 2), write(Log::TABLE, 2)], ..Transaction::default() },
            Transaction { writes: vec![Write::to(Log::COUNTER)], commit_sent: Some(at(5)), ..Transaction::default() },
        ];
        let counter = vec![record(0, 1), record(2, 101)];
        let logs = [(INPUT, vec![record(0, 0)]), (OUTPUT, vec![record(0, 100)]), (Log::COUNTER, counter)];
        History { transactions, logs: logs.into(), ..History::default() }
    }

    fn read(second: u64, log: Log, claim: Claim, records: &[Record]) -> Read {
        let question = Question { reader: "test", node: 1, asked: at(second) };
        Read { question, answered: at(second + 1), log, claim, records: records.to_vec() }
    }

    /// The kinds of the anomalies after a change of the valid history.
    fn kinds<T>(change: impl FnOnce(&mut History) -> T) -> String {
        let mut history = valid_history();
        change(&mut history);
        let found = BTreeSet::from_iter(anomalies(&history).into_iter().map(|anomaly| anomaly.kind));
        assert!(found.iter().all(|kind| KINDS.iter().any(|(listed, _)| listed == kind)));
        Vec::from_iter(found).join(" ")
    }

    /// Each wrong outcome is found as its kind, and nothing else is found.
    #[test]
    fn wrong_outcomes_are_found() {
        fn counter(history: &mut History) -> &mut Vec<Record> {
            history.logs.entry(Log::COUNTER).or_default()
        }

        assert_eq!(kinds(|_| ()), "");
        assert_eq!(kinds(|it| counter(it).push(record(4, 300))), "");
        assert_eq!(kinds(|it| it.transactions[0].is_refused = true), "aborted-read");
        assert_eq!(kinds(|it| it.transactions[0].commit_sent = None), "aborted-read");
        assert_eq!(kinds(|it| counter(it).pop()), "torn");
        assert_eq!(kinds(|it| it.transactions[3].is_acknowledged = true), "lost-commit");
        assert_eq!(kinds(|it| counter(it)[1].offset = 3), "lost-commit");
        assert_eq!(kinds(|it| counter(it).push(record(4, 1))), "twice");
        assert_eq!(kinds(|it| it.transactions[0].has_read.push(100)), "cycle");
        assert_eq!(kinds(|it| it.transactions[1].writes[0].copy_of = None), "not-once");
        assert_eq!(kinds(|it| it.transactions[1].writes[1].copy_of = Some(0)), "not-once");
        assert_eq!(kinds(|it| it.transactions[1].writes[1].copy_of = Some(200)), "not-once");
        assert_eq!(kinds(|it| it.logs.insert(Log::RELAY[0], vec![record(0, 300)])), "not-once");
        assert_eq!(kinds(|it| counter(it).insert(1, record(1, 300))), "lost-update");
        assert_eq!(kinds(|it| it.transactions[0].fenced = Some(at(9))), "zombie");
        assert_eq!(kinds(|it| it.transactions[0].fenced = Some(at(11))), "");
        assert_eq!(kinds(|it| it.wrong_answers.push(String::new())), "wrong-answer");
    }

    /// Each wrong read is found as its kind, and the nearest right one is accepted.
    #[test]
    fn wrong_reads_are_found() {
        let good = record(0, 0);
        let aborted = record(2, 200);
        let first_at = |offset| Claim::FirstAt { timestamp: 7, offset };
        let cases = [
            (read(30, INPUT, Claim::ToEnd(0..4), &[good]), ""),
            (read(30, INPUT, Claim::Range(0..4), &[good, aborted]), "aborted-read disagreement"),
            (read(30, INPUT, Claim::Range(0..4), &[good, good]), "disagreement"),
            (read(30, INPUT, Claim::Range(0..4), &[]), "disagreement"),
            (read(30, INPUT, Claim::Uncommitted(0..4), &[good, aborted]), ""),
            (read(30, INPUT, Claim::Uncommitted(0..4), &[aborted]), "disagreement"),
            (read(30, INPUT, Claim::Uncommitted(0..4), &[good, record(1, 999)]), "disagreement"),
            (read(8, INPUT, Claim::Range(0..1), &[good]), "early-read"),
            (read(8, INPUT, Claim::Stable(1), &[]), "early-read"),
            (read(10, INPUT, Claim::ToEnd(0..0), &[]), ""),
            (read(12, INPUT, Claim::ToEnd(0..0), &[]), "stale-read"),
            (read(12, INPUT, Claim::Stable(0), &[]), "stale-read"),
            (read(50, INPUT, Claim::Stable(4), &[]), ""),
            (read(50, INPUT, Claim::Stable(2), &[]), "disagreement"),
            (read(30, Log::TABLE, Claim::State, &[record(0, 2)]), ""),
            (read(30, Log::TABLE, Claim::State, &[record(0, 2), record(2, 201)]), "aborted-read"),
            (read(30, Log::TABLE, Claim::State, &[]), "stale-read"),
            (read(30, INPUT, first_at(Some(0)), &[]), ""),
            (read(30, INPUT, first_at(Some(1)), &[]), "disagreement"),
            (read(30, INPUT, first_at(None), &[]), "disagreement"),
            (read(30, INPUT, Claim::Copied(1), &[]), ""),
            (read(15, INPUT, Claim::Copied(1), &[]), "torn"),
            (read(30, INPUT, Claim::Copied(0), &[]), "stale-read"),
            (read(30, INPUT, Claim::Settled { high_watermark: 4, stable: 4 }, &[]), ""),
            (read(30, INPUT, Claim::Settled { high_watermark: 4, stable: 2 }, &[]), "hanging"),
        ];
        for (case, expected) in cases {
            let text = case.to_string();
            assert_eq!(kinds(|it| it.reads = vec![read(40, INPUT, Claim::Stable(4), &[]), case]), expected, "{text}");
        }
    }
}
