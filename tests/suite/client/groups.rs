//! Consumer groups in the Rust client: network faults, node kills, and manual control of positions.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tidegate_client::{
    Client, Error, GroupConsumer, GroupConsumerBuilder, GroupOffset, GroupPoll, GroupRecords, GroupTopicPartition,
    NewRecord, NewTopic, ProduceOptions, RebalanceListener,
};
use tidegate_tests::http::Request;
use tidegate_tests::process::Process;
use tidegate_tests::process::TempNode;
use tidegate_tests::proxy::{Faults, Proxy};
use tokio::sync::watch;

use crate::cli::records::{Site, end};

/// Longer than any wait that these tests expect.
const LONG: Duration = Duration::from_secs(20);

async fn produce(client: &Client, partitions: u32, from: u32, to: u32) {
    for partition in 0..partitions {
        let records: Vec<_> =
            (from..to).filter(|n| n % partitions == partition).map(|n| NewRecord::text(n.to_string())).collect();
        client.produce_to("t", partition, &records, &ProduceOptions::default()).await.unwrap();
    }
}

async fn topic(client: &Client, partitions: u32) {
    client.create_topic("t", &NewTopic { partitions: Some(partitions), ..NewTopic::default() }).await.unwrap();
}

fn numbers(polled: &GroupPoll) -> Vec<u32> {
    polled
        .records
        .iter()
        .map(|record| std::str::from_utf8(record.record.value.as_bytes().unwrap()).unwrap().parse().unwrap())
        .collect()
}

/// Polls until there are `count` records.
async fn read(consumer: &mut GroupConsumer, count: usize) -> BTreeSet<u32> {
    let mut read = Vec::new();
    while read.len() < count {
        read.extend(numbers(&consumer.poll(LONG).await.unwrap()));
    }
    assert_eq!(read.len(), count);
    read.into_iter().collect()
}

fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    result.unwrap_err().problem().unwrap().code.clone()
}

/// Two members share a topic over a bad network, while the node is killed and started again. Each record arrives, and
/// arrives once, because no member was silent for too long.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_get_each_record() {
    const COUNT: u32 = 12_000;
    const LIVES: u32 = 3;
    const PARTITIONS: u32 = 6;
    let data = tempfile::tempdir().unwrap();
    let mut node = Process::start(data.path()).unwrap();
    topic(&Client::new(&node.url()).unwrap(), PARTITIONS).await;
    let proxy = Proxy::start(node.address(), 11).await.unwrap();
    proxy.set_faults(Faults::each(30));
    let client = Client::new(&proxy.url()).unwrap();
    let read = Arc::new(Mutex::new(Vec::new()));
    let progress = watch::Sender::new(0);
    let members: Vec<_> = (0..2)
        .map(|_| {
            let read = Arc::clone(&read);
            let progress = progress.clone();
            let mut consumer = client.group_consumer("g").topic("t").from_earliest().build();
            consumer.limit_records(Some(100));
            tokio::spawn(async move {
                while *progress.borrow() < COUNT as usize {
                    let polled = numbers(&consumer.poll(Duration::from_millis(300)).await.unwrap());
                    let mut read = read.lock();
                    read.extend(polled);
                    progress.send_replace(read.len());
                }
                consumer.leave().await.unwrap();
            })
        })
        .collect();
    for life in 0..LIVES {
        let from = COUNT / LIVES * life;
        let to = COUNT / LIVES * (life + 1);
        produce(&Client::new(&node.url()).unwrap(), PARTITIONS, from, to).await;
        // The node is killed while the members read.
        let part = (from + COUNT / LIVES / 3) as usize;
        tokio::time::timeout(LONG * 3, progress.subscribe().wait_for(|read| *read >= part))
            .await
            .expect("the members read on")
            .unwrap();
        proxy.unset_node();
        node.kill().unwrap();
        node = Process::start(data.path()).unwrap();
        proxy.set_node(node.address());
    }
    for member in members {
        tokio::time::timeout(LONG * 3, member).await.expect("the members read all records").unwrap();
    }
    let mut read = read.lock().clone();
    read.sort_unstable();
    assert!(read.iter().copied().eq(0..COUNT), "{} records instead of {COUNT}", read.len());
    assert!(proxy.counts().broken() > 5, "the network was bad: {:?}", proxy.counts());
    let group = Client::new(&node.url()).unwrap().describe_group("g").await.unwrap();
    assert_eq!((group.state.as_str(), group.lag_records), ("empty", 0));
}

