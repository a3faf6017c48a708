//! Exports and imports a queue's state in parts.
//!
//! The progress of a transfer is kept only in memory. After a failover the next part is rejected, and the client must
//! start over.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use tidegate_model::error::{Error, QueueError};
use tidegate_model::queues::Queue;
use tidegate_model::queues::snapshot::{ImportTarget, ImportTargets, SnapshotPart};

use super::calls::{ExportedPart, ImportedPart, ImportedSource, PartId, SnapshotSource};
use super::sources::Sources;

/// The maximum number of concurrent exports of one queue. Starting one more cancels the oldest.
const EXPORTS_MAX: usize = 2;
/// An export is cancelled if its client does not request the next part within this time.
const EXPORT_IDLE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    exports: VecDeque<Export>,
    last_imported: Option<PartId>,
}

#[derive(Debug)]
struct Export {
    transfer: u64,
    parts: Vec<String>,
    used_at: Instant,
}

impl Snapshots {
    pub(super) fn memory(&self) -> usize {
        self.exports.iter().flat_map(|export| &export.parts).map(String::len).sum()
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.exports.retain(|export| now < export.used_at + EXPORT_IDLE_MAX);
    }

    /// Returns one part of a snapshot. Requesting part 0 takes a new snapshot.
    pub(super) fn export(&mut self, queue: &Queue, sources: &Sources, id: PartId) -> Result<ExportedPart, Error> {
        if id.index > 0 {
            let export = self.exports.iter_mut().find(|it| it.transfer == id.transfer).ok_or_else(interrupted)?;
            export.used_at = queue.now.instant;
            let data = export.parts.get(id.index).ok_or_else(interrupted)?.clone();
            return Ok(ExportedPart { id, count: export.parts.len(), sources: Vec::new(), data });
        }

        let needed = queue.state().lowest_needed();
        let sources = sources.active.iter().map(|(index, source)| SnapshotSource {
            index: *index,
            of: source.of.clone(),
            has_dead_letters: source.has_dead_letters,
            first_needed: needed.get(index).copied(),
        });
        let mut parts = queue.state().snapshot();
        let data = std::mem::take(&mut parts[0]);
        let count = parts.len();
        if count > 1 {
            self.exports.truncate(EXPORTS_MAX - 1);
            self.exports.push_front(Export { transfer: id.transfer, parts, used_at: queue.now.instant });
        }
        Ok(ExportedPart { id, count, sources: sources.collect(), data })
    }

    /// Imports one part of a snapshot. Part 0 replaces the existing state of the imported source partitions. Retrying a
    /// part changes nothing.
    pub(super) fn import(&mut self, queue: &mut Queue, sources: &Sources, part: ImportedPart) -> Result<(), Error> {
        let next = self.last_imported.filter(|last| last.transfer == part.id.transfer).map_or(0, |last| last.index + 1);
        if part.id.index != next {
            return if part.id.index < next { Ok(()) } else { Err(interrupted()) };
        }

        let known =
            BTreeMap::from_iter(sources.active.iter().map(|(index, it)| ((&it.of, it.has_dead_letters), index)));
        let mut targets = ImportTargets::new();
        for ImportedSource { index, of, has_dead_letters, offsets, epoch } in part.sources {
            let source = **known.get(&(&of, has_dead_letters)).ok_or(Error::LeaderUnavailable)?;
            if !sources.active[&source].is_restoring && !queue.rules.is_paused {
                let detail = format!(
                    "cannot import the snapshot for the topic '{}' while the queue is running; pause the queue first \
                     with `tidegate queue pause`",
                    of.topic
                );
                return Err(QueueError::Refused(detail).into());
            }
            targets.insert(index, ImportTarget { source, offsets, epoch });
        }

        let entries = SnapshotPart::decode(&part.data).map_err(QueueError::from)?;
        if next == 0 {
            targets.values().for_each(|target| queue.clear_for_import(target));
        }
        queue.import(entries, &targets).map_err(QueueError::from)?;
        self.last_imported = Some(part.id);
        Ok(())
    }
}

fn interrupted() -> Error {
    QueueError::SnapshotInterrupted.into()
}
