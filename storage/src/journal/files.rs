//! Creates the data files of the journal (write-ahead log), named `0` to `3`, and reads them during a replay.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::checkpoint::Checkpoint;
use super::frame::{BLOCK_BYTES, HEAD_BYTES, Head, StoredGroup};
use crate::Error;
use crate::error::is_unreadable;
use crate::files::segment_files::remove_if_there;
use crate::io::{File, Io, read_exact_at};

/// The buffer with which a new journal file is filled with zeros. It is small because Linux caches large writes in
/// large units of memory, and those units slow down each later small write and sync.
const ZEROS: [u8; 16 << 10] = [0; 16 << 10];
/// How many bytes are written between two syncs while a new journal file is filled with zeros. Syncing a whole file at
/// once would delay the syncs of records.
const SYNC_BYTES: u64 = 1 << 20;

pub(super) fn path_of(directory: &Path, file: usize) -> PathBuf {
    directory.join(file.to_string())
}

/// Creates a journal file of `bytes` bytes, filled with zeros. Because the file is preallocated, later syncs need not
/// write file system metadata. Stops early when `is_cancelled` returns true.
///
/// # Errors
/// [`Error::Io`]; no file is left.
pub(super) fn prepare(
    io: &dyn Io,
    path: &Path,
    bytes: u64,
    is_cancelled: impl Fn() -> bool,
) -> Result<Arc<dyn File>, Error> {
    let fill = || {
        remove_if_there(io, path)?;
        let file = io.create(path).map_err(Error::io("create", path))?;
        for position in (0..bytes).step_by(ZEROS.len()) {
            if position > 0 && position % SYNC_BYTES == 0 {
                let synced =
                    if is_cancelled() { Err(std::io::ErrorKind::Interrupted.into()) } else { file.sync_data() };
                synced.map_err(Error::io("sync", path))?;
            }
            let length = usize::try_from(bytes - position).map_or(ZEROS.len(), |rest| rest.min(ZEROS.len()));
            file.write_all_at(&[&ZEROS[..length]], position).map_err(Error::io("write", path))?;
        }
        Ok(file)
    };
    let sync = |file: Arc<dyn File>| {
        let synced = file.sync_data().and_then(|()| io.sync_dir(path.parent().unwrap_or(path)));
        synced.map(|()| file).map_err(Error::io("sync", path))
    };
    fill().and_then(sync).inspect_err(|_| drop(io.remove_file(path)))
}

/// A frame read from a journal file. A frame is one write to the journal, and can hold batches of several logs.
#[derive(Debug)]
pub(crate) struct Frame<'a> {
    pub(crate) path: &'a Path,
    pub(crate) position: u64,
    pub(crate) number: u64,
    pub(crate) groups: Vec<StoredGroup<'a>>,
}

/// Passes each frame (journal write) to `visit` in order, starting at the checkpoint's first frame. Returns an
/// [`Error::Corrupt`] for each place where frames are lost.
///
/// A frame is written only after the previous frame is synced. Therefore only the last frame can be incomplete, and a
/// missing frame that is followed by a later one indicates data loss.
///
/// # Errors
/// [`Error::Io`].
pub(crate) fn read_frames(
    io: &dyn Io,
    directory: &Path,
    checkpoint: &Checkpoint,
    visit: &mut dyn FnMut(&Frame<'_>),
) -> Result<Vec<Error>, Error> {
    let mut lost = Vec::new();
    let mut next = checkpoint.first_frame;
    let mut buffer = Vec::new();
    for file_seq in 0..checkpoint.files {
        let path = path_of(directory, (checkpoint.first_file + file_seq) % checkpoint.files);
        let corrupt = |position, reason| Error::Corrupt { path: path.clone(), position, reason };
        let file = match io.open(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                lost.push(corrupt(0, "the journal's file is lost".to_owned()));
                continue;
            }
            opened => opened.map_err(Error::io("open", &path))?,
        };
        let length = file.len().map_err(Error::io("read the length of", &path))?;
        if length < checkpoint.file_bytes {
            lost.push(corrupt(length, format!("the journal's file has {length} bytes, not {}", checkpoint.file_bytes)));
        }
        let mut position = 0;
        while position + BLOCK_BYTES <= length {
            let head = match read_frame(file.as_ref(), position..length, checkpoint.id, next, &mut buffer) {
                Err(error) if is_unreadable(&error) => {
                    lost.push(corrupt(position, format!("a block of the journal cannot be read: {error}")));
                    None
                }
                read => read.map_err(Error::io("read", &path))?,
            };
            if let Some((number, groups)) = head.and_then(|head| Some((head.number, head.groups(&buffer)?))) {
                if number > next {
                    lost.push(corrupt(position, format!("frames {next} to {} of the journal are lost", number - 1)));
                }
                visit(&Frame { path: &path, position, number, groups });
                next = number.saturating_add(1);
            }
            position += head.map_or(BLOCK_BYTES, |head| head.frame_bytes());
        }
    }
    Ok(lost)
}

/// Reads one frame (journal write) into `buffer`, from the start of the byte range `within`. Ignores a frame whose
/// sequence number is below `next`, because such a frame is left over from before the file was reused.
fn read_frame(
    file: &dyn File,
    within: Range<u64>,
    id: Uuid,
    next: u64,
    buffer: &mut Vec<u8>,
) -> std::io::Result<Option<Head>> {
    let mut head = [0; HEAD_BYTES];
    read_exact_at(file, &mut head, within.start)?;
    let head =
        Head::parse(&head, id).filter(|head| head.number >= next && within.start + head.frame_bytes() <= within.end);
    if let Some(head) = head {
        buffer.resize(usize::try_from(head.frame_bytes()).unwrap_or(0), 0);
        read_exact_at(file, buffer, within.start)?;
    }
    Ok(head)
}
