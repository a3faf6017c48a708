//! Puts data directories on ext4 images to simulate power loss. A copy of an image contains the data that reached the
//! device, but not the data that was only in the page cache.

use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::nodes::{Nodes, has_stopped};
use crate::proxy::Random;
use crate::skip::skip;

/// A change of the machine. A shell undoes it when this is dropped, and also when this process is killed.
#[derive(Debug)]
pub struct Held(Child);

impl Held {
    fn new(change: &str, undo: &str, folder: &Path) -> anyhow::Result<Self> {
        let script =
            format!("PATH=$PATH:/usr/sbin:/sbin; cd \"$1\"; {change}; trap '' PIPE; echo || :; read -r _ || :; {undo}");
        let mut command = Command::new("sh");
        command.args(["-ec", &script, "sh"]).arg(folder).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut held = Self(command.spawn()?);
        held.0
            .stdout
            .take()
            .context("no pipe")?
            .read_exact(&mut [0])
            .with_context(|| format!("'{change}' has failed"))?;
        Ok(held)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        // This closes the shell's input first.
        _ = self.0.wait();
    }
}

/// A tracer that changes the syncs of a process, until it is dropped.
#[derive(Debug)]
pub struct ChangedSyncs(Child);

impl ChangedSyncs {
    /// `change` is an injection of strace, such as `error=EIO`. If no process can be traced, the test is reported as
    /// skipped.
    pub fn of(pid: u32, calls: &str, change: &str) -> Option<Self> {
        let attach = || {
            let mut command = Command::new("strace");
            command.args([
                "-f",
                "-e",
                &format!("trace={calls}"),
                "-e",
                &format!("inject={calls}:{change}"),
                "-p",
                &pid.to_string(),
            ]);
            let mut tracer = Self(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().ok()?);
            let mut lines = BufReader::new(tracer.0.stderr.take()?).lines();
            let first = lines.next()?.ok()?;
            // The tracer keeps writing; its output must be read, so that it does not block.
            std::thread::spawn(move || lines.for_each(drop));
            first.contains("attached").then_some(tracer)
        };
        attach().or_else(|| {
            skip("strace is not installed, or may not trace");
            None
        })
    }

    /// Makes each sync take `delay` longer.
    pub fn slow(pid: u32, delay: Duration) -> Option<Self> {
        Self::of(pid, "fsync,fdatasync", &format!("delay_enter={}", delay.as_micros()))
    }
}

impl Drop for ChangedSyncs {
    fn drop(&mut self) {
        // After SIGTERM the tracer detaches from the process before it ends. An error means that it has ended.
        _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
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
    /// Empty disks for the nodes 1 to `count`, from their next start on. If no image can be mounted, the test is
    /// reported as skipped.
    pub fn for_nodes(nodes: &mut Nodes, count: u8) -> Option<Vec<Self>> {
        let new = |node| {
            Ok(Self::mount(tempfile::tempdir()?, "truncate -s 2G image; mkfs.ext4 -q image")?.given_to(nodes, node))
        };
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

    /// Takes the free space of the disk except for `left` bytes, until the result is dropped.
    pub fn fill(&self, left: u64) -> anyhow::Result<Held> {
        let fill = format!("fallocate -l $(($(stat -f -c '%a*%S' mounted) - {left})) mounted/filler");
        Held::new(&fill, "rm -f mounted/filler", self.folder.path())
    }

    /// Blocks all writes until the result is dropped. A process that writes cannot end before that.
    pub fn stall(&self) -> anyhow::Result<Held> {
        Held::new("exec 3<mounted; fsfreeze -f mounted", "fsfreeze -u /dev/fd/3/", self.folder.path())
    }

    /// The disk as it is after a power cut now.
    fn after_power_cut(&self) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        ensure!(
            Command::new("cp").arg("--sparse=always").arg(self.image()).arg(folder.path()).status()?.success(),
            "no copy was made"
        );
        Self::mount(folder, ":")
    }
}

/// Changes one bit in a random file below `directory`, before the zeros at its end. Returns the place.
pub fn change_a_bit(directory: &Path, random: &mut Random) -> anyhow::Result<String> {
    let listed = Command::new("find").arg(directory).args(["-type", "f", "-size", "+0"]).output()?;
    let mut files: Vec<_> = std::str::from_utf8(&listed.stdout)?.lines().collect();
    files.sort_unstable();
    let file = files[random.within(0..files.len())];

    let mut bytes = std::fs::read(file)?;
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    let position = random.within(0..used);
    bytes[position] ^= 1 << random.below(8);
    std::fs::write(file, bytes)?;
    Ok(format!("{file} at byte {position}"))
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
