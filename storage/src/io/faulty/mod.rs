//! A simulated disk in memory, for tests. After a crash, changes that were not synced may be lost, torn or reordered,
//! and directory entries need a sync of their own. Operations can fail or block at a selected step, and the disk can be
//! full.
//!
//! The simulation allows the behaviour that ext4 and XFS may show. It provides the guarantees common to all file
//! systems: a sector write is atomic, a rename is atomic, and a completed sync is durable.

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

mod contents;
mod file;
mod operations;
mod plan;
mod random;
mod tree;

use contents::{Contents, FaultRates};
pub use plan::{Crash, Failure, FaultPlan, Operation};
#[cfg(test)]
pub(crate) use random::SplitMix;
#[cfg(not(test))]
use random::SplitMix;
use tree::{Node, ROOT, Tree};

/// A simulated disk that injects faults. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Faulty {
    state: Arc<Mutex<State>>,
    replanned: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct State {
    plan: FaultPlan,
    random: SplitMix,
    steps: u64,
    is_off: bool,
    /// The files, by inode.
    files: BTreeMap<u64, Contents>,
    /// The time of each file's last change, in ms.
    modified: BTreeMap<u64, i64>,
    time: i64,
    last_inode: u64,
    tree: Tree,
    locked: Vec<PathBuf>,
    sync_count: u64,
    /// The number of simulated machine crashes so far, which is used as the boot id. Killing only the process does not
    /// count.
    boot: u64,
}

/// The outcome of a step, which is one operation that modifies the disk.
enum Step {
    Done,
    /// The power is cut during this disk operation.
    Cut,
    Failed(io::ErrorKind),
}

fn power_is_out() -> io::Error {
    io::Error::other("the power is out")
}

impl State {
    /// Counts one operation that modifies the disk, and decides from the fault plan whether it succeeds.
    fn step(&mut self, operation: Operation) -> io::Result<Step> {
        let step = self.steps;
        self.steps += 1;
        if let Some(cut) = self.plan.cut_at.filter(|cut| step >= *cut) {
            self.is_off = true;
            return if step == cut { Ok(Step::Cut) } else { Err(power_is_out()) };
        }
        match self.plan.fail_at {
            Some((at, kind)) if at == step => Ok(Step::Failed(kind)),
            _ => Ok(self.plan.failure_of(operation).map_or(Step::Done, Step::Failed)),
        }
    }

    /// Returns an injected error if the test's fault plan makes this read-only disk operation fail.
    fn check_failure(&mut self, operation: Operation) -> io::Result<()> {
        self.plan.failure_of(operation).map_or(Ok(()), |kind| Err(kind.into()))
    }

    /// Applies a change to directory entries, subject to the planned faults.
    fn change_tree(&mut self, operation: Operation, change: tree::Change) -> io::Result<()> {
        match self.step(operation)? {
            Step::Done => self.tree.change(change),
            Step::Cut => {
                self.tree.may_change(change);
                return Err(power_is_out());
            }
            Step::Failed(kind) => return Err(kind.into()),
        }
        Ok(())
    }

    /// The file or directory at a path.
    fn node(&self, path: &Path) -> io::Result<Node> {
        let mut node = Node::Directory(ROOT);
        for name in names(path) {
            let Node::Directory(directory) = node else { return Err(io::ErrorKind::NotADirectory.into()) };
            node = *self.tree.now.get(&(directory, name)).ok_or(io::ErrorKind::NotFound)?;
        }
        Ok(node)
    }

