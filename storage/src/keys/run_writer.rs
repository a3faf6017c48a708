//! Writes a run from entries in sorted order. It keeps only one page for each level of the tree in memory.

use std::path::Path;
use std::sync::Arc;

use super::entry::Entry;
use super::page::{FilterHash, PageBuilder, PagePointer};
use super::run::Footer;
use crate::Error;
use crate::io::File;
use crate::segment::disk::Disk;

/// A key with more entries gets several items, so that a lookup decodes little that it does not need.
const ITEM_ENTRIES_MAX: usize = 256;
const WRITE_BYTES: usize = 256 << 10;
/// A large run is synced in steps, because one large sync would delay the syncs of the logs.
const SYNC_BYTES: u64 = 16 << 20;

pub(super) struct RunWriter<'w> {
    disk: &'w Disk,
    path: &'w Path,
    file: Arc<dyn File>,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
    /// The open page of each level, starting with the leaf.
    levels: Vec<PageBuilder>,
    /// The hashes of the keys in the open leaf.
    hashes: Vec<FilterHash>,
    previous: Entry,
    /// The number of entries in the open item; 0 if the next entry starts an item.
    item_entries: usize,
}

impl<'w> RunWriter<'w> {
    pub(super) fn create(disk: &'w Disk, path: &'w Path) -> Result<Self, Error> {
        Ok(Self {
            disk,
            path,
            file: disk.io.create(path).map_err(Error::io("create", path))?,
            buffer: Vec::new(),
            written: 0,
            synced: 0,
            levels: vec![PageBuilder::default(), PageBuilder::default()],
            hashes: Vec::new(),
            previous: Entry::default(),
            item_entries: 0,
        })
    }

    /// Call this after the entries of each key. The keys must ascend.
    pub(super) fn end_key(&mut self) {
        self.item_entries = 0;
    }

    /// Adds the current key's next entry.
    pub(super) fn push(&mut self, key: &[u8], entry: Entry) -> Result<(), Error> {
        if self.item_entries == 0 {
            if self.levels[0].is_full() {
                self.finish_page(0)?;
            }
            self.levels[0].begin_item(key, entry);
            self.hashes.push(FilterHash::of(key));
        } else {
            self.levels[0].put_entry(entry, self.previous);
        }

        self.previous = entry;
        self.item_entries = (self.item_entries + 1) % ITEM_ENTRIES_MAX;
        Ok(())
    }

    /// Closes the open page of a level, and adds it to its parent.
    fn finish_page(&mut self, level: usize) -> Result<(), Error> {
        if level + 1 == self.levels.len() {
            self.levels.push(PageBuilder::default());
        } else if self.levels[level + 1].is_full() {
            self.finish_page(level + 1)?;
        }

        let first = self.levels[level].first();
        let key = first.key.to_vec();
        let entry = first.first;
        let pointer = self.put_page(level);
        let filter = if level == 0 { FilterHash::filter(&std::mem::take(&mut self.hashes)) } else { Vec::new() };
        self.levels[level + 1].begin_item(&key, entry);
        self.levels[level + 1].put_child(pointer, &filter);

        if self.buffer.len() >= WRITE_BYTES { self.write() } else { Ok(()) }
    }

    fn put_page(&mut self, level: usize) -> PagePointer {
        self.levels[level].finish(self.written + self.buffer.len() as u64, &mut self.buffer)
    }

    fn write(&mut self) -> Result<(), Error> {
        if !self.disk.free_space.has(self.buffer.len() as u64)? {
            return Err(Error::io("write", self.path)(std::io::ErrorKind::StorageFull.into()));
        }
        self.file.write_all_at(&[&self.buffer], self.written).map_err(Error::io("write", self.path))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();

        if self.written - self.synced >= SYNC_BYTES { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), Error> {
        self.synced = self.written;
        self.file.sync_data().map_err(Error::io("sync", self.path))
    }

    /// Completes the tree, enters it in `footer`, and syncs the file. Returns the file's length.
    pub(super) fn finish(mut self, footer: &mut Footer) -> Result<u64, Error> {
        if !self.levels[0].is_empty() {
            // Closing a page can add a level.
            let mut level = 0;
            while level + 1 < self.levels.len() {
                self.finish_page(level)?;
                level += 1;
            }
            footer.root = self.put_page(level);
            footer.height = self.levels.len();
        }

        footer.put(self.written + self.buffer.len() as u64, &mut self.buffer);
        self.write()?;
        self.sync()?;
        Ok(self.written)
    }
}
