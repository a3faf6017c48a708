//! Applies a repair plan step by step, with the data directory locked. A repair can be interrupted at any step;
//! planning again then yields the remaining steps.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::{Offset, TopicPartition};

use super::checkpoint_files::CheckpointFiles;
use super::data_directory::{Report, check_root, is_data_directory, partitions, verify_all};
use super::finding::{Finding, Kind};
use super::journal::{JournalCheck, check_journal, empty_journal, replay_readable, root_of, take_back_clean_stop};
use super::partition::{PartitionCheck, check_partition};
use super::repair_plan::{RebuiltIndex, RepairAction, RepairPlan, plan};
use crate::Error;
use crate::compaction::finish_interrupted;
use crate::files::checkpoint::{FIRST_DIRTY, HIGH_WATERMARK, LOG_START, RECOVERY_POINT, read_offsets, write_offsets};
use crate::files::directory_identity::{check_format, read_identity};
use crate::files::partition_metadata::partition_of;
use crate::files::segment_files::file_name;
use crate::io::{Io, Lock};
use crate::journal;
use crate::keys::remove_runs;
use crate::segment::ActiveSegment;
use crate::segment::batch_scan::scan;
use crate::segment::index::INDEX_INTERVAL_BYTES;
use crate::segment::manifest::{self, ManifestEntry};

/// A repair of a data directory, or of one partition in it. [`Repair::plan`] plans the repair, and [`Repair::apply`]
/// carries it out. The data directory stays locked until this value is dropped.
#[derive(Debug)]
pub struct Repair {
    io: Arc<dyn Io>,
    path: PathBuf,
    root: PathBuf,
    plans: Vec<RepairPlan>,
    /// New entries for the damaged checkpoints, by file name.
    rewritten: BTreeMap<&'static str, BTreeMap<TopicPartition, Offset>>,
    _lock: Box<dyn Lock>,
}

impl Repair {
    /// Verifies the files and plans their repair. A damaged log that the node can still open is normally not truncated.
    /// If `cut_all` is true, such a log is also truncated at its first damage.
    ///
    /// # Errors
    /// [`Error::Directory`] if a node uses the directory, if it is not a data directory, or if it has another format
    /// version; [`Error::Io`].
    pub fn plan(io: Arc<dyn Io>, path: &Path, cut_all: bool) -> Result<Self, Error> {
        let (_, is_root) = partitions(io.as_ref(), path)?;
        let root = if is_root { path } else { root_of(path) }.to_owned();
        let refuse = |reason: &str| Error::Directory { path: root.clone(), reason: reason.to_owned() };
        if !is_data_directory(io.as_ref(), &root)? {
            return Err(refuse("no node has used it as a data directory, so it cannot be repaired; check the path"));
        }
        check_format(io.as_ref(), &root)?;
        let lock = root.join(".lock");
        let lock = io.lock(&lock).map_err(|source| match source.kind() {
            std::io::ErrorKind::WouldBlock => refuse("a node has it open; stop the node first"),
            _ => Error::Io { action: "lock", path: lock, source },
        })?;
        match read_identity(io.as_ref(), &root) {
            // A damaged file is repaired. Without a format version, the other files cannot be read.
            Err(error @ Error::Directory { .. }) => return Err(error),
            Err(error @ Error::Io { .. }) => return Err(error),
            _ => {}
        }
        let mut repair =
            Self { io, path: path.to_owned(), root, plans: Vec::new(), rewritten: BTreeMap::new(), _lock: lock };
        let journal = check_journal(repair.io.as_ref(), &repair.root)?;
        // Until the journal is replayed or repaired, the segment files do not show the full contents of the logs.
        let is_journal_first = journal.lacking_logs() > 0 || !journal.damage.is_empty();
        if !is_journal_first {
            repair.make_plans(cut_all)?;
        }
        if is_journal_first || journal.has_groups && repair.plans.iter().any(|plan| !plan.actions.is_empty()) {
            repair.plans.insert(0, repair.journal_plan(&journal, is_root));
        }
        Ok(repair)
    }

