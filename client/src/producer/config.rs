//! The configuration of a producer, and its builder.

use std::sync::Arc;
use std::time::Duration;

use tidegate_types::Codec;

use crate::client::Client;
use crate::error::Error;
use crate::partitioner::{KeyHash, Partitioner};
use crate::produce::Acks;

/// The configuration of a [`Producer`](super::Producer). Defaults are in brackets.
#[derive(Debug, Clone)]
pub struct ProducerConfig {
    /// The size of a full batch before compression (256 KiB), which is sent at once. The topic's `max.message.bytes` is
    /// the upper limit.
    pub batch_bytes: usize,
    /// The longest time that a batch waits for more records (5 ms).
    pub linger: Duration,
    /// The size of the buffer (32 MiB): all records without a result, and 1 KiB for each of their batches. If it is
    /// full, [`Producer::send`](super::Producer::send) waits.
    pub buffer_bytes: usize,
    /// How long [`Producer::send`](super::Producer::send) waits for space in the buffer and for the topic's partitions
    /// (60 s).
    pub max_block: Duration,
    /// How long after [`Producer::send`](super::Producer::send) a record is sent and repeated (120 s). Then its
    /// delivery fails. All records of a batch expire with the first one, so later records have less time: by at most
    /// `linger`, or by a sixteenth of this if that is longer.
    pub delivery_timeout: Duration,
    /// The time limit of one request (30 s).
    pub request_timeout: Duration,
    /// The pause before the first retry (100 ms). It doubles with each further retry …
    pub retry_backoff: Duration,
    /// … up to this (1 s). All pauses vary by up to a fifth.
    pub retry_backoff_max: Duration,
    /// Concurrent requests for one partition (5, which is the maximum for an idempotent producer). If the producer is
    /// idempotent or this is 1, the records of a partition are written in the order of
    /// [`Producer::send`](super::Producer::send). Otherwise a batch that is repeated can be overtaken by fewer batches
    /// than this.
    pub max_in_flight: usize,
    /// Whether each record is written once and in order, even if requests are repeated (`true`). The producer requests
    /// an id from the cluster, and its batches have sequences, so that partitions recognise duplicates. This needs
    /// [`Acks::All`] and `resend_in_doubt`; without them it is off, unless it was set with
    /// [`ProducerBuilder::idempotent`], which is an error then. Servers that do not know producer ids refuse the
    /// records; set this to `false` for them.
    ///
    /// Partitions remember a producer for a day after its last batch (`producer.id.expiration.ms`). `delivery_timeout`
    /// should be shorter than that.
    pub idempotent: bool,
    /// Whether a batch with an unknown outcome is sent again
    /// (`true`). The outcome is unknown after a timeout, a broken connection or a gateway's error. A producer that is
    /// not `idempotent` can then write records twice. With `false` it never does: the batch fails with
    /// [`tidegate_types::SideEffects::Possible`]. Batches that were certainly not written are still repeated until
    /// `delivery_timeout`. The batches behind a failed one are sent, unless `stop_at_failure` is set.
    pub resend_in_doubt: bool,
    /// Whether a partition stops at its first failed record
    /// (`false`). The records behind it are not sent: they fail with [`super::ProducerError::Stopped`], like every
    /// later `send` to the partition until [`Producer::resume`](super::Producer::resume). Records before it are still
    /// sent, and other partitions continue. With `max_in_flight` 1, the partition then has exactly the records before
    /// the failed one, and the failed one itself if it has possible side effects. With more requests in flight, records
    /// behind it may also have been written; their deliveries say so.
    pub stop_at_failure: bool,
    /// The compression of batches (none).
    pub codec: Codec,
    /// When the server acknowledges ([`Acks::All`]).
    pub acks: Acks,
    /// Chooses the partition of records that do not name one ([`KeyHash`]).
    pub partitioner: Arc<dyn Partitioner>,
    /// The longest time until new partitions of a topic are used (5 minutes).
    pub metadata_max_age: Duration,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            batch_bytes: 256 << 10,
            linger: Duration::from_millis(5),
            buffer_bytes: 32 << 20,
            max_block: Duration::from_secs(60),
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            max_in_flight: 5,
            idempotent: true,
            resend_in_doubt: true,
            stop_at_failure: false,
            codec: Codec::None,
            acks: Acks::All,
            partitioner: Arc::new(KeyHash),
            metadata_max_age: Duration::from_secs(300),
        }
    }
}

/// Partitions remember the last five batches of a producer, and hold up to four early ones.
const IN_FLIGHT_MAX: usize = 5;

