//! One scenario for each bug that was found with the simulator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_cluster::gateway::SentBatch;
use tidegate_cluster::membership::controller::MemberChange;
use tidegate_cluster::peer::message::Kind;
use tidegate_cluster::{
    Acks, Gateway, GroupProgress, GroupStart, GroupSubscription, LogPosition, NamedProducer, NewRecord, OffsetCommit,
    Principal, ProduceOptions, QueueChange, ReceiveRequest, RequestIdentity, TopicChange, TopicCursor,
    TransactionOptions,
};
use tidegate_model::security::{AuditKind, AuditedRequest, Resource};
use tidegate_storage::io::{Crash, Failure, FaultPlan, Io as _, Operation};
use tidegate_types::{
    ErrorCode, GroupId, LeaderEpoch, MemberId, NodeId, Offset, PartitionIndex, ProducerSequence, TopicName,
    TopicPartition, TransactionalId,
};
use tokio::time::sleep;

use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{self, init_producer, kafka_batch, request, request_to, retry};
use crate::disk::Disk;
use crate::network::{Effect, Rule};
use crate::os;
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    a_replaced_leader_reports_no_sequence_gap,
    an_election_does_not_wait_for_an_empty_store,
    a_backlog_of_audit_events_is_written,
    a_damaged_replica_costs_a_queue_no_record,
    a_cursor_keeps_the_position_of_a_new_partition,
    a_restored_voter_renews_no_lease,
    coordinators_do_not_spin_after_the_metadata_store_fails,
    a_truncation_keeps_the_producers_of_deleted_records,
    a_replica_forgets_the_producers_of_unreplicated_records,
    a_replaced_coordinator_fences_no_member,
    a_lagging_node_does_not_deny_the_first_transaction,
    the_scan_ignores_a_torn_unacknowledged_record,
    a_reader_does_not_spin_on_a_closed_partition,
    an_election_waits_for_a_log_that_cannot_be_opened_yet,
    a_follower_that_is_emptied_keeps_its_producers,
    a_second_batch_does_not_overtake_a_rejected_first_batch,
    the_scan_ignores_a_torn_record_that_was_never_synced,
    a_transaction_that_is_aborted_before_its_offsets_arrive_can_be_retried,
    a_node_that_is_unsure_of_the_time_accepts_current_timestamps,
];

/// C refuses connections, so it is replaced while its lease is still valid. It lacks the producer's second record.
async fn a_replaced_leader_reports_no_sequence_gap() {
    create_topic_on(&[C, A, B]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();

    // With the shorter outage, C learns of its successor after it has seen the gap.
    disturb_inbound(C, Effect::Refuse, Duration::from_millis(crate::random::pick(&[1_500, 5_000])));
    request_to(A, "produce", |gateway| produce(gateway, 1)).await.unwrap();
    let failure = request_to(C, "produce", |gateway| produce(gateway, 2)).await.unwrap_err();
    assert!(failure.is_transient(), "{failure}");

    let real_gap = request_to(A, "produce", |gateway| produce(gateway, 9)).await.unwrap_err();
    assert_eq!(real_gap.code(), Some(ErrorCode::SequenceGap));
}

/// B was offline, so only C could confirm that A's disk is current. C returns, but with a new disk.
async fn an_election_does_not_wait_for_an_empty_store() {
    kill_until_fenced(B).await;
    world().machine(A).crash(Crash::Kill, Duration::ZERO);
    world().machine(C).crash(Crash::Kill, Duration::ZERO);
    world().machine(C).state.lock().disk = Disk::empty();
    restart(B);

    until("A and B serve clients", || world().gateways().count() == 2).await;
    let replace = async |gateway: &'static Gateway| {
        Ok(gateway.change_members(&MemberChange::Replace { node_id: C, peer_address: None }).await?)
    };
    retry("replace node", replace).await.unwrap();
}

/// More events wait in the metadata than a partition accepts appends at once.
async fn a_backlog_of_audit_events_is_written() {
    let create_user = |number: u32| {
        request("create user", move |gateway| async move {
            let audited = AuditedRequest::new(AuditKind::Change, move |_| [("number", number)].into_iter().collect());
            let user = Principal::parse(&format!("User:{number}")).unwrap();
            Ok(gateway.for_request(Arc::new(audited)).put_user(user, None, None).await?)
        })
    };
    futures_util::future::try_join_all((0..30).map(create_user)).await.unwrap();

    until("the events are written", || world().metadata().audit_outbox.count(AuditKind::Change) == 0).await;
}