/// A member seeks, pauses, and commits by hand.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_control_their_positions() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    topic(&client, 2).await;
    produce(&client, 2, 0, 20).await;
    let lag = async || client.describe_group("g").await.unwrap().lag_records;
    let mut member = client.group_consumer("g").topics_matching("t+").from_earliest().manual_commit().build();
    assert_eq!(read(&mut member, 20).await, (0..20).collect());
    assert_eq!(lag().await, 20, "nothing is committed");

    member.seek("t", 0, 5).unwrap();
    member.pause("t", 1).unwrap();
    produce(&client, 2, 20, 22).await;
    assert_eq!(
        read(&mut member, 6).await,
        BTreeSet::from([10, 12, 14, 16, 18, 20]),
        "partition 0 has the even numbers"
    );
    assert_eq!(member.poll(Duration::from_millis(200)).await.unwrap(), GroupPoll::default(), "partition 1 is paused");
    member.resume("t", 1).unwrap();
    assert_eq!(read(&mut member, 1).await, BTreeSet::from([21]));
    member.commit().await.unwrap();
    assert_eq!(lag().await, 0);

    let back =
        |expected| GroupOffset { topic: "t".to_owned(), partition: 0, next_offset: 9, expected_next_offset: expected };
    assert_eq!(code(member.commit_offsets(&[back(Some(3))]).await), "offset-changed");
    member.commit_offsets(&[back(Some(11))]).await.unwrap();
    assert_eq!(lag().await, 2);
    assert!(matches!(member.seek("t", 2, 0), Err(Error::Input(_))));

    // Another member takes a partition. Its offset can be committed until the next poll.
    let mut other = client.group_consumer("g").topic("t").build();
    assert_eq!(other.poll(Duration::ZERO).await.unwrap(), GroupPoll::default());
    let polled = member.poll(LONG).await.unwrap();
    assert_eq!((polled.added.len(), polled.removed.len()), (0, 1));
    member.commit().await.unwrap();
    assert_eq!(lag().await, 0);
    member.poll(Duration::ZERO).await.unwrap();
    assert_eq!(other.poll(Duration::ZERO).await.unwrap().added, polled.removed);
}

/// A client that starts again gets its partitions at once. An active one is replaced only on request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instances_come_back() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    topic(&client, 2).await;
    let instance = |name: &str, takeover| -> GroupConsumerBuilder {
        client.group_consumer("g").topic("t").instance_id(name, takeover)
    };
    let mut first = instance("pod-1", false).build();
    let mut second = instance("pod-2", false).build();
    first.poll(Duration::ZERO).await.unwrap();
    second.poll(Duration::ZERO).await.unwrap();
    first.poll(LONG).await.unwrap();
    first.poll(Duration::ZERO).await.unwrap();
    let own = second.poll(Duration::ZERO).await.unwrap().added;
    assert_eq!(own.len(), 1);

    second.leave_for_restart().await.unwrap();
    assert_eq!(first.poll(Duration::from_millis(200)).await.unwrap(), GroupPoll::default(), "it does not notice");
    assert!(client.describe_group("g").await.unwrap().members.iter().any(|member| member.away));
    let mut second = instance("pod-2", false).build();
    assert_eq!(second.poll(Duration::ZERO).await.unwrap().added, own);

    assert_eq!(code(instance("pod-2", false).build().poll(LONG).await), "instance-id-in-use");
    let mut third = instance("pod-2", true).build();
    assert_eq!(third.poll(Duration::ZERO).await.unwrap().added, own);
    assert_eq!(code(second.poll(LONG).await), "instance-id-in-use");
}

