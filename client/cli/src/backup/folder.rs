//! Reads and writes the files in a backup directory. Files are readable only by their owner, and are synced before they
//! are renamed to their final names.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use tidegate_transfer::checksum::Checksum;
use tidegate_transfer::failure::Failure;
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::{BatchHeader, StoredBatch};

use super::manifest::{AccountsFile, Backup, BatchFile, PartitionBackup, file_name, hex, is_file_name};
use super::seal::{KEY_BYTES_MAX, Key};

/// The name of the manifest file that describes the last finished backup run.
const FINISHED: &str = "backup.json";
/// The name of the manifest file that records the progress of an unfinished backup run.
const PROGRESS: &str = "progress.json";
/// The name of the lock file that keeps two backup runs from writing to the same directory.
const LOCK: &str = ".lock";
/// The extension of an incomplete file.
const PART: &str = "part";
/// A directory that file systems create in their root, and that is therefore allowed in a backup directory.
const LOST_AND_FOUND: &str = "lost+found";

/// The size of read and write buffers.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    _lock: Option<File>,
}

/// Returns a function that converts an I/O error into a failure that mentions `action` and `path`.
fn failed<'p>(action: &'static str, path: &'p Path) -> impl FnOnce(std::io::Error) -> Failure + 'p {
    move |error| Failure::Local(format!("cannot {action} {}: {error}", path.display()))
}

fn make_directory(path: &Path) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("make", path))
}

fn sync_directory(path: &Path) -> Result<(), Failure> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(failed("sync", path))
}

fn create(path: &Path) -> Result<File, Failure> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path).map_err(failed("write", path))
}

fn accounts_name(xxh3: &str) -> String {
    format!("accounts-{xxh3}.sealed")
}

/// Reads the encryption key from the `--key-file`.
pub(super) fn read_key(path: &Path) -> Result<Key, Failure> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(KEY_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(failed("read", path))?;
    Key::new(&bytes).map_err(|reason| Failure::Usage(format!("{}: {reason}", path.display())))
}

impl Folder {
    /// Opens an existing folder for reading.
    ///
    /// # Errors
    /// [`Failure::NotFound`] if there is none.
    pub(super) fn existing(path: &Path) -> Result<Self, Failure> {
        if !path.is_dir() {
            return Err(Failure::NotFound(format!("{}: there is no such directory", path.display())));
        }
        Ok(Self { path: path.to_owned(), _lock: None })
    }

