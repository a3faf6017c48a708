//! Tests creating, altering and deleting topics.

use super::*;

/// If files of a deleted topic could not be removed, a new topic of the same name still starts empty.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_deletion_does_not_affect_the_next_topic() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    for value in ["a", "b", "c"] {
        node.produce(&topic, &[value]).await.unwrap();
    }
    node.gateway.trim(&topic, PartitionIndex::new(0), 2).await.unwrap();
    let failure = Failure { on: Some(Operation::Create), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    node.disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    node.gateway.delete_topic("t").await.unwrap();
    node.disk.set_plan(FaultPlan::default());
    let topic = node.topic("t", &[]).await;
    assert_eq!(node.produce(&topic, &["new"]).await.unwrap().base_offset, Offset::ZERO);
    assert_eq!(node.read_all(&topic).await, ["new"]);
    node.stop().await;
}

/// If the deleted topic's saved high watermark could not be removed, it is not mistaken for data loss in the new topic.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_deletion_is_no_loss_of_the_next_topic() {
    let node = Node::start(Faulty::new()).await;
    node.topic("t", &[]).await;
    let failure = Failure { on: Some(Operation::Create), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    node.disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    node.gateway.delete_topic("t").await.unwrap();
    node.disk.set_plan(FaultPlan::default());
    node.topic("t", &[]).await;

    let node = node.crash(Crash::Kill).await;
    let topic = node.broker.topic("t").unwrap();
    assert!(topic.partitions[0].leader.is_some(), "{:?}", topic.partitions);
    node.stop().await;
}

/// The logs of a large topic share their syncs. A file system that cannot do that gets a sync for each.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_topic_needs_few_syncs() {
    const PARTITIONS: u32 = 300;
    let kind = std::io::ErrorKind::Unsupported;
    let unsupported = Failure { on: Some(Operation::SyncFileSystem), skip: 0, times: u64::MAX, kind };
    for failures in [vec![], vec![unsupported]] {
        let are_shared = failures.is_empty();
        let node = Node::start(Faulty::new()).await;
        node.disk.set_plan(FaultPlan { failures, ..FaultPlan::default() });
        let name = TopicName::new("t").unwrap();
        let new = NewTopic { name, partitions: Some(PARTITIONS), replication_factor: None, config: BTreeMap::new() };
        let topic = node.gateway.create_topic(new).await.unwrap();
        assert_eq!(node.disk.syncs() < u64::from(PARTITIONS), are_shared, "{} syncs", node.disk.syncs());

        node.produce(&topic, &["a"]).await.unwrap();
        let node = node.crash(Crash::LoseAll).await;
        let topic = node.broker.topic("t").unwrap();
        assert!(topic.partitions.iter().all(|partition| partition.leader.is_some()));
        assert_eq!(node.read_all(&topic).await, ["a"]);
        node.stop().await;
    }
}

/// If the partitions of a new topic cannot be opened, the call fails with the cause and the topic is removed.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_cannot_be_opened_is_removed() {
    let node = Node::start(Faulty::new()).await;
    node.disk.set_plan(FaultPlan { capacity: Some(0), ..FaultPlan::default() });
    let new = NewTopic {
        name: TopicName::new("t").unwrap(),
        partitions: Some(3),
        replication_factor: None,
        config: BTreeMap::new(),
    };
    assert_eq!(node.gateway.create_topic(new.clone()).await.unwrap_err().code(), ErrorCode::StorageFull);
    assert_eq!(node.broker.topic("t").unwrap_err().code(), ErrorCode::TopicNotFound);
    node.disk.set_plan(FaultPlan::default());
    node.gateway.create_topic(new).await.unwrap();
    node.stop().await;
}

/// A deleted topic loses its records, and a new topic of the same name starts empty.
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_leaves_nothing_behind() {
    let node = Node::start(Faulty::new()).await;
    for _ in 0..5 {
        let topic = node.topic("t", &[]).await;
        assert_eq!(node.produce(&topic, &["v"]).await.unwrap().base_offset, Offset::ZERO);
        node.gateway.delete_topic("t").await.unwrap();
        assert_eq!(node.broker.topic("t").unwrap_err().code(), ErrorCode::TopicNotFound);
        assert!(node.send(&topic, &["late"], Acks::All).is_err());
    }
    assert_eq!(node.gateway.delete_topic("t").await.unwrap_err().code(), ErrorCode::TopicNotFound);
    let node = node.crash(Crash::KeepAll).await;
    assert!(node.broker.metadata().image.topics.is_empty());
    node.stop().await;
}

