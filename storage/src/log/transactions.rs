//! Saves a log's transaction state to disk, and restores it during recovery.
//!
//! An append changes the state only in memory. A segment's `.txnindex` is written together with its other indexes, and
//! before each `.idempotency` file. The `.idempotency` file holds the open transactions, and the length and CRC of each
//! `.txnindex`. Recovery loads the aborted transactions from the indexes, and reads the batches after the file's
//! offset. If the file or an index is lost or damaged, recovery reads all batch headers in the log.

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
        // State below the saved high watermark can be dropped, because a restart never starts with a lower one.
        if batches.iter().any(|batch| batch.header.is_marker())
            && let Some(saved) = self.checkpoints.high_watermark.try_find()
        {
            transactions.acknowledge(saved);
        }
    }

    /// Forgets the aborted transactions whose abort marker is below `end`. Their batches must already have been removed
    /// from the log.
    pub(super) fn forget_aborts_below(&mut self, end: Offset) {
        let mut transactions = self.shared.transactions.write();
        transactions.aborted.remove_below(end);

        let kept = transactions.indexes.split_off(&end);
        self.producer_files.stale_indexes.extend(std::mem::replace(&mut transactions.indexes, kept).into_keys());
    }

    /// Brings each segment's aborted transaction index (`.txnindex`) up to date. The log must be synced.
    ///
    /// # Errors
    /// [`Error::Io`], which is also logged.
    pub(super) fn write_abort_indexes(&mut self) -> Result<(), Error> {
        let written = self.try_write_abort_indexes();
        written.inspect_err(|error| tracing::warn!(%error, "could not write the aborted transaction index"))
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

    /// Starts rebuilding the log's transaction state. The rebuild normally continues from `saved`, the state at offset
    /// `at`. It starts from the first segment instead if:
    /// - there is no saved state,
    /// - `at` lies before the first segment, or
    /// - an aborted transaction index (`.txnindex`) does not match its saved checksum.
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

    /// Builds the transaction state of a log that has no transactions in `offsets`. The state includes the offset after
    /// the last record. No file stores that offset, so this function reads the log to find it.
    fn without_transactions(&self, offsets: Range<Offset>) -> Result<Transactions, Error> {
        let end = offsets.end;
        match self.reader().find_records_end(offsets) {
            // Assume that a damaged batch has records, so that readers reach it and get the error.
            Err(error) if error.is_damage() => Ok(Transactions::starting_at(end)),
            records_end => Ok(Transactions::ending_with(records_end?..end)),
        }
    }

    /// Loads the `.txnindex` entries of the segments from `first` on into `saved`. Returns `None` if an index does not
    /// match its saved checksum.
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
                tracing::warn!(path = %path.display(), "the index is lost or damaged; it will be rebuilt from the log");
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

/// Reads a segment's aborted transaction index (`.txnindex`), and adds its entries to `aborted`, as far as the saved
/// checksum `sum` covers them. Returns the file's length, or `None` if the checksum does not match.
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

/// Rebuilds a log's transaction state during recovery, by reading the batches written after the state was last saved.
pub(super) struct Replay {
    transactions: Transactions,
    /// The base offset of the first segment.
    first: Offset,
    high_watermark: Offset,
    /// Whether the log may have offset gaps because it was compacted.
    may_have_gaps: bool,
    /// The offset of the saved transaction state from which the rebuild continues; `None` if it starts at the first
    /// segment.
    resumed_at: Option<Offset>,
    had_transactions: bool,
    /// Whether compaction may have removed the marker of a transaction that is open in the saved state.
    is_outdated: bool,
    damage: Option<Error>,
}

impl Replay {
    /// The offset of the next batch that the rebuild of the transaction state expects.
    pub(super) fn end(&self) -> Offset {
        self.transactions.end()
    }

    /// Updates the transaction state for the batch at `position`. `front` holds the batch's leading bytes.
    pub(super) fn note(&mut self, segment: &Segment, header: &BatchHeader, position: u64, front: &[u8]) {
        // An index lookup may start at earlier batches, which are skipped. Later on, too low an offset means damage.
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

    /// Discards the saved transaction state if compaction may have removed the marker of a transaction that the state
    /// lists as open. Returns true in that case, and the caller must rebuild the state from all of the log's batches.
    pub(super) fn begin_again_if_outdated(&mut self) -> bool {
        if self.is_outdated {
            self.transactions = Transactions::starting_at(self.first);
            self.resumed_at = None;
        }
        self.is_outdated
    }

    /// Whether the log has transactions and their state was rebuilt from the whole log instead of from a saved state.
    pub(super) fn is_rebuilt(&self) -> bool {
        self.had_transactions && self.resumed_at.is_none()
    }

    /// Returns the transaction state at `log_end`.
    ///
    /// # Errors
    /// The first damage found, if the log has transactions. The damage could hide an abort marker, and readers would
    /// then receive aborted records.
    pub(super) fn finish(self, log_end: Offset) -> Result<Transactions, Error> {
        if !self.had_transactions {
            let is_complete = self.damage.is_none() && self.end() == log_end;
            return Ok(if is_complete { self.transactions } else { Transactions::starting_at(log_end) });
        }
        let Some(damage) = self.damage else { return Ok(self.transactions) };
        tracing::error!(
            %damage,
            "the outcomes of transactions cannot be read; run `tidegate log repair --truncate` to truncate the log \
             at the damage"
        );
        Err(damage)
    }
}

/// Returns whether a transaction marker commits or aborts, or `None` for any other batch. Checks the CRC of every
/// control batch. Also checks the CRC of a transactional batch without a valid producer id, epoch and sequence, because
/// it could be a marker whose control flag was cleared by a flipped bit.
fn outcome_of(header: &BatchHeader, front: &[u8]) -> Result<Option<Outcome>, String> {
    let may_be_marker = header.is_control() || header.is_transactional() && header.producer().is_none();
    if !may_be_marker {
        return Ok(None);
    }
    let batch = StoredBatch::parse(&Bytes::copy_from_slice(front));
    batch.and_then(|batch| batch.verify().map(|()| batch.outcome())).map_err(|error| error.to_string())
}