    fn journal_plan(&self, check: &JournalCheck, is_root: bool) -> RepairPlan {
        let mut plan = RepairPlan { directory: self.root.join(journal::DIRECTORY), ..RepairPlan::default() };
        let is_damaged = !check.damage.is_empty();
        if is_damaged && !is_root {
            plan.left.push("the journal is damaged: repair the whole data directory (tidegate log repair)".to_owned());
            return plan;
        }
        let entries =
            self.io.list(&plan.directory).unwrap_or_default().into_iter().filter(|entry| is_damaged && !entry.is_dir);
        let mut originals: Vec<_> = entries.map(|entry| plan.directory.join(entry.name)).collect();
        // Move the checkpoint first, because the other journal files are ignored without it.
        originals.sort_unstable_by(|a, b| b.cmp(a));
        plan.actions.push(RepairAction::ReplayJournal);
        plan.actions.extend(originals.into_iter().map(|file| RepairAction::Move { file }));
        plan.actions.push(RepairAction::EmptyJournal);
        let lost =
            |found: &Finding| format!("{}: {}; acknowledged records may be lost", found.path.display(), found.reason);
        plan.left.extend(check.damage.iter().map(lost));
        plan
    }

    fn make_plans(&mut self, cut_all: bool) -> Result<(), Error> {
        let io = self.io.as_ref();
        let (directories, is_root) = partitions(io, &self.path)?;
        let checkpoints = CheckpointFiles::read(io, &self.root)?;
        let mut starts = BTreeMap::new();
        let mut ends = BTreeMap::new();
        let mut dirty = BTreeMap::new();
        for directory in directories {
            let check = check_partition(io, &directory, &checkpoints)?;
            let plan = plan(&check, cut_all);
            if let Some(tp) = &check.tp {
                ends.extend(plan.end.map(|end| (tp.clone(), end)));
                starts.extend(start_of(&check, &plan).map(|start| (tp.clone(), start)));
                dirty.extend(check.segments.iter().any(|seen| seen.has_gaps).then(|| (tp.clone(), check.start)));
            }
            self.plans.push(plan);
        }
        let mut root = RepairPlan { directory: self.root.clone(), ..RepairPlan::default() };
        for name in &checkpoints.damaged {
            if !is_root {
                root.left.push(format!("{name} is damaged: repair the whole data directory (tidegate log repair)"));
                continue;
            }
            let says = match *name {
                RECOVERY_POINT | HIGH_WATERMARK => &ends,
                LOG_START => &starts,
                _ => &dirty,
            };
            self.rewritten.insert(name, says.clone());
            root.actions.push(RepairAction::Rewrite { file: self.root.join(name) });
        }
        if is_root {
            let report = check_root(io, &self.root)?;
            let findings = report.findings.into_iter().filter(|finding| !checkpoints.findings.contains(finding));
            root.left.extend(findings.map(|finding| {
                let advice = if finding.kind == Kind::OffsetCheckpoint {
                    "restore the directory from a backup, if there is one"
                } else {
                    "restore the file from a backup"
                };
                format!("{}: {}; {advice}", finding.path.display(), finding.reason)
            }));
        }
        if !root.actions.is_empty() || !root.left.is_empty() {
            self.plans.push(root);
        }
        Ok(())
    }

    /// Returns the repair plans in the order in which to apply them: the journal (write-ahead log), the partitions, and
    /// the data directory's top-level files.
    ///
    /// If the journal needs a repair or a replay, only its plan is returned. Apply that plan, then plan again for the
    /// rest.
    pub fn plans(&self) -> &[RepairPlan] {
        &self.plans
    }

    /// Applies one of the [`Repair::plans`]. If original files were copied or moved, returns the directory that holds
    /// them. `now` is the current time, formatted for use in that directory's name.
    ///
    /// # Errors
    /// [`Error::Io`]. Finished steps stay done, and a new plan contains the rest.
    pub fn apply(&self, plan: &RepairPlan, now: &str) -> Result<Option<PathBuf>, Error> {
        let mut work = RepairRun { repair: self, plan, now, aside: None };
        // After the repair, the files are no longer those of the last clean shutdown.
        take_back_clean_stop(self.io.as_ref(), &self.root)?;
        // The key index may list records that the repair removes. The node builds it again.
        if !plan.actions.is_empty() && self.io.list(&plan.directory).is_ok() {
            remove_runs(self.io.as_ref(), &plan.directory)?;
        }
        for action in &plan.actions {
            work.act(action)?;
        }
        Ok(work.aside)
    }

    /// Verifies the files again, to show which problems remain after the repair.
    ///
    /// # Errors
    /// Same as [`verify_all`].
    pub fn check(&self) -> Result<Report, Error> {
        verify_all(self.io.as_ref(), &self.path, &mut |_| false)
    }
}