    fn directory(&self, path: &Path) -> io::Result<u64> {
        match self.node(path)? {
            Node::Directory(inode) => Ok(inode),
            Node::File(_) => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    /// The entry of `path`: its directory and its name.
    fn entry(&self, path: &Path) -> io::Result<tree::Entry> {
        let name = names(path).next_back().ok_or(io::ErrorKind::InvalidInput)?;
        Ok((self.directory(path.parent().unwrap_or(Path::new("/")))?, name))
    }

    fn entries_of(&self, directory: u64) -> Vec<(tree::Entry, Node)> {
        let from = (directory, String::new())..(directory + 1, String::new());
        self.tree.now.range(from).map(|(entry, node)| (entry.clone(), *node)).collect()
    }

    /// Removes the content of a directory, one entry after the other.
    fn clear(&mut self, directory: u64) -> io::Result<()> {
        for (entry, node) in self.entries_of(directory) {
            if let Node::Directory(inode) = node {
                self.clear(inode)?;
            }
            self.change_tree(Operation::Remove, tree::Change::Remove(entry))?;
        }
        Ok(())
    }

    /// Sets the time of a file's last change to now.
    fn date(&mut self, inode: u64) {
        self.modified.insert(inode, self.time);
    }

    fn new_inode(&mut self) -> u64 {
        self.last_inode += 1;
        self.last_inode
    }

    fn contents(&mut self, inode: u64) -> io::Result<&mut Contents> {
        self.files.get_mut(&inode).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// The disk space used by all files and directory entries, in bytes. Deleted files that are still open do not
    /// count.
    fn used(&self) -> u64 {
        let files = self.tree.now.values().filter_map(|node| match node {
            Node::File(inode) => self.files.get(inode),
            Node::Directory(_) => None,
        });
        files.map(|file| file.now.len() as u64).sum::<u64>() + self.tree.now.len() as u64 * self.plan.entry_bytes
    }

    fn room(&self) -> u64 {
        self.plan.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.used()))
    }

    fn room_for_entry(&self) -> io::Result<()> {
        if self.plan.entry_bytes > self.room() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// Chooses how many of `length` bytes still reach the simulated disk when an operation fails partway.
    fn part_of(&mut self, length: usize) -> usize {
        if self.plan.seed == 0 { 0 } else { usize::try_from(self.random.below(length as u64 + 1)).unwrap_or(0) }
    }
}

impl Faulty {
    /// An empty disk without faults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a slow disk by blocking the calling thread. `pick` selects the delay from the fault plan, such as the
    /// one for syncs. Other threads can use the disk meanwhile.
    fn stall(&self, pick: impl Fn(&FaultPlan) -> Duration) {
        let mut state = self.state();
        let delay = pick(&state.plan);
        if !delay.is_zero() {
            // A new fault plan ends an unlimited stall, but does not shorten a finite one.
            self.replanned.wait_while_for(
                &mut state,
                |state| delay < Duration::MAX || pick(&state.plan) == delay,
                delay,
            );
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Replaces the plan of faults to inject. The count of disk operations (steps) is not reset.
    pub fn set_plan(&self, plan: FaultPlan) {
        let mut state = self.state();
        state.random = SplitMix(plan.seed);
        state.plan = plan;
        self.replanned.notify_all();
    }

    /// The number of steps (operations that modify the disk) so far.
    pub fn steps(&self) -> u64 {
        self.state().steps
    }

    /// Sets the disk's clock, in ms. It begins at 0 and does not advance by itself.
    pub fn set_time(&self, millis: i64) {
        self.state().time = millis;
    }

    /// Whether the power was cut.
    pub fn is_off(&self) -> bool {
        self.state().is_off
    }

    /// The space in use on the simulated disk, in bytes.
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// The number of file syncs so far.
    pub fn syncs(&self) -> u64 {
        self.state().sync_count
    }

    /// Returns the disk as a restarted process would find it. `crash` decides which unsynced changes survive. The new
    /// disk has no planned faults and no file locks.
    #[must_use]
    pub fn after_crash(&self, crash: Crash) -> Self {
        let state = self.state();
        let mut random = SplitMix(if let Crash::Random(seed) = crash { seed } else { 0 });
        let rates = FaultRates::draw(&mut random);
        let tree = match crash {
            Crash::LoseAll => state.tree.synced(),
            Crash::KeepAll => Tree::all_durable(state.tree.clone().killed().now),
            Crash::Kill => state.tree.clone().killed(),
            Crash::Random(_) => Tree::all_durable(state.tree.after(rates, &mut random)),
        };
        let named = tree.files();
        let files = state.files.iter().filter(|(inode, _)| named.contains(inode)).map(|(inode, contents)| {
            let after = match crash {
                Crash::LoseAll => Contents::all_durable(contents.durable.clone()),
                Crash::KeepAll => Contents::all_durable(contents.clone().written()),
                Crash::Kill => contents.clone().killed(),
                Crash::Random(_) => Contents::all_durable(contents.after(rates, &mut random)),
            };
            (*inode, after)
        });
        let boot = if crash == Crash::Kill { state.boot } else { state.boot + 1 };
        let modified = state.modified.clone();
        let time = state.time;
        let next = State {
            files: files.collect(),
            modified,
            time,
            last_inode: state.last_inode,
            tree,
            boot,
            ..State::default()
        };
        Self { state: Arc::new(Mutex::new(next)), replanned: Arc::default() }
    }

    /// Changes one bit of a file, durably.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if there is no such file or byte.
    pub fn flip_bit(&self, path: &Path, byte: u64, bit: u8) -> io::Result<()> {
        let mut state = self.state();
        let Node::File(inode) = state.node(path)? else {
            return Err(io::ErrorKind::NotFound.into());
        };
        let contents = state.contents(inode)?;
        contents.sync();
        let at = usize::try_from(byte).map_err(io::Error::other)?;
        for bytes in [&mut contents.now, &mut contents.durable] {
            *bytes.get_mut(at).ok_or(io::ErrorKind::NotFound)? ^= 1 << (bit % 8);
        }
        Ok(())
    }
}

/// The components of a path.
fn names(path: &Path) -> impl DoubleEndedIterator<Item = String> {
    path.components().filter_map(|part| match part {
        Component::Normal(name) => {
            Some(name.to_str().map_or_else(|| name.to_string_lossy().into_owned(), str::to_owned))
        }
        _ => None,
    })
}
