//! Reads a run: an immutable file with the entries of one range of offsets, sorted by key and offset.
//!
//! The file is a tree of [pages](super::page), each written before its parent, followed by a [`Footer`]. Its name is
//! `<first offset>.<number>.keys`. The number keeps a merged run from getting the name of one of its inputs.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{LeaderEpoch, Offset};

use super::entry::Entry;
use super::page::{FilterHash, Item, Page, PagePointer, checksum};
use super::resources::KeyIndexResources;
use crate::Error;
use crate::io::{File, Io, read_exact_at};
use crate::reader::ReadMode;

const FORMAT_VERSION: u64 = 1;
/// A footer stores the index of its mode in this list.
const MODES: [KeyIndexMode; 3] = [KeyIndexMode::Lookup, KeyIndexMode::History, KeyIndexMode::Streams];
const FOOTER_FIELDS: usize = 13;
const FOOTER_BYTES: usize = 8 * FOOTER_FIELDS + 4;
pub(super) const PAGE_BYTES_MAX: u64 = 64 << 10;

/// Why a key index cannot answer a query.
#[derive(Debug)]
pub enum LookupError {
    /// The query needs a page that is not in memory, and [`ReadMode::Cached`] does not wait for the disk.
    WouldBlock,
    /// The index is behind its log, or must be opened again. A later query can succeed.
    NotReady,
    Failed(Error),
}

impl From<Error> for LookupError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// How far records have been removed from a log, so that their entries can be removed too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemovedRecords {
    pub log_start: Offset,
    /// The offset up to which this replica is compacted; 0 if it has never been compacted.
    pub compacted_end: Offset,
    /// The offset after the last tombstone that any replica has removed.
    pub tombstone_horizon: Offset,
}

/// Describes a run.
#[derive(Debug, Clone)]
pub(super) struct Footer {
    /// See [`KeyIndexConfig::generation`](super::KeyIndexConfig::generation).
    pub(super) generation: u32,
    pub(super) mode: KeyIndexMode,
    pub(super) offsets: Range<Offset>,
    /// The leader epoch of the last offset. Two logs that agree in this have the same records up to that offset.
    pub(super) last_epoch: Option<LeaderEpoch>,
    /// The offset after the last record whose key belongs to another partition; 0 if there is none.
    pub(super) misplaced_end: Offset,
    /// The removed records whose entries were left out of the run.
    pub(super) removed: RemovedRecords,
    pub(super) root: PagePointer,
    /// The number of levels of pages: 0 for a run without entries, and otherwise at least 2.
    pub(super) height: usize,
}

impl Footer {
    /// Appends the footer to `out`. `position` is the footer's place in the file.
    pub(super) fn put(&self, position: u64, out: &mut Vec<u8>) {
        let fields: [u64; FOOTER_FIELDS] = [
            FORMAT_VERSION,
            self.generation.into(),
            MODES.iter().position(|mode| *mode == self.mode).unwrap_or_default() as u64,
            self.offsets.start.get(),
            self.offsets.end.get(),
            self.last_epoch.map_or(u64::MAX, |epoch| epoch.get().unsigned_abs().into()),
            self.misplaced_end.get(),
            self.removed.log_start.get(),
            self.removed.compacted_end.get(),
            self.removed.tombstone_horizon.get(),
            self.root.position,
            self.root.length,
            self.height as u64,
        ];
        let bytes = fields.map(u64::to_be_bytes);
        out.extend_from_slice(bytes.as_flattened());
        out.extend_from_slice(&checksum(bytes.as_flattened(), position));
    }

    /// Reads the footer of a file that has `length` bytes.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::Corrupt`].
    pub(super) fn read(file: &dyn File, length: u64, path: &Path) -> Result<Self, Error> {
        let mut bytes = [0; FOOTER_BYTES];
        let position = length.saturating_sub(FOOTER_BYTES as u64);
        if length >= FOOTER_BYTES as u64 {
            read_exact_at(file, &mut bytes, position).map_err(Error::io("read", path))?;
        }
        Self::parse(&bytes, position).ok_or_else(|| {
            let reason = "the key index has no valid footer".to_owned();
            Error::Corrupt { path: path.to_owned(), position, reason }
        })
    }

