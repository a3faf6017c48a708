//! Marker files that tell a starting node how its previous run ended.
//!
//! After closing all its logs, a node writes Kafka's `.kafka_cleanshutdown`. The next startup removes this marker
//! before it writes anything else. While a node runs, `boot-id` holds the id of the machine's current boot. If the
//! clean shutdown marker is missing, the boot id shows whether only the process exited or the whole machine went down.
//! A process exit loses no written data, whereas a machine crash loses unsynced data.
//!
//! ```text
//! .kafka_cleanshutdown    {"version":0,"brokerEpoch":17}
//! boot-id                 6f1f35a6-9f2c-4f6e-8a40-0d1f1d3c9a51
//! ```

use std::path::Path;

use crate::Error;
use crate::io::{Io, read_small, write_atomically};

/// Kafka's clean shutdown marker.
const CLEAN: &str = ".kafka_cleanshutdown";
/// The file that holds the machine's boot id from the node's last run.
const BOOT: &str = "boot-id";

/// How the node's previous run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PreviousShutdown {
    /// No node has run: the directory is new.
    Never,
    /// The node shut down cleanly, after closing all its logs.
    Clean,
    /// The process was killed, but the machine kept running. No written data is lost.
    Killed,
    /// The machine crashed or lost power, or the node cannot rule that out. Unsynced data may be lost.
    MachineDown,
}

/// Reads and removes the marker files that show how the previous run ended, and records that the node is now running.
/// An unreadable marker counts as missing. `is_new` means that no node has used the directory before.
///
/// # Errors
/// [`Error::Io`] if a marker cannot be removed.
pub(crate) fn begin(io: &dyn Io, root: &Path, is_new: bool) -> Result<PreviousShutdown, Error> {
    let read = |name: &str| read_small(io, &root.join(name)).ok().flatten();
    let is_clean = is_clean(io, root);
    let before = read(BOOT);
    let now = io.boot_id();
    take_back(io, root)?;
    let now = now.unwrap_or_default();
    if before.as_deref() != Some(now.as_bytes())
        && let Err(error) = write_atomically(io, &root.join(BOOT), now.as_bytes())
    {
        // The next startup then treats a kill like a power cut.
        tracing::warn!(%error, "could not save the machine's boot id; a crash will be treated as a power loss");
    }
    Ok(match before {
        _ if is_clean => PreviousShutdown::Clean,
        _ if is_new => PreviousShutdown::Never,
        Some(before) if !before.is_empty() && before == now.as_bytes() => PreviousShutdown::Killed,
        _ => PreviousShutdown::MachineDown,
    })
}

/// Whether the data directory contains the clean shutdown marker file.
pub(crate) fn is_clean(io: &dyn Io, root: &Path) -> bool {
    read_small(io, &root.join(CLEAN)).ok().flatten().as_deref().is_some_and(is_whole)
}

/// Removes the clean shutdown marker and syncs the directory.
pub(crate) fn take_back(io: &dyn Io, root: &Path) -> Result<(), Error> {
    let path = root.join(CLEAN);
    match io.remove_file(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Error::io("remove", &path)(error)),
        Ok(()) => io.sync_dir(root).map_err(Error::io("sync directory", root)),
    }
}

/// Writes the clean shutdown marker. `broker_epoch` identifies the registration of the node that closed the logs.
pub(crate) fn end(io: &dyn Io, root: &Path, broker_epoch: u64) -> Result<(), Error> {
    let path = root.join(CLEAN);
    let text = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
    write_atomically(io, &path, text.as_bytes()).map_err(Error::io("write", &path))
}

fn is_whole(bytes: &[u8]) -> bool {
    let parsed: Option<serde_json::Value> = serde_json::from_slice(bytes).ok();
    parsed.is_some_and(|marker| marker["version"] == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{Crash, FaultPlan, Faulty};

    const ROOT: &str = "/data";

    /// A clean shutdown, a kill and a power cut are told apart, and a marker counts for one start only.
    #[test]
    fn shutdowns_are_distinguished() {
        let root = Path::new(ROOT);
        let disk = Faulty::new();
        disk.create_dir_all(root).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        assert_eq!(begin(&disk, root, true).unwrap(), PreviousShutdown::Never);
        assert_eq!(begin(&disk.after_crash(Crash::Kill), root, false).unwrap(), PreviousShutdown::Killed);
        assert_eq!(begin(&disk.after_crash(Crash::LoseAll), root, false).unwrap(), PreviousShutdown::MachineDown);
        end(&disk, root, 17).unwrap();
        for crash in [Crash::Kill, Crash::LoseAll] {
            let stopped = disk.after_crash(crash);
            assert_eq!(read_small(&stopped, &root.join(CLEAN)).unwrap().unwrap(), br#"{"version":0,"brokerEpoch":17}"#);
            assert_eq!(begin(&stopped, root, false).unwrap(), PreviousShutdown::Clean);
            assert_eq!(begin(&stopped.after_crash(Crash::Kill), root, false).unwrap(), PreviousShutdown::Killed);
            assert_eq!(
                begin(&stopped.after_crash(Crash::LoseAll), root, false).unwrap(),
                PreviousShutdown::MachineDown
            );
        }
    }

    /// After a power cut at any moment while the marker is removed, the next startup reports a clean shutdown or a
    /// power cut, never a kill.
    #[test]
    fn removing_the_marker_survives_a_power_cut() {
        let root = Path::new(ROOT);
        let stopped = Faulty::new();
        stopped.create_dir_all(root).unwrap();
        stopped.sync_dir(Path::new("/")).unwrap();
        begin(&stopped, root, false).unwrap();
        end(&stopped, root, 1).unwrap();
        for (cut, seed) in (0..8).flat_map(|cut| (0..20).map(move |seed| (cut, seed))) {
            let disk = stopped.after_crash(Crash::LoseAll);
            disk.set_plan(FaultPlan { cut_at: Some(disk.steps() + cut), ..FaultPlan::default() });
            let begun = begin(&disk, root, false);
            let after = begin(&disk.after_crash(Crash::Random(seed)), root, false).unwrap();
            let allowed = if begun.is_ok() {
                &[PreviousShutdown::MachineDown][..]
            } else {
                &[PreviousShutdown::Clean, PreviousShutdown::MachineDown]
            };
            assert!(allowed.contains(&after), "cut at {cut}, seed {seed}: {begun:?}, then {after:?}");
        }
    }

    /// A damaged marker counts as missing.
    #[test]
    fn a_damaged_marker_is_ignored() {
        let root = Path::new(ROOT);
        for text in ["", "{", "{}", "{\"version\":1}", "[0]", "\0\0\0\0"] {
            let disk = Faulty::new();
            disk.create_dir_all(root).unwrap();
            begin(&disk, root, false).unwrap();
            write_atomically(&disk, &root.join(CLEAN), text.as_bytes()).unwrap();
            assert_eq!(
                begin(&disk.after_crash(Crash::Kill), root, false).unwrap(),
                PreviousShutdown::Killed,
                "{text:?}"
            );
        }
    }
}
