//! The Rust client of Tidegate's HTTP API.
//!
//! Record values are preserved byte for byte. Every error reports whether the request may have had side effects. A
//! [`Client`] tries the next server only if it cannot connect or the node is out of service, and otherwise retries a
//! request only after a 401, with a new token. A [`Producer`] and the [`transaction`] and [`keys`] methods retry failed
//! requests without creating duplicates.
//!
//! ```no_run
//! use tidegate_client::{Client, Fetch, NewRecord, NewTopic, ProduceOptions};
//!
//! # async fn example() -> Result<(), tidegate_client::Error> {
//! let client = Client::new("http://127.0.0.1:8080")?;
//! client.ensure_topic("hello", &NewTopic::default()).await?;
//! let record = NewRecord::text("world").key("greeting");
//! let produced = client.produce("hello", &[record], &ProduceOptions::default()).await?;
//! let at = &produced.results[0];
//! let fetched = client.fetch("hello", at.partition, &Fetch::from_offset(at.offset)).await?;
//! assert_eq!(fetched.records[0].value.as_bytes(), Some(&b"world"[..]));
//! # Ok(())
//! # }
//! ```
//!
//! For high throughput, use the producer and the consumer, which add batching, retries and prefetching:
//!
//! ```no_run
//! # use tidegate_client::{Client, NewRecord, Until};
//! # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! let producer = client.producer().build()?;
//! for n in 0..1_000_000 {
//!     // Await the delivery for the record's position.
//!     let _delivery = producer.send("numbers", NewRecord::text(n.to_string())).await?;
//! }
//! producer.close().await?;
//! let mut consumer = client.consumer().topic("numbers").until(Until::Latest).build().await?;
//! while let Some(batch) = consumer.next().await? {
//!     println!("{} records of partition {}", batch.len(), batch.partition);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`client`] | the client and its builder |
//! | [`error`] | errors and problem objects |
//! | [`record`], [`serializer`] | records and their values; typed keys and values |
//! | [`produce`] | writing records: JSON, lines, stored batches |
//! | [`fetch`] | reading records: JSON, stored batches, single values, offsets |
//! | [`keys`] | one key's value and records, conditional appends, deleting and listing keys |
//! | [`batch`] | encoding stored batches |
//! | [`producer`], [`identity`] | batching, retries, acknowledgements; producer ids |
//! | [`partitioner`] | choosing a partition for each record |
//! | [`consumer`] | reading partitions in order, with prefetch |
//! | [`group_consumer`] | a member of a consumer group; a worker that writes each result once |
//! | [`transaction`] | records and offsets that are committed together |
//! | [`queue`] | queues, and their workers |
//! | `retry` | retries for transaction, queue and key requests |
//! | [`follower`] | following a topic over a WebSocket |
//!
//! The crate's root exports the public modules of three private folders:
//!
//! | folder | module | subject |
//! |---|---|---|
//! | `admin` | [`topics`], [`description`] | requests about topics and the cluster, and their responses |
//! | | [`cluster`] (`node_status.rs`) | a node's readiness, version and clock |
//! | | `members`, `moves` | changing the nodes; moving replicas and leaders |
//! | | [`group`] | consumer groups and their offsets |
//! | | `transactions` | listing, describing and aborting transactions |
//! | | [`security`] | tokens, users, ACLs and quotas |
//! | | [`backup`] | what a backup saves besides records |
//! | `auth` | [`token_source`], [`oauth`], `password` | obtaining and refreshing tokens |
//! | | [`secret`] | strings that are hidden from logs |
//! | `transport` | [`headers`], [`tls`] | headers of all requests; certificates |
//! | | `call`, `address`, `socket` | one request and its response; URLs; a WebSocket and its token |
//! | | `routing`, `backoff` | the leaders of partitions; pauses between retries |

mod admin;
mod auth;
pub mod batch;
pub mod client;
pub mod consumer;
pub mod error;
pub mod fetch;
pub mod follower;
pub mod group_consumer;
pub mod identity;
pub mod keys;
pub mod partitioner;
pub mod produce;
pub mod producer;
pub mod queue;
pub mod record;
mod retry;
pub mod serializer;
pub mod transaction;
mod transport;

pub use admin::description::{
    ClusterDescription, ConfigEntry, Fault, GroupTopicPartition, Health, NodeDescription, PartitionDescription,
    TopicDescription, TopicSummary,
};
pub use admin::group::{GroupDescription, GroupMember, GroupOffset, GroupPartition, GroupReset, GroupSummary};
pub use admin::members::{NodeVersions, UpgradePlan};
pub use admin::moves::{Election, MoveGoal, MovePlan, MovingPartition, PlannedMove, ProposedMove, Reassignment};
pub use admin::node_status::Liveness;
pub use admin::topics::{NewTopic, TopicChange};
pub use admin::transactions::{Aborted, TransactionDescription, TransactionPartition};
pub use admin::{backup, description, group, node_status as cluster, security, topics};
pub use auth::oauth::OAuthClient;
pub use auth::secret::Secret;
pub use auth::token_source::{Token, TokenSource};
pub use auth::{oauth, secret, token_source};
pub use client::{Client, ClientBuilder, Endpoint};
pub use consumer::{ConsumedBatch, Consumer, ConsumerBuilder, ConsumerConfig, ConsumerError, ConsumerMetrics, Until};
pub use error::{Error, Problem};
pub use fetch::{
    Fetch, FetchedBatches, FetchedRecords, MatchingRecords, OffsetQuery, OffsetReset, Offsets, StartPosition,
    StoredValue,
};
pub use follower::{FollowEvent, FollowOptions, Follower};
pub use group_consumer::{
    GroupConsumer, GroupConsumerBuilder, GroupGap, GroupPoll, GroupPosition, GroupRecord, GroupRecords,
    RebalanceListener, Worker,
};
pub use identity::{BoundProducer, ProducerIdentity};
pub use keys::{KeyPage, KeyRecords, KeyValue, ListedKey};
pub use partitioner::Partitioner;
pub use produce::{Acks, AppendedBatches, Lines, ProduceOptions, Produced, ProducedLines, RecordPosition};
pub use producer::{Delivery, Producer, ProducerBuilder, ProducerConfig, ProducerError, ProducerMetrics};
pub use record::{Header, NewRecord, Record, Value};
pub use transaction::{ClaimedName, Committed, ProducedPart, Step, Transaction, TransactionOptions};
pub use transport::headers::RequestHeaders;
pub use transport::{headers, tls};
