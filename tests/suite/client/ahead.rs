//! Consumer group members that prefetch records.

use std::ops::Range;
use std::time::{Duration, Instant};

use tidegate_client::{Client, GroupConsumer, GroupPoll, NewRecord, NewTopic, ProduceOptions, batch};
use tidegate_tests::http::Request;
use tidegate_tests::process::TempNode;
use tidegate_tests::proxy::Proxy;
use tidegate_types::Codec;

const LONG: Duration = Duration::from_secs(20);
/// The limit of a poll.
const POLL: u64 = 600;

/// A node with the topic `t`. Only the member that fetches ahead uses the proxy.
struct Scene {
    node: TempNode,
    client: Client,
    proxy: Proxy,
    member: GroupConsumer,
}

impl Scene {
    async fn new(partitions: u32) -> Self {
        let node = TempNode::start().unwrap();
        let client = node.client().unwrap();
        client.create_topic("t", &NewTopic { partitions: Some(partitions), ..NewTopic::default() }).await.unwrap();
        let proxy = Proxy::start(node.address(), 1).await.unwrap();
        let builder = Client::new(&proxy.url()).unwrap().group_consumer("g").topic("t").from_earliest();
        let mut member = builder.fetch_ahead().build();
        member.limit_records(Some(POLL));
        member.poll(Duration::ZERO).await.unwrap();
        Self { node, client, proxy, member }
    }

    async fn produce(&self, partition: u32, count: u64) {
        let records: Vec<_> =
            (0..count).map(|_| NewRecord::text("a".repeat(100)).timestamp(1_700_000_000_000)).collect();
        let batch = batch::encode(&records, Codec::None).unwrap();
        self.client.produce_batches("t", partition, batch, &ProduceOptions::default()).await.unwrap();
    }

    /// The member has polled the first records, and has fetched ten more ahead.
    async fn with_records_ahead() -> Self {
        let mut scene = Self::new(1).await;
        scene.produce(0, POLL).await;
        scene.produce(0, 10).await;
        let requests = scene.proxy.counts().requests;
        assert_eq!(scene.poll().await, 0..POLL);

        let deadline = Instant::now() + LONG;
        while scene.proxy.counts().answers < requests + 2 {
            assert!(Instant::now() < deadline, "nothing was fetched ahead: {}", scene.proxy.counts());
            tokio::task::yield_now().await;
        }
        scene
    }

    /// The offsets of the next poll.
    async fn poll(&mut self) -> Range<u64> {
        let records = self.member.poll(LONG).await.unwrap().records;
        let first = records[0].record.offset;
        first..first + records.len() as u64
    }

    async fn lag(&self) -> u64 {
        self.client.describe_group("g").await.unwrap().lag_records
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_next_poll_commits() {
    let mut scene = Scene::with_records_ahead().await;
    scene.produce(0, 5).await;
    assert_eq!(scene.lag().await, POLL + 15);

    assert_eq!(scene.poll().await, POLL..POLL + 10, "these were fetched before the last five existed");
    assert_eq!(scene.lag().await, 15);
    assert_eq!(scene.poll().await, POLL + 10..POLL + 15);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seek_drops_the_records_ahead() {
    let mut scene = Scene::with_records_ahead().await;
    scene.member.seek("t", 0, POLL + 7).unwrap();

    assert_eq!(scene.poll().await, POLL + 7..POLL + 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_drops_the_records_ahead() {
    let mut scene = Scene::with_records_ahead().await;
    let name = scene.client.describe_group("g").await.unwrap().members.remove(0).member_id;
    Request::new("DELETE", &format!("/v1/groups/g/members/{name}")).send(scene.node.address()).unwrap();

    let polled = scene.member.poll(LONG).await.unwrap();
    assert!(polled.is_lost);
    assert_eq!(polled.records[0].record.offset, 0);
}

/// The program may still commit in a removed partition until its next poll.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_partition_is_given_up_before_the_next_poll() {
    let mut scene = Scene::new(2).await;
    let mut other = scene.client.group_consumer("g").topic("t").build();
    other.poll(Duration::ZERO).await.unwrap();
    for partition in 0..2 {
        scene.produce(partition, POLL).await;
    }
    let polled = scene.member.poll(LONG).await.unwrap();
    assert_eq!((polled.removed.len(), polled.records.len() as u64), (1, POLL));

    assert_eq!(other.poll(Duration::from_secs(1)).await.unwrap(), GroupPoll::default());
    scene.member.poll(Duration::ZERO).await.unwrap();
    assert_eq!(other.poll(LONG).await.unwrap().added, polled.removed);
}
