//! Checks that a log's segments are consistent: none is missing, each starts where the previous one ends, and no synced
//! record is lost. Recovery rejects a log at the first violation, whereas `inspect` reports all violations.

use tidegate_types::Offset;

use super::manifest::ManifestEntry;

/// Checks that no segment is missing from the beginning of the log. `first` is the base offset of the first segment
/// found, if any. `start` is the log start offset, and all records below `synced` were synced.
///
/// # Errors
/// A message that describes what is missing.
pub(crate) fn check_first_segment(
    first: Option<Offset>,
    manifest: &[ManifestEntry],
    start: Offset,
    synced: Offset,
) -> Result<(), String> {
    let Some(first) = first else {
        let reason = || format!("there is no segment, but everything below offset {synced} was synced");
        return if synced > Offset::ZERO { Err(reason()) } else { Ok(()) };
    };
    match manifest.iter().find(|known| known.base < first && known.end > start) {
        Some(lost) => Err(format!(
            "the segment that begins at offset {} is missing, although it has offsets at or above the log start \
                 offset",
            lost.base
        )),
        None => Ok(()),
    }
}

/// Checks that the segment at `base` begins where the previous one ends.
pub(crate) fn check_segment_start(base: Offset, previous_end: Offset) -> Result<(), String> {
    if base == previous_end {
        return Ok(());
    }
    Err(format!("the segment begins at offset {base}, but the one before ends at {previous_end}"))
}

/// Checks that a segment's file, which has `length` bytes, has all bytes that were synced.
pub(crate) fn check_synced_bytes(length: u64, known: &ManifestEntry) -> Result<(), String> {
    if length >= known.bytes {
        Ok(())
    } else {
        Err(format!("the file has {length} bytes, but {} were synced", known.bytes))
    }
}

/// Checks that a segment has not lost any synced records. `end` is the offset after the segment's last batch.
pub(crate) fn check_synced_records(end: Offset, known: &ManifestEntry) -> Result<(), String> {
    if end >= known.end {
        Ok(())
    } else {
        Err(format!("the segment ends at offset {end}, but everything below {} was synced", known.end))
    }
}

/// Checks that the log, which ends at `end`, has all records below `synced`.
pub(crate) fn check_log_end(end: Offset, synced: Offset) -> Result<(), String> {
    if end >= synced {
        Ok(())
    } else {
        Err(format!("the log ends at offset {end}, but everything below {synced} was synced"))
    }
}