/// The record is damaged on the leader, and its intact copy is on a node that is down for a while.
async fn a_damaged_replica_costs_a_queue_no_record() {
    let queue: &GroupId = Box::leak(Box::new(GroupId::new("queue").unwrap()));
    create_topic_on(&[A, B]).await;
    let topics = Some([TopicName::new(TOPIC).unwrap()].into());
    let change = QueueChange { topics, max_deliveries: Some(Some(1)), ..QueueChange::default() };
    request("create queue", |gateway| async move { Ok(gateway.ensure_queue(queue, &change).await?) }).await.unwrap();
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    kill_until_fenced(B).await;
    let describe = |gateway: &'static Gateway| async move {
        Ok(gateway.list_queues(|queue| gateway.coordinates(queue)).await.pop())
    };
    while retry("describe queue", describe).await.unwrap().and_then(|queue| queue.stats?.oldest_ready).is_none() {
        sleep(Duration::from_millis(100)).await;
    }

    // The coordinator has the record in its cache, so the worker uses another node.
    let is_coordinator = |gateway: &Gateway| gateway.coordinates(&gateway.queue(queue).unwrap());
    let node = if world().machine(A).gateway().is_some_and(is_coordinator) { C } else { A };
    let segment = format!("/data/{TOPIC}-0/{:020}.log", 0);
    world().machine(A).disk().files.flip_bit(segment.as_ref(), 75, 0).unwrap();

    let receive = |gateway: &'static Gateway| async move {
        let request = ReceiveRequest { max_wait: Duration::from_secs(2), ..ReceiveRequest::new("worker") };
        Ok(gateway.receive(queue, &request, Vec::new()).await?.jobs.len())
    };
    let restart_later = async {
        let is_damage = |fault: &tidegate_cluster::Fault| fault.kind == tidegate_cluster::FaultKind::ReplicaDamaged;
        let health = || world().machine(A).gateway().unwrap().describe_cluster().health;
        until("the worker has met the damage", || health().faults.iter().any(is_damage)).await;
        restart(B);
    };
    tokio::join!(restart_later, async { while !matches!(request_to(node, "receive", receive).await, Ok(1)) {} });
}

/// A reader that has read a new partition reconnects to C, which does not know that partition yet. If C ignored the
/// position, it would later read the partition from its start.
async fn a_cursor_keeps_the_position_of_a_new_partition() {
    create_topic_on(&[A, B]).await;
    disturb_inbound(C, Effect::Drop, Duration::from_secs(3));
    let change = TopicChange { partitions: Some(2), config: BTreeMap::new() };
    let grow = request_to(A, "add partition", |gateway| async { Ok(gateway.alter_topic(TOPIC, change).await?) });
    tokio::task::spawn_local(grow);
    until("the topic has grown", || world().metadata().topic(TOPIC).unwrap().partition_count() == 2).await;

    let resume = async |gateway: &'static Gateway| {
        let topic = gateway.topic(TOPIC)?;
        let position = LogPosition {
            topic: topic.id,
            partition: PartitionIndex::new(1),
            next_offset: Offset::ZERO.next(),
            epoch: LeaderEpoch::ZERO,
            tombstone_horizon: Offset::ZERO,
        };
        let cursor = TopicCursor { is_whole: true, is_in_state: false, positions: vec![position] };
        Ok(gateway.read_cursor(&cursor.encode(topic.id), &topic).await.map(drop)?)
    };
    assert_eq!(request_to(C, "resume", resume).await.unwrap_err().code(), Some(ErrorCode::LeaderUnavailable));
    request_to(A, "resume", resume).await.unwrap();
}

/// C gets no metadata, so it does not know that it is fenced. B returns from a copy that does not know either.
async fn a_restored_voter_renews_no_lease() {
    let copy = world().machine(B).disk().after(Crash::KeepAll);
    let has_lease = || world().machine(C).gateway().unwrap().readiness().is_online;
    sleep(Duration::from_secs(1)).await;
    disturb_inbound(C, Effect::Refuse, Duration::from_secs(10));
    until("the lease of C has expired", || !has_lease()).await;

    world().machine(A).crash(Crash::Kill, Duration::from_secs(5));
    world().machine(B).crash(Crash::Kill, Duration::ZERO);
    world().machine(B).state.lock().disk = copy;
    while world().machine(A).process().is_none() {
        assert!(!has_lease(), "a fenced node serves clients again");
        sleep(Duration::from_millis(100)).await;
    }
}

