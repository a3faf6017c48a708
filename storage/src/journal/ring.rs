//! Where the next frame goes, and which files may be written again. It does no I/O.
//!
//! The files are used in turn. A *turn* is one use of one file; turns are counted from 0.

/// The number of files.
pub(super) const FILES: usize = 4;

/// With this many turns in use, the logs of the oldest one are settled. The time of two files is left for that.
const SETTLE_FILES: u64 = 3;

/// The place of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FramePosition {
    pub(super) file_seq: u64,
    pub(super) position: u64,
    pub(super) number: u64,
}

/// The file of a turn.
pub(super) fn file_of(file_seq: u64) -> usize {
    usize::try_from(file_seq % FILES as u64).unwrap_or(0)
}

/// The use of the files.
#[derive(Debug, Clone)]
pub(super) struct Ring {
    file_bytes: u64,
    /// The number of files that the checkpoint names.
    files: usize,
    /// The oldest turn that the checkpoint needs.
    first_file_seq: u64,
    next: FramePosition,
    /// The number of the first frame in each file.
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

    /// The number of the next frame.
    pub(super) fn next_number(&self) -> u64 {
        self.next.number
    }

    /// The bytes that a start would read.
    pub(super) fn used_bytes(&self) -> u64 {
        (self.next.file_seq - self.first_file_seq) * self.file_bytes + self.next.position
    }

    /// Whether the next turn can begin.
    pub(super) fn has_next_file(&self) -> bool {
        self.files_in_use() < FILES as u64 && file_of(self.next.file_seq + 1) < self.files
    }

    fn files_in_use(&self) -> u64 {
        self.next.file_seq - self.first_file_seq + 1
    }

    /// Takes the place for a frame of at most one file's size; `None` if no file is free.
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

    /// The file that has to be created next. The files are created one by one, so a node with few appends has few.
    pub(super) fn missing_file(&self, is_full: bool) -> Option<usize> {
        let is_near = is_full || self.next.position >= self.file_bytes / 2;
        (self.files < FILES && file_of(self.next.file_seq + 1) == self.files && is_near).then_some(self.files)
    }

    /// The checkpoint names one more file.
    pub(super) fn add_file(&mut self) {
        self.files += 1;
    }

    /// Logs with unsettled groups in a turn before this one have to be settled now.
    pub(super) fn due_before(&self) -> u64 {
        (self.next.file_seq + 2).saturating_sub(SETTLE_FILES)
    }

    /// The turn and the first frame that the checkpoint can move on to, if `needed` is the oldest turn with unsettled
    /// groups.
    pub(super) fn later_start(&self, needed: Option<u64>) -> Option<(u64, u64)> {
        let file_seq = needed.unwrap_or(u64::MAX).min(self.next.file_seq);
        (file_seq > self.first_file_seq).then(|| (file_seq, self.first_frames[file_of(file_seq)]))
    }

    /// The checkpoint needs no turn before `file_seq`.
    pub(super) fn start_at(&mut self, file_seq: u64) {
        self.first_file_seq = file_seq;
    }

    /// Whether files have to be created or freed.
    pub(super) fn needs_maintenance(&self) -> bool {
        self.files_in_use() >= SETTLE_FILES || self.missing_file(false).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file is written again only after the checkpoint has moved past it, and no file before it exists.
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
