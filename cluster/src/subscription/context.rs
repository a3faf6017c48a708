//! The node-wide state that subscriptions use to read logs.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_types::Clock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::forward::{Leaders, Log, Logs};
use crate::limits::Limit;
use crate::membership::node_lease::NodeLease;

/// The node-wide state that fetches and subscriptions need to read logs.
#[derive(Debug)]
pub(crate) struct FetchContext {
    pub(crate) leaders: Arc<Leaders>,
    pub(crate) logs: Logs,
    /// The node-wide limit on response memory. The node's internal reads count against it directly.
    pub(crate) memory: Limit,
    pub(crate) node_lease: Arc<NodeLease>,
    /// Cancelled when the node begins to stop.
    pub(crate) draining: CancellationToken,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metadata: watch::Receiver<VersionedImage>,
}

impl FetchContext {
    /// If the partition was closed, replaces a read `error` with `LeaderUnavailable`, or `TopicNotFound` if the topic
    /// is gone. The read may have failed only because the partition's files were removed.
    pub(crate) fn explain(&self, partition: &Log, error: Error) -> Error {
        let topic = &partition.id().topic;
        match partition.watch().has_changed() {
            Ok(_) => error,
            Err(_) if self.metadata.borrow().image.topic(topic.as_str()).is_some() => Error::LeaderUnavailable,
            Err(_) => Error::TopicNotFound(topic.to_string()),
        }
    }
}
