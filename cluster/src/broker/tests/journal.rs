//! Tests a broker with a journal (write-ahead log), and writes that overlap with a sync.

use super::*;

const PARTITIONS: u32 = 24;

/// A node whose journal has four files of 64 KiB, and a topic.
async fn start() -> (Node, Arc<Topic>) {
    let node = Node::start_as(Faulty::new(), SharedMetadata::new(), |config| {
        config.journal_bytes = 256 << 10;
        config.repair_backoff = Duration::from_millis(30);
    })
    .await;
    let new = NewTopic {
        name: TopicName::new("t").unwrap(),
        partitions: Some(PARTITIONS),
        replication_factor: None,
        config: [].into(),
    };
    let topic = node.gateway.create_topic(new).await.unwrap();
    node.until_journal_accepts().await;
    (node, topic)
}

impl Node {
    async fn until_journal_accepts(&self) {
        poll("the journal accepts appends", || self.broker.partitions().journal_status().is_accepting).await;
    }

    fn send_to_all(&self, topic: &Topic, value: &str) -> Vec<Sent> {
        (0..PARTITIONS)
            .map(|n| self.append(topic, PartitionIndex::new(n), &[text(value)], Acks::All).unwrap())
            .collect()
    }

    fn ends(&self, topic: &Topic) -> Vec<u64> {
        (0..PARTITIONS)
            .map(|n| self.broker.partitions().leading(topic, PartitionIndex::new(n)).unwrap().offsets().log_end.get())
            .collect()
    }

    fn fail_next_sync(&self) {
        let failure = Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
        self.disk.set_plan(FaultPlan { failures: vec![failure], seed: 1, ..FaultPlan::default() });
    }
}

/// Waits for a state that has no notification.
async fn poll(what: &str, is_reached: impl Fn() -> bool) {
    let polled = async {
        while !is_reached() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    until(what, polled).await;
}

async fn acknowledged(sent: Vec<Sent>) {
    for sent in sent {
        sent.wait(LONG).await.unwrap();
    }
}

/// Appends to many partitions share syncs, while the node reuses the journal's files many times. A power cut loses none
/// of them.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_share_the_syncs_of_the_journal() {
    let (node, topic) = start().await;
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(2), ..FaultPlan::default() });
    let before = node.disk.syncs();
    for _ in 0..200 {
        node.until_journal_accepts().await;
        acknowledged(node.send_to_all(&topic, "v")).await;
    }
    let syncs = node.disk.syncs() - before;
    assert!(syncs * 2 < 200 * u64::from(PARTITIONS), "{syncs} syncs");
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.ends(&topic), [200; PARTITIONS as usize]);
    node.stop().await;
}

/// A failed sync of the journal fails no append, and the node opens the journal again.
#[tokio::test(flavor = "multi_thread")]
async fn the_journal_is_opened_again_after_a_failure() {
    let (node, topic) = start().await;
    node.produce(&topic, &["before"]).await.unwrap();
    node.fail_next_sync();
    acknowledged(node.send_to_all(&topic, "during")).await;
    node.until_journal_accepts().await;
    node.produce(&topic, &["after"]).await.unwrap();
    assert!(node.broker.health().faults.is_empty());
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, ["before", "during", "after"]);
    node.stop().await;
}

/// The records of a deleted topic do not keep the journal closed after a crash.
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_leaves_nothing_in_the_journal() {
    let (node, topic) = start().await;
    acknowledged(node.send_to_all(&topic, "v")).await;
    node.gateway.delete_topic("t").await.unwrap();
    let disk = node.disk.after_crash(Crash::LoseAll);
    let report = tidegate_storage::inspect::verify_all(&disk, Path::new("/data"), &mut |_| false).unwrap();
    assert_eq!(report.root.findings, []);
    node.stop().await;
}

/// Large appends are written while the sync of the first one is stalled. None is acknowledged or readable before its
/// own sync, and if the sync fails, all have an unknown outcome.
#[tokio::test(flavor = "multi_thread")]
async fn large_appends_are_written_during_a_sync() {
    for fails in [false, true] {
        let node = Node::start(Faulty::new()).await;
        let topic = node.topic("t", &[]).await;
        let value = "x".repeat(200_000);
        let partition = node.broker.partitions().leading(&topic, PartitionIndex::new(0)).unwrap();
        // The first sync of a log also writes its manifest, so no append overlaps with it.
        acknowledged(vec![node.send(&topic, &[&value], Acks::All).unwrap()]).await;

        node.disk.set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
        let mut sent = Vec::new();
        let before = node.disk.syncs();
        for end in 2..=6 {
            sent.push(node.send(&topic, &[&value], Acks::All).unwrap());
            until("the append is written", partition.watch().wait_for(|now| now.log_end.get() == end)).await.unwrap();
        }
        assert_eq!(partition.offsets().high_watermark.get(), 1);
        if fails {
            node.fail_next_sync();
            for sent in sent {
                assert_eq!(sent.wait(LONG).await.unwrap_err().code(), Error::WriteOutcomeUnknown.code());
            }
            assert!(!node.broker.health().faults.is_empty());
            node.stop().await;
            continue;
        }
        node.disk.set_plan(FaultPlan::default());
        acknowledged(sent).await;
        assert!(node.disk.syncs() - before <= 2);
        let node = node.crash(Crash::LoseAll).await;
        assert_eq!(node.read_all(&topic).await.len(), 6);
        node.stop().await;
    }
}