    /// Opens and locks a backup directory for writing, and creates it if it does not exist.
    ///
    /// # Errors
    /// [`Failure::Local`] if the directory contains unrelated files and no backup, or if another backup run is using
    /// it.
    pub(super) fn for_writing(path: &Path) -> Result<Self, Failure> {
        make_directory(path)?;
        let entries =
            fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(failed("list", path))?;
        let names: Vec<_> = entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        let is_backup = names.iter().any(|name| name == FINISHED || name == PROGRESS);
        if let Some(other) = names.iter().find(|name| !is_backup && ![LOCK, LOST_AND_FOUND].contains(&name.as_str())) {
            let reason = format!(
                "{} contains other files, such as '{other}', and no backup: choose an empty or new directory",
                path.display()
            );
            return Err(Failure::Local(reason));
        }
        let lock_path = path.join(LOCK);
        let lock = create(&lock_path)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: Some(lock) }),
            Err(TryLockError::WouldBlock) => {
                Err(Failure::Local(format!("another backup is writing to {}", path.display())))
            }
            Err(TryLockError::Error(error)) => Err(failed("lock", &lock_path)(error)),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the manifest of the last finished run, if there was one.
    ///
    /// # Errors
    /// [`Failure::Local`] if the manifest is damaged.
    pub(super) fn finished(&self) -> Result<Option<Backup>, Failure> {
        self.manifest(FINISHED)
    }

    /// Returns the manifest of an unfinished run, if there is one.
    ///
    /// # Errors
    /// The same as [`Folder::finished`].
    pub(super) fn progress(&self) -> Result<Option<Backup>, Failure> {
        self.manifest(PROGRESS)
    }

    fn manifest(&self, name: &str) -> Result<Option<Backup>, Failure> {
        let path = self.path.join(name);
        match fs::read_to_string(&path) {
            Ok(text) => match Backup::read(&text) {
                Ok(backup) => Ok(Some(backup)),
                Err(reason) => Err(Failure::Local(format!("{}: {reason}", path.display()))),
            },
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read", &path)(error)),
        }
    }

    /// Saves the manifest of an unfinished run. All files that it lists have been synced.
    pub(super) fn save_progress(&self, backup: &Backup) -> Result<(), Failure> {
        self.replace(PROGRESS, backup)
    }

    /// Stores the manifest of a finished backup run, and removes the backup files that the manifest does not list.
    pub(super) fn finish(&self, backup: &Backup) -> Result<(), Failure> {
        self.replace(FINISHED, backup)?;
        let progress = self.path.join(PROGRESS);
        match fs::remove_file(&progress) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed("remove", &progress)(error)),
            _ => {}
        }
        sync_directory(&self.path)?;
        for (directory, partition) in backup.partitions() {
            self.remove_unused(&self.path.join(directory), partition)?;
        }
        self.remove_old_accounts(backup)
    }

    /// Writes the encrypted accounts to a file in the backup directory, and returns the file's hash.
    pub(super) fn write_accounts(&self, sealed: &[u8]) -> Result<String, Failure> {
        let xxh3 = hex(Checksum::of(sealed));
        self.write(&accounts_name(&xxh3), sealed)?;
        Ok(xxh3)
    }

    /// Returns the encrypted accounts.
    ///
    /// # Errors
    /// [`Failure::Local`] if the file is lost or damaged.
    pub(super) fn read_accounts(&self, file: &AccountsFile) -> Result<Vec<u8>, Failure> {
        let path = self.path.join(accounts_name(&file.xxh3));
        let reason = match fs::read(&path) {
            Ok(sealed) if hex(Checksum::of(&sealed)) == file.xxh3 => return Ok(sealed),
            Ok(_) => "its checksum does not match".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Failure::Local(format!("the backup is damaged:\n  {}: {reason}", path.display())))
    }

    fn remove_old_accounts(&self, backup: &Backup) -> Result<(), Failure> {
        let current = backup.accounts.as_ref().map(|file| accounts_name(&file.xxh3));
        for entry in fs::read_dir(&self.path).map_err(failed("list", &self.path))? {
            let path = entry.map_err(failed("list", &self.path))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let is_ours =
                name.starts_with("accounts-") && name.trim_end_matches(&format!(".{PART}")).ends_with(".sealed");
            if is_ours && Some(name) != current {
                fs::remove_file(&path).map_err(failed("remove", &path))?;
            }
        }
        Ok(())
    }

    fn replace(&self, name: &str, backup: &Backup) -> Result<(), Failure> {
        let text = backup.to_text().map_err(|error| Failure::Local(error.to_string()))?;
        self.write(name, text.as_bytes())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        let path = self.path.join(name);
        let temporary = self.path.join(format!("{name}.{PART}"));
        let mut file = create(&temporary)?;
        file.write_all(bytes).and_then(|()| file.sync_all()).map_err(failed("write", &temporary))?;
        fs::rename(&temporary, &path).map_err(failed("write", &path))?;
        sync_directory(&self.path)
    }

    /// Removes files that the manifest does not list: leftovers of interrupted runs, and older copies of compacted
    /// topics.
    fn remove_unused(&self, directory: &Path, partition: &PartitionBackup) -> Result<(), Failure> {
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(failed("list", directory))?,
        };
        for entry in entries {
            let path = entry.map_err(failed("list", directory))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let is_ours = is_file_name(name.strip_suffix(&format!(".{PART}")).unwrap_or(&name));
            if is_ours && partition.files.iter().all(|file| file.name != name) {
                fs::remove_file(&path).map_err(failed("remove", &path))?;
            }
        }
        Ok(())
    }

    /// Creates a file in a partition's folder.
    ///
    /// # Errors
    /// [`Failure::Local`] with the system's error.
    pub(super) fn begin(
        &self,
        partition: &str,
        base: u64,
        is_in_use: impl Fn(&str) -> bool,
    ) -> Result<Writer, Failure> {
        let directory = self.path.join(partition);
        if !directory.is_dir() {
            make_directory(&directory)?;
            sync_directory(&self.path)?;
        }
        let found = BatchFile { name: file_name(base, is_in_use), base_offset: base, ..BatchFile::default() };
        let temporary = directory.join(format!("{}.{PART}", found.name));
        let file = BufWriter::with_capacity(BUFFER_BYTES, create(&temporary)?);
        Ok(Writer { directory, temporary, file, found, hash: Checksum::default() })
    }

    /// Opens a file of batches.
    ///
    /// # Errors
    /// The system's error.
    pub(super) fn open(&self, partition: &str, name: &str) -> Result<Reader, String> {
        let path = self.path.join(partition).join(name);
        let file = File::open(&path).map_err(|error| error.to_string())?;
        Ok(Reader {
            file: BufReader::with_capacity(BUFFER_BYTES, file),
            hash: Checksum::default(),
            bytes: 0,
            is_over: false,
        })
    }
}

