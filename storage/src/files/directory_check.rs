//! Checks whether a node may use a directory as its data directory, before anything in the directory is changed.
//!
//! A node rejects a directory that contains unrelated files (as with `--data-dir ~`). It also rejects a directory that
//! has lost its `metadata/`, because the node would otherwise create a new, empty cluster that does not know the
//! existing partitions.

use std::io::ErrorKind;
use std::path::Path;

pub use super::directory_identity::check_format;
use super::partition_metadata::partition_of;
use super::segment_files::parse_file_name;
use crate::Error;
use crate::io::Io;

/// The RocksDB file whose presence shows that the metadata store exists. If this file is missing, RocksDB creates a new
/// database.
const CURRENT: &str = "metadata/CURRENT";
/// The maximum number of file names listed in an error message.
const NAMED: usize = 3;

/// Checks that `root` can be used as a data directory.
///
/// Rejects a directory that has a different or unknown format version, or that has partitions but no metadata. A
/// directory without `meta.properties` is also rejected if it contains unrelated files; empty subdirectories, the file
/// system's `lost+found` and the files left by an interrupted first startup are ignored. An empty or missing directory
/// is accepted.
///
/// # Errors
/// [`Error::Directory`].
pub fn check_place(io: &dyn Io, root: &Path) -> Result<(), Error> {
    check_format(io, root)?;
    check_metadata(io, root)?;
    // If the directory cannot be listed, opening it will fail too and report the reason.
    let Ok(entries) = io.list(root) else { return Ok(()) };
    if entries.iter().any(|entry| entry.name == "meta.properties") {
        return Ok(());
    }
    if has_metadata(io, root) {
        let reason = "it has metadata/ but no meta.properties, so its format version and its node are unknown. \
                      Nothing was changed.\n  Restore meta.properties from a copy of the directory";
        return Err(Error::Directory { path: root.to_owned(), reason: reason.to_owned() });
    }

    let has_only = |folder: &str, files: &[&str]| {
        io.list(&root.join(folder)).is_ok_and(|entries| entries.iter().all(|it| files.contains(&it.name.as_str())))
    };
    let is_nothing = |name: &str, is_dir: bool| match (name, is_dir) {
        ("lost+found", true) => true,
        // These files are left by an interrupted first start.
        (".lock" | "meta.properties.tmp", false) => true,
        ("journal", true) => has_only(name, &["checkpoint", "checkpoint.tmp"]),
        _ => is_dir && has_only(name, &[]),
    };
    let mut foreign: Vec<_> = entries
        .iter()
        .filter(|entry| !is_nothing(&entry.name, entry.is_dir))
        .map(|entry| entry.name.as_str())
        .collect();
    foreign.sort_unstable();
    if foreign.is_empty() {
        return Ok(());
    }
    let reason = format!(
        "it is not empty and is not a Tidegate data directory: it holds {}.\n  Give the node a directory of its \
         own, such as {}",
        listed(&foreign),
        root.join("tidegate-data").display()
    );
    Err(Error::Directory { path: root.to_owned(), reason })
}

/// Rejects a directory that has partitions but no metadata.
///
/// # Errors
/// [`Error::Directory`].
pub fn check_metadata(io: &dyn Io, root: &Path) -> Result<(), Error> {
    let Ok(entries) = io.list(root) else { return Ok(()) };
    if has_metadata(io, root) {
        return Ok(());
    }
    let mut partitions: Vec<_> =
        entries.iter().filter(|entry| entry.is_dir && is_partition(io, &root.join(&entry.name))).collect();
    partitions.sort_by(|a, b| a.name.cmp(&b.name));
    if !partitions.is_empty() {
        let names = listed(&partitions.iter().map(|entry| entry.name.as_str()).collect::<Vec<_>>());
        let reason = format!(
            "its metadata/ is lost, but it holds {names}. Without the list of topics in metadata/, the node would \
             start an empty cluster and ignore these partitions.\n  \
             Restore metadata/ from a backup, or rebuild it from the partitions: tidegate log repair --metadata {}",
            root.display()
        );
        return Err(Error::Directory { path: root.to_owned(), reason });
    }
    Ok(())
}

