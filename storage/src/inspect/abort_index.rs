//! Checks each aborted transaction index (`.txnindex`) against the transaction markers in the log.

use std::ops::Range;
use std::path::Path;

use tidegate_types::{Offset, StoredBatch};

use super::finding::{Finding, Kind};
use super::small_file::SmallFile;
use crate::Error;
use crate::io::{Io, read_exact_at};
use crate::transactions::{AbortedTransaction, INDEX_SUFFIX, OpenTransaction, Transactions};

/// The transaction state built from the batches read so far.
#[derive(Debug, Default)]
pub(super) struct TransactionCheck {
    transactions: Transactions,
    /// The offset of the first transactional batch found in the log. A `.txnindex` may also refer to earlier batches,
    /// which have since been deleted or compacted.
    known_from: Option<Offset>,
}

impl TransactionCheck {
    pub(super) fn note(&mut self, batch: &StoredBatch) {
        if batch.header.is_transactional() {
            self.known_from.get_or_insert(batch.header.first_offset());
        }
        self.transactions.note(&batch.header, batch.outcome());
        self.transactions.acknowledge(Offset::MAX);
    }

    pub(super) fn open(&self) -> Vec<OpenTransaction> {
        self.transactions.all_open().collect()
    }

    /// Compares a segment's aborted transaction index (`.txnindex`) with the abort markers found in the segment file
    /// `log`. Returns the first difference. The active segment's index is allowed to lag behind the segment or to run
    /// ahead of it.
    pub(super) fn check(
        &mut self,
        io: &dyn Io,
        log: &Path,
        offsets: Range<Offset>,
        is_active: bool,
    ) -> Result<Option<Finding>, Error> {
        let path = log.with_extension(INDEX_SUFFIX);
        let note = |place: usize, reason: &str| {
            let position = (place * AbortedTransaction::BYTES) as u64;
            let reason = format!("{reason}; the next startup rebuilds the index from the log");
            Ok(Some(Finding::note(Kind::TransactionIndex, &path, position, reason)))
        };
        let aborted = std::mem::take(&mut self.transactions.aborted);
        let mut expected = aborted.ended_in(offsets.clone()).peekable();
        let mut entries = match read(io, &path)? {
            SmallFile::Valid(entries) => entries,
            SmallFile::Absent => Vec::new(),
            SmallFile::Damaged => return note(0, "the index is damaged"),
        };
        entries.retain(|entry| !is_active || entry.marker_offset < offsets.end);

        let is_unknown = |offset: Offset| self.known_from.is_none_or(|known| offset < known);
        for (place, entry) in entries.iter().enumerate() {
            let is_right = match expected.next_if(|abort| abort.marker_offset == entry.marker_offset) {
                Some(abort) => {
                    entry.producer_id == abort.producer_id
                        && (entry.first_offset == abort.first_offset || is_unknown(entry.first_offset))
                        && (entry.last_stable == abort.last_stable || is_unknown(entry.last_stable))
                }
                None => is_unknown(entry.first_offset),
            };
            if !is_right {
                return note(place, &format!("the abort at offset {} differs from the log", entry.marker_offset));
            }
        }

        match expected.next().filter(|_| !is_active) {
            Some(lost) => note(entries.len(), &format!("the abort at offset {} is missing", lost.marker_offset)),
            None => Ok(None),
        }
    }
}

/// Reads and parses a segment's aborted transaction index (`.txnindex`).
pub(super) fn read(io: &dyn Io, path: &Path) -> Result<SmallFile<Vec<AbortedTransaction>>, Error> {
    // A segment has at most 2 GiB, and a marker is more than twice as large as its entry.
    const BYTES_MAX: usize = 1 << 30;
    let entries = io.open(path).and_then(|file| {
        let Some(length) = usize::try_from(file.len()?).ok().filter(|length| *length <= BYTES_MAX) else {
            return Ok(None);
        };
        let mut bytes = vec![0; length];
        read_exact_at(file.as_ref(), &mut bytes, 0)?;
        Ok(AbortedTransaction::parse_all(&bytes))
    });
    match entries.map_err(Error::io("read", path)) {
        Err(error) if error.is_missing() => Ok(SmallFile::Absent),
        Err(error) if error.is_damage() => Ok(SmallFile::Damaged),
        entries => Ok(entries?.map_or(SmallFile::Damaged, SmallFile::Valid)),
    }
}
