//! Tests producing through the gateway: accepted requests are written, and rejected requests write nothing.

use tidegate_types::record::Header;
use tidegate_types::{BatchBuilder, Codec, Encoding, Limits, RecordSetBuilder};

use super::*;
use crate::{NewRecord, PendingProduce, ProduceOptions, RecordRule, RequestIdentity};

const FIRST: PartitionIndex = PartitionIndex::new(0);

/// A produce to one partition.
#[derive(Debug)]
pub(super) struct Sent(PendingProduce);

impl Sent {
    pub(super) async fn wait(self, timeout: Duration) -> Result<AppendReceipt, ProduceError> {
        Ok(self.0.wait(timeout).await?.partitions.remove(0).receipt.unwrap())
    }
}

/// A record without a key.
pub(super) fn text(value: &str) -> NewRecord<'_> {
    NewRecord {
        partition: None,
        key: None,
        encoding: Encoding::Text,
        value: Some(value.as_bytes()),
        headers: &[],
        timestamp: None,
    }
}

impl Node {
    pub(super) fn append(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        records: &[NewRecord<'_>],
        acks: Acks,
    ) -> Result<Sent, ProduceError> {
        let options = ProduceOptions { partition: Some(partition), acks, ..ProduceOptions::default() };
        Ok(Sent(submit(&self.gateway, topic, options, records)?))
    }
}

fn submit(
    gateway: &Gateway,
    topic: &Topic,
    options: ProduceOptions,
    records: &[NewRecord<'_>],
) -> Result<PendingProduce, ProduceError> {
    let mut produce = gateway.produce(topic, options)?;
    for record in records {
        produce.add_content(record.value.unwrap_or_default());
        produce.push(record)?;
    }
    produce.submit()
}

fn rules(error: &ProduceError) -> Vec<(usize, RecordRule)> {
    let ProduceError::Records(errors) = error else { panic!("{error:?}") };
    errors.listed.iter().map(|error| (error.index, error.rule)).collect()
}

/// One bad record in one of three partitions is enough: nothing is written to any of them. The errors name all bad
/// records.
#[tokio::test(flavor = "multi_thread")]
async fn a_bad_record_writes_nothing_anywhere() {
    let node = Node::start(Faulty::new()).await;
    let config = BTreeMap::from([
        ("cleanup.policy".to_owned(), "compact".to_owned()),
        ("max.message.bytes".to_owned(), "1024".to_owned()),
    ]);
    let new = NewTopic { name: TopicName::new("t").unwrap(), partitions: Some(3), replication_factor: None, config };
    let topic = node.gateway.create_topic(new).await.unwrap();
    let to = |partition| NewRecord { partition: Some(PartitionIndex::new(partition)), key: Some(b"k"), ..text("v") };
    let keyless = |partition| NewRecord { key: None, ..to(partition) };
    let large = "x".repeat(400);
    let part = |partition| NewRecord { value: Some(large.as_bytes()), ..to(partition) };
    let produce = |records: &[NewRecord<'_>]| submit(&node.gateway, &topic, ProduceOptions::default(), records);
    assert_eq!(rules(&produce(&[to(0), to(1), keyless(2)]).unwrap_err()), [(2, RecordRule::KeyRequired)]);
    let two = produce(&[keyless(0), to(1), to(2), keyless(2)]).unwrap_err();
    assert_eq!(rules(&two), [(0, RecordRule::KeyRequired), (3, RecordRule::KeyRequired)]);
    // Each record is small enough, but those for one partition have to be in one batch.
    let together = produce(&[to(0), part(2), part(2), part(2), to(1)]).unwrap_err();
    assert!(matches!(together, ProduceError::TooLarge { index: None, limit: 1024, .. }), "{together:?}");
    assert!(matches!(produce(&[to(0), to(3)]).unwrap_err(), ProduceError::PartitionNotFound { index: 1, .. }));
    for partition in 0..3 {
        assert_eq!(
            node.gateway.offsets(&topic, PartitionIndex::new(partition), None).await.unwrap().latest,
            Offset::ZERO
        );
    }
    let response = produce(&[to(2), to(0), to(2)]).unwrap().wait(LONG).await.unwrap();
    let written: Vec<_> = response
        .partitions
        .iter()
        .map(|part| (part.partition.get(), part.receipt.unwrap().last_offset.get()))
        .collect();
    assert_eq!(written, [(2, 1), (0, 0)]);
    assert_eq!(response.records.iter().map(|record| record.part).collect::<Vec<_>>(), [0, 1, 0]);
    node.stop().await;
}

/// A retry is recognised as a duplicate even if it violates a rule that was added to the topic after the original
/// request. New requests must satisfy the rule.
#[tokio::test(flavor = "multi_thread")]
async fn retries_are_found_before_rules_apply() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    let send = |key: &str, values: &[&str]| {
        let options = ProduceOptions { identity: RequestIdentity::Key(key.to_owned()), ..ProduceOptions::default() };
        let records: Vec<_> = values.iter().map(|value| text(value)).collect();
        let pending = submit(&node.gateway, &topic, options, &records);
        async move { Ok::<_, ProduceError>(pending?.wait(LONG).await?.partitions.remove(0).receipt.unwrap()) }
    };
    let first = send("a", &["1", "2"]).await.unwrap();
    let compacted = BTreeMap::from([("cleanup.policy".to_owned(), Some("compact".to_owned()))]);
    node.gateway.alter_topic("t", TopicChange { partitions: None, config: compacted }).await.unwrap();
    let again = send("a", &["1", "2"]).await.unwrap();
    assert_eq!(
        (again.base_offset, again.last_offset, again.origin),
        (first.base_offset, first.last_offset, crate::DuplicateStatus::Replayed)
    );
    assert_eq!(
        rules(&send("b", &["1", "2"]).await.unwrap_err()),
        [(0, RecordRule::KeyRequired), (1, RecordRule::KeyRequired)]
    );
    assert_eq!(send("a", &["1", "3"]).await.unwrap_err().code(), ErrorCode::IdempotencyKeyReused);
    assert_eq!(node.read_all(&topic).await, ["1", "2"]);
    node.stop().await;
}

/// A retry also finds a first copy that is still on its way to the disk, if the topic gets a rule in between that the
/// request breaks. The retry is acknowledged together with the copy, and nothing is written twice.
#[tokio::test(flavor = "multi_thread")]
async fn retries_find_copies_that_are_being_written() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(500), ..FaultPlan::default() });
    let send = || {
        let identity = RequestIdentity::Sequence { producer: "p".to_owned(), epoch: 0, sequence: 0 };
        submit(&node.gateway, &topic, ProduceOptions { identity, ..ProduceOptions::default() }, &[text("v")])
    };
    let first = send().unwrap();
    let compacted = BTreeMap::from([("cleanup.policy".to_owned(), Some("compact".to_owned()))]);
    node.gateway.alter_topic("t", TopicChange { partitions: None, config: compacted }).await.unwrap();
    let receipt = |response: crate::ProduceResponse| response.partitions[0].receipt.unwrap();
    let again = receipt(send().unwrap().wait(LONG).await.unwrap());
    assert_eq!(node.read_all(&topic).await, ["v"], "an acknowledged record can be read");
    let first = receipt(first.wait(LONG).await.unwrap());
    assert_eq!((again.base_offset, again.origin), (first.base_offset, crate::DuplicateStatus::Replayed));
    node.stop().await;
}