    fn parse(bytes: &[u8], position: u64) -> Option<Self> {
        let (covered, _) = bytes.split_last_chunk().filter(|(covered, crc)| checksum(covered, position) == **crc)?;
        let mut fields = covered.as_chunks().0.iter().map(|field| u64::from_be_bytes(*field));
        fields.next().filter(|version| *version == FORMAT_VERSION)?;

        Some(Self {
            generation: fields.next()?.try_into().ok()?,
            mode: *MODES.get(usize::try_from(fields.next()?).ok()?)?,
            offsets: Offset::new(fields.next()?)?..Offset::new(fields.next()?)?,
            last_epoch: fields.next()?.try_into().ok().map(LeaderEpoch::new),
            misplaced_end: Offset::new(fields.next()?)?,
            removed: RemovedRecords {
                log_start: Offset::new(fields.next()?)?,
                compacted_end: Offset::new(fields.next()?)?,
                tombstone_horizon: Offset::new(fields.next()?)?,
            },
            root: PagePointer { position: fields.next()?, length: fields.next()? },
            height: fields.next()?.try_into().ok()?,
        })
    }
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) path: PathBuf,
    pub(super) footer: Footer,
    pub(super) bytes: u64,
    /// Whether a merge has claimed the run.
    pub(super) is_merging: AtomicBool,
    /// Identifies the run in the caches.
    id: u64,
    io: Arc<dyn Io>,
    resources: Arc<KeyIndexResources>,
}

impl Run {
    pub(super) fn new(
        path: PathBuf,
        footer: Footer,
        bytes: u64,
        io: &Arc<dyn Io>,
        resources: &Arc<KeyIndexResources>,
    ) -> Arc<Self> {
        Arc::new(Self {
            path,
            footer,
            bytes,
            is_merging: AtomicBool::new(false),
            id: resources.new_id(),
            io: Arc::clone(io),
            resources: Arc::clone(resources),
        })
    }

    /// Reads a run's footer.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::Corrupt`].
    pub(super) fn open(
        path: PathBuf,
        io: &Arc<dyn Io>,
        resources: &Arc<KeyIndexResources>,
    ) -> Result<Arc<Self>, Error> {
        let file = io.open(&path).map_err(Error::io("open", &path))?;
        let length = file.len().map_err(Error::io("read the length of", &path))?;
        let footer = Footer::read(file.as_ref(), length, &path)?;
        Ok(Self::new(path, footer, length, io, resources))
    }

    fn file(&self, mode: ReadMode) -> Result<Arc<dyn File>, LookupError> {
        if let Some(file) = self.resources.files.lock().get(self.id) {
            return Ok(file);
        }
        if mode == ReadMode::Cached {
            return Err(LookupError::WouldBlock);
        }

        let file = self.io.open(&self.path).map_err(Error::io("open", &self.path))?;
        let _evicted = self.resources.files.lock().insert(self.id, Arc::clone(&file), 1);
        Ok(file)
    }

    /// Reads the page at `depth` below the root.
    fn page(&self, pointer: PagePointer, depth: usize, mode: ReadMode) -> Result<Arc<Page>, LookupError> {
        let PagePointer { position, length } = pointer;
        let is_inner = depth + 1 < self.footer.height;
        if is_inner && let Some(page) = self.resources.pages.lock().get((self.id, position)) {
            return Ok(page);
        }

        let corrupt = |reason: &str| Error::Corrupt { path: self.path.clone(), position, reason: reason.to_owned() };
        let file = self.file(mode)?;
        let mut bytes = vec![0; usize::try_from(length.min(PAGE_BYTES_MAX)).unwrap_or_default()];
        let read = match mode {
            ReadMode::Cached => file.try_read_at(&mut bytes, position).map(|read| read == Some(bytes.len())),
            ReadMode::Blocking => read_exact_at(file.as_ref(), &mut bytes, position).map(|()| true),
        };
        match read {
            Ok(true) => {}
            Ok(false) => return Err(LookupError::WouldBlock),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                return Err(corrupt("the key index is cut short").into());
            }
            Err(error) => return Err(Error::io("read", &self.path)(error).into()),
        }

