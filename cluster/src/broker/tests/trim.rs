//! Tests the effect of trims on fetches, appends and restarts.

use futures_util::FutureExt as _;
use tidegate_model::error::RangeReason;

use super::*;

const FIRST: PartitionIndex = PartitionIndex::new(0);

/// A topic with small segments and the records 0 to `count` - 1, two in each batch.
async fn filled(node: &Node, count: u64) -> Arc<Topic> {
    let topic = node.topic("t", &[("segment.bytes", "1048576")]).await;
    for n in (0..count).step_by(2) {
        node.produce(&topic, &[&n.to_string(), &(n + 1).to_string()]).await.unwrap();
    }
    topic
}

fn numbers(range: std::ops::Range<u64>) -> Vec<String> {
    range.map(|n| n.to_string()).collect()
}

async fn trim(node: &Node, topic: &Topic, before: u64) -> Result<u64, Error> {
    node.gateway.trim(topic, FIRST, before).await.map(Offset::get)
}

/// Trimmed records are gone for fetches, offset queries and descriptions, and after a restart.
#[tokio::test(flavor = "multi_thread")]
async fn trimmed_records_are_gone() {
    let node = Node::start(Faulty::new()).await;
    let topic = filled(&node, 20).await;
    assert_eq!(trim(&node, &topic, 7).await.unwrap(), 7);
    for before in [0, 6, 7] {
        assert_eq!(trim(&node, &topic, before).await.unwrap(), 7, "nothing goes back");
    }
    assert_eq!(node.read_all(&topic).await, numbers(7..20));
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, numbers(7..20));
    match node.fetch(&topic, StartPosition::Offset(6), LONG).await {
        Err(Error::OffsetOutOfRange { requested: 6, earliest, reason: RangeReason::Trimmed, .. }) => {
            assert_eq!(earliest.get(), 7)
        }
        other => panic!("{other:?}"),
    }
    for (position, first) in [
        (StartPosition::Earliest, "7"),
        (StartPosition::Tail(99), "7"),
        (StartPosition::Timestamp(0), "7"),
        (StartPosition::Tail(1), "19"),
    ] {
        let (values, fetched) = node.fetch(&topic, position, Duration::ZERO).await.unwrap();
        assert_eq!((values[0].as_str(), fetched.log_start.get()), (first, 7), "{position:?}");
    }
    let offsets = node.gateway.offsets(&topic, FIRST, Some(OffsetQuery::Timestamp(0))).await.unwrap();
    assert_eq!((offsets.earliest.get(), offsets.answer.unwrap().0.get()), (7, 7));
    let described = node.gateway.describe_topic("t").now_or_never().unwrap().unwrap().partitions[0];
    assert_eq!((described.earliest.unwrap().get(), described.latest.unwrap().get()), (7, 20));
    assert_eq!(trim(&node, &topic, 20).await.unwrap(), 20);
    assert!(node.read_all(&topic).await.is_empty());
    assert_eq!(node.produce(&topic, &["next"]).await.unwrap().base_offset.get(), 20, "offsets are never given twice");
    assert_eq!(node.read_all(&topic).await, ["next"]);
    node.stop().await;
}

/// Records above the high watermark cannot be trimmed. An invalid trim changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_trim_changes_nothing() {
    let node = Node::start(Faulty::new()).await;
    let topic = filled(&node, 4).await;
    for before in [5, Offset::MAX.get() + 1, u64::MAX] {
        match trim(&node, &topic, before).await {
            Err(Error::OffsetOutOfRange { requested, latest, reason: RangeReason::Future, .. }) => {
                assert_eq!((requested, latest.get()), (before, 4));
            }
            other => panic!("{other:?}"),
        }
    }
    let missing = node.gateway.trim(&topic, PartitionIndex::new(9), 1).await.unwrap_err();
    assert_eq!(missing.code(), ErrorCode::PartitionNotFound);
    let compacted = node.topic("compacted", &[("cleanup.policy", "compact")]).await;
    assert_eq!(trim(&node, &compacted, 0).await.unwrap_err().code(), ErrorCode::ValidationFailed);
    let both = node.topic("both", &[("cleanup.policy", "compact,delete")]).await;
    assert_eq!(trim(&node, &both, 0).await.unwrap(), 0);
    assert_eq!(node.read_all(&topic).await, numbers(0..4));
    node.broker.drain();
    assert_eq!(trim(&node, &topic, 1).await.unwrap_err().code(), ErrorCode::Draining);
    node.stop().await;
}

