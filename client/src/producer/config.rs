//! The configuration of a producer, and its builder.

use std::sync::Arc;
use std::time::Duration;

use tidegate_types::Codec;

use crate::client::Client;
use crate::error::Error;
use crate::partitioner::{KeyHash, Partitioner};
use crate::produce::Acks;

/// The configuration of a [`Producer`](super::Producer). Defaults are in parentheses.
#[derive(Debug, Clone)]
pub struct ProducerConfig {
    /// The uncompressed size at which a batch is full and is sent immediately (256 KiB). It is capped at the topic's
    /// `max.message.bytes`.
    pub batch_bytes: usize,
    /// The longest time that a batch waits for more records (5 ms).
    pub linger: Duration,
    /// The size of the buffer (32 MiB). A record occupies buffer space until it is acknowledged or fails, and every
    /// batch occupies a further 1 KiB.
    ///
    /// [`Producer::send`](super::Producer::send) waits while the buffer is full.
    pub buffer_bytes: usize,
    /// How long [`Producer::send`](super::Producer::send) waits for space in the buffer and for the topic's metadata
    /// (60 s).
    pub max_block: Duration,
    /// How long after [`Producer::send`](super::Producer::send) the producer keeps trying to deliver a record (120 s).
    ///
    /// The time counts from the first record in a batch, so later records get slightly less. Their time is shortened by
    /// at most `linger` or a sixteenth of this timeout, whichever is longer.
    pub delivery_timeout: Duration,
    /// The timeout of one request (30 s).
    pub request_timeout: Duration,
    /// The delay before the first retry (100 ms). It doubles with each further retry.
    pub retry_backoff: Duration,
    /// The maximum delay between retries (1 s). Every delay varies randomly by up to 20%.
    pub retry_backoff_max: Duration,
    /// The maximum number of concurrent requests per partition (5, the most that an idempotent producer allows). If the
    /// producer is idempotent or the value is 1, a partition's records are written in the order of the
    /// [`Producer::send`](super::Producer::send) calls. Otherwise up to `max_in_flight - 1` batches can overtake a
    /// batch that is retried.
    pub max_in_flight: usize,
    /// Whether each record is written once and in order, even if requests are retried (default: `true`). As in Kafka,
    /// partitions detect duplicates by producer id and sequence number.
    ///
    /// Idempotence requires [`Acks::All`] and `resend_in_doubt`, and is silently turned off without them. To get an
    /// error instead, enable it explicitly with [`ProducerBuilder::idempotent`]. Set it to `false` for a server that
    /// does not support producer ids, which would reject the records.
    ///
    /// Keep `delivery_timeout` below `producer.id.expiration.ms` (one day), after which partitions forget an idle
    /// producer.
    pub idempotent: bool,
    /// Whether to retry a batch that may already have been written (default: `true`).
    ///
    /// The producer cannot tell whether a batch was written after a timeout, a broken connection or a gateway error
    /// from a proxy. Unless the producer is `idempotent`, the retry can create duplicates.
    ///
    /// With `false`, such a batch fails with [`tidegate_types::SideEffects::Possible`]. Batches that were certainly not
    /// written are still retried until `delivery_timeout`.
    pub resend_in_doubt: bool,
    /// Whether the producer stops sending to a partition once one of its records has failed (default: `false`). Later
    /// records for that partition fail with [`super::ProducerError::Stopped`] until you call
    /// [`Producer::resume`](super::Producer::resume). Earlier records and other partitions are not affected.
    ///
    /// With `max_in_flight` 1, no record after the failed one is written. With a higher value, later records may
    /// already be in flight, so check each record's result. The failed record itself may have been written if its error
    /// reports possible side effects.
    pub stop_at_failure: bool,
    /// The compression of batches (none).
    pub codec: Codec,
    /// When the server acknowledges ([`Acks::All`]).
    pub acks: Acks,
    /// Chooses the partition of records that do not name one ([`KeyHash`]).
    pub partitioner: Arc<dyn Partitioner>,
    /// How often a topic's metadata is refreshed to discover new partitions (5 minutes).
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

/// The in-flight limit for idempotent producers. A partition remembers a producer's last five batches, and buffers up
/// to four that arrive out of order.
const IN_FLIGHT_MAX: usize = 5;

impl ProducerConfig {
    /// Whether `acks` is `All` and `resend_in_doubt` is set, as idempotence requires.
    pub(super) fn may_be_idempotent(&self) -> bool {
        self.acks == Acks::All && self.resend_in_doubt
    }

    /// Rejects sizes, limits and timeouts of zero, and settings that contradict each other, such as idempotence without
    /// `acks=all`.
    pub(super) fn check(&self) -> Result<(), Error> {
        let refuse = |what: &str| Err(Error::Input(format!("a producer needs {what}")));
        if self.batch_bytes == 0 || self.buffer_bytes == 0 {
            return refuse("batch_bytes and buffer_bytes of at least 1");
        }
        if self.max_in_flight == 0 {
            return refuse("max_in_flight of at least 1");
        }
        if self.idempotent && !self.may_be_idempotent() {
            return refuse("acks=all and resend_in_doubt to be idempotent");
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

    /// Sets [`ProducerConfig::idempotent`] explicitly. Building the producer then fails if other settings conflict with
    /// it.
    #[must_use]
    pub fn idempotent(mut self, idempotent: bool) -> Self {
        self.config.idempotent = idempotent;
        self.is_explicit = true;
        self
    }

    /// Sets the whole configuration. `idempotent` is turned off unless `acks` is `All` and `resend_in_doubt` is set.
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
