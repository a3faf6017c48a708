//! Syncs a whole file system with one system call, where that is reliable.

use std::fs::File;
use std::io;
use std::path::Path;

/// The statfs(2) magic numbers of ext4, XFS, Btrfs and tmpfs, on which syncfs(2) is trusted to sync all files. Other
/// file systems, such as FUSE, may ignore that call.
const KNOWN: [u32; 4] = [0xef53, 0x5846_5342, 0x9123_683e, 0x0102_1994];
/// The first version of Linux in which syncfs(2) reports failed writes.
const LINUX_MIN: [u32; 2] = [5, 8];

/// A handle for syncing a whole file system.
pub trait FileSystem {
    /// Syncs all files and directories of the file system. Fails if any write has failed since this handle was obtained
    /// from [`super::Io::file_system`].
    fn sync(&self) -> io::Result<()>;
}

pub(super) struct RealFileSystem {
    directory: File,
}

impl RealFileSystem {
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let directory = File::open(path)?;
        let is_known = u32::try_from(rustix::fs::fstatfs(&directory)?.f_type).is_ok_and(|kind| KNOWN.contains(&kind));
        if is_known && reports_errors(&rustix::system::uname().release().to_string_lossy()) {
            Ok(Self { directory })
        } else {
            Err(io::ErrorKind::Unsupported.into())
        }
    }
}

impl FileSystem for RealFileSystem {
    fn sync(&self) -> io::Result<()> {
        rustix::fs::syncfs(&self.directory)?;
        // Sync once more: ext4 without its journal flushes the disk's cache before its last writes have completed.
        self.directory.sync_all()
    }
}

fn reports_errors(release: &str) -> bool {
    release.split(['.', '-']).map_while(|number| number.parse::<u32>().ok()).ge(LINUX_MIN)
}

#[cfg(test)]
mod tests {
    #[test]
    fn old_kernels_report_no_errors() {
        let releases = ["4.18.0-553.el8", "5.7.19", "unknown", "5.8", "5.15.0-91-generic", "6.1-rc1"];
        assert_eq!(releases.map(super::reports_errors), [false, false, false, true, true, true]);
    }
}