/// A browser leaves a group with `navigator.sendBeacon`: a POST request with plain text.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn browsers_leave() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    topic(&client, 1).await;
    produce(&client, 1, 0, 3).await;
    let send = |method: &str, path: &str, body: String| {
        let request = Request::new(method, &format!("/v1/groups/g/members/page{path}"))
            .header("content-type", "text/plain;charset=UTF-8");
        request.body(body).send(node.address()).unwrap()
    };
    let join = Request::new("PUT", "/v1/groups/g/members/page")
        .body(json!({"topics": ["t"], "offset_reset": "earliest"}).to_string());
    let joined = join.send(node.address()).unwrap().json();
    let polled = Request::json("/v1/groups/g/members/page/poll", json!({"cursor": joined["cursor"]}).to_string());
    let polled = polled.send(node.address()).unwrap().json();
    let left = send("POST", "/leave", json!({"cursor": polled["cursor"]}).to_string());
    assert_eq!(left.status, 204, "{}", left.text());
    let group = client.describe_group("g").await.unwrap();
    assert_eq!((group.state.as_str(), group.lag_records), ("empty", 0), "the last records are committed");
    assert_eq!(send("POST", "/leave", String::new()).status, 204, "a repeated request, without a body");
    assert_eq!(send("POST", "/leave", "{\"curser\":1}".to_owned()).code(), "unknown-field");
}

/// `consume --group` leaves the group after SIGTERM, and when its output is closed. Records count as read only if they
/// are written.
#[tokio::test]
async fn the_command_leaves() {
    let site = Site::new();
    site.topic("t", 1).await;
    site.run(&["produce", "t"], "a line of some length\n".repeat(50_000)).ok();
    for (arguments, is_closed) in
        [(&["consume", "t", "-g", "g"][..], true), (&["consume", "t", "-g", "g", "--follow"], false)]
    {
        let mut child = site.command(arguments).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        if is_closed {
            lines.next().unwrap().unwrap();
        } else {
            let count = lines.by_ref().take(50_000).map(Result::unwrap).count();
            assert_eq!(count, 50_000, "nothing was committed before");
            kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        }
        drop(lines);
        let ran = end(child);
        assert_eq!((ran.code, ran.err.as_str()), (Some(if is_closed { 0 } else { 143 }), ""));
        let group = site.client.describe_group("g").await.unwrap();
        assert_eq!((group.members.len(), group.lag_records), (0, if is_closed { 50_000 } else { 0 }));
    }
}

/// A signal ends the command after the present poll, although a slow reader lets it fetch each poll ahead.
#[tokio::test(flavor = "multi_thread")]
async fn the_command_stops_behind_a_slow_reader() {
    const RECORDS: usize = 100_000;
    const BEFORE_SIGNAL: usize = 18_000;
    /// The records in a poll of 1 MiB and in the pipe.
    const AFTER_SIGNAL_MAX: usize = 11_500;
    let site = Site::new();
    site.topic("t", 1).await;
    site.run(&["produce", "t"], format!("{}\n", "x".repeat(100)).repeat(RECORDS)).ok();

    for group in ["a", "b", "c", "d"] {
        let mut child = site.command(&["consume", "t", "-g", group, "--follow"]).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert_eq!(lines.by_ref().take(BEFORE_SIGNAL).count(), BEFORE_SIGNAL);
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        // The reader is slow.
        std::thread::sleep(Duration::from_millis(500));

        let after_signal = lines.count();
        assert_eq!(end(child).code, Some(143));
        assert!(after_signal <= AFTER_SIGNAL_MAX, "{after_signal} records were written after the signal");
        let lag = site.client.describe_group(group).await.unwrap().lag_records;
        assert_eq!(lag, (RECORDS - BEFORE_SIGNAL - after_signal) as u64);
    }
}