/// If the start of a waiting fetch is trimmed, the fetch fails at once or continues at the new start, as it has asked
/// for.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_fetch_notices_a_trim() {
    let node = Node::start(Faulty::new()).await;
    let topic = filled(&node, 10).await;
    let waiting = |position, reset| {
        let limits = FetchLimits { max_bytes: 1 << 20, min_bytes: 100 << 20, max_wait: LONG, max_offsets: None };
        let mut fetch = Box::pin(node.gateway.fetch(
            &topic,
            FIRST,
            FetchRequest { isolation: crate::Isolation::Committed, position, reset, limits },
        ));
        assert!((&mut fetch).now_or_never().is_none(), "it waits");
        fetch
    };
    let told = waiting(StartPosition::Offset(3), OffsetReset::Error);
    assert_eq!(trim(&node, &topic, 5).await.unwrap(), 5);
    match told.await {
        Err(Error::OffsetOutOfRange { requested: 3, earliest, reason: RangeReason::Trimmed, .. }) => {
            assert_eq!(earliest.get(), 5)
        }
        other => panic!("{other:?}"),
    }
    let moved = [
        waiting(StartPosition::Earliest, OffsetReset::Error),
        waiting(StartPosition::Offset(6), OffsetReset::Earliest),
    ];
    assert_eq!(trim(&node, &topic, 8).await.unwrap(), 8);
    let moved = moved.map(|mut fetch| {
        assert!((&mut fetch).now_or_never().is_none(), "it waits on, at the new start");
        fetch
    });
    node.broker.drain();
    for fetch in moved {
        let fetched = fetch.await.unwrap();
        assert_eq!((fetched.start.get(), fetched.log_start.get(), values(&fetched)), (8, 8, numbers(8..10)));
    }
    node.stop().await;
}

/// With `durability=replicated` unsynced records can be trimmed too. After a power cut the log does not end before its
/// start.
#[tokio::test(flavor = "multi_thread")]
async fn unsynced_records_can_be_trimmed() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[("durability", "replicated")]).await;
    node.produce(&topic, &["0", "1", "2"]).await.unwrap();
    assert_eq!(trim(&node, &topic, 2).await.unwrap(), 2);
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, ["2"]);
    node.stop().await;
}

/// After a disk error a partition removes no records, and a trim that could not be saved fails.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_disk_cannot_be_trimmed() {
    let node = Node::start(Faulty::new()).await;
    let topic = filled(&node, 4).await;
    node.disk.set_plan(FaultPlan {
        fail_at: Some((node.disk.steps() + 2, std::io::ErrorKind::Other)),
        ..FaultPlan::default()
    });
    assert_eq!(trim(&node, &topic, 2).await.unwrap_err().code(), ErrorCode::WriteTimeout, "the next start may find it");
    assert_eq!(trim(&node, &topic, 2).await.unwrap_err().code(), ErrorCode::StorageFailed);
    assert_eq!(node.produce(&topic, &["no"]).await.unwrap_err().code(), ErrorCode::StorageFailed);
    assert_eq!(node.read_all(&topic).await, numbers(0..4));
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, numbers(0..4));
    assert_eq!(trim(&node, &topic, 2).await.unwrap(), 2);
    node.stop().await;
}

