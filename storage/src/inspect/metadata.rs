//! Rebuilds lost metadata: discovers the topics from the partition directories, and prepares a directory for the new
//! metadata store. The `cluster` crate writes the store's contents.
//!
//! ```text
//!   inspect   lock the directory, read the names and partition.metadata      nothing changes
//!   begin     create an empty metadata.new/                                  the caller fills it
//!   finish    write the missing files, then rename metadata.new/             from now on a node can start
//! ```
//!
//! If an attempt is interrupted before the rename, the next attempt starts over.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{ClusterId, LeaderEpoch, NodeId, TopicId, TopicName, TopicPartition, limits};
use uuid::Uuid;

use crate::Error;
use crate::files::checkpoint::{FIRST_DIRTY, HIGH_WATERMARK, LOG_START, RECOVERY_POINT, read_offsets, write_offsets};
use crate::files::directory_check::{has_metadata, is_partition};
use crate::files::directory_identity::{DirectoryIdentity, check_format, lock_root, read_identity, write_identity};
use crate::files::leader_epochs::LeaderEpochs;
use crate::files::partition_metadata::{METADATA, parse_topic_id, partition_of, write_topic_id};
use crate::io::{Io, Lock, read_small};
use crate::journal::Journal;
use crate::keys::{history_mode, remove_runs};
use crate::kv::KvStore;

const NEW: &str = "metadata.new";

/// A topic that was discovered from its partition directories.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundTopic {
    /// The topic id read from the partition directories, or a newly generated id if none could be read.
    pub id: TopicId,
    pub name: TopicName,
    /// The topic's partition count, inferred from the highest partition number that has a directory.
    pub partitions: u32,
    /// The partitions whose directory is missing. They will be empty after the metadata is rebuilt.
    pub missing: Vec<u32>,
    /// Whether the topic was compacted.
    pub was_compacted: bool,
    /// The topic's `key.index` if that was `history` or `streams`, as far as the files of its key index show.
    pub history: Option<KeyIndexMode>,
}

/// A locked data directory whose metadata is lost.
#[derive(Debug)]
pub struct LostMetadata {
    io: Arc<dyn Io>,
    root: PathBuf,
    identity: DirectoryIdentity,
    cluster_id: ClusterId,
    topics: Vec<FoundTopic>,
    last_epoch: LeaderEpoch,
    /// The partition directories whose topic id cannot be read, each with the topic id that will be written to it.
    missing_ids: BTreeMap<PathBuf, TopicId>,
    _lock: Box<dyn Lock>,
}

/// Opens the metadata store of a stopped node. Also returns a lock on the data directory; the node cannot start until
/// that lock is released.
///
/// # Errors
/// [`Error::Directory`] if there is no metadata or a node is using the directory; otherwise as for [`KvStore::open`].
pub fn open_metadata(io: &dyn Io, root: &Path) -> Result<(KvStore, Box<dyn Lock>), Error> {
    let identity = read_identity(io, root)?.filter(|_| has_metadata(io, root));
    let reason = "it has no metadata/; check that the path is a node's data directory".to_owned();
    let identity = identity.ok_or_else(|| Error::Directory { path: root.to_owned(), reason })?;

    let lock = lock_root(io, root)?;
    Ok((KvStore::open(&root.join("metadata"), identity.node_id, Uuid::new_v4())?, lock))
}

impl LostMetadata {
    /// Locks the data directory and discovers its topics from the partition directories.
    ///
    /// # Errors
    /// [`Error::Directory`] if the metadata store still exists, if there are no partition directories, if the partition
    /// directories contradict one another, or if a node is using the data directory; [`Error::Corrupt`] if
    /// `meta.properties` is damaged; [`Error::Io`].
    pub fn inspect(io: Arc<dyn Io>, root: &Path) -> Result<Self, Error> {
        let refuse = |reason: String| Error::Directory { path: root.to_owned(), reason };
        let entries = io.list(root).map_err(Error::io("list", root))?;
        check_format(io.as_ref(), root)?;
        if has_metadata(io.as_ref(), root) {
            let reason = "metadata/ already exists. If it is damaged, move it away first, then run this command again";
            return Err(refuse(reason.to_owned()));
        }
        let directories = entries.into_iter().filter(|entry| entry.is_dir).map(|entry| root.join(entry.name));
        let mut found: BTreeMap<TopicName, BTreeMap<u32, (PathBuf, Option<TopicId>)>> = BTreeMap::new();
        for directory in directories.filter(|directory| is_partition(io.as_ref(), directory)) {
            let Some(tp) = partition_of(&directory) else { continue };
            if tp.partition.get() >= limits::PARTITIONS_PER_TOPIC_MAX {
                return Err(refuse(format!(
                    "{tp} is not a valid partition: a topic has at most {} partitions",
                    limits::PARTITIONS_PER_TOPIC_MAX
                )));
            }
            let path = directory.join(METADATA);
            let id = read_small(io.as_ref(), &path)
                .map_err(Error::io("read", &path))?
                .and_then(|bytes| parse_topic_id(&bytes));
            found.entry(tp.topic).or_default().insert(tp.partition.get(), (directory, id));
        }
        if found.is_empty() {
            return Err(refuse("it has no partitions from which to rebuild the metadata".to_owned()));
        }
        let lock = lock_root(io.as_ref(), root)?;
        let drawn = DirectoryIdentity { node_id: NodeId::new(1), directory_id: Uuid::new_v4(), cluster_id: None };
        let identity = read_identity(io.as_ref(), root)?.unwrap_or(drawn);
        // This file only shows whether the topic was compacted; damage in it is repaired elsewhere.
        let compacted = read_offsets(io.as_ref(), &root.join(FIRST_DIRTY)).unwrap_or_default();
        let directories = found.values().flat_map(BTreeMap::values).map(|(directory, _)| directory);
        let epochs = directories.filter_map(|directory| LeaderEpochs::read(io.as_ref(), directory).ok()??.latest());
        let last_epoch = epochs.max().unwrap_or(LeaderEpoch::ZERO);
        let mut topics = Vec::new();
        let mut missing_ids = BTreeMap::new();
        for (name, partitions) in found {
            let mut ids: Vec<_> = partitions.values().filter_map(|(_, id)| *id).collect();
            ids.dedup();
            if ids.len() > 1 {
                let reason = format!(
                    "the partitions of {name} belong to different topics according to {METADATA}; move the outdated \
                     directories away"
                );
                return Err(refuse(reason));
            }
            let id = ids.first().copied().unwrap_or_else(|| TopicId::new(Uuid::new_v4()));
            let count = partitions.keys().last().map_or(0, |last| last + 1);
            let missing = (0..count).filter(|partition| !partitions.contains_key(partition)).collect();
            let was_compacted = compacted.keys().any(|tp| tp.topic == name);
            let history = partitions.values().find_map(|(directory, _)| history_mode(io.as_ref(), directory));
            missing_ids
                .extend(partitions.into_values().filter(|(_, id)| id.is_none()).map(|(directory, _)| (directory, id)));
            topics.push(FoundTopic { id, name, partitions: count, missing, was_compacted, history });
        }
        let cluster_id = identity.cluster_id.unwrap_or_else(|| ClusterId::new(Uuid::new_v4()));
        Ok(Self { io, root: root.to_owned(), identity, cluster_id, topics, last_epoch, missing_ids, _lock: lock })
    }

