//! The replay of the data directory's [journal](crate::journal) at a start.

use std::path::Path;
use std::sync::Arc;

use crate::Error;
use crate::files::checkpoint::OffsetCheckpoint;
use crate::files::shutdown_marker;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::Io;
use crate::journal::Journal;

/// Opens and replays the journal, before the marker of a clean shutdown is removed.
pub(super) fn recover(
    io: &Arc<dyn Io>,
    root: &Path,
    suspects: &Arc<SuspectSegments>,
    recovery_points: &OffsetCheckpoint,
) -> Result<Journal, Error> {
    if shutdown_marker::is_clean(io.as_ref(), root) {
        // The journal is empty, so a copy of the directory may leave it out.
        Journal::create(io.as_ref(), root)?;
    }
    let journal = Journal::open(Arc::clone(io), root, Arc::clone(suspects))?;
    let mut ends = journal.replay_all(root)?;
    // Recovery then refuses damage before the replayed records, instead of cutting it as an incomplete write.
    ends.retain(|tp, end| *end > recovery_points.get(tp));
    if !ends.is_empty()
        && let Err(error) = recovery_points.set(ends)
    {
        tracing::warn!(%error, "the recovery points were not raised to the ends of the replayed records");
    }
    journal.finish_replay();
    Ok(journal)
}