/// A failure of the metadata store closes the channel that coordinators watch. The scheduler detects the loop.
async fn coordinators_do_not_spin_after_the_metadata_store_fails() {
    let find = async |gateway: &'static Gateway| Ok(gateway.find_coordinator(Resource::group("group")).await?);
    retry("find coordinator", find).await.unwrap();

    for successful_writes in 10..14 {
        until_healthy().await;
        let controller = world().machine(A).gateway().unwrap().describe_cluster().controller.unwrap();
        let disk = world().machine(controller).disk();
        let failures = disk.metadata_failures();
        disk.fail_metadata_write_after(Some(successful_writes));
        while disk.metadata_failures() == failures {
            let change = request_to(controller, "undrain", |gateway| async { Ok(gateway.drain_node(C, false).await?) });
            tokio::task::spawn_local(change);
            sleep(Duration::from_millis(1)).await;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// The leader's log starts within a batch. C imports the leader's producers, and then truncates to that batch's start.
async fn a_truncation_keeps_the_producers_of_deleted_records() {
    create_topic_on(&[C, A, B]).await;
    kill_until_fenced(C).await;
    assert_eq!(retry("produce", |gateway| produce(gateway, 0)).await.unwrap(), 0);
    retry("produce", |gateway| append(gateway, RequestIdentity::None, 3)).await.unwrap();
    retry("produce", |gateway| produce(gateway, 1)).await.unwrap();
    trim(2).await;

    restart_as_leader(C).await;
    assert_eq!(retry("produce", |gateway| produce(gateway, 0)).await.unwrap(), 0, "a retry was written again");
}

/// Only C has the producer's record. The next leader writes a different record at that offset, and deletes it.
async fn a_replica_forgets_the_producers_of_unreplicated_records() {
    create_topic_on(&[C, A, B]).await;
    retry("produce", |gateway| append(gateway, RequestIdentity::None, 1)).await.unwrap();
    disturb_inbound(C, Effect::Drop, Duration::from_secs(6));
    request_to(C, "produce", |gateway| produce(gateway, 0)).await.unwrap_err();
    kill_until_fenced(C).await;
    assert_eq!(retry("produce", |gateway| append(gateway, RequestIdentity::None, 1)).await.unwrap(), 1);
    trim(2).await;

    restart_as_leader(C).await;
    assert_eq!(retry("produce", |gateway| produce(gateway, 0)).await.unwrap(), 2, "a retry was not written");
}

async fn group_coordinated_by(node: NodeId) -> &'static GroupId {
    loop {
        let group: &GroupId = Box::leak(Box::new(GroupId::new(&crate::random::number(..).to_string()).unwrap()));
        let find =
            |gateway: &'static Gateway| async { Ok(gateway.find_coordinator(Resource::group(group.as_str())).await?) };
        if retry("find coordinator", find).await.unwrap() == Some(node) {
            return group;
        }
    }
}

/// A member joins at the new coordinator, and sends its next request to C, which believes that it still coordinates.
async fn a_replaced_coordinator_fences_no_member() {
    create_topic_on(&[A, B]).await;
    let group = group_coordinated_by(C).await;
    let join = |node, member: &str| {
        let member = MemberId::new(member).unwrap();
        let subscription = GroupSubscription { topics: [TopicName::new(TOPIC).unwrap()].into(), ..Default::default() };
        request_to(node, "join", move |gateway| async move {
            Ok(gateway.join_group(group, &member, subscription, GroupStart::Earliest, None, false).await?.cursor())
        })
    };
    join(C, "first").await.unwrap();

    disturb_inbound(C, Effect::Refuse, Duration::from_secs(3));
    let cursor = join(A, "second").await.unwrap();
    let heartbeat = |gateway: &'static Gateway| async move {
        Ok(gateway.heartbeat(group, &MemberId::new("second").unwrap(), &cursor, false, Duration::ZERO).await?)
    };
    if let Err(failure) = request_to(C, "heartbeat", heartbeat).await {
        assert!(failure.is_transient(), "{failure}");
    }
}

/// C has not learned of the internal topic that the cluster's first transaction has created.
async fn a_lagging_node_does_not_deny_the_first_transaction() {
    disturb_inbound(C, Effect::Refuse, Duration::from_secs(3));
    let begin = async |gateway: &'static Gateway| {
        Ok(gateway.begin_transaction(TransactionOptions { timeout: None, name: None }).await?.id)
    };
    let id = request_to(A, "begin", begin).await.unwrap();

    if let Err(failure) =
        request_to(C, "abort", |gateway| async move { Ok(gateway.abort_transaction(id).await?) }).await
    {
        assert!(failure.is_transient(), "{failure}");
    }
}

