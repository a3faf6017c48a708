//! Who owns a data directory: its lock, its format version, and the ids in `meta.properties`.

use std::collections::BTreeMap;
use std::path::Path;

use tidegate_types::{ClusterId, NodeId};
use uuid::Uuid;

use crate::Error;
use crate::io::{Io, Lock, read_small, write_atomically};

/// The format version of a data directory that has never had a journal. A node refuses versions that it does not know.
pub const FIRST_FORMAT: u32 = 1;
/// The format version of a data directory that has `journal/`. After a crash its segments may lack acknowledged
/// records.
pub const JOURNAL_FORMAT: u32 = 2;

/// The ids in `meta.properties`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirectoryIdentity {
    /// The node that created the directory.
    pub node_id: NodeId,
    /// Random, set when the directory is created. An emptied or replaced disk therefore has another id.
    pub directory_id: Uuid,
    /// The cluster; `None` until the node has joined one.
    pub cluster_id: Option<ClusterId>,
    /// The version of all files in the directory.
    pub format: u32,
}

/// Locks the data directory for this process.
pub(crate) fn lock_root(io: &dyn Io, root: &Path) -> Result<Box<dyn Lock>, Error> {
    let path = root.join(".lock");
    io.lock(&path).map_err(|source| match source.kind() {
        std::io::ErrorKind::WouldBlock => refuse(root, "another process has it open"),
        _ => Error::Io { action: "lock", path, source },
    })
}

pub(crate) fn write_identity(io: &dyn Io, root: &Path, identity: &DirectoryIdentity) -> Result<(), Error> {
    let path = root.join("meta.properties");
    let cluster = identity.cluster_id.map_or_else(String::new, |id| format!("cluster.id={id}\n"));
    let text = format!(
        "version=1\ntidegate.format={}\nnode.id={}\ndirectory.id={}\n{cluster}",
        identity.format, identity.node_id, identity.directory_id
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
    let format = match properties.get("tidegate.format").and_then(|version| version.parse::<u32>().ok()) {
        Some(known @ FIRST_FORMAT..=JOURNAL_FORMAT) => known,
        Some(other) => {
            return Err(refuse(
                root,
                &format!("its format version is {other}; this program reads versions up to {JOURNAL_FORMAT}"),
            ));
        }
        None => return Err(refuse(root, "meta.properties names no format version: this is no directory of ours")),
    };
    let parsed = || {
        Some(DirectoryIdentity {
            node_id: NodeId::new(properties.get("node.id")?.parse().ok()?),
            directory_id: properties.get("directory.id")?.parse().ok()?,
            cluster_id: match properties.get("cluster.id") {
                Some(id) => Some(ClusterId::new(id.parse().ok()?)),
                None => None,
            },
            format,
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
