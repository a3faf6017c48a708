//! Locks a data directory, and reads and writes `meta.properties`, which holds the format version and identifies the
//! node and cluster that own the directory.

use std::collections::BTreeMap;
use std::path::Path;

use tidegate_types::{ClusterId, NodeId};
use uuid::Uuid;

use crate::Error;
use crate::io::{Io, Lock, read_small, write_atomically};

/// The format version of all files in a data directory. Versions 1 and 2 predate the first release and are not
/// readable.
const FORMAT: u32 = 3;

/// The node, directory and cluster ids that identify a data directory, as stored in `meta.properties`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirectoryIdentity {
    /// The node that created the directory.
    pub node_id: NodeId,
    /// A random id, generated when the directory is created. An emptied or replaced disk therefore has another id.
    pub directory_id: Uuid,
    /// The id of the cluster that the directory belongs to; `None` until the node has joined one.
    pub cluster_id: Option<ClusterId>,
}

/// Rejects a data directory that has a different format version. Call this before writing anything to the directory,
/// even the lock file. A missing or unreadable `meta.properties` is accepted here, because opening the directory
/// reports it.
///
/// # Errors
/// [`Error::Directory`].
pub fn check_format(io: &dyn Io, root: &Path) -> Result<(), Error> {
    let bytes = read_small(io, &root.join("meta.properties")).ok().flatten().unwrap_or_default();
    format_in(&String::from_utf8_lossy(&bytes)).map_or(Ok(()), |format| check_known(root, format))
}

fn format_in(properties: &str) -> Option<u32> {
    properties.lines().find_map(|line| line.strip_prefix("tidegate.format="))?.parse().ok()
}

fn check_known(root: &Path, format: u32) -> Result<(), Error> {
    let reason = match format {
        FORMAT => return Ok(()),
        1 | 2 => format!(
            "it was written by a development build (format version {format}), and this program cannot read it. \
             Nothing was changed.\n  Move the directory away or delete it, or choose another one with --data-dir"
        ),
        _ => format!("its format version is {format}; this program reads version {FORMAT}. Nothing was changed"),
    };
    Err(refuse(root, &reason))
}

/// Locks the data directory for this process. Fails if another process has locked it, or if its format version is not
/// the one that this build supports.
pub(crate) fn lock_root(io: &dyn Io, root: &Path) -> Result<Box<dyn Lock>, Error> {
    check_format(io, root)?;
    let path = root.join(".lock");
    io.lock(&path).map_err(|source| match source.kind() {
        std::io::ErrorKind::WouldBlock => refuse(root, "another process has it open; stop that process first"),
        _ => Error::Io { action: "lock", path, source },
    })
}

pub(crate) fn write_identity(io: &dyn Io, root: &Path, identity: &DirectoryIdentity) -> Result<(), Error> {
    let path = root.join("meta.properties");
    let cluster = identity.cluster_id.map_or_else(String::new, |id| format!("cluster.id={id}\n"));
    let text = format!(
        "version=1\ntidegate.format={FORMAT}\nnode.id={}\ndirectory.id={}\n{cluster}",
        identity.node_id, identity.directory_id
    );
    write_atomically(io, &path, text.as_bytes()).map_err(Error::io("write", &path))
}

pub(crate) fn read_identity(io: &dyn Io, root: &Path) -> Result<Option<DirectoryIdentity>, Error> {
    let path = root.join("meta.properties");
    let Some(bytes) = read_small(io, &path).map_err(Error::io("read", &path))? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    let properties: BTreeMap<_, _> = text.lines().filter_map(|line| line.split_once('=')).collect();
    let format = format_in(&text)
        .ok_or_else(|| refuse(root, "meta.properties has no format version, so Tidegate did not create it"))?;
    check_known(root, format)?;
    let parsed = || {
        Some(DirectoryIdentity {
            node_id: NodeId::new(properties.get("node.id")?.parse().ok()?),
            directory_id: properties.get("directory.id")?.parse().ok()?,
            cluster_id: match properties.get("cluster.id") {
                Some(id) => Some(ClusterId::new(id.parse().ok()?)),
                None => None,
            },
        })
    };
    parsed().map(Some).ok_or_else(|| Error::Corrupt {
        path,
        position: 0,
        reason: "an id is missing or malformed".to_owned(),
    })
}

pub(crate) fn refuse(root: &Path, reason: &str) -> Error {
    Error::Directory { path: root.to_owned(), reason: reason.to_owned() }
}