/// A file that is being written. It is removed unless [`Writer::finish`] is called.
pub(super) struct Writer {
    directory: PathBuf,
    temporary: PathBuf,
    file: BufWriter<File>,
    found: BatchFile,
    hash: Checksum,
}

impl Writer {
    /// The number of written bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.found.bytes
    }

    /// The offset after the last record batch written to this backup file.
    pub(super) fn end_offset(&self) -> u64 {
        self.found.end_offset
    }

    /// Appends a batch.
    pub(super) fn push(&mut self, batch: &StoredBatch) -> Result<(), Failure> {
        self.file.write_all(batch.bytes()).map_err(failed("write", &self.temporary))?;
        self.hash.write(batch.bytes());
        self.found.batches += 1;
        self.found.records += u64::from(batch.header.record_count.unsigned_abs());
        self.found.bytes += batch.bytes().len() as u64;
        self.found.end_offset = batch.header.last_offset().get() + 1;
        Ok(())
    }

    /// Syncs the file and renames it to its final name.
    pub(super) fn finish(mut self) -> Result<BatchFile, Failure> {
        self.file.flush().and_then(|()| self.file.get_ref().sync_all()).map_err(failed("write", &self.temporary))?;
        let path = self.directory.join(&self.found.name);
        fs::rename(&self.temporary, &path).map_err(failed("write", &path))?;
        sync_directory(&self.directory)?;
        self.found.xxh3 = hex(self.hash.finish());
        Ok(std::mem::take(&mut self.found))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // Remove the incomplete file. After `finish` this does nothing, because the file has been renamed.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// An iterator over the record batches in a backup file. It ends after the first error.
pub(super) struct Reader {
    file: BufReader<File>,
    hash: Checksum,
    bytes: u64,
    is_over: bool,
}

impl Reader {
    /// The total size of the complete batches read from the file so far.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The hash of the batches read so far.
    pub(super) fn xxh3(&self) -> String {
        hex(self.hash.finish())
    }

    fn read(&mut self) -> Result<Option<StoredBatch>, String> {
        let mut bytes = Vec::with_capacity(BATCH_HEADER_BYTES);
        let mut take = |bytes: &mut Vec<u8>, count: usize| {
            let read = self.file.by_ref().take(count as u64).read_to_end(bytes);
            read.map_err(|error| error.to_string())
        };
        if take(&mut bytes, BATCH_HEADER_BYTES)? == 0 {
            return Ok(None);
        }
        // The length is bounded by the limit of a batch and by the rest of the file.
        let header = BatchHeader::parse(&bytes).map_err(|error| error.to_string())?;
        take(&mut bytes, header.total_bytes() - BATCH_HEADER_BYTES)?;
        let batch = StoredBatch::parse(&bytes.into()).map_err(|error| error.to_string())?;
        self.hash.write(batch.bytes());
        self.bytes += batch.bytes().len() as u64;
        Ok(Some(batch))
    }
}

impl Iterator for Reader {
    type Item = Result<StoredBatch, String>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let batch = self.read().transpose();
        self.is_over = !matches!(batch, Some(Ok(_)));
        batch
    }
}
