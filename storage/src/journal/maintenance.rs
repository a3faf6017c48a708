//! Maintains the journal: creates its files, frees files that no log needs any more, and empties the journal.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use uuid::Uuid;

use super::Journal;
use super::checkpoint::Checkpoint;
use super::files::{path_of, prepare};
use super::frame::BLOCK_BYTES;
use super::ring::{FILES, Ring, file_of};
use super::state::{OpenJournal, Phase};
use crate::Error;
use crate::files::segment_files::remove_if_there;
use crate::io::File;

/// The journal's size is limited to the disk's size divided by this number.
const DISK_PART: u64 = 64;

/// Returns the size of each file for a journal of `bytes` bytes on a disk of `disk_bytes` bytes (0 if unknown). A
/// result of 0 disables the journal.
fn file_bytes(bytes: u64, disk_bytes: u64) -> u64 {
    let bytes = if disk_bytes == 0 { bytes } else { bytes.min(disk_bytes / DISK_PART) };
    bytes / FILES as u64 / BLOCK_BYTES * BLOCK_BYTES
}

impl Journal {
    /// Maintains a journal (write-ahead log) of `bytes` bytes: frees the files whose batches are all synced in their
    /// segments, and creates the next file before the current one fills up. `take_space` is called with the size of
    /// each new file, and fails if the disk does not have enough space.
    ///
    /// # Errors
    /// [`Error::Io`]. An earlier failure to write a frame is also reported here, once. A later call tries again.
    pub(crate) fn maintain(&self, bytes: u64, take_space: impl Fn(u64) -> Result<(), Error>) -> Result<(), Error> {
        let _alone = self.maintenance.lock();
        if self.is_stopped.load(Ordering::Relaxed) {
            return Ok(());
        }
        if let Some(failure) = self.state.lock().failure.take() {
            return Err(failure);
        }
        if self.empty_if_settled()? {
            self.begin(bytes, &take_space)?;
        }
        self.free_files()?;
        self.add_file(&take_space)
    }

    /// Stops accepting writes, and empties the journal (write-ahead log) if all its batches are also synced in their
    /// segments. Returns whether the journal is empty.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn stop(&self) -> Result<bool, Error> {
        self.is_stopped.store(true, Ordering::Relaxed);
        let _alone = self.maintenance.lock();
        self.close();
        self.empty_if_settled()
    }

    /// Empties the journal (write-ahead log) if all its batches are also synced in their segments. Returns whether it
    /// is empty.
    pub(super) fn empty_if_settled(&self) -> Result<bool, Error> {
        let mut checkpoint = self.checkpoint.lock();
        {
            let state = self.state.lock();
            if !matches!(state.phase, Phase::Closed) || state.needed_file_seq().is_some() {
                return Ok(matches!(state.phase, Phase::Empty));
            }
        }
        self.save(&mut checkpoint, |checkpoint| *checkpoint = Checkpoint::default())?;
        self.change(|state| (state.phase, state.logs) = (Phase::Empty, Default::default()));
        Ok(true)
    }

    /// Opens an empty journal for writing, after removing its old files, which may hold copies of deleted records.
    fn begin(&self, bytes: u64, take_space: &impl Fn(u64) -> Result<(), Error>) -> Result<(), Error> {
        let io = self.io.as_ref();
        (0..FILES).try_for_each(|file| remove_if_there(io, &path_of(&self.directory, file)))?;

        let disk_bytes =
            || io.room(&self.directory).map(|room| room.total).map_err(Error::io("read the size of", &self.directory));
        let file_bytes = if bytes == 0 { 0 } else { file_bytes(bytes, disk_bytes()?) };
        if file_bytes == 0 {
            return Ok(());
        }

        let id = Uuid::new_v4();
        let files = vec![self.prepare(0, file_bytes, take_space)?];
        let first = Checkpoint { id, files: 1, file_bytes, ..Checkpoint::default() };
        let saved = self.save(&mut self.checkpoint.lock(), |checkpoint| *checkpoint = first);
        // After an error the checkpoint may list the file, so the journal must be emptied before the file is removed.
        let open = OpenJournal { id, ring: Ring::new(file_bytes), files, is_full: false, deadline: None };
        self.change(|state| state.phase = if saved.is_ok() { Phase::Open(open) } else { Phase::Closed });
        saved
    }

    fn prepare(
        &self,
        file: usize,
        bytes: u64,
        take_space: &impl Fn(u64) -> Result<(), Error>,
    ) -> Result<Arc<dyn File>, Error> {
        take_space(bytes)?;
        prepare(self.io.as_ref(), &path_of(&self.directory, file), bytes, || self.is_stopped.load(Ordering::Relaxed))
    }

    /// Advances the journal's checkpoint past each journal file whose batches are all synced in their segments, so that
    /// the file can be reused.
    fn free_files(&self) -> Result<(), Error> {
        let mut checkpoint = self.checkpoint.lock();
        let start = self.change(|state| {
            let needed = state.needed_file_seq();
            state.open()?.ring.later_start(needed)
        });
        let Some((file_seq, first_frame)) = start else { return Ok(()) };
        self.save(&mut checkpoint, |checkpoint| {
            checkpoint.first_file = file_of(file_seq);
            checkpoint.first_frame = first_frame;
            checkpoint.voided.retain(|_, first| *first > first_frame);
        })?;
        self.grow(|open| open.ring.start_at(file_seq));
        Ok(())
    }

    fn add_file(&self, take_space: &impl Fn(u64) -> Result<(), Error>) -> Result<(), Error> {
        let plan = |open: &mut OpenJournal| {
            Some((open.ring.missing_file(open.is_full)?, open.ring.file_bytes(), open.files.len()))
        };
        let Some((missing, bytes, prepared)) = self.state.lock().open().and_then(plan) else { return Ok(()) };
        // A failed checkpoint write may already have listed the file, so a retry must not remove the file.
        if prepared == missing {
            let file = self.prepare(missing, bytes, take_space)?;
            self.state.lock().open().into_iter().for_each(|open| open.files.push(Arc::clone(&file)));
        }
        self.save(&mut self.checkpoint.lock(), |checkpoint| checkpoint.files = missing + 1)?;
        self.grow(|open| open.ring.add_file());
        Ok(())
    }

    /// Runs the callback `grow`, which gives the journal (write-ahead log) more space by adding a file or by marking an
    /// old one as reusable. Does nothing if the journal is not open for writing.
    fn grow(&self, grow: impl FnOnce(&mut OpenJournal)) {
        self.change(|state| {
            if let Some(open) = state.open() {
                grow(open);
                open.is_full &= !open.ring.has_next_file();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files have whole blocks, and take at most a sixty-fourth of the disk.
    #[test]
    fn a_small_disk_has_a_small_journal() {
        let sizes = [
            (256 << 20, 1 << 40),
            (256 << 20, 0),
            (256 << 20, 1 << 30),
            (100_000, 0),
            (256 << 20, 1_000_000),
            (0, 1 << 40),
        ];
        assert_eq!(sizes.map(|(bytes, disk)| file_bytes(bytes, disk)), [64 << 20, 64 << 20, 4 << 20, 24 << 10, 0, 0]);
    }
}
