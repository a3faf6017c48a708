//! Finds the number of partitions with which a request with an `Idempotency-Key` was first written, so that its retry
//! goes the same way.
//!
//! After partitions were added, the gateway asks the old partitions for the key. A partition that has answered takes no
//! new request from a gateway that does not know of the change. So a first attempt that is still on its way is either
//! found or refused.

use tidegate_types::PartitionIndex;

use super::options::{KeyRouting, ProduceOptions};
use super::request_identity::RequestIdentity;
use crate::error::Error;
use crate::gateway::Gateway;
use crate::idempotence::{KeyScope, stamp_of_key};
use crate::metadata::image::Topic;
use crate::security::Operation;

impl KeyRouting {
    /// The routing of a request; `None` if it needs none. One that has not looked for its key knows only the topic's
    /// first number.
    pub(crate) fn of(topic: &Topic, options: &ProduceOptions) -> Option<Self> {
        let first = topic.growth.first().unwrap_or(topic.partition_count());
        options.routed_key().map(|_| options.routing.unwrap_or(Self { known: first, used: first }))
    }
}

/// The scope of keys whose records are spread over `partitions`. `None` is a request that names its partition.
pub(super) fn key_scope(topic: &Topic, partitions: Option<u32>) -> KeyScope {
    KeyScope {
        topic: topic.id,
        partitions: partitions.filter(|count| topic.growth.first().is_some_and(|first| first != *count)),
    }
}

impl ProduceOptions {
    fn routed_key(&self) -> Option<&str> {
        match &self.identity {
            RequestIdentity::Key(key) if self.partition.is_none() => Some(key),
            _ => None,
        }
    }
}

impl Gateway {
    /// Completes the options of a request that may have an `Idempotency-Key` and no partition. It comes before
    /// [`Gateway::produce`].
    ///
    /// # Errors
    /// As [`Gateway::produce`]; [`Error::LeaderUnavailable`] if partitions were added lately, and an old one does not
    /// answer.
    pub async fn route(&self, topic: &Topic, mut options: ProduceOptions) -> Result<ProduceOptions, Error> {
        let Some(key) = options.routed_key() else { return Ok(options) };
        let topic = self.topic_for(Operation::Write, topic.name.as_str())?;
        let known = topic.partition_count();
        let earlier = Vec::from_iter(topic.growth.recent(self.broker.now(), topic.config.key_window_ms));

        let first_used = if earlier.is_empty() {
            None
        } else {
            Box::pin(self.find_key(&topic, &earlier, key, options.piece)).await?
        };
        options.routing = Some(KeyRouting { known, used: first_used.unwrap_or(known) });
        Ok(options)
    }

    /// The one of the `earlier` numbers of partitions with which a key was written.
    async fn find_key(&self, topic: &Topic, earlier: &[u32], key: &str, piece: u64) -> Result<Option<u32>, Error> {
        let image = self.metadata().image;
        let id_with =
            |count: &u32| Ok(stamp_of_key(&image, self.caller(), key_scope(topic, Some(*count)), key, piece, 0)?.id);
        let ids = earlier.iter().map(id_with).collect::<Result<Vec<_>, Error>>()?;
        let old_partitions = (0..earlier.iter().copied().max().unwrap_or(0)).map(PartitionIndex::new).collect();

        let found = self.broker.leaders().find_key(topic, old_partitions, &ids).await?;
        Ok(ids.iter().zip(earlier).find(|(id, _)| Some(**id) == found).map(|(_, count)| *count))
    }
}
