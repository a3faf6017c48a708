//! Tests compaction while clients append, fetch and trim, while topics are deleted, and while the node stops.

use super::*;
use crate::NewRecord;
use crate::faults::FaultKind;

const FIRST: PartitionIndex = PartitionIndex::new(0);
const KEYS: u64 = 7;

/// A topic with small segments that is compacted whenever it has uncompacted records.
pub(super) async fn compacted(node: &Node, name: &str) -> Arc<Topic> {
    let config =
        [("cleanup.policy", "compact,delete"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0")];
    node.topic(name, &config).await
}

/// Appends record `n` with one of a few keys and a value of 20,000 bytes that contains `n`.
async fn put(node: &Node, topic: &Topic, n: u64) -> Result<u64, ProduceError> {
    let key = (n % KEYS).to_string();
    let value = format!("{n:020000}");
    let record = NewRecord { key: Some(key.as_bytes()), ..text(&value) };
    Ok(node.append(topic, FIRST, &[record], Acks::All)?.wait(LONG).await?.base_offset.get())
}

pub(super) async fn fill(node: &Node, topic: &Topic, records: std::ops::Range<u64>) {
    for n in records {
        assert_eq!(put(node, topic, n).await.unwrap(), n);
    }
}

/// The numbers of all readable records. Each must be at its offset.
async fn numbers(node: &Node, topic: &Arc<Topic>) -> Vec<u64> {
    let mut all = Vec::new();
    let mut position = StartPosition::Earliest;
    loop {
        let (_, fetched) = node.fetch(topic, position, Duration::ZERO).await.unwrap();
        all.extend(checked(&fetched));
        if fetched.next_offset == fetched.high_watermark {
            return all;
        }
        position = StartPosition::Offset(fetched.next_offset.get());
    }
}

fn checked(fetched: &Fetched) -> Vec<u64> {
    let mut found = Vec::new();
    let mut end = fetched.start;
    for batch in StoredBatches::new(fetched.batches.clone()) {
        let batch = batch.unwrap();
        end = batch.header.last_offset().next();
        for record in &batch.records().unwrap() {
            let record = record.unwrap();
            let value: u64 = std::str::from_utf8(record.value.unwrap()).unwrap().parse().unwrap();
            assert_eq!(
                (value, std::str::from_utf8(record.key.unwrap()).unwrap()),
                (record.offset.get(), (value % KEYS).to_string().as_str())
            );
            found.push(value);
        }
    }
    assert_eq!(end, fetched.next_offset);
    found.retain(|n| *n >= fetched.start.get());
    assert!(found.is_sorted_by(|a, b| a < b));
    found
}

async fn size(node: &Node, name: &str) -> u64 {
    node.gateway.describe_topic(name).now_or_never().unwrap().unwrap().partitions[0].size_bytes.unwrap()
}

/// A log is compacted while clients append and fetch. A reader from the start sees rising offsets and the last value of
/// every key. After a power cut the log has the same records.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_is_compacted_while_it_is_used() {
    const RECORDS: u64 = 1_500;
    let node = Arc::new(Node::start(Faulty::new()).await);
    let topic = compacted(&node, "t").await;
    let writer = {
        let node = Arc::clone(&node);
        let topic = Arc::clone(&topic);
        tokio::spawn(async move { fill(&node, &topic, 0..RECORDS).await })
    };
    let readers: Vec<_> = [(30_000, None), (200_000, None), (1 << 20, None), (1 << 20, Some(3))]
        .into_iter()
        .map(|(max_bytes, max_offsets)| {
            let node = Arc::clone(&node);
            let topic = Arc::clone(&topic);
            tokio::spawn(async move {
                let mut next = 0;
                let mut seen = BTreeMap::new();
                while next < RECORDS {
                    let request = FetchRequest {
                        isolation: crate::Isolation::Committed,
                        position: StartPosition::Offset(next),
                        reset: OffsetReset::Error,
                        limits: FetchLimits { max_bytes, min_bytes: 1, max_wait: LONG, max_offsets },
                    };
                    let fetched = node.gateway.fetch(&topic, FIRST, request).await.unwrap();
                    assert!(fetched.next_offset.get() > next, "there is always something to read on from");
                    for n in checked(&fetched) {
                        assert!(seen.insert(n % KEYS, n).is_none_or(|before| before < n), "nobody goes back");
                    }
                    next = fetched.next_offset.get();
                }
                seen
            })
        })
        .collect();
    while !writer.is_finished() {
        node.broker.compact_all().await;
    }
    writer.await.unwrap();
    node.broker.compact_all().await;
    assert!(node.broker.health().is_healthy(), "{:?}", node.broker.health());
    let last: BTreeMap<u64, u64> = (RECORDS - KEYS..RECORDS).map(|n| (n % KEYS, n)).collect();
    for reader in readers {
        assert_eq!(reader.await.unwrap(), last);
    }
    let left = numbers(&node, &topic).await;
    assert_eq!(left[left.len() - 7..], (RECORDS - KEYS..RECORDS).collect::<Vec<_>>());
    // About two uncompacted segments remain, and at most one older record of each key.
    assert!(size(&node, "t").await < 3 << 20 && left.len() < 120, "{} records are left", left.len());
    let Ok(node) = Arc::try_unwrap(node) else { panic!("everybody has gone") };
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(numbers(&node, &topic).await, left);
    assert_eq!(put(&node, &topic, RECORDS).await.unwrap(), RECORDS);
    node.gateway.trim(&topic, FIRST, 1_000).await.unwrap();
    assert_eq!(numbers(&node, &topic).await.last(), Some(&RECORDS));
    node.stop().await;
}

/// A damaged log is not compacted any more, which is reported as a fault. It can still be read and written, and other
/// logs are compacted.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_not_compacted() {
    let node = Node::start(Faulty::new()).await;
    let bad = compacted(&node, "bad").await;
    let good = compacted(&node, "good").await;
    let _kept = node.topic("kept", &[("segment.bytes", "1048576")]).await;
    for topic in [&bad, &good] {
        fill(&node, topic, 0..120).await;
    }
    node.disk.flip_bit(Path::new("/data/bad-0/00000000000000000000.log"), 500_000, 3).unwrap();
    let before = size(&node, "bad").await;
    for _ in 0..2 {
        node.broker.compact_all().await;
        let health = node.broker.health();
        let found = &health.faults[0];
        let said = (
            found.kind,
            found.partition.as_ref().unwrap().to_string(),
            found.detail.contains("corrupt at byte"),
            health.fault_count,
        );
        assert_eq!(said, (FaultKind::CompactionFailed, "bad-0".to_owned(), true, 1), "{health:?}");
    }
    assert_eq!(size(&node, "bad").await, before);
    assert!(size(&node, "good").await < before / 2);
    assert_eq!(put(&node, &bad, 120).await.unwrap(), 120);
    node.gateway.delete_topic("bad").await.unwrap();
    node.broker.compact_all().await;
    assert!(node.broker.health().is_healthy());
    node.stop().await;
}