/// If the sync of a write fails, its records are not acknowledged, even if the topic acknowledges records before they
/// are synced. If a topic acknowledges only synced records, a retry is not acknowledged either, whatever its `acks`
/// are.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_acknowledges_nothing() {
    let node = Node::start(Faulty::new()).await;
    let replicated = node.topic("r", &[("durability", "replicated"), ("flush.messages", "1")]).await;
    let synced = node.topic("s", &[]).await;
    let send = async |topic, acks| {
        let identity = RequestIdentity::Key("k".to_owned());
        submit(&node.gateway, topic, ProduceOptions { identity, acks, ..ProduceOptions::default() }, &[text("v")])?
            .wait(LONG)
            .await
    };
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    node.disk.set_plan(FaultPlan { seed: 1, failures: vec![failure], ..FaultPlan::default() });
    for (topic, acks) in [(&replicated, Acks::All), (&synced, Acks::All), (&synced, Acks::Leader)] {
        assert_eq!(send(topic, acks).await.unwrap_err().code(), ErrorCode::WriteTimeout, "{} {acks:?}", topic.name);
    }
    node.disk.set_plan(FaultPlan::default());
    node.stop().await;
}

/// The encoded size of a request that may be split into batches is limited, because every record can repeat headers
/// that appear only once in the request.
#[tokio::test(flavor = "multi_thread")]
async fn divided_requests_have_bounded_memory() {
    let limits = Limits { partition_in_flight_bytes: 10_000, ..Limits::default() };
    let node = Node::start_on(Faulty::new(), SharedMetadata::new(), limits).await;
    let topic = node.topic("t", &[]).await;
    let headers = [Header { name: "kept", value: Some(&[7; 1_000]) }];
    let options = ProduceOptions { divisible_records: Some(100), ..ProduceOptions::default() };
    let produce = |count| {
        submit(&node.gateway, &topic, options.clone(), &vec![NewRecord { headers: &headers, ..text("v") }; count])
    };
    assert_eq!(produce(10).unwrap_err().code(), ErrorCode::BodyTooLarge);
    produce(9).unwrap().wait(LONG).await.unwrap();
    node.stop().await;
}

