//! Tests fetching stored batches as file ranges.

use super::*;
use crate::stored::FileRanges;

impl Node {
    /// The file ranges of all readable records.
    async fn ranges(&self, topic: &Arc<Topic>) -> Fetched<FileRanges> {
        let request = FetchRequest {
            isolation: crate::Isolation::Committed,
            position: StartPosition::Earliest,
            reset: OffsetReset::Error,
            limits: FetchLimits { max_bytes: 1 << 20, min_bytes: 1, max_wait: Duration::ZERO, max_offsets: None },
        };
        self.gateway.fetch_files(topic, PartitionIndex::new(0), request).await.unwrap()
    }
}

/// File ranges end at the high watermark: they contain a record only after its sync.
#[tokio::test(flavor = "multi_thread")]
async fn ranges_end_at_the_high_watermark() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(300), ..FaultPlan::default() });
    node.send(&topic, &["v"], Acks::Leader).unwrap().wait(LONG).await.unwrap();
    let written = node.ranges(&topic).await;
    assert_eq!((written.high_watermark, written.batches.bytes(), written.next_offset), (Offset::ZERO, 0, Offset::ZERO));
    let (_, synced) = node.fetch(&topic, StartPosition::Earliest, LONG).await.unwrap();
    let found = node.ranges(&topic).await;
    assert_eq!((found.batches.bytes(), found.next_offset), (synced.batches.len() as u64, synced.next_offset));
    node.stop().await;
}