/// Whether the data directory contains a metadata store.
pub(crate) fn has_metadata(io: &dyn Io, root: &Path) -> bool {
    io.length(&root.join(CURRENT)).is_ok()
}

/// Whether `directory` is named `<topic>-<partition>` and contains `partition.metadata` or a segment file.
pub(crate) fn is_partition(io: &dyn Io, directory: &Path) -> bool {
    let is_ours = |name: &str| name == "partition.metadata" || parse_file_name(name).is_some();
    partition_of(directory).is_some()
        && io.list(directory).is_ok_and(|entries| entries.iter().any(|entry| !entry.is_dir && is_ours(&entry.name)))
}

fn listed(names: &[&str]) -> String {
    let named = names[..names.len().min(NAMED)].join(", ");
    if names.len() > NAMED { format!("{named} and {} more", names.len() - NAMED) } else { named }
}

/// Whether other users of the machine can enter both the data directory and its `metadata` subdirectory, which contains
/// the cluster's secret.
///
/// A node creates both directories with access for its own user only, but does not change the mode of existing
/// directories.
pub fn is_open_to_others(io: &dyn Io, root: &Path) -> bool {
    let can_enter = |path: &Path| io.mode(path).is_ok_and(|mode| mode & 0o001 != 0);
    can_enter(root) && can_enter(&root.join("metadata"))
}

/// Creates the metadata directory with access for the node's user only, because RocksDB does not restrict access
/// itself.
///
/// # Errors
/// [`Error::Io`].
pub fn make_metadata_directory(io: &dyn Io, path: &Path) -> Result<(), Error> {
    match io.list(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => io.create_dir_all(path).map_err(Error::io("create", path)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::Faulty;

    /// A node accepts only an empty directory or its own data directory. The check writes nothing.
    #[test]
    fn foreign_directories_are_refused() {
        let root = Path::new("/data");
        for (files, folders, says) in [
            (&[][..], &[][..], None),
            (&[], &["lost+found", "empty"], None),
            (&[".lock", "meta.properties.tmp"], &["lost+found"], None),
            (&[".lock", "journal/checkpoint"], &["journal"], None),
            (&["journal/monday.txt"], &["journal"], Some("it holds journal.\n")),
            (&[".lock", "meta.properties", "notes.txt"], &[], None),
            (
                &["metadata/CURRENT", "orders-0/partition.metadata"],
                &["metadata", "orders-0"],
                Some("no meta.properties"),
            ),
            (&["meta.properties", "metadata/CURRENT", "orders-0/partition.metadata"], &["metadata", "orders-0"], None),
            (&["notes.txt"], &["lost+found"], Some("it holds notes.txt.\n")),
            (&["a/1", "b", "c", "d/2", "e"], &["a", "d"], Some("it holds a, b, c and 2 more.\n")),
            // A folder that only looks like a partition.
            (&["photos-2013/x.jpg"], &["photos-2013"], Some("it holds photos-2013.\n")),
            (
                &["meta.properties", "orders-0/partition.metadata"],
                &["metadata", "orders-0"],
                Some("log repair --metadata /data"),
            ),
            (&["orders-0/00000000000000000000.log"], &["orders-0"], Some("its metadata/ is lost")),
        ] {
            let disk = Faulty::new();
            disk.create_dir_all(root).unwrap();
            folders.iter().for_each(|folder| disk.create_dir_all(&root.join(folder)).unwrap());
            files.iter().for_each(|file| drop(disk.create(&root.join(file)).unwrap()));
            let steps = disk.steps();
            let refused = check_place(&disk, root).err().map(|error| error.to_string());
            assert_eq!(refused.is_some(), says.is_some(), "{files:?}: {refused:?}");
            assert!(
                says.is_none_or(|says| refused.as_ref().is_some_and(|refused| refused.contains(says))),
                "{files:?}: {refused:?}"
            );
            assert_eq!(disk.steps(), steps);
        }
        assert!(check_place(&Faulty::new(), root).is_ok(), "there is none yet");
    }
}
