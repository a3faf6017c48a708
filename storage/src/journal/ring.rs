//! Decides where the next frame (one write to the journal, a write-ahead log) goes, and which journal files may be
//! reused. This module does no I/O.
//!
//! The files are used round-robin. Each use of a file has a *file sequence number* (`file_seq`), counted from 0.

/// The number of files that the journal (write-ahead log) writes to in rotation.
pub(super) const FILES: usize = 4;

/// When this many journal (write-ahead log) files are in use, the node starts to free the oldest one. To free it, every
/// log with batches in that file syncs its own segment. The journal has four files, so writes continue meanwhile.
const SETTLE_FILES: u64 = 3;

/// The location of a frame (one journal write) in the journal's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FramePosition {
    pub(super) file_seq: u64,
    pub(super) position: u64,
    pub(super) number: u64,
}

/// Returns the index of the journal file for `file_seq`, a counter that increases each time the journal rotates to its
/// next file.
pub(super) fn file_of(file_seq: u64) -> usize {
    usize::try_from(file_seq % FILES as u64).unwrap_or(0)
}

/// Tracks which parts of the journal's files are in use.
#[derive(Debug, Clone)]
pub(super) struct Ring {
    file_bytes: u64,
    /// The number of journal files that have been created and listed in the journal's checkpoint.
    files: usize,
    /// The sequence number of the oldest journal file that recovery would replay.
    first_file_seq: u64,
    next: FramePosition,
    /// The sequence number of the first frame (journal write) in each file.
    first_frames: [u64; FILES],
}

impl Ring {
    /// A journal with one empty file.
    pub(super) fn new(file_bytes: u64) -> Self {
        Self {
            file_bytes,
            files: 1,
            first_file_seq: 0,
            next: FramePosition { file_seq: 0, position: 0, number: 0 },
            first_frames: [0; FILES],
        }
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// The sequence number that the next frame (journal write) gets.
    pub(super) fn next_number(&self) -> u64 {
        self.next.number
    }

    /// The number of journal bytes that recovery would replay after a crash.
    pub(super) fn used_bytes(&self) -> u64 {
        (self.next.file_seq - self.first_file_seq) * self.file_bytes + self.next.position
    }

    /// Whether the next file exists and is free for writing.
    pub(super) fn has_next_file(&self) -> bool {
        self.files_in_use() < FILES as u64 && file_of(self.next.file_seq + 1) < self.files
    }

    fn files_in_use(&self) -> u64 {
        self.next.file_seq - self.first_file_seq + 1
    }

    /// Reserves space for a frame (one journal write), which must not be larger than one file. Returns `None` if no
    /// file is free.
    pub(super) fn reserve(&mut self, bytes: u64) -> Option<FramePosition> {
        if self.next.position + bytes > self.file_bytes {
            if !self.has_next_file() {
                return None;
            }
            self.next = FramePosition { file_seq: self.next.file_seq + 1, position: 0, ..self.next };
            self.first_frames[file_of(self.next.file_seq)] = self.next.number;
        }
        let place = self.next;
        self.next = FramePosition { position: place.position + bytes, number: place.number + 1, ..place };
        Some(place)
    }

    /// The index of the journal (write-ahead log) file to create now, if any. The next file is created only when the
    /// current one is half full or a write did not fit (`is_full`), so a node with little traffic has few files.
    pub(super) fn missing_file(&self, is_full: bool) -> Option<usize> {
        let is_near = is_full || self.next.position >= self.file_bytes / 2;
        (self.files < FILES && file_of(self.next.file_seq + 1) == self.files && is_near).then_some(self.files)
    }

    /// Makes a new journal (write-ahead log) file available for writes, after the file has been listed in the journal's
    /// checkpoint.
    pub(super) fn add_file(&mut self) {
        self.files += 1;
    }

    /// Returns the sequence number of the oldest journal (write-ahead log) file that may stay in use. Logs with batches
    /// in older files must sync their segments now, so that those files can be reused.
    pub(super) fn due_before(&self) -> u64 {
        (self.next.file_seq + 2).saturating_sub(SETTLE_FILES)
    }

    /// Finds a later point at which a replay of the journal (write-ahead log) can start, so that older files can be
    /// reused. `needed` is the oldest file that some log still depends on.
    ///
    /// Returns the new starting point as (file sequence number, write sequence number), or `None` if no file can be
    /// freed.
    pub(super) fn later_start(&self, needed: Option<u64>) -> Option<(u64, u64)> {
        let file_seq = needed.unwrap_or(u64::MAX).min(self.next.file_seq);
        (file_seq > self.first_file_seq).then(|| (file_seq, self.first_frames[file_of(file_seq)]))
    }

    /// Frees the journal (write-ahead log) files before sequence number `file_seq` for reuse. The journal's checkpoint
    /// must already say that replay starts at that file.
    pub(super) fn start_at(&mut self, file_seq: u64) {
        self.first_file_seq = file_seq;
    }

    /// Whether journal (write-ahead log) files have to be created, or freed for reuse.
    pub(super) fn needs_maintenance(&self) -> bool {
        self.files_in_use() >= SETTLE_FILES || self.missing_file(false).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file is reused only after the checkpoint has moved past it, and is never used before it has been created.
    #[test]
    fn files_are_used_in_turn() {
        let mut ring = Ring::new(10);
        let reserve =
            |ring: &mut Ring, bytes| ring.reserve(bytes).map(|place| (place.file_seq, place.position, place.number));
        assert_eq!((reserve(&mut ring, 4), ring.missing_file(false)), (Some((0, 0, 0)), None));
        assert_eq!((reserve(&mut ring, 7), ring.missing_file(true)), (None, Some(1)));
        assert_eq!((reserve(&mut ring, 6), ring.missing_file(false)), (Some((0, 4, 1)), Some(1)));
        for file_seq in 1..4 {
            ring.add_file();
            assert_eq!((reserve(&mut ring, 7), ring.due_before()), (Some((file_seq, 0, file_seq + 1)), file_seq - 1));
        }
        assert_eq!((reserve(&mut ring, 7), ring.missing_file(true), ring.used_bytes()), (None, None, 37));
        assert_eq!([Some(0), Some(1), None].map(|needed| ring.later_start(needed)), [None, Some((1, 2)), Some((3, 4))]);
        ring.start_at(1);
        assert_eq!([7, 7, 3].map(|bytes| reserve(&mut ring, bytes)), [Some((4, 0, 5)), None, Some((4, 7, 6))]);
    }
}
