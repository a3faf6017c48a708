//! Makes the wall clock of one process jump, using libfaketime.

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;
use tempfile::TempDir;

/// The wall clock of the processes that have its environment. Their monotonic clock stays true.
#[derive(Debug)]
pub struct WallClock {
    library: PathBuf,
    folder: TempDir,
}

impl WallClock {
    /// A clock with the true time. Fails if libfaketime is not installed.
    pub fn new() -> anyhow::Result<Self> {
        let folders = [&format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH), "/usr/lib64", "/usr/lib"];
        let paths = folders.map(|folder| PathBuf::from(folder).join("faketime/libfaketimeMT.so.1"));
        let library = paths.into_iter().find(|path| path.is_file()).context("libfaketime is not installed")?;

        let clock = Self { library, folder: tempfile::tempdir()? };
        clock.set_ahead(0).map(|()| clock)
    }

    pub fn environment(&self) -> Vec<(&'static str, String)> {
        vec![
            ("LD_PRELOAD", self.library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", self.folder.path().join("offset").display().to_string()),
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ]
    }

    /// Sets the distance from the true time. A process sees it within two seconds.
    pub fn set_ahead(&self, minutes: i32) -> anyhow::Result<()> {
        let new = self.folder.path().join("new");
        fs::write(&new, format!("{minutes:+}m\n"))?;
        Ok(fs::rename(new, self.folder.path().join("offset"))?)
    }
}
