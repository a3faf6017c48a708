//! Implements `Io` for the simulated disk: creating, opening, renaming and removing files and directories.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::contents::Contents;
use super::file::{FaultyFile, FaultyLock};
use super::plan::Operation;
use super::tree::{self, Node, ROOT};
use super::{Faulty, Step, names, power_is_out};
use crate::io::{DirEntry, DiskSpace, File, FileSystem, Io, Lock};

impl Faulty {
    fn handle(&self, inode: u64) -> Arc<dyn File> {
        Arc::new(FaultyFile { disk: self.clone(), inode })
    }
}

impl FileSystem for Faulty {
    fn sync(&self) -> io::Result<()> {
        let mut state = self.state();
        match state.step(Operation::SyncFileSystem)? {
            Step::Done => {
                state.tree.sync_all();
                state.files.values_mut().for_each(Contents::sync);
                Ok(())
            }
            Step::Cut => Err(power_is_out()),
            Step::Failed(kind) => Err(kind.into()),
        }
    }
}

impl Io for Faulty {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        let mut directory = ROOT;
        for name in names(path) {
            let entry = (directory, name);
            let node = state.tree.now.get(&entry).copied();
            directory = match node {
                Some(Node::Directory(inode)) => inode,
                Some(Node::File(_)) => return Err(io::ErrorKind::NotADirectory.into()),
                None => {
                    state.room_for_entry()?;
                    let inode = state.new_inode();
                    state.change_tree(Operation::Create, tree::Change::Put(entry, Node::Directory(inode)))?;
                    inode
                }
            };
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.state();
        state.check_failure(Operation::List)?;
        let directory = state.directory(path)?;
        let listed = |((_, name), node)| DirEntry { name, is_dir: matches!(node, Node::Directory(_)) };
        let mut entries: Vec<_> = state.entries_of(directory).into_iter().map(listed).collect();
        if state.plan.seed != 0 {
            entries.sort_by_cached_key(|_| state.random.next());
        }
        Ok(entries)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        let directory = state.directory(path)?;
        match state.step(Operation::SyncDirectory)? {
            Step::Done => state.tree.sync(directory),
            Step::Cut => return Err(power_is_out()),
            Step::Failed(kind) => return Err(kind.into()),
        }
        Ok(())
    }

    fn file_system(&self, _path: &Path) -> io::Result<Box<dyn FileSystem>> {
        Ok(Box::new(self.clone()))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        let entry = state.entry(path)?;
        if state.tree.now.contains_key(&entry) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        state.room_for_entry()?;
        let inode = state.new_inode();
        state.files.insert(inode, Contents::default());
        state.change_tree(Operation::Create, tree::Change::Put(entry, Node::File(inode)))?;
        drop(state);
        Ok(self.handle(inode))
    }

    fn length(&self, path: &Path) -> io::Result<u64> {
        self.open(path)?.len()
    }

    fn modified(&self, path: &Path) -> io::Result<i64> {
        let state = self.state();
        match state.node(path)? {
            Node::File(inode) | Node::Directory(inode) => Ok(state.modified.get(&inode).copied().unwrap_or(0)),
        }
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        state.check_failure(Operation::Open)?;
        match state.node(path)? {
            Node::File(inode) => Ok(self.handle(inode)),
            Node::Directory(_) => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    fn mode(&self, path: &Path) -> io::Result<u32> {
        self.state().node(path).map(|_| 0o700)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        let from = state.entry(from)?;
        let to = state.entry(to)?;
        let node = *state.tree.now.get(&from).ok_or(io::ErrorKind::NotFound)?;
        state.change_tree(Operation::Rename, tree::Change::Rename(from, to, node))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let exists = self.state().node(path).is_ok();
        if exists && path.extension().is_some_and(|extension| extension == "log") {
            self.stall(|plan| plan.segment_removal_delay);
        }
        let mut state = self.state();
        let entry = state.entry(path)?;
        state.node(path)?;
        state.change_tree(Operation::Remove, tree::Change::Remove(entry))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.stall(|plan| plan.removal_delay);
        let mut state = self.state();
        let directory = state.directory(path)?;
        let entry = state.entry(path)?;
        state.clear(directory)?;
        state.change_tree(Operation::Remove, tree::Change::Remove(entry))
    }

    /// The limit is not enforced. It is low, so that a replay of the journal takes several passes.
    fn open_files_max(&self) -> usize {
        4
    }

    fn boot_id(&self) -> Option<String> {
        Some(format!("boot {}", self.state().boot))
    }

    fn room(&self, _path: &Path) -> io::Result<DiskSpace> {
        let state = self.state();
        Ok(DiskSpace { free: state.room(), total: state.plan.capacity.unwrap_or(u64::MAX) })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let mut state = self.state();
        if state.locked.iter().any(|p| p == path) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        state.locked.push(path.to_owned());
        drop(state);
        Ok(Box::new(FaultyLock { disk: self.clone(), path: path.to_owned() }))
    }
}