/// Begins each partition at offset 3, and commits before it gives partitions up.
#[derive(Default)]
struct Listener(Vec<(&'static str, usize)>);

impl RebalanceListener for Listener {
    async fn revoked(&mut self, consumer: &mut GroupConsumer, partitions: &[GroupTopicPartition]) -> Result<(), Error> {
        self.0.push(("revoked", partitions.len()));
        consumer.commit().await
    }

    async fn lost(&mut self, partitions: &[GroupTopicPartition]) -> Result<(), Error> {
        self.0.push(("lost", partitions.len()));
        Ok(())
    }

    async fn assigned(
        &mut self,
        consumer: &mut GroupConsumer,
        partitions: &[GroupTopicPartition],
    ) -> Result<(), Error> {
        self.0.push(("assigned", partitions.len()));
        partitions.iter().try_for_each(|at| consumer.seek(&at.topic, at.partition, 3))
    }
}

/// A listener can seek before the first record of a partition, and commit before another member gets the partition.
#[tokio::test(flavor = "multi_thread")]
async fn listeners_run_between_the_records() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    topic(&client, 2).await;
    produce(&client, 2, 0, 10).await;
    let member = || client.group_consumer("g").topic("t").from_earliest().manual_commit().build();
    let mut first = member();
    let mut second = member();
    let mut listener = Listener::default();
    assert_eq!(numbers(&first.poll_with(LONG, &mut listener).await.unwrap()).len(), 0);
    assert_eq!(BTreeSet::from_iter(numbers(&first.poll_with(LONG, &mut listener).await.unwrap())), (6..10).collect());
    let name = client.describe_group("g").await.unwrap().members.remove(0).member_id;

    second.poll(Duration::ZERO).await.unwrap();
    first.poll_with(LONG, &mut listener).await.unwrap();
    first.poll_with(Duration::ZERO, &mut listener).await.unwrap();
    let taken = second.poll(LONG).await.unwrap();
    assert_eq!((taken.added.len(), taken.records.len()), (1, 0), "the listener has committed all records");

    second.leave().await.unwrap();
    Request::new("DELETE", &format!("/v1/groups/g/members/{name}")).send(node.address()).unwrap();
    first.poll_with(LONG, &mut listener).await.unwrap();
    assert_eq!(listener.0, [("assigned", 2), ("revoked", 1), ("lost", 1), ("assigned", 2)]);
}

/// The shortest session timeout.
const SESSION: Duration = Duration::from_secs(1);

/// A node whose topic has the numbers below `count` in one partition.
async fn filled(count: u32) -> (TempNode, Client) {
    let node = TempNode::start().unwrap();
    let client = node.client().unwrap();
    topic(&client, 1).await;
    produce(&client, 1, 0, count).await;
    (node, client)
}

fn brief(client: &Client) -> GroupConsumerBuilder {
    client.group_consumer("g").topic("t").from_earliest().session_timeout(SESSION)
}

async fn next_offset(records: &mut GroupRecords) -> u64 {
    tokio::time::timeout(LONG, records.next()).await.expect("a record arrives").unwrap().record.offset
}

/// A member that dies with a batch loses its partitions after its session timeout, and not after five minutes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_member_has_only_its_session() {
    let (_node, client) = filled(3).await;
    let mut dead = brief(&client).build();
    assert_eq!(read(&mut dead, 3).await.len(), 3);
    drop(dead);

    assert_eq!(next_offset(&mut client.consume("t", "g")).await, 0);
}

/// Heartbeats keep a member through several session timeouts, and give up no partition before the next poll.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_keep_the_partitions() {
    let node = TempNode::start().unwrap();
    let client = node.client().unwrap();
    topic(&client, 2).await;
    let mut slow = brief(&client).build();
    let mut other = client.group_consumer("g").topic("t").build();
    slow.poll(Duration::ZERO).await.unwrap();
    other.poll(Duration::ZERO).await.unwrap();
    let removed = slow.poll(LONG).await.unwrap().removed;

    assert_eq!(other.poll(3 * SESSION).await.unwrap(), GroupPoll::default());

    assert!(!slow.poll(Duration::ZERO).await.unwrap().is_lost);
    assert_eq!(other.poll(LONG).await.unwrap().added, removed);
}

/// A stuck program loses its partitions. When it goes on, it neither gets nor commits the rest of its batch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_member_loses_its_batch() {
    let (_node, client) = filled(5).await;
    let mut stuck = brief(&client).max_poll_interval(SESSION).build_records();
    assert_eq!(next_offset(&mut stuck).await, 0);

    let mut other = client.consume("t", "g");
    for offset in 0..3 {
        assert_eq!(next_offset(&mut other).await, offset);
    }
    other.leave().await.unwrap();

    assert_eq!(next_offset(&mut stuck).await, 3);
    stuck.leave().await.unwrap();
    assert_eq!(client.describe_group("g").await.unwrap().lag_records, 1);
}
