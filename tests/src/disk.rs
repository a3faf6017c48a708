//! Data directories on ext4 images. A copy of an image has what has reached the device, and lacks what is only in the page cache.

use std::fs;
use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::nodes::Nodes;
use crate::skip::skip;

/// A change of the machine. A shell undoes it when this is dropped, and also when this process is killed.
#[derive(Debug)]
pub struct Held(Child);

impl Held {
    fn new(change: &str, undo: &str, folder: &Path) -> anyhow::Result<Self> {
        let script = format!("PATH=$PATH:/usr/sbin:/sbin; cd \"$1\"; {change}; trap '' PIPE; echo || :; read -r _ || :; {undo}");
        let mut command = Command::new("sh");
        command.args(["-ec", &script, "sh"]).arg(folder).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut held = Self(command.spawn()?);
        held.0.stdout.take().context("no pipe")?.read_exact(&mut [0]).with_context(|| format!("'{change}' has failed"))?;
        Ok(held)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        // This closes the shell's input first.
        _ = self.0.wait();
    }
}

/// A mounted image.
#[derive(Debug)]
pub struct Disk {
    _mount: Held,
    folder: TempDir,
}

impl Disk {
    /// Empty disks for the nodes 1 to `count`, from their next start on. If no image can be mounted, the test is reported as skipped.
    pub fn for_nodes(nodes: &mut Nodes, count: u8) -> Option<Vec<Self>> {
        let new = |node| Ok(Self::mount(tempfile::tempdir()?, "truncate -s 2G image; mkfs.ext4 -q image")?.given_to(nodes, node));
        let disks: anyhow::Result<_> = (1..=count).map(new).collect();
        disks.inspect_err(|error| skip(&format!("no disk image can be mounted: {error}"))).ok()
    }

    /// Without `commit`, ext4 would write its journal every five seconds, also during a copy.
    fn mount(folder: TempDir, prepare: &str) -> anyhow::Result<Self> {
        let mount = format!("{prepare}; mkdir mounted; mount -o loop,commit=600 image mounted");
        Ok(Self { _mount: Held::new(&mount, "umount -l mounted; rm image", folder.path())?, folder })
    }

    fn given_to(self, nodes: &mut Nodes, node: u8) -> Self {
        nodes.set(node, "log.dirs", &self.data().to_string_lossy());
        self
    }

    /// The data directory on this disk.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("mounted/data")
    }

    fn image(&self) -> PathBuf {
        self.folder.path().join("image")
    }

    /// Blocks all writes until the result is dropped. A process that writes cannot end before that.
    pub fn stall(&self) -> anyhow::Result<Held> {
        Held::new("exec 3<mounted; fsfreeze -f mounted", "fsfreeze -u /dev/fd/3/", self.folder.path())
    }

    /// The disk as it is after a power cut now.
    fn after_power_cut(&self) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        ensure!(Command::new("cp").arg("--sparse=always").arg(self.image()).arg(folder.path()).status()?.success(), "no copy was made");
        Self::mount(folder, ":")
    }
}

/// Cuts the power of the nodes of these disks at once. Their next start finds what the disks have.
pub fn cut_power(nodes: &mut Nodes, disks: &mut [Disk]) -> anyhow::Result<()> {
    // A copy takes time, so the nodes are paused: they still have their files open, and sync nothing more.
    let ids = || (1..).take(disks.len());
    ids().try_for_each(|node| nodes.signal(node, Signal::STOP))?;
    nodes.until("all threads have stopped", || ids().all(|node| has_stopped(nodes.pid(node))).then_some(()))?;
    let copies = disks.iter().map(Disk::after_power_cut).collect::<anyhow::Result<Vec<_>>>()?;
    for ((node, disk), copy) in (1..).zip(disks).zip(copies) {
        nodes.kill(node)?;
        *disk = copy.given_to(nodes, node);
    }
    Ok(())
}

/// A thread stops only after its sync. A copy during a sync could have later blocks without earlier ones, which no power cut leaves.
fn has_stopped(pid: u32) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.all(|thread| fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") T ")))
}