/// A request that may be split into batches is written in order, whatever its size. If a crash interrupts the write, a
/// retry writes the rest.
#[tokio::test(flavor = "multi_thread")]
async fn divided_requests_are_completed_after_a_crash() {
    let values: Vec<String> = (0..60).map(|n| format!("{n:0100}")).collect();
    let records: Vec<_> = values.iter().map(|value| text(value)).collect();
    let options = |identity| ProduceOptions { identity, divisible_records: Some(100), ..ProduceOptions::default() };
    let key = || RequestIdentity::Key("k".to_owned());
    let mut torn = 0;
    for seed in 1..=8 {
        let node = Node::start(Faulty::new()).await;
        let topic = node.topic("t", &[("max.message.bytes", "1024")]).await;
        // The content fits into a batch, but not with the lengths of its fields.
        let large = "x".repeat(1024 - 61);
        let refused =
            submit(&node.gateway, &topic, options(RequestIdentity::None), &[text("v"), text(&large)]).unwrap_err();
        assert!(matches!(refused, ProduceError::TooLarge { index: Some(1), .. }), "{refused:?}");
        // The first write also creates files, and reserves space behind the records.
        node.produce(&topic, &["first"]).await.unwrap();
        node.broker.partitions().leading(&topic, PartitionIndex::new(0)).unwrap().with_log(|_| ()).await.unwrap();
        node.disk.set_plan(FaultPlan { cut_at: Some(node.disk.steps() + seed % 2), seed, ..FaultPlan::default() });
        let _ = submit(&node.gateway, &topic, options(key()), &records).unwrap().wait(LONG).await;
        let node = node.crash(Crash::Random(seed)).await;
        let written = node.read_all(&topic).await.split_off(1);
        assert_eq!(written, values[..written.len()]);
        torn += u32::from((1..60).contains(&written.len()));
        for _ in 0..2 {
            let response = submit(&node.gateway, &topic, options(key()), &records).unwrap().wait(LONG).await.unwrap();
            let receipt = response.partitions[0].receipt.unwrap();
            assert_eq!((receipt.base_offset.get(), receipt.last_offset.get(), response.records.len()), (1, 60, 60));
        }
        assert_eq!(node.read_all(&topic).await.split_off(1), values);
        node.stop().await;
    }
    assert!(torn > 0, "no crash has cut a request");
}

/// Clients can neither write to internal topics nor change them. The node itself can.
#[tokio::test(flavor = "multi_thread")]
async fn internal_topics_belong_to_the_node() {
    let node = Node::start(Faulty::new()).await;
    let client = &node.gateway;
    let own = Gateway::new(&node.broker, Principal::NODE);
    let new = || NewTopic {
        name: TopicName::new("__tidegate_t").unwrap(),
        partitions: None,
        replication_factor: None,
        config: BTreeMap::new(),
    };
    assert_eq!(client.create_topic(new()).await.unwrap_err().code(), ErrorCode::ValidationFailed);
    let topic = own.create_topic(new()).await.unwrap();
    let produce = |gateway: &Gateway| submit(gateway, &topic, ProduceOptions::default(), &[text("v")]);
    produce(&own).unwrap().wait(LONG).await.unwrap();
    let refused = [
        produce(client).unwrap_err().code(),
        client.trim(&topic, FIRST, 1).await.unwrap_err().code(),
        client.alter_topic("__tidegate_t", TopicChange::default()).await.unwrap_err().code(),
        client.delete_topic("__tidegate_t").await.unwrap_err().code(),
    ];
    assert_eq!(refused, [ErrorCode::ValidationFailed; 4]);
    assert_eq!(own.trim(&topic, FIRST, 1).await.unwrap().get(), 1);
    own.delete_topic("__tidegate_t").await.unwrap();
    node.stop().await;
}

/// A small batch that would exceed the batch size limit when decompressed stays compressed, whatever the topic's codec.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_expands_too_much_stays_compressed() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[("compression.type", "uncompressed")]).await;
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 0);
    set.push(Timestamp::from_millis(1), Encoding::Bytes, None, Some(&vec![0; 30 << 20]), [].into_iter()).unwrap();
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    let bomb = builder.finish().recompress(Codec::Gzip, usize::MAX).unwrap().into_bytes();
    assert!(bomb.len() < 100_000);
    for _ in 0..3 {
        let mut produce = node
            .gateway
            .produce(&topic, ProduceOptions { partition: Some(FIRST), ..ProduceOptions::default() })
            .unwrap();
        produce.push_batches(&bomb, true, |_| Ok(())).unwrap();
        produce.submit().unwrap().wait(LONG).await.unwrap();
    }
    let fetched = node.fetch(&topic, StartPosition::Offset(2), Duration::ZERO).await.unwrap().1;
    assert!((1..100_000).contains(&fetched.batches.len()));
    node.stop().await;
}