/// Returns the log start offset after the repair, or `None` if it is 0 and therefore needs no checkpoint entry.
fn start_of(check: &PartitionCheck, plan: &RepairPlan) -> Option<Offset> {
    let raised = plan
        .actions
        .iter()
        .find_map(|action| if let RepairAction::RaiseStart { to } = action { Some(*to) } else { None });
    let first = check.segments.first().map_or(Offset::ZERO, |first| first.base);
    Some(raised.unwrap_or(check.start).max(first)).filter(|start| *start > Offset::ZERO)
}

/// The state of a repair plan while it is being applied.
struct RepairRun<'a> {
    repair: &'a Repair,
    plan: &'a RepairPlan,
    now: &'a str,
    aside: Option<PathBuf>,
}

impl RepairRun<'_> {
    fn io(&self) -> &dyn Io {
        self.repair.io.as_ref()
    }

    fn act(&mut self, action: &RepairAction) -> Result<(), Error> {
        let directory = &self.plan.directory;
        tracing::info!(directory = %directory.display(), action = action.name(), file = ?action.file(), "repair");
        match action {
            RepairAction::ReplayJournal => replay_readable(self.io(), &self.repair.root, !self.plan.left.is_empty()),
            RepairAction::EmptyJournal => empty_journal(self.io(), &self.repair.root),
            RepairAction::Copy { file } => self.copy(file),
            RepairAction::Move { file } => self.move_aside(file),
            RepairAction::Settle => finish_interrupted(self.io(), directory),
            RepairAction::Cut { file, bytes } => {
                let open = self.io().open(file).map_err(Error::io("open", file))?;
                open.set_len(*bytes).map_err(Error::io("truncate", file))?;
                open.sync_data().map_err(Error::io("sync", file))
            }
            RepairAction::Begin { base } => {
                let path = directory.join(file_name(*base, "log"));
                let file = self.io().create(&path).map_err(Error::io("create", &path))?;
                file.sync_data().map_err(Error::io("sync", &path))?;
                self.io().sync_dir(directory).map_err(Error::io("sync directory", directory))
            }
            RepairAction::Index { .. } => self.index(),
            RepairAction::Epochs => {
                self.plan.epochs.as_ref().map_or(Ok(()), |epochs| epochs.write(self.io(), directory))
            }
            RepairAction::RemoveKeyIndex => remove_runs(self.io(), directory),
            RepairAction::RaiseStart { to } => self.note(LOG_START, *to),
            RepairAction::Compacted { to } => self.note(FIRST_DIRTY, *to),
            RepairAction::LowerSynced { to } => self.note(RECOVERY_POINT, *to),
            RepairAction::LowerReadable { to } => self.note(HIGH_WATERMARK, *to),
            RepairAction::Rewrite { file } => self.rewrite(file),
        }
    }

    /// Returns the directory in which the repair saves original files. Its name cannot be mistaken for a partition's,
    /// and startup does not remove the directory.
    fn aside(&mut self) -> Result<PathBuf, Error> {
        if let Some(aside) = &self.aside {
            return Ok(aside.clone());
        }
        let root = &self.repair.root;
        let name = self.plan.directory.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let taken: Vec<_> =
            self.io().list(root).map_err(Error::io("list", root))?.into_iter().map(|entry| entry.name).collect();
        let named = |count: u32| {
            let count = if count == 1 { String::new() } else { format!(".{count}") };
            let suffix = format!(".repair-{}{count}", self.now);
            // Shorten a long topic name to fit the file name limit. Topic names are ASCII, so slicing is safe.
            format!("{}{suffix}", &name[..name.len().min(255_usize.saturating_sub(suffix.len()))])
        };
        let name = (1..).map(named).find(|name| !taken.contains(name)).unwrap_or_default();
        let aside = root.join(name);
        self.io().create_dir_all(&aside).map_err(Error::io("create", &aside))?;
        self.io().sync_dir(root).map_err(Error::io("sync directory", root))?;
        self.aside = Some(aside.clone());
        Ok(aside)
    }

    /// Saves a copy of an original file. The copy gets its final name only when it is complete and synced.
    fn copy(&mut self, file: &Path) -> Result<(), Error> {
        const CHUNK_BYTES: u64 = 1 << 20;
        let aside = self.aside()?;
        let to = aside.join(file.file_name().unwrap_or_default());
        let part = to.with_extension("part");
        let from = self.io().open(file).map_err(Error::io("open", file))?;
        let length = from.len().map_err(Error::io("read the length of", file))?;
        let copy = self.io().create(&part).map_err(Error::io("create", &part))?;
        let mut at = 0;
        while at < length {
            let mut chunk = vec![0; usize::try_from(CHUNK_BYTES.min(length - at)).unwrap_or(0)];
            crate::io::read_exact_at(from.as_ref(), &mut chunk, at).map_err(Error::io("read", file))?;
            copy.write_all_at(&[&chunk], at).map_err(Error::io("write", &part))?;
            at += chunk.len() as u64;
        }
        copy.sync_data().map_err(Error::io("sync", &part))?;
        self.io().rename(&part, &to).map_err(Error::io("rename", &part))?;
        self.io().sync_dir(&aside).map_err(Error::io("sync directory", &aside))
    }

    fn move_aside(&mut self, file: &Path) -> Result<(), Error> {
        let aside = self.aside()?;
        let indexes = ["index", "timeindex", "txnindex"].map(|suffix| file.with_extension(suffix));
        let beside = indexes.iter().filter(|_| file.extension().is_some_and(|extension| extension == "log"));
        for from in [file].into_iter().chain(beside.map(PathBuf::as_path)) {
            match self.io().rename(from, &aside.join(from.file_name().unwrap_or_default())) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound && from != file => {}
                moved => moved.map_err(Error::io("rename", from))?,
            }
        }
        // The file must exist in the new directory before it is gone from the old one.
        for directory in [&aside, &self.plan.directory] {
            self.io().sync_dir(directory).map_err(Error::io("sync directory", directory))?;
        }
        Ok(())
    }

    /// Rebuilds the index files that the repair plan lists, and then writes `segment-checkpoint`, the list of the log's
    /// synced segments.
    fn index(&self) -> Result<(), Error> {
        let made =
            self.plan.indexes.iter().map(|remade| make_indexes(self.io(), remade)).collect::<Result<Vec<_>, _>>()?;
        let mut all: Vec<_> = self.plan.manifest.iter().copied().chain(made).collect();
        all.sort_by_key(|known| known.base);
        manifest::write(self.io(), &self.plan.directory, &all)
    }

    /// Sets the partition's entry in an offset checkpoint. A damaged checkpoint file is skipped, because the whole file
    /// is rebuilt later from all logs.
    fn note(&self, name: &str, offset: Offset) -> Result<(), Error> {
        let path = self.repair.root.join(name);
        let Some(tp) = partition_of(&self.plan.directory) else { return Ok(()) };
        match read_offsets(self.io(), &path) {
            Ok(mut offsets) => {
                offsets.insert(tp, offset);
                write_offsets(self.io(), &path, &offsets)
            }
            Err(Error::Corrupt { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn rewrite(&mut self, file: &Path) -> Result<(), Error> {
        let says = self.repair.rewritten.iter().find(|(name, _)| file.ends_with(name));
        let Some((_, offsets)) = says else { return Ok(()) };
        self.copy(file)?;
        write_offsets(self.io(), file, offsets)
    }
}

/// Reads a segment up to its last valid batch, and writes its indexes.
fn make_indexes(io: &dyn Io, remade: &RebuiltIndex) -> Result<ManifestEntry, Error> {
    let path = &remade.path;
    let file = io.open(path).map_err(Error::io("open", path))?;
    let mut segment = ActiveSegment::over(remade.base, path.clone(), Arc::clone(&file), INDEX_INTERVAL_BYTES);
    let mut end = remade.base;
    scan(file.as_ref(), 0, &mut |position, batch| {
        if position >= remade.bytes {
            return Err("the index rebuild reached the end of the segment's verified bytes".to_owned());
        }
        segment.note(&batch.header);
        end = batch.header.last_offset().next();
        Ok(())
    })
    .map_err(Error::io("read", path))?;
    if (segment.bytes(), end) != (remade.bytes, remade.end) {
        let reason = format!(
            "the segment no longer ends at byte {} and offset {}, as it did when the repair was planned",
            remade.bytes, remade.end
        );
        return Err(Error::Corrupt { path: path.clone(), position: segment.bytes(), reason });
    }
    segment.sync().map_err(Error::io("sync", path))?;
    segment.write_indexes(io, end)
}