/// The background scan runs between a failed sync and the repair. The run's final check requires a healthy cluster.
async fn the_scan_ignores_a_torn_unacknowledged_record() {
    create_topic_on(&[A]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    tear_next_record().await;
}

/// With `durability=replicated`, the torn record is below the high watermark.
async fn the_scan_ignores_a_torn_record_that_was_never_synced() {
    create_topic_on(&[A]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();

    let config = [("durability", "replicated"), ("flush.ms", "100")];
    let config = BTreeMap::from(config.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))));
    let change = TopicChange { partitions: None, config };
    request_to(A, "alter topic", |gateway| async { Ok(gateway.alter_topic(TOPIC, change).await?) }).await.unwrap();
    tear_next_record().await;
}

/// Writes a second record on A while all syncs fail, damages that record, and lets the background scan run.
async fn tear_next_record() {
    let files = world().machine(A).disk().files;
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    files.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    let _ = request_to(A, "produce", |gateway| produce(gateway, 1)).await;
    let is_read_only = |fault: &tidegate_cluster::Fault| fault.kind == tidegate_cluster::FaultKind::PartitionReadOnly;
    until("the sync has failed", || gateway_of(A).describe_cluster().health.faults.iter().any(is_read_only)).await;
    let within_second_batch = 190;
    files.flip_bit(format!("/data/{TOPIC}-0/{:020}.log", 0).as_ref(), within_second_batch, 0).unwrap();

    sleep(world().plan.broker_config(A).scan_pause).await;
    files.set_plan(FaultPlan::default());
}

/// Without a controller, B is still the leader when it closes its logs. The scheduler detects the loop.
async fn a_reader_does_not_spin_on_a_closed_partition() {
    create_topic_on(&[B]).await;
    let open =
        async |gateway: &'static Gateway| Ok(gateway.open_log(&*gateway.topic(TOPIC)?, PartitionIndex::new(0)).await?);
    let _log = request_to(B, "open log", open).await.unwrap();

    for node in [A, C] {
        world().machine(node).crash(Crash::Kill, Duration::from_secs(6));
    }
    let process = world().machine(B).process().unwrap();
    process.terminate.cancel();
    process.ended.cancelled().await;
}

