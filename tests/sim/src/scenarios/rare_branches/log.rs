//! A topic with one partition, which remembers what was written to it and can check that nothing is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::{Gateway, NewTopic, ProduceOptions, ProduceResponse, RequestIdentity, TransactionOptions};
use tidegate_types::{ErrorCode, NodeId, PartitionIndex, TopicName};
use tokio::time::sleep;

use super::kill_and_start;
use crate::checks::until_healthy;
use crate::client::{Failure, new_record, read_all, request, retry};
use crate::scenarios::steps::{C, until};
use crate::trace;
use crate::world::world;

const PARTITION: PartitionIndex = PartitionIndex::new(0);
const SEGMENT_TIME: Duration = Duration::from_millis(300);

pub const COMPACTED: &[(&str, &str)] = &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")];

/// All records have the same key. A record's number is its value, and also the idempotency key of its request.
pub struct Log {
    pub topic: &'static str,
    /// The offset of each record, by its number.
    offsets: Vec<u64>,
    start: u64,
}

impl Log {
    /// Creates the topic. Messages that were logged earlier are forgotten.
    pub async fn create(topic: &'static str, replicas: &'static [NodeId], config: &[(&str, &str)]) -> Self {
        trace::forget_messages();
        let segment_ms = SEGMENT_TIME.as_millis().to_string();
        let defaults = [("segment.ms", &*segment_ms), ("file.delete.delay.ms", "0")];
        let config = defaults.iter().chain(config).map(|(name, value)| (name.to_string(), value.to_string()));
        let new = NewTopic {
            name: TopicName::new(topic).unwrap(),
            partitions: None,
            replication_factor: Some(replicas.len() as u16),
            config: BTreeMap::from_iter(config),
        };
        let create = |gateway: &'static Gateway| async {
            Ok(gateway.create_topic_on(new, Some(vec![replicas.to_vec()])).await?)
        };
        request("create topic", create).await.unwrap();

        until("all nodes know the topic", || world().gateways().all(|gateway| gateway.topic(topic).is_ok())).await;
        Self { topic, offsets: Vec::new(), start: 0 }
    }

    /// Creates a topic on C with three segments.
    pub async fn filled(topic: &'static str, config: &[(&str, &str)]) -> Self {
        let mut log = Self::create(topic, &[C], config).await;
        log.fill().await;
        log
    }

    pub async fn delete(self) {
        let topic = self.topic;
        let deleted = retry("delete topic", |gateway| async move { Ok(gateway.delete_topic(topic).await?) }).await;
        assert!(deleted.as_ref().err().is_none_or(|it| it.code() == Some(ErrorCode::TopicNotFound)), "{deleted:?}");
    }

    pub fn directory(&self) -> String {
        format!("{}-0", self.topic)
    }

    /// Sends the request with the record that has this number, and returns the record's offset.
    async fn send(&self, number: usize) -> u64 {
        let topic = self.topic;
        let response = retry("produce", |gateway| append(gateway, topic, number)).await.unwrap();
        response.partitions[0].receipt.as_ref().unwrap().base_offset.get()
    }

    pub async fn write(&mut self) {
        let offset = self.send(self.offsets.len()).await;
        assert!(self.offsets.last() < Some(&offset), "{}: offset {offset} is used again", self.topic);
        self.offsets.push(offset);
    }

    /// Checks that the next record is not acknowledged. [`Log::write`] retries the same request.
    pub async fn write_in_vain(&self) {
        let failure = request("produce", |gateway| append(gateway, self.topic, self.offsets.len())).await.unwrap_err();
        assert!(failure.is_transient(), "{failure}");
    }

    /// Writes a record to a new segment.
    pub async fn roll(&mut self) {
        sleep(SEGMENT_TIME + Duration::from_millis(100)).await;
        self.write().await;
    }

    /// Writes one record to each of three segments.
    pub async fn fill(&mut self) {
        self.write().await;
        self.roll().await;
        self.roll().await;
    }

    /// Writes segments until the condition holds, because only sealed segments are compacted.
    pub async fn roll_until(&mut self, condition: impl Fn() -> bool) {
        while !condition() {
            self.roll().await;
        }
    }

    /// Writes a record that no reader may get.
    pub async fn write_aborted(&self) {
        let topic = self.topic;
        let write = |gateway: &'static Gateway| async move {
            let options = ProduceOptions { partition: Some(PARTITION), ..ProduceOptions::default() };
            let mut produce = gateway.produce(&*gateway.topic(topic)?, options)?;
            produce.push(&new_record(Some(b"key"), Some(b"aborted")))?;
            let mut step = gateway.transaction_step()?;
            step.add_part(produce)?;

            let options = TransactionOptions { timeout: Some(Duration::from_secs(5)), name: None };
            let id = gateway.begin_transaction(options).await?.id;
            gateway.write_step(id, 0, step).await?;
            Ok(gateway.abort_transaction(id).await?)
        };
        retry("abort", write).await.unwrap();

        // This waits for the abort marker.
        read_all(topic, 0).await;
    }

    /// Deletes the records before the one with this number, which may be the next to be written.
    pub async fn trim(&mut self, number: usize) {
        let topic = self.topic;
        let before = self.offsets.get(number).copied().unwrap_or(self.offsets.last().unwrap() + 1);
        let trim = |gateway: &'static Gateway| async move {
            Ok(gateway.trim(&*gateway.topic(topic)?, PARTITION, before).await?)
        };
        retry("trim", trim).await.unwrap();
        self.start = before;
    }

    /// Checks that readers get the records that were not deleted, and that no retry is written again.
    pub async fn verify(&self) {
        let topic = self.topic;
        let records = read_all(topic, 0).await;
        let found = Vec::from_iter(records.iter().map(|it| (it.offset, it.value.as_deref().unwrap().to_vec())));

        let is_compacted = world().metadata().topic(topic).unwrap().config.cleanup_policy.compact;
        let written =
            self.offsets.iter().enumerate().map(|(number, offset)| (*offset, number.to_string().into_bytes()));
        let is_kept = |record: &(u64, Vec<u8>)| {
            record.0 >= self.start
                && (!is_compacted || Some(&record.0) == self.offsets.last() || found.contains(record))
        };
        assert_eq!(found, Vec::from_iter(written.filter(is_kept)), "{topic} has the wrong records");

        for (number, offset) in self.offsets.iter().enumerate() {
            assert_eq!(self.send(number).await, *offset, "{topic}: a retry was written again");
        }
    }

    /// Checks that the cluster recovers, and that the log is intact and accepts writes.
    pub async fn verify_recovery(&mut self) {
        until_healthy().await;
        self.verify().await;
        self.write().await;
    }

    /// Like [`Log::verify_recovery`], but with what C has on its disk.
    pub async fn verify_after_kill(&mut self) {
        kill_and_start(C).await;
        self.verify_recovery().await;
    }
}

pub async fn append(gateway: &Gateway, topic: &str, number: usize) -> Result<ProduceResponse, Failure> {
    let identity = RequestIdentity::Key(number.to_string());
    let options = ProduceOptions { identity, partition: Some(PARTITION), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(topic)?, options)?;
    produce.push(&new_record(Some(b"key"), Some(number.to_string().as_bytes())))?;
    Ok(produce.submit()?.wait(Duration::from_secs(4)).await?)
}