/// Concurrent appends and trims of several partitions all succeed. After a clean stop no file of a trimmed segment is
/// left.
#[tokio::test(flavor = "multi_thread")]
async fn trims_and_appends_run_concurrently() {
    let node = Arc::new(Node::start(Faulty::new()).await);
    let config = BTreeMap::from([("segment.bytes".to_owned(), "1048576".to_owned())]);
    let new = NewTopic { name: TopicName::new("t").unwrap(), partitions: Some(4), replication_factor: None, config };
    let topic = node.gateway.create_topic(new).await.unwrap();
    let value = "v".repeat(300 << 10);
    let workers: Vec<_> = (0..4)
        .map(PartitionIndex::new)
        .map(|partition| {
            let node = Arc::clone(&node);
            let topic = Arc::clone(&topic);
            let value = value.clone();
            tokio::spawn(async move {
                for n in 0..12 {
                    let appended =
                        node.append(&topic, partition, &[text(&value)], Acks::All).unwrap().wait(LONG).await.unwrap();
                    assert_eq!(appended.base_offset.get(), n);
                    assert_eq!(node.gateway.trim(&topic, partition, n).await.unwrap().get(), n);
                }
            })
        })
        .collect();
    for worker in workers {
        worker.await.unwrap();
    }
    let described = node.gateway.describe_topic("t").now_or_never().unwrap().unwrap().partitions;
    assert!(
        described.iter().all(|p| p.earliest.unwrap().get() == 11 && p.size_bytes.unwrap() <= 3 << 20),
        "{described:?}"
    );
    let node = Arc::into_inner(node).unwrap();
    let disk = node.disk.clone();
    node.stop().await;
    for partition in 0..4 {
        let entries = disk.list(Path::new(&format!("/data/t-{partition}"))).unwrap();
        let logs: Vec<_> = entries.iter().filter(|entry| entry.name.ends_with(".log")).collect();
        assert!(logs.len() <= 2, "{logs:?}");
    }
}

/// A new topic with the name of a trimmed and deleted one starts at offset 0 and keeps its records.
#[tokio::test(flavor = "multi_thread")]
async fn a_trim_does_not_affect_the_next_topic() {
    let mut node = Node::start(Faulty::new()).await;
    let value = "v".repeat(400 << 10);
    for _ in 0..5 {
        let topic = node.topic("t", &[("segment.bytes", "1048576")]).await;
        for n in 0..8 {
            assert_eq!(node.produce(&topic, &[&value]).await.unwrap().base_offset.get(), n);
        }
        assert_eq!(trim(&node, &topic, 8).await.unwrap(), 8);
        node.gateway.delete_topic("t").await.unwrap();
        let topic = node.topic("t", &[]).await;
        assert_eq!(node.produce(&topic, &["first"]).await.unwrap().base_offset, Offset::ZERO);
        node = node.crash(Crash::LoseAll).await;
        assert_eq!(node.read_all(&topic).await, ["first"]);
        node.gateway.delete_topic("t").await.unwrap();
    }
    node.stop().await;
}

/// A trim that is still running when its topic is deleted does not affect the next topic of that name.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_trim_does_not_affect_the_next_topic() {
    let node = Node::start(Faulty::new()).await;
    let topic = filled(&node, 4).await;
    // The deletion must arrive before the append has finished, and before the trim that waits for it.
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(200), ..FaultPlan::default() });
    let appending = node.send(&topic, &["late"], Acks::All).unwrap();
    let (trimmed, deleted) = tokio::join!(biased; trim(&node, &topic, 3), node.gateway.delete_topic("t"));
    assert!(trimmed.is_ok() && deleted.is_ok() && appending.wait(LONG).await.is_ok(), "{trimmed:?} {deleted:?}");
    node.disk.set_plan(FaultPlan::default());
    let topic = node.topic("t", &[]).await;
    assert_eq!(node.produce(&topic, &["first"]).await.unwrap().base_offset, Offset::ZERO);
    assert_eq!(node.read_all(&topic).await, ["first"]);
    node.stop().await;
}
