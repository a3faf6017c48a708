//! Replays the data directory's [journal](crate::journal) at startup.

use std::path::Path;
use std::sync::Arc;

use crate::Error;
use crate::files::checkpoint::OffsetCheckpoint;
use crate::files::shutdown_marker;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::Io;
use crate::journal::Journal;

/// Opens the journal (write-ahead log) at startup, and replays it into the logs. Must run before the clean shutdown
/// marker is removed.
pub(super) fn recover(
    io: &Arc<dyn Io>,
    root: &Path,
    suspects: &Arc<SuspectSegments>,
    recovery_points: &OffsetCheckpoint,
) -> Result<Journal, Error> {
    if shutdown_marker::is_clean(io.as_ref(), root) {
        // After a clean shutdown the journal is empty, so a copy of the directory is allowed to omit it.
        Journal::create(io.as_ref(), root)?;
    }
    let journal = Journal::open(Arc::clone(io), root, Arc::clone(suspects))?;
    let mut ends = journal.replay_all(root)?;
    // Raise the recovery points, so that damage before the replayed records is not truncated as an incomplete write.
    ends.retain(|tp, end| *end > recovery_points.get(tp));
    if !ends.is_empty()
        && let Err(error) = recovery_points.set(ends)
    {
        tracing::warn!(%error, "the recovery points were not raised to the ends of the replayed records");
    }
    journal.finish_replay();
    Ok(journal)
}
