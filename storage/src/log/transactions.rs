//! The transactions of a log on its disk.
//!
//! An append changes them only in memory. A segment's `.txnindex` is written with its other indexes, and before each
//! `.idempotency` file. That file has the open transactions, and the length and CRC of each index. A start takes the
//! aborts from the indexes, and reads the batches after the file's offset. If the file or an index is lost or wrong,
//! the start reads the headers of the whole log.

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use tidegate_types::{BatchHeader, Offset, Outcome, SequencedBatch, StoredBatch};

use super::PartitionLog;
use crate::Error;
use crate::files::segment_files::{file_name, remove_if_there};
use crate::io::{Io, read_exact_at, write_atomically};
use crate::segment::Segment;
use crate::segment::batch_scan::check_next;
use crate::transactions::{
    AbortedList, AbortedTransaction, INDEX_SUFFIX, Transactions, TxnIndexChecksum, missing_offsets,
};

impl PartitionLog {
    pub(super) fn note_transactions(&self, batches: &[SequencedBatch]) {
        let mut transactions = self.shared.transactions.write();
        for batch in batches {
            transactions.note(&batch.header, batch.outcome());
        }
        // No start begins with a lower high watermark.
        if batches.iter().any(|batch| batch.header.is_marker())
            && let Some(saved) = self.checkpoints.high_watermark.try_find()
        {
            transactions.acknowledge(saved);
        }
    }

    /// Forgets the aborts below `end`. The list of segments has no aborted batch there any more.
    pub(super) fn forget_aborts_below(&mut self, end: Offset) {
        let mut transactions = self.shared.transactions.write();
        transactions.aborted.remove_below(end);

        let kept = transactions.indexes.split_off(&end);
        self.producer_files.stale_indexes.extend(std::mem::replace(&mut transactions.indexes, kept).into_keys());
    }

    /// Brings each `.txnindex` up to date. Returns whether all are. The log is synced.
    pub(super) fn write_abort_indexes(&mut self) -> bool {
        let written = self.try_write_abort_indexes();
        written.inspect_err(|error| tracing::warn!(%error, "the aborted transactions were not saved")).is_ok()
    }

    fn try_write_abort_indexes(&mut self) -> Result<(), Error> {
        let io = self.disk.io.as_ref();
        let aborted = self.shared.outcomes().aborted;
        for segment in self.shared.segments.load_full().iter() {
            let entries = || aborted.ended_in(segment.offsets());
            let length = entries().count() * AbortedTransaction::BYTES;
            let written = self.shared.transactions.read().indexes.get(&segment.base).map(|sum| sum.bytes);
            let is_stale = self.producer_files.stale_indexes.contains(&segment.base);
            if length == 0 || written == Some(length as u64) && !is_stale {
                continue;
            }

            let mut bytes = Vec::with_capacity(length);
            entries().for_each(|entry| entry.put(&mut bytes));
            let path = self.abort_index(segment.base);
            self.producer_files.stale_indexes.insert(segment.base);
            write_atomically(io, &path, &bytes).map_err(Error::io("write", &path))?;

            let sum = TxnIndexChecksum { bytes: length as u64, crc: crc32c::crc32c(&bytes) };
            self.shared.transactions.write().indexes.insert(segment.base, sum);
            self.producer_files.stale_indexes.remove(&segment.base);
        }

        for base in &self.producer_files.stale_indexes {
            remove_if_there(io, &self.abort_index(*base))?;
        }
        self.producer_files.stale_indexes.clear();
        Ok(())
    }

    fn abort_index(&self, base: Offset) -> PathBuf {
        self.directory.join(file_name(base, INDEX_SUFFIX))
    }

    /// Begins with the state that was `saved` at the offset `at`, if it can be used; otherwise at the first segment.
    pub(super) fn begin_replay(&mut self, saved: Option<Transactions>, at: Offset) -> Result<Replay, Error> {
        let first = self.shared.segments.load().first().map_or(self.log_end, |first| first.base);
        let had_transactions = saved.as_ref().is_some_and(Transactions::is_used)
            || self.shared.transactions.read().is_used()
            || !self.producer_files.stale_indexes.is_empty();
        let resumed = match saved.filter(|_| at >= first) {
            Some(saved) if saved.is_used() => self.with_aborts(saved, first)?,
            Some(_) => Some(self.without_transactions(first..at)?),
            None => None,
        };

        Ok(Replay {
            resumed_at: resumed.as_ref().map(Transactions::end),
            transactions: resumed.unwrap_or_else(|| Transactions::starting_at(first)),
            first,
            high_watermark: self.checkpoints.high_watermark.get(),
            may_have_gaps: self.has_gaps(),
            had_transactions,
            is_outdated: false,
            damage: None,
        })
    }

    /// The state after `offsets`, which have had no transaction. The file does not say where their records end.
    fn without_transactions(&self, offsets: Range<Offset>) -> Result<Transactions, Error> {
        let end = offsets.end;
        match self.reader().find_records_end(offsets) {
            // A damaged batch may have records. Its readers get the error.
            Err(error) if error.is_damage() => Ok(Transactions::starting_at(end)),
            records_end => Ok(Transactions::ending_with(records_end?..end)),
        }
    }

