//! Tests a key index together with expiry, compaction, divided requests and the readers of a key.

use std::future::poll_fn;

use tidegate_storage::keys::KeyIndexResources;
use tidegate_types::{Key, TopicId};

use super::*;
use crate::partition::open_key_index;
use crate::{LogChanges, NewRecord, ProduceOptions};

const FIRST: PartitionIndex = PartitionIndex::new(0);
const LOOKUP: (&str, &str) = ("key.index", "lookup");

fn at(offset: u64) -> Offset {
    Offset::new(offset).unwrap()
}

async fn put(node: &Node, topic: &Topic, key: &str) {
    let record = NewRecord { key: Some(key.as_bytes()), ..text("v") };
    node.append(topic, FIRST, &[record], Acks::All).unwrap().wait(LONG).await.unwrap();
}

/// A tombstone would take the offset of the restore's next batch.
#[tokio::test(flavor = "multi_thread")]
async fn keys_do_not_expire_during_a_restore() {
    let often = |config: &mut BrokerConfig| config.retention_check_interval = Duration::from_millis(10);
    let node = Node::start_as(Faulty::new(), SharedMetadata::new(), often).await;
    let config = [("key.index", "history"), ("key.idle.ms", "600000")];
    let restored = node.topic("restored", &config).await;
    let other = node.topic("other", &config).await;
    put(&node, &restored, "a").await;

    let name = restored.name.clone();
    let new = NewTopic { name, partitions: None, replication_factor: None, config: BTreeMap::new() };
    node.gateway.begin_restore(new, TopicId::new(Uuid::from_u128(7))).await.unwrap();
    let partitions = node.broker.partitions();
    partitions.wait_for_version(node.broker.metadata().version).await;

    // Between two expiries in the other topic, all topics have been checked.
    let mut offsets = partitions.get(other.id, FIRST).unwrap().watch();
    for end in [2, 4] {
        put(&node, &other, "a").await;
        node.clock.pass(3_600_000);
        until("the key expires", offsets.wait_for(|now| now.high_watermark >= at(end))).await.unwrap();
    }
    assert_eq!(partitions.get(restored.id, FIRST).unwrap().offsets().high_watermark, at(1));
    node.stop().await;
}

/// After a crash between two batches, a retry would write the second without checking the condition.
#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_request_is_not_divided() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[LOOKUP, ("max.message.bytes", "1024")]).await;
    let value = "v".repeat(600);
    let record = NewRecord { key: Some(b"a"), ..text(&value) };
    let submit = |count: usize| {
        let options = ProduceOptions { divisible_records: Some(9), ..ProduceOptions::default() };
        let mut produce = node.gateway.produce(&topic, options).unwrap();
        produce.expect_key_end(record.key, Offset::ZERO).unwrap();
        for _ in 0..count {
            produce.push(&record).unwrap();
        }
        produce.submit()
    };

    let refused = format!("{:?}", submit(2).unwrap_err());
    assert!(refused.contains("several-batches"), "{refused}");
    submit(1).unwrap().wait(LONG).await.unwrap();
    node.stop().await;
}

/// Compaction could otherwise remove a tombstone that the index has not stored.
#[tokio::test(flavor = "multi_thread")]
async fn compaction_waits_until_the_index_is_flushed() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[LOOKUP, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]).await;
    put(&node, &topic, "a").await;
    put(&node, &topic, "a").await;

    // The index is opened again only after this job, and can then create no file.
    let partitions = node.broker.partitions();
    let partition = partitions.get(topic.id, FIRST).unwrap();
    let disk = node.disk.clone();
    let sealed = partition.with_log(move |log| {
        log.remove_key_index().unwrap();
        log.seal_active().unwrap();
        let failure =
            Failure { on: Some(Operation::Create), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    });
    sealed.await.unwrap();
    node.clock.pass(1_000);
    assert!(partitions.compaction_candidates().is_empty());

    let mut progress = partitions.key_index_progress();
    node.disk.set_plan(FaultPlan::default());
    while partitions.compaction_candidates().is_empty() {
        until("the index is flushed", progress.changed()).await.unwrap();
    }
    node.stop().await;
}

/// A lost run may have had a tombstone that compaction has since removed.
#[tokio::test(flavor = "multi_thread")]
async fn runs_that_end_below_the_tombstone_horizon_are_not_used() {
    let node = Node::start(Faulty::new()).await;
    let mut topic = Topic::clone(&*node.topic("t", &[LOOKUP]).await);
    put(&node, &topic, "a").await;

    let partition = node.broker.partitions().get(topic.id, FIRST).unwrap();
    let flushed_ends = partition.with_log(move |log| {
        let resources = KeyIndexResources::new(1 << 20, 2, || ());
        let mut open = |horizon: u64| {
            Arc::make_mut(&mut topic.history).removed.entry(FIRST).or_default().tombstone_horizon = at(horizon);
            open_key_index(log, &topic, FIRST, &resources).unwrap().unwrap()
        };
        let index = open(0);
        index.catch_up().unwrap();
        index.freeze();
        index.flush(at(1)).unwrap();
        [1, 2].map(|horizon| open(horizon).flushed_end())
    });
    assert_eq!(flushed_ends.await.unwrap(), [at(1), Offset::ZERO]);
    node.stop().await;
}

/// The reader of another key sleeps on, and has no gap when the records after its position are deleted.
#[tokio::test(flavor = "multi_thread")]
async fn an_append_wakes_only_the_readers_of_its_key() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[LOOKUP]).await;
    put(&node, &topic, "idle").await;
    let idle = node.gateway.open_key_log(&topic, &Key::new(b"idle").unwrap()).await.unwrap();
    let busy = node.gateway.open_key_log(&topic, &Key::new(b"busy").unwrap()).await.unwrap();
    let mut changes = LogChanges::default();
    changes.add(0, &idle);
    changes.add(1, &busy);
    while changes.next_now().is_some() {}

    put(&node, &topic, "busy").await;
    assert_eq!(until("a reader is woken", poll_fn(|context| changes.poll_next(context))).await, (1, false));
    assert_eq!((idle.readable().unwrap().end, busy.readable().unwrap().end), (at(1), at(2)));
    assert_eq!(changes.next_now(), None);

    node.gateway.trim(&topic, FIRST, 2).await.unwrap();
    put(&node, &topic, "idle").await;
    assert_eq!(until("a reader is woken", poll_fn(|context| changes.poll_next(context))).await, (0, false));
    let next = idle.skip_other_keys(at(1));
    assert_eq!((next, idle.readable().unwrap()), (at(2), at(2)..at(3)));
    let (batches, end) = idle.read(next, 1 << 20, node.broker.request_memory()).await.unwrap().unwrap();
    assert_eq!((StoredBatches::new(batches).count(), end), (1, at(3)));
    node.stop().await;
}
