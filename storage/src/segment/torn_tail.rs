//! Decides whether damage at the end of a log is an incomplete (torn) write, which recovery truncates, or damage to
//! synced data, which makes recovery reject the log.
//!
//! A crash can tear only the writes since the last sync. Each segment is synced before the next is created, so those
//! writes are at the end of the last segment, after the recovery point. With `durability=fsync`, their size is bounded.

use bytes::BytesMut;
use tidegate_types::{Offset, StoredBatch, limits};

use super::active::PREPARE_BYTES;
use super::batch_scan::Damage;
use crate::io::{File, read_exact_at};

/// The maximum number of bytes that a log with `durability=fsync` can have unsynced: the size of one request plus one
/// batch. If more bytes than this are damaged at the end of such a log, the cause cannot be an incomplete write.
pub(crate) const UNSYNCED_BYTES_MAX: u64 = limits::BODY_BYTES_DEFAULT as u64 + limits::COALESCE_BYTES_MAX as u64;

/// Limits on where and how large an incomplete write can be after a crash. Recovery treats damage outside them as
/// corruption.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecoveryBounds {
    /// All records below this offset were synced.
    pub(crate) recovery_point: Offset,
    /// The maximum number of bytes that can have been unsynced at a crash; `None` if there is no limit.
    pub(crate) unsynced_bytes_max: Option<u64>,
}

/// Decides whether recovery may truncate the damaged end of a segment as an incomplete write. Returns `None` if it may,
/// and otherwise the reason why not. The last valid batch ends at byte `position`, and the next offset is
/// `next_offset`.
///
/// # Errors
/// Only if the file cannot be read.
pub(crate) fn why_refused(
    file: &dyn File,
    position: u64,
    damage: &Damage,
    is_last: bool,
    next_offset: Offset,
    trust: RecoveryBounds,
) -> std::io::Result<Option<String>> {
    if !is_last {
        return Ok(Some("a later segment exists, so this one was synced and this is not a torn write".to_owned()));
    }
    if next_offset < trust.recovery_point {
        return Ok(Some(format!("offsets below {} were synced, so this is not a torn write", trust.recovery_point)));
    }
    if trust.unsynced_bytes_max.is_some_and(|most| damage.bytes > most) {
        return Ok(Some(format!("{} bytes follow, too many for an incomplete write", damage.bytes)));
    }
    if trust.unsynced_bytes_max.is_some() && is_rot(file, position, damage, next_offset)? {
        return Ok(Some(
            "valid batches follow and no block is missing, so this data was synced and is not a torn write".to_owned(),
        ));
    }
    Ok(None)
}

/// Whether the damage in a segment is corruption of data that was once on disk, as opposed to an incomplete write.
///
/// Returns true if a valid batch follows the damage and no block of zeros lies in between. An incomplete write would
/// have left such a block, because blocks that never reached the disk read as zeros.
fn is_rot(file: &dyn File, position: u64, damage: &Damage, next_offset: Offset) -> std::io::Result<bool> {
    /// The smallest unit that a disk writes as a whole. Units begin at multiples of this size in the file.
    const BLOCK: usize = 512;
    // Including zeros after the damage: the last batch may end with zeros.
    let length = (file.len()? - position).min(damage.bytes + PREPARE_BYTES);
    let mut bytes = BytesMut::zeroed(usize::try_from(length).map_err(std::io::Error::other)?);
    read_exact_at(file, &mut bytes, position)?;
    let bytes = bytes.freeze();
    let is_good_batch = |at: &usize| {
        let rest = bytes.slice(*at..);
        // The magic byte is compared first because that is cheap and nearly always enough.
        rest.get(16) == Some(&2)
            && StoredBatch::parse(&rest)
                .is_ok_and(|batch| batch.header.first_offset() > next_offset && batch.verify().is_ok())
    };
    let Some(good) = (1..bytes.len()).find(is_good_batch) else { return Ok(false) };
    let in_block = usize::try_from(position % BLOCK as u64).map_err(std::io::Error::other)?;
    let block_rest = BLOCK - in_block;
    let whole_blocks = bytes.get(block_rest % BLOCK..good).unwrap_or_default().chunks_exact(BLOCK);
    let has_hole = whole_blocks.into_iter().any(|block| block.iter().all(|byte| *byte == 0));
    // The first lost block may start with the end of a valid batch, so that only its remainder is zero. A batch that
    // was written there also starts with zeros, from its offset, but with fewer than a lost block has.
    let zeros_of_offset = next_offset.get().to_be_bytes().iter().take_while(|byte| **byte == 0).count();
    let has_short_hole =
        block_rest > zeros_of_offset && bytes.iter().take_while(|byte| **byte == 0).count() >= block_rest;
    Ok(!has_hole && !has_short_hole)
}