impl ProducerConfig {
    /// Whether the other settings allow an idempotent producer.
    pub(super) fn may_be_idempotent(&self) -> bool {
        self.acks == Acks::All && self.resend_in_doubt
    }

    /// Refuses settings that cannot work.
    pub(super) fn check(&self) -> Result<(), Error> {
        let refuse = |what: &str| Err(Error::Input(format!("a producer needs {what}")));
        if self.batch_bytes == 0 || self.buffer_bytes == 0 {
            return refuse("batch_bytes and buffer_bytes of at least 1");
        }
        if self.max_in_flight == 0 {
            return refuse("max_in_flight of at least 1");
        }
        if self.idempotent && !self.may_be_idempotent() {
            return refuse("acks of all, and resend_in_doubt, to be idempotent");
        }
        if self.idempotent && self.max_in_flight > IN_FLIGHT_MAX {
            return refuse("max_in_flight of at most 5 to be idempotent");
        }
        if self.delivery_timeout < self.linger || self.delivery_timeout.is_zero() || self.request_timeout.is_zero() {
            return refuse("a request_timeout, and a delivery_timeout that is no shorter than linger");
        }
        if self.retry_backoff > self.retry_backoff_max {
            return refuse("a retry_backoff that is no longer than retry_backoff_max");
        }
        Ok(())
    }
}

/// Configures a [`Producer`](super::Producer). Returned by [`Client::producer`].
#[derive(Debug, Clone)]
pub struct ProducerBuilder {
    pub(super) client: Client,
    pub(super) config: ProducerConfig,
    /// Whether [`ProducerBuilder::idempotent`] was called.
    pub(super) is_explicit: bool,
}

macro_rules! setters {
    ($($name:ident: $type:ty,)*) => {
        impl ProducerBuilder {
            $(
                #[doc = concat!("Sets [`ProducerConfig::", stringify!($name), "`].")]
                #[must_use]
                pub fn $name(mut self, $name: $type) -> Self {
                    self.config.$name = $name;
                    self
                }
            )*
        }
    };
}

setters! {
    batch_bytes: usize,
    linger: Duration,
    buffer_bytes: usize,
    max_block: Duration,
    delivery_timeout: Duration,
    request_timeout: Duration,
    retry_backoff: Duration,
    retry_backoff_max: Duration,
    max_in_flight: usize,
    resend_in_doubt: bool,
    stop_at_failure: bool,
    codec: Codec,
    acks: Acks,
    metadata_max_age: Duration,
}

impl ProducerBuilder {
    /// Sets [`ProducerConfig::partitioner`].
    #[must_use]
    pub fn partitioner(mut self, partitioner: impl Partitioner + 'static) -> Self {
        self.config.partitioner = Arc::new(partitioner);
        self
    }

    /// Sets [`ProducerConfig::idempotent`]. Settings that contradict it are an error then.
    #[must_use]
    pub fn idempotent(mut self, idempotent: bool) -> Self {
        self.config.idempotent = idempotent;
        self.is_explicit = true;
        self
    }

    /// Sets the whole configuration. `idempotent` is turned off if other settings contradict it.
    #[must_use]
    pub fn config(mut self, config: ProducerConfig) -> Self {
        self.config = config;
        self
    }
}

impl Client {
    /// Returns a builder for a producer.
    pub fn producer(&self) -> ProducerBuilder {
        ProducerBuilder { client: self.clone(), config: ProducerConfig::default(), is_explicit: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A producer is idempotent unless other settings contradict it. An explicit contradiction is an error.
    #[tokio::test]
    async fn idempotent_by_default() {
        let client = Client::new("http://127.0.0.1:1").unwrap();
        let is_idempotent =
            |builder: ProducerBuilder| builder.build().map(|producer| producer.config().idempotent).ok();
        let new = || client.producer();
        assert_eq!(is_idempotent(new()), Some(true));
        assert_eq!(
            is_idempotent(new().config(ProducerConfig { acks: Acks::None, ..ProducerConfig::default() })),
            Some(false)
        );
        for builder in [new().acks(Acks::Leader), new().acks(Acks::None), new().resend_in_doubt(false)] {
            assert_eq!(is_idempotent(builder.clone()), Some(false));
            assert_eq!(is_idempotent(builder.clone().idempotent(false)), Some(false));
            assert_eq!(is_idempotent(builder.idempotent(true)), None);
        }
        assert_eq!(
            (is_idempotent(new().max_in_flight(6)), is_idempotent(new().max_in_flight(6).idempotent(false))),
            (None, Some(false))
        );
    }
}
