//! Tests the effect of retention on fetches, appends, files and restarts. The tests run retention directly instead of
//! waiting for its interval.

use tidegate_model::error::RangeReason;

use super::*;
use crate::NewRecord;

const FIRST: PartitionIndex = PartitionIndex::new(0);
const HOUR_MS: u64 = 3_600_000;

/// Appends a record of about 300 KiB, so that three records fill a segment of 1 MiB. Its timestamp is old, because
/// retention uses the arrival time.
async fn produce_large(node: &Node, topic: &Topic) -> u64 {
    let value = "v".repeat(300 << 10);
    let record = NewRecord { timestamp: Some(1_363_709_600_000), ..text(&value) };
    node.append(topic, FIRST, &[record], Acks::All).unwrap().wait(LONG).await.unwrap().base_offset.get()
}

async fn topic(node: &Node, config: &[(&str, &str)]) -> Arc<Topic> {
    node.topic("t", &[&[("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")][..], config].concat()).await
}

async fn earliest(node: &Node, topic: &Topic) -> u64 {
    node.gateway.offsets(topic, FIRST, None).await.unwrap().earliest.get()
}

fn logs(disk: &Faulty) -> Vec<String> {
    let entries = disk.list(Path::new("/data/t-0")).unwrap();
    let mut logs: Vec<_> = entries.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(".log")).collect();
    logs.sort();
    logs
}

fn log_names(bases: &[u64]) -> Vec<String> {
    bases.iter().map(|base| format!("{base:020}.log")).collect()
}

/// Records older than `retention.ms` are removed, also for a waiting fetch and after a restart. Younger records stay.
#[tokio::test(flavor = "multi_thread")]
async fn old_records_are_removed() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic(&node, &[("retention.ms", "7200000")]).await;
    for hours_later in [0, 1, 1, 0, 0, 2, 1, 0] {
        node.clock.pass(hours_later * HOUR_MS);
        produce_large(&node, &topic).await;
    }
    node.broker.inner.partitions.apply_retention().await;
    // The first segment's last record arrived three hours ago, and the second segment's one hour ago.
    assert_eq!(earliest(&node, &topic).await, 3);
    match node.fetch(&topic, StartPosition::Offset(2), LONG).await {
        Err(Error::OffsetOutOfRange { requested: 2, earliest, reason: RangeReason::Trimmed, .. }) => {
            assert_eq!(earliest.get(), 3)
        }
        other => panic!("{other:?}"),
    }
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!((earliest(&node, &topic).await, node.read_all(&topic).await.len()), (3, 5));
    let disk = node.disk.clone();
    node.stop().await;
    assert_eq!(logs(&disk), log_names(&[3, 6]));
}

/// A topic without new records becomes empty. The next record gets the next offset, and a fetch that waits for it
/// continues to wait.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_only_old_records_becomes_empty() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic(&node, &[("retention.ms", "3600000")]).await;
    for _ in 0..4 {
        produce_large(&node, &topic).await;
    }
    node.clock.pass(2 * HOUR_MS);
    let request = FetchRequest {
        isolation: crate::Isolation::Committed,
        position: StartPosition::Latest,
        reset: OffsetReset::Error,
        limits: FetchLimits { max_bytes: 1 << 20, min_bytes: 1, max_wait: LONG, max_offsets: None },
    };
    let waiting = tokio::spawn({
        let gateway = node.gateway.clone();
        let topic = Arc::clone(&topic);
        async move { gateway.fetch(&topic, FIRST, request).await }
    });
    node.broker.inner.partitions.apply_retention().await;
    let described = node.gateway.describe_topic("t").now_or_never().unwrap().unwrap().partitions[0];
    assert_eq!(
        (described.earliest.unwrap().get(), described.latest.unwrap().get(), described.size_bytes),
        (4, 4, Some(0))
    );
    assert_eq!(produce_large(&node, &topic).await, 4);
    assert_eq!(waiting.await.unwrap().unwrap().next_offset.get(), 5);
    node.broker.inner.partitions.apply_retention().await;
    assert_eq!(earliest(&node, &topic).await, 4, "it is young");
    // The permits to trim were returned.
    assert_eq!(node.gateway.trim(&topic, FIRST, 5).await.unwrap().get(), 5);
    node.stop().await;
}

