//! Identifies the partition that a directory belongs to, from the directory's name and the topic id in
//! `partition.metadata`.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tidegate_types::{PartitionIndex, TopicId, TopicName, TopicPartition};
use uuid::Uuid;

use crate::Error;
use crate::io::{Io, read_small, write_atomically};

/// The file that holds the topic id of a partition's directory.
pub(crate) const METADATA: &str = "partition.metadata";

/// Parses the topic and partition from a directory name such as `orders-7`.
pub(crate) fn partition_of(directory: &Path) -> Option<TopicPartition> {
    let name = directory.file_name()?.to_str()?;
    let (topic, partition) = name.rsplit_once('-')?;
    let tp =
        TopicPartition { topic: TopicName::new(topic).ok()?, partition: PartitionIndex::new(partition.parse().ok()?) };
    // `orders-007` is not a partition's directory.
    (tp.to_string() == name).then_some(tp)
}

/// Returns a directory's topic id and partition, or `None` if it is not a partition directory or its topic id cannot be
/// read.
pub(crate) fn partition_ids(io: &dyn Io, directory: &Path) -> Option<(TopicId, PartitionIndex)> {
    let partition = partition_of(directory)?.partition;
    Some((parse_topic_id(&read_small(io, &directory.join(METADATA)).ok()??)?, partition))
}

/// Writes the topic id to a partition's directory.
pub(crate) fn write_topic_id(io: &dyn Io, directory: &Path, topic: TopicId) -> Result<(), Error> {
    let path = directory.join(METADATA);
    write_atomically(io, &path, topic_id_text(topic).as_bytes()).map_err(Error::io("write", &path))
}

pub(crate) fn topic_id_text(topic: TopicId) -> String {
    format!("version: 0\ntopic_id: {}\n", URL_SAFE_NO_PAD.encode(topic.get().as_bytes()))
}

pub(crate) fn parse_topic_id(bytes: &[u8]) -> Option<TopicId> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    if lines.next()? != "version: 0" {
        return None;
    }
    let id = URL_SAFE_NO_PAD.decode(lines.next()?.strip_prefix("topic_id: ")?).ok()?;
    Uuid::from_slice(&id).ok().map(TopicId::new)
}