/// Waits until the disk has done `steps` more operations, or the compaction has ended.
async fn until(node: &Node, steps: u64, round: &tokio::task::JoinHandle<()>) {
    let to = node.disk.steps() + steps;
    while node.disk.steps() < to && !round.is_finished() {
        tokio::task::yield_now().await;
    }
}

/// A topic can be deleted and created again during a compaction, and the node can stop. No file of the compaction is
/// left.
#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_ends_with_its_topic() {
    let node = Arc::new(Node::start(Faulty::new()).await);
    let start = |node: &Arc<Node>| {
        let broker = node.broker.clone();
        tokio::spawn(async move { broker.compact_all().await })
    };
    for steps in [0, 3, 10, 12, 14, 16, 18, 25] {
        let topic = compacted(&node, "t").await;
        fill(&node, &topic, 0..250).await;
        node.disk.set_plan(FaultPlan {
            sync_delay: Duration::from_millis(5),
            write_delay: Duration::from_millis(5),
            ..FaultPlan::default()
        });
        let round = start(&node);
        until(&node, steps, &round).await;
        node.gateway.delete_topic("t").await.unwrap();
        let again = compacted(&node, "t").await;
        fill(&node, &again, 0..3).await;
        round.await.unwrap();
        assert_eq!(numbers(&node, &again).await, [0, 1, 2]);
        let names: Vec<_> =
            node.disk.list(Path::new("/data/t-0")).unwrap().into_iter().map(|entry| entry.name).collect();
        assert!(names.iter().all(|name| !name.contains(".log.")), "{names:?}");
        node.gateway.delete_topic("t").await.unwrap();
        node.disk.set_plan(FaultPlan::default());
    }
    let topic = compacted(&node, "t").await;
    fill(&node, &topic, 0..250).await;
    node.disk.set_plan(FaultPlan {
        sync_delay: Duration::from_millis(5),
        write_delay: Duration::from_millis(5),
        ..FaultPlan::default()
    });
    let round = start(&node);
    until(&node, 12, &round).await;
    node.broker.stop().await;
    round.await.unwrap();
    let Ok(node) = Arc::try_unwrap(node) else { panic!("everybody has gone") };
    let node = node.crash(Crash::Kill).await;
    let left = numbers(&node, &topic).await;
    assert_eq!(left[left.len() - 7..], (243..250).collect::<Vec<_>>());
    node.stop().await;
}

/// A compaction that its rate limit slows down to an hour ends as soon as its topic is deleted or the node stops.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_compaction_ends_at_once() {
    let slow = |config: &mut BrokerConfig| config.compaction_bytes_per_second = 1_000;
    let node = Node::start_as(Faulty::new(), SharedMetadata::new(), slow).await;
    for stops in [false, true] {
        let topic = compacted(&node, "t").await;
        fill(&node, &topic, 0..250).await;
        let broker = node.broker.clone();
        let round = tokio::spawn(async move { broker.compact_all().await });
        let end = async {
            // There is no event when the compaction begins.
            for _ in 0..10_000 {
                tokio::task::yield_now().await;
            }
            assert!(!round.is_finished());
            if stops {
                node.broker.stop().await
            } else {
                node.gateway.delete_topic("t").await.unwrap()
            }
            round.await.unwrap();
        };
        tokio::time::timeout(LONG, end).await.unwrap();
    }
}