/// A log keeps at least `retention.bytes`, and less than one segment more. A changed config applies at once. Without
/// `delete` nothing is removed.
#[tokio::test(flavor = "multi_thread")]
async fn records_above_retention_bytes_are_removed() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic(&node, &[("retention.bytes", "-1")]).await;
    for _ in 0..10 {
        produce_large(&node, &topic).await;
    }
    let size = || node.gateway.describe_topic("t").now_or_never().unwrap().unwrap().partitions[0].size_bytes.unwrap();
    let set = |pairs: &[(&str, &str)]| {
        let config = pairs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect();
        TopicChange { partitions: None, config }
    };
    node.broker.inner.partitions.apply_retention().await;
    assert_eq!(earliest(&node, &topic).await, 0);
    node.gateway.alter_topic("t", set(&[("retention.bytes", "1500000"), ("cleanup.policy", "compact")])).await.unwrap();
    node.broker.inner.partitions.apply_retention().await;
    assert_eq!(earliest(&node, &topic).await, 0);
    node.gateway.alter_topic("t", set(&[("cleanup.policy", "compact,delete")])).await.unwrap();
    node.broker.inner.partitions.apply_retention().await;
    // The segments have 3, 3, 3 and 1 records of 300 KiB. Without the second segment fewer bytes than configured would
    // be left.
    assert_eq!(earliest(&node, &topic).await, 3);
    assert!(size() >= 1_500_000 && size() < 1_500_000 + (1 << 20), "{}", size());
    node.gateway.alter_topic("t", set(&[("retention.bytes", "0")])).await.unwrap();
    node.broker.inner.partitions.apply_retention().await;
    assert_eq!(earliest(&node, &topic).await, 9, "the active segment stays");
    node.stop().await;
}

/// Files of removed segments stay for `file.delete.delay.ms`. Neither a stop nor the deletion of the topic waits for
/// that. The next start removes them at once.
#[tokio::test(flavor = "multi_thread")]
async fn a_stop_waits_for_no_delay() {
    let node = Node::start(Faulty::new()).await;
    let delayed = [("file.delete.delay.ms", "9223372036854775807"), ("retention.ms", "3600000")];
    let topic = topic(&node, &delayed[..]).await;
    for _ in 0..4 {
        produce_large(&node, &topic).await;
    }
    node.clock.pass(2 * HOUR_MS);
    node.broker.inner.partitions.apply_retention().await;
    produce_large(&node, &topic).await;
    assert_eq!(earliest(&node, &topic).await, 4);
    let disk = node.disk.clone();
    let metadata = node.metadata;
    tokio::time::timeout(LONG, node.broker.stop()).await.unwrap();
    assert_eq!(logs(&disk), log_names(&[0, 3, 4]));
    let node = Node::start_on(disk.after_crash(Crash::LoseAll), metadata, Limits::default()).await;
    assert_eq!(logs(&node.disk), log_names(&[4]));
    assert_eq!(node.read_all(&topic).await.len(), 1);

    produce_large(&node, &topic).await;
    node.gateway.delete_topic("t").await.unwrap();
    let topic = node.topic("t", &[]).await;
    assert_eq!(node.produce(&topic, &["first"]).await.unwrap().base_offset, Offset::ZERO);
    node.stop().await;
}

/// Files are deleted when their delay ends. Files of a trim are deleted at once, and so are files above the limit of
/// delayed deletions.
#[tokio::test(flavor = "multi_thread")]
async fn delayed_deletions_end_and_are_limited() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic(&node, &[("file.delete.delay.ms", "20"), ("retention.ms", "3600000")]).await;
    produce_large(&node, &topic).await;
    node.clock.pass(2 * HOUR_MS);
    node.broker.inner.partitions.apply_retention().await;
    let gone = async {
        while logs(&node.disk) != log_names(&[1]) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG, gone).await.unwrap();

    let config = BTreeMap::from([("file.delete.delay.ms".to_owned(), Some("3600000".to_owned()))]);
    node.gateway.alter_topic("t", TopicChange { partitions: None, config }).await.unwrap();
    for _ in 0..100 {
        produce_large(&node, &topic).await;
        node.clock.pass(2 * HOUR_MS);
        node.broker.inner.partitions.apply_retention().await;
    }
    for _ in 0..3 {
        produce_large(&node, &topic).await;
    }
    produce_large(&node, &topic).await;
    node.gateway.trim(&topic, FIRST, 104).await.unwrap();
    let disk = node.disk.clone();
    node.stop().await;
    let left = logs(&disk);
    // 64 files wait for their delay. The log's own file stays. The trimmed files (101 to 103) are deleted.
    assert_eq!((left.len(), left[64].as_str()), (65, "00000000000000000104.log"));
}