    /// Adds the entries of the indexes from the segment at `first` on. `None` if an index is not as it was saved.
    fn with_aborts(&mut self, mut saved: Transactions, first: Offset) -> Result<Option<Transactions>, Error> {
        let segments = self.shared.segments.load_full();
        let mut stale = self.producer_files.stale_indexes.clone();
        saved.indexes.retain(|base, _| *base >= first);

        for (base, sum) in &saved.indexes {
            let path = self.abort_index(*base);
            let read = read_index(self.disk.io.as_ref(), &path, *sum, &mut saved.aborted);
            let length = match read.map_err(Error::io("read", &path)) {
                Err(error) if error.is_missing() || error.is_damage() => None,
                length => length?,
            };
            if length.is_none() || segments.binary_search_by_key(base, |segment| segment.base).is_err() {
                tracing::warn!(path = %path.display(), "the index is lost or damaged; it is made again from the log");
                return Ok(None);
            }
            if length == Some(sum.bytes) {
                stale.remove(base);
            }
        }

        self.producer_files.stale_indexes = stale;
        Ok(Some(saved))
    }
}

/// Adds the entries that `sum` describes to `aborted`. Returns the file's length; `None` if it has other entries.
fn read_index(
    io: &dyn Io,
    path: &Path,
    sum: TxnIndexChecksum,
    aborted: &mut AbortedList,
) -> std::io::Result<Option<u64>> {
    const CHUNK_BYTES: usize = 4096 * AbortedTransaction::BYTES;
    let file = io.open(path)?;
    let length = file.len()?;
    if length < sum.bytes {
        return Ok(None);
    }

    let mut crc = 0;
    for position in (0..sum.bytes).step_by(CHUNK_BYTES) {
        let mut chunk = vec![0; usize::try_from(sum.bytes - position).unwrap_or(usize::MAX).min(CHUNK_BYTES)];
        read_exact_at(file.as_ref(), &mut chunk, position)?;
        crc = crc32c::crc32c_append(crc, &chunk);
        let Some(entries) = AbortedTransaction::parse_all(&chunk) else { return Ok(None) };
        for entry in entries {
            aborted.push(entry);
        }
    }
    Ok((crc == sum.crc).then_some(length))
}

/// Restores the transactions from the batches that the saved state lacks.
pub(super) struct Replay {
    transactions: Transactions,
    /// The base offset of the first segment.
    first: Offset,
    high_watermark: Offset,
    /// Whether the log was compacted. During a truncation, even its active segment may have gaps.
    may_have_gaps: bool,
    /// The offset of the saved state, if it is used.
    resumed_at: Option<Offset>,
    had_transactions: bool,
    /// Whether compaction may have removed the marker of a transaction that is open in the saved state.
    is_outdated: bool,
    damage: Option<Error>,
}

impl Replay {
    /// The offset of the next batch.
    pub(super) fn end(&self) -> Offset {
        self.transactions.end()
    }

    /// Notes the batch at `position`, which begins with the bytes `front`.
    pub(super) fn note(&mut self, segment: &Segment, header: &BatchHeader, position: u64, front: &[u8]) {
        // The index leads to earlier batches. After them, an offset that is too low is damage.
        if header.last_offset() < self.end() && self.resumed_at == Some(self.end()) {
            return;
        }
        self.had_transactions |= header.is_transactional();
        self.is_outdated |= self.resumed_at.is_some()
            && self.transactions.busy_from().is_some()
            && !missing_offsets(self.end(), header).is_empty();

        let outcome = check_next(header, self.end(), self.may_have_gaps).and_then(|()| outcome_of(header, front));
        self.transactions.note(header, outcome.clone().unwrap_or_default());
        self.transactions.acknowledge(self.high_watermark);
        if let Err(reason) = outcome {
            self.note_damage(Error::Corrupt { path: segment.path.clone(), position, reason });
        }
    }

    pub(super) fn note_damage(&mut self, error: Error) {
        self.damage.get_or_insert(error);
    }

    /// Returns whether all batches have to be read once more.
    pub(super) fn begin_again_if_outdated(&mut self) -> bool {
        if self.is_outdated {
            self.transactions = Transactions::starting_at(self.first);
            self.resumed_at = None;
        }
        self.is_outdated
    }

    /// Whether a log with transactions was read from its first segment on.
    pub(super) fn is_rebuilt(&self) -> bool {
        self.had_transactions && self.resumed_at.is_none()
    }

    /// The state at `log_end`.
    ///
    /// # Errors
    /// The first damage in a log with transactions. It may hide an abort, and readers would get its records.
    pub(super) fn finish(self, log_end: Offset) -> Result<Transactions, Error> {
        if !self.had_transactions {
            let is_complete = self.damage.is_none() && self.end() == log_end;
            return Ok(if is_complete { self.transactions } else { Transactions::starting_at(log_end) });
        }
        let Some(damage) = self.damage else { return Ok(self.transactions) };
        tracing::error!(%damage, "the outcomes of transactions cannot be read; `log repair --truncate` cuts the log there");
        Err(damage)
    }
}

/// What a marker says. The CRC is also checked if one wrong bit may have turned a marker into another batch.
fn outcome_of(header: &BatchHeader, front: &[u8]) -> Result<Option<Outcome>, String> {
    let may_be_marker = header.is_control() || header.is_transactional() && header.producer().is_none();
    if !may_be_marker {
        return Ok(None);
    }
    let batch = StoredBatch::parse(&Bytes::copy_from_slice(front));
    batch.and_then(|batch| batch.verify().map(|()| batch.outcome())).map_err(|error| error.to_string())
}
