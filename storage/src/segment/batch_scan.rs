//! Scans a segment file batch by batch, and measures any damaged bytes after the last valid batch.

use bytes::{Bytes, BytesMut};
use tidegate_types::{BatchError, BatchHeader, Offset, StoredBatch, limits};

use crate::io::{File, read_exact_at};

/// Reads a segment file from byte `from` on, checks each batch's CRC, and passes the batch and its position to `visit`.
///
/// Stops at the first batch that is invalid or that `visit` rejects, and returns it as damage. Returns `None` if there
/// is no damage. Zeros after the last batch are not damage.
///
/// # Errors
/// Only if the file cannot be read.
pub(crate) fn scan(
    file: &dyn File,
    from: u64,
    visit: &mut dyn FnMut(u64, &StoredBatch) -> Result<(), String>,
) -> std::io::Result<Option<String>> {
    const CHUNK_BYTES: u64 = 4 << 20;
    let end = file.len()?;
    let mut position = from;
    let mut window = Bytes::new();
    while position < end {
        let needed = match BatchHeader::parse(&window) {
            Ok(header) => header.total_bytes(),
            Err(BatchError::Truncated { needed, .. }) => needed,
            Err(error) => return no_batch(file, position, error.to_string()),
        };
        if window.len() < needed.max(limits::BATCH_HEADER_BYTES) {
            if end - position < needed as u64 {
                return no_batch(
                    file,
                    position,
                    format!("the batch is cut short: {} of {needed} bytes", end - position),
                );
            }
            let length = CHUNK_BYTES.max(needed as u64).min(end - position);
            let mut buf = BytesMut::zeroed(usize::try_from(length).map_err(std::io::Error::other)?);
            read_exact_at(file, &mut buf, position)?;
            window = buf.freeze();
            continue;
        }
        let checked = StoredBatch::parse(&window).and_then(|batch| batch.verify().map(|()| batch));
        let batch = match checked {
            Ok(batch) => batch,
            Err(error) => return Ok(Some(error.to_string())),
        };
        if let Err(objection) = visit(position, &batch) {
            return Ok(Some(objection));
        }
        position += batch.bytes().len() as u64;
        window = window.slice(batch.bytes().len()..);
    }
    Ok(None)
}

/// Handles a position that has no valid batch. Returns `reason` as the damage, or `None` if the rest of the file is
/// only preallocated zeros.
fn no_batch(file: &dyn File, position: u64, reason: String) -> std::io::Result<Option<String>> {
    let mut at = position;
    let mut buf = vec![0; ZEROS_CHUNK_BYTES];
    loop {
        let read = file.read_at(&mut buf, at)?;
        if read == 0 {
            return Ok(None);
        }
        if buf[..read].iter().any(|byte| *byte != 0) {
            return Ok(Some(reason));
        }
        at += read as u64;
    }
}

/// The bytes after the last valid batch of a segment.
#[derive(Debug, Clone)]
pub(crate) struct Damage {
    /// The length of the damaged data in bytes, not counting trailing zeros.
    pub(crate) bytes: u64,
    pub(crate) reason: String,
}

/// Checks that a batch begins at `next`. Where compaction has removed batches, it may begin later.
pub(crate) fn check_next(header: &BatchHeader, next: Offset, may_have_gaps: bool) -> Result<(), String> {
    let first = header.first_offset();
    if first == next || may_have_gaps && first > next {
        return Ok(());
    }
    Err(format!("the batch begins at offset {first}, but {next} was expected"))
}

/// Returns how many bytes the file has from `position` on, not counting trailing zeros, which may be preallocated
/// space.
pub(crate) fn written_behind(file: &dyn File, position: u64) -> std::io::Result<u64> {
    let mut end = file.len()?;
    let mut buf = vec![0; ZEROS_CHUNK_BYTES];
    while end > position {
        let length = (end - position).min(ZEROS_CHUNK_BYTES as u64);
        let chunk = &mut buf[..usize::try_from(length).map_err(std::io::Error::other)?];
        read_exact_at(file, chunk, end - length)?;
        if let Some(last) = chunk.iter().rposition(|byte| *byte != 0) {
            return Ok(end - length + last as u64 + 1 - position);
        }
        end -= length;
    }
    Ok(0)
}

const ZEROS_CHUNK_BYTES: usize = 64 << 10;