/// Topics are created and altered as requested, or the error names the invalid field.
#[tokio::test(flavor = "multi_thread")]
async fn topics_are_created_altered_and_compared() {
    let node = Node::start(Faulty::new()).await;
    let new = |name: &str, partitions, config: &[(&str, &str)]| NewTopic {
        name: TopicName::new(name).unwrap(),
        partitions,
        replication_factor: None,
        config: config.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
    };
    let broker = &node.gateway;
    let code =
        |result: Result<Arc<Topic>, Error>| result.map(|topic| topic.partition_count()).map_err(|error| error.code());
    assert_eq!(code(broker.create_topic(new("a", Some(3), &[])).await), Ok(3));
    assert_eq!(code(broker.create_topic(new("a", None, &[])).await), Err(ErrorCode::TopicAlreadyExists));
    assert_eq!(code(broker.create_topic(new("b", Some(0), &[])).await), Err(ErrorCode::ValidationFailed));
    assert_eq!(code(broker.create_topic(new("b", Some(10_001), &[])).await), Err(ErrorCode::ValidationFailed));
    assert_eq!(code(broker.create_topic(new("__queue_state", None, &[])).await), Err(ErrorCode::ValidationFailed));
    assert_eq!(
        code(broker.create_topic(new("b", None, &[("retention.hours", "1")])).await),
        Err(ErrorCode::UnknownConfig)
    );
    assert_eq!(
        code(broker.create_topic(NewTopic { replication_factor: Some(2), ..new("b", None, &[]) }).await),
        Err(ErrorCode::ValidationFailed)
    );
    assert!(matches!(
        broker.ensure_topic(new("a", Some(3), &[("durability", "fsync")])).await,
        Ok(EnsureOutcome::Unchanged(_))
    ));
    assert!(matches!(broker.ensure_topic(new("b", None, &[])).await, Ok(EnsureOutcome::Created(_))));
    match broker.ensure_topic(new("a", Some(4), &[("retention.ms", "1")])).await {
        Err(Error::TopicDiffers { differences, .. }) => {
            let pointers: Vec<_> = differences.iter().map(|difference| difference.pointer.as_str()).collect();
            assert_eq!(pointers, ["/partitions", "/config/retention.ms"]);
        }
        other => panic!("{other:?}"),
    }
    let change = |partitions, config: &[(&str, Option<&str>)]| TopicChange {
        partitions,
        config: config.iter().map(|(k, v)| ((*k).to_owned(), v.map(str::to_owned))).collect(),
    };
    assert_eq!(code(broker.alter_topic("a", change(Some(2), &[])).await), Err(ErrorCode::ValidationFailed));
    let grown = broker.alter_topic("a", change(Some(5), &[("segment.bytes", Some("1048576"))])).await.unwrap();
    assert_eq!((grown.partition_count(), grown.config.segment_bytes), (5, 1 << 20));
    assert!(
        broker
            .describe_topic("a")
            .now_or_never()
            .unwrap()
            .unwrap()
            .partitions
            .iter()
            .all(|partition| partition.latest == Some(Offset::ZERO))
    );
    let reset = broker.alter_topic("a", change(None, &[("segment.bytes", None)])).await.unwrap();
    assert_eq!(reset.config.segment_bytes, 1 << 30);
    let cluster = broker.describe_cluster();
    assert_eq!((cluster.controller, cluster.nodes.len(), cluster.offline_partitions), (Some(NodeId::new(1)), 1, 0));
    node.stop().await;
}

/// Partitions that are being created count only against their own user's limit.
#[tokio::test(flavor = "multi_thread")]
async fn planned_partitions_count_for_their_owner() {
    let node = Node::start(Faulty::new()).await;
    let limits = BTreeMap::from([(NodeId::new(1), 100)]);
    let plan = |user, count| {
        node.broker.partitions().plan_partitions(
            &vec![vec![NodeId::new(1)]; count],
            &limits,
            Principal::user(user).as_ref(),
        )
    };

    let first = plan("a", 70).unwrap();
    assert_eq!(["a", "b"].map(|user| plan(user, 10).is_ok()), [false, true]);
    drop(first);
    node.stop().await;
}