        let page = Arc::new(Page::parse(bytes, position).ok_or_else(|| corrupt("a page of the key index is damaged"))?);
        if is_inner {
            let _evicted = self.resources.pages.lock().insert((self.id, position), Arc::clone(&page), page.memory());
        }
        Ok(page)
    }

    /// Returns the last of the key's entries below `end`, in offset order. The result is empty only if there are none.
    pub(super) fn entries_below(&self, key: &[u8], end: Offset, mode: ReadMode) -> Result<Vec<Entry>, LookupError> {
        let hash = FilterHash::of(key);
        let mut pointer = self.footer.root;
        for depth in (0..self.footer.height).take_while(|_| end > self.footer.offsets.start) {
            let page = self.page(pointer, depth, mode)?;
            let Some(item) = page.floor(key, end.saturating_sub(1)).map(|index| page.item(index)) else { break };
            if depth + 1 == self.footer.height {
                return Ok(item.entries().take_while(|entry| item.key == key && entry.offset() < end).collect());
            }

            let (child, filter) = item.child();
            if !hash.may_be_in(filter) {
                break;
            }
            pointer = child;
        }
        Ok(Vec::new())
    }

    /// Opens a cursor at the first item that may have an entry at or after `offset` of `key`. If the key has no such
    /// item, the cursor is at the next key.
    pub(super) fn seek(&self, key: &[u8], offset: Offset, mode: ReadMode) -> Result<Cursor<'_>, LookupError> {
        let mut cursor = Cursor { run: self, mode, path: Vec::with_capacity(self.footer.height) };
        cursor.descend(self.footer.root, |page| page.floor(key, offset).unwrap_or(0))?;
        if cursor.item().is_some_and(|item| item.key < key) {
            cursor.advance()?;
        }
        Ok(cursor)
    }

    /// Closes the run's file, so that removing the file frees its disk space.
    pub(super) fn close_file(&self) {
        let _closed = self.resources.files.lock().remove(self.id);
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.close_file();
    }
}

/// A position among the items of a run's leaves.
#[derive(Debug)]
pub(super) struct Cursor<'r> {
    run: &'r Run,
    mode: ReadMode,
    /// The pages from the root to the leaf, each with the index of the current item. Empty after the last item.
    path: Vec<(Arc<Page>, usize)>,
}

impl Cursor<'_> {
    pub(super) fn item(&self) -> Option<Item<'_>> {
        self.path.last().map(|(page, index)| page.item(*index))
    }

    /// The current item, if it belongs to `key`.
    pub(super) fn item_of(&self, key: &[u8]) -> Option<Item<'_>> {
        self.item().filter(|item| item.key == key)
    }

    pub(super) fn advance(&mut self) -> Result<(), LookupError> {
        while self.path.pop_if(|(page, index)| *index + 1 == page.items()).is_some() {}
        let is_leaf = self.path.len() == self.run.footer.height;
        let Some((page, index)) = self.path.last_mut() else { return Ok(()) };

        *index += 1;
        if is_leaf {
            return Ok(());
        }
        let (child, _) = page.item(*index).child();
        self.descend(child, |_| 0)
    }

    /// Moves past the items of `key`, and returns the last of their entries.
    pub(super) fn skip_key(&mut self, key: &[u8]) -> Result<Option<Entry>, LookupError> {
        let mut last = None;
        while let Some(item) = self.item_of(key) {
            last = item.entries().last();
            self.advance()?;
        }
        Ok(last)
    }

    fn descend(&mut self, mut pointer: PagePointer, choose: impl Fn(&Page) -> usize) -> Result<(), LookupError> {
        while self.path.len() < self.run.footer.height {
            let page = self.run.page(pointer, self.path.len(), self.mode)?;
            let index = choose(&page);
            (pointer, _) = page.item(index).child();
            self.path.push((page, index));
        }
        Ok(())
    }
}

/// Copies the smallest of the cursors' current keys to `key`. Returns false if all cursors have ended.
pub(super) fn next_key(cursors: &[Cursor<'_>], key: &mut Vec<u8>) -> bool {
    let smallest = cursors.iter().filter_map(|cursor| Some(cursor.item()?.key)).min();
    key.clear();
    key.extend_from_slice(smallest.unwrap_or_default());
    smallest.is_some()
}