/// A partition with a failed disk does not prevent retention of the others. Retention can run while topics are deleted
/// and the node stops.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_partition_does_not_stop_retention() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic(&node, &[("retention.ms", "3600000")]).await;
    let other = node.topic("other", &[("retention.ms", "3600000")]).await;
    for topic in [&topic, &topic, &other] {
        produce_large(&node, topic).await;
    }
    node.clock.pass(2 * HOUR_MS);
    // The sync of the new log start.
    node.disk.set_plan(FaultPlan {
        fail_at: Some((node.disk.steps() + 2, std::io::ErrorKind::Other)),
        ..FaultPlan::default()
    });
    assert_eq!(node.gateway.trim(&topic, FIRST, 1).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    for _ in 0..2 {
        tokio::time::timeout(LONG, node.broker.inner.partitions.apply_retention()).await.unwrap();
        assert_eq!((earliest(&node, &topic).await, earliest(&node, &other).await), (0, 1));
    }
    let ((), deleted) = tokio::join!(node.broker.inner.partitions.apply_retention(), node.gateway.delete_topic("t"));
    deleted.unwrap();
    node.broker.stop().await;
    node.broker.inner.partitions.apply_retention().await;
}

/// If the wall clock jumps forward, young records are not deleted, neither at once nor after a restart. Old records are
/// still deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_deletes_nothing() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic(&node, &[("retention.ms", "7200000")]).await;
    for _ in 0..4 {
        produce_large(&node, &topic).await;
    }
    node.clock.jump(1_000 * HOUR_MS);
    for _ in 0..2 {
        node.broker.inner.partitions.apply_retention().await;
        assert_eq!(earliest(&node, &topic).await, 0);
    }
    let node = node.crash(Crash::LoseAll).await;
    node.broker.inner.partitions.apply_retention().await;
    assert_eq!(earliest(&node, &topic).await, 0, "what was known of the time before the jump was corrected");
    node.clock.pass(3 * HOUR_MS);
    node.broker.inner.partitions.apply_retention().await;
    assert_eq!(earliest(&node, &topic).await, 4);
    node.stop().await;
}

/// The queues of a topic answer only when those of the other topic have been asked too.
#[tokio::test(flavor = "multi_thread")]
async fn the_queues_of_all_topics_are_asked_together() {
    let node = Node::start(Faulty::new()).await;
    for name in ["t", "other"] {
        let topic = node.topic(name, &[("segment.bytes", "1048576"), ("retention.ms", "3600000")]).await;
        produce_large(&node, &topic).await;
    }
    node.broker.stop().await;

    let parts = Node::parts(&node.clock, &node.disk.after_crash(Crash::LoseAll), &node.metadata);
    let registry = PartitionRegistry::new(parts.config, parts.store, parts.clock, parts.quorum.watch(), parts.peers);
    let registry = registry.unwrap();
    registry.start(&node.metadata.image()).await.unwrap();
    let both = Arc::new(tokio::sync::Barrier::new(2));
    registry.ask_before_retention(Box::new(move |_| {
        let both = Arc::clone(&both);
        async move { both.wait().map(|_| BTreeMap::new()).await }.boxed()
    }));

    node.clock.pass(2 * HOUR_MS);
    tokio::time::timeout(LONG, registry.apply_retention()).await.unwrap();
    assert!(registry.all_open().iter().all(|(_, partition)| partition.reader().log_start().get() == 1));
    registry.stop().await;
}