/// B returns with older logs. C has the latest record, but an I/O error keeps its log closed for a few seconds.
async fn an_election_waits_for_a_log_that_cannot_be_opened_yet() {
    create_topic_on(&[B, C]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    let copy = world().machine(B).disk().after(Crash::KeepAll);
    retry("produce", |gateway| produce(gateway, 1)).await.unwrap();

    for node in [A, B, C] {
        world().machine(node).crash(Crash::Kill, Duration::ZERO);
    }
    world().machine(B).state.lock().disk.files = copy.files;
    let files = world().machine(C).disk().files;
    let unreadable = format!("/data/{TOPIC}-0/truncation-checkpoint");
    files.create_dir_all(unreadable.as_ref()).unwrap();

    until("all nodes have started", || world().gateways().count() == 3).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(gateway_of(A).topic(TOPIC).unwrap().partitions[0].leader, None);

    files.remove_dir_all(unreadable.as_ref()).unwrap();
    assert_eq!(retry("produce", |gateway| produce(gateway, 2)).await.unwrap(), 2);
}

/// All acknowledged records are deleted, and only C has copied the next one. C stays in sync when it truncates that
/// record, so it does not copy the new leader's producer state.
async fn a_follower_that_is_emptied_keeps_its_producers() {
    create_topic_on(&[A, B, C]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    trim(1).await;
    sleep(Duration::from_secs(1)).await;

    let rule =
        Rule { from: [B].into(), to: [A].into(), effect: Effect::Drop, until: os::now() + Duration::from_secs(5) };
    world().network.lock().push(rule);
    tokio::task::spawn_local(request_to(A, "produce", |gateway| append(gateway, RequestIdentity::None, 1)));
    sleep(Duration::from_millis(200)).await;
    kill_until_fenced(A).await;
    retry("produce", |gateway| append(gateway, RequestIdentity::None, 1)).await.unwrap();

    retry("drain", async |gateway| Ok(gateway.drain_node(B, true).await?)).await.unwrap();
    until("C leads", || world().metadata().topic(TOPIC).unwrap().partitions[0].leader == Some(C)).await;
    assert_eq!(retry("produce", |gateway| produce(gateway, 0)).await.unwrap(), 0, "a retry was written again");

    retry("undrain", async |gateway| Ok(gateway.drain_node(B, false).await?)).await.unwrap();
    restart(A);
}

/// A new Kafka producer sends two batches, twice. Each time, the first batch times out at the full append queue, and
/// the second reaches the log, which must not take it for the producer's first.
async fn a_second_batch_does_not_overtake_a_rejected_first_batch() {
    create_topic_on(&[A]).await;
    let send = |producer: ProducerSequence| async move {
        let bytes = kafka_batch(producer, 0..1);
        let append = async move |gateway: &'static Gateway| {
            let topic = gateway.writable_topic(TOPIC)?;
            let sent = vec![SentBatch { topic, partition: PartitionIndex::new(0), bytes, guard: None }];
            let mut queued = gateway.produce_in_order(sent, &Arc::default(), Acks::All, Duration::ZERO).await;
            Ok::<_, client::Failure>(queued.remove(0)?.wait().await?.base_offset.get())
        };
        world().machine(A).process().unwrap().runtime().spawn(append(gateway_of(A))).await.unwrap()
    };
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    let first = init_producer().await;
    let second = ProducerSequence { sequence: 1, ..first };

    for _ in 0..2 {
        let mut others = Vec::new();
        for _ in 0..world().plan.broker_config(A).limits.partition_in_flight_requests {
            others.push(init_producer().await);
        }
        let disk = world().machine(A).disk();
        disk.behaviour.lock().stalled_until = os::now() + Duration::from_secs(6);
        others.into_iter().for_each(|other| _ = tokio::task::spawn_local(send(other)));
        sleep(Duration::from_millis(100)).await;

        assert!(send(first).await.unwrap_err().is_transient());
        assert!(send(second).await.expect_err("the second batch was written first").is_transient());
    }

    let offset = send(first).await.unwrap();
    assert_eq!(send(second).await.unwrap(), offset + 1);
}

/// The abort marker reaches the group's coordinator before the offsets do, so it cannot tell why the transaction has
/// ended. Usually the transaction has timed out. Here, its producer is fenced, which the retry must find out.
async fn a_transaction_that_is_aborted_before_its_offsets_arrive_can_be_retried() {
    create_topic_on(&[A, B]).await;
    let group = group_coordinated_by(C).await;
    let name: &TransactionalId = Box::leak(Box::new(TransactionalId::new("producer").unwrap()));
    let claim = || retry("claim", |gateway| async { Ok(gateway.claim_transactional_id(name).await?) });
    let epoch = claim().await.unwrap();

    let execute = |gateway: &'static Gateway| async move {
        let partition = TopicPartition { topic: TopicName::new(TOPIC).unwrap(), partition: PartitionIndex::new(0) };
        let next_offset = Offset::ZERO;
        let commit =
            OffsetCommit { partition, next_offset, leader_epoch: None, metadata: String::new(), expected: None };
        let mut step = gateway.transaction_step()?;
        step.set_group(GroupProgress::Offsets { group: group.clone(), commits: vec![commit] });

        let name = Some(NamedProducer { id: name.clone(), epoch });
        let options = TransactionOptions { timeout: None, name };
        Ok(gateway.execute(options, None, step).await?)
    };
    retry_on(A, execute).await.unwrap();

    disturb_inbound(C, Effect::Hold(Kind::Group), Duration::from_secs(2));
    let fence = async {
        sleep(Duration::from_millis(500)).await;
        claim().await.unwrap();
    };
    let (result, ()) = tokio::join!(retry_on(A, execute), fence);
    assert_eq!(result.unwrap_err().code(), Some(ErrorCode::ProducerFenced));
}

/// C restarts with a wrong clock. It can compare that clock only with A's, so it cannot tell which of the two is wrong.
pub async fn make_c_unsure_of_the_time(offset_days: i64) {
    kill_until_fenced(B).await;
    world().machine(C).state.lock().clock.wall_offset_ms = offset_days * 86_400_000;
    world().machine(C).crash(Crash::Kill, Duration::ZERO);
}

async fn a_node_that_is_unsure_of_the_time_accepts_current_timestamps() {
    create_topic_on(&[A]).await;
    make_c_unsure_of_the_time(-10).await;

    let timestamp = Some(gateway_of(A).now().millis());
    let write = |gateway: &'static Gateway| async move {
        let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, ProduceOptions::default())?;
        produce.push(&NewRecord { timestamp, ..client::new_record(None, Some(b"value")) })?;
        Ok(produce.submit()?.wait(Duration::from_secs(4)).await?)
    };
    retry_on(C, write).await.unwrap();
    restart(B);
}