    /// The ids of the node and the directory.
    pub fn identity(&self) -> DirectoryIdentity {
        self.identity
    }

    /// The cluster id stored in the data directory, or a newly generated id if that is lost.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// The topics discovered from the partition directories, ordered by name.
    pub fn topics(&self) -> &[FoundTopic] {
        &self.topics
    }

    /// The highest leader epoch found in any partition. After the metadata is rebuilt, leaders must use epochs above
    /// this value.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.last_epoch
    }

    /// Creates the directory for the new metadata.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn begin(&self) -> Result<PathBuf, Error> {
        let path = self.root.join(NEW);
        match self.io.remove_dir_all(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::io("remove", &path)(error));
            }
            _ => {}
        }
        self.io.create_dir_all(&path).map_err(Error::io("create", &path))?;
        Ok(path)
    }

    /// Removes the checkpoint entries of partitions whose directory is missing. Such a partition gets a new, empty log
    /// after the metadata is rebuilt, and its old entries would prevent that log from opening.
    fn forget_missing(&self) -> Result<(), Error> {
        let is_missing = |tp: &TopicPartition| {
            self.topics.iter().any(|topic| topic.name == tp.topic && topic.missing.contains(&tp.partition.get()))
        };
        for name in [RECOVERY_POINT, HIGH_WATERMARK, LOG_START, FIRST_DIRTY] {
            let path = self.root.join(name);
            // A damaged file is repaired elsewhere.
            let Ok(mut offsets) = read_offsets(self.io.as_ref(), &path) else { continue };
            let before = offsets.len();
            offsets.retain(|tp, _| !is_missing(tp));
            if offsets.len() < before {
                write_offsets(self.io.as_ref(), &path, &offsets)?;
            }
        }
        Ok(())
    }

    /// Installs the new metadata, which the caller has written and closed.
    ///
    /// # Errors
    /// [`Error::Io`]. Unless only the final directory sync failed, the data directory then still has no usable
    /// metadata, and the rebuild can be repeated from the start.
    pub fn finish(self) -> Result<(), Error> {
        self.forget_missing()?;
        // These topics lose their key index, and a later one must not take over its files.
        for topic in self.topics.iter().filter(|topic| topic.history.is_none()) {
            for partition in (0..topic.partitions).filter(|partition| !topic.missing.contains(partition)) {
                remove_runs(self.io.as_ref(), &self.root.join(format!("{}-{partition}", topic.name)))?;
            }
        }
        for (directory, topic) in &self.missing_ids {
            write_topic_id(self.io.as_ref(), directory, *topic)?;
        }
        if read_identity(self.io.as_ref(), &self.root)?.is_none() {
            // The journal may be lost too, and a directory with a `meta.properties` must have one.
            Journal::create(self.io.as_ref(), &self.root)?;
        }
        write_identity(
            self.io.as_ref(),
            &self.root,
            &DirectoryIdentity { cluster_id: Some(self.cluster_id), ..self.identity },
        )?;
        let place = self.root.join("metadata");
        // Move the remains of the old metadata aside. Even an empty directory would prevent the rename.
        let aside = self.root.join(format!("metadata.{}-lost", Uuid::new_v4().simple()));
        match self.io.rename(&place, &aside) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::io("rename", &place)(error));
            }
            _ => {}
        }
        let new = self.root.join(NEW);
        self.io.rename(&new, &place).map_err(Error::io("rename", &new))?;
        self.io.sync_dir(&self.root).map_err(Error::io("sync directory", &self.root))
    }
}
