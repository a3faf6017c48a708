//! Tests a node whose disk is much slower than the incoming requests: memory stays bounded, excess requests are
//! rejected immediately, and no acknowledged record is lost.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tidegate_client::{Client, Error, Fetch, NewRecord, NewTopic, OffsetQuery, ProduceOptions, batch};
use tidegate_storage::io::{FaultPlan, Faulty};
use tidegate_tests::usage::memory_bytes;
use tidegate_types::{Codec, ErrorCode, Limits};
use tokio::task::JoinSet;

use crate::node::TestNode;

/// The environment variable that makes the test serve as the node.
const CHILD: &str = "FAULTY_NODE";
/// The prefix of the child's response lines.
const ANSWER: &str = "node: ";
const CLIENTS: usize = 1_000;
const PARTITIONS: u32 = 8;
const VALUE_BYTES: usize = 400_000;
const STALL_MS: u64 = 5_000;
/// Memory outside the limit: the buffers of a thousand connections, and memory that the allocator keeps.
const SLACK_BYTES: u64 = 256 << 20;

/// A [`TestNode`] in a process of its own, so that its memory can be measured. It is killed when dropped.
struct FaultyNode {
    child: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl FaultyNode {
    fn start() -> (Self, Client) {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "slow_disk::a_hanging_disk_does_not_fill_memory", "--nocapture"]).env(CHILD, "1");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let orders = child.stdin.take().unwrap();
        let answers = BufReader::new(child.stdout.take().unwrap());
        let mut node = Self { child, orders, answers };
        let client = Client::new(&node.heard()).unwrap();
        (node, client)
    }

    fn heard(&mut self) -> String {
        // The test harness of the child prints lines too.
        let mut lines = (&mut self.answers).lines();
        lines.find_map(|line| Some(line.unwrap().split_once(ANSWER)?.1.to_owned())).unwrap()
    }

    fn delay_syncs(&mut self, millis: u64) {
        writeln!(self.orders, "{millis}").unwrap();
        assert_eq!(self.heard(), "done");
    }
}

impl Drop for FaultyNode {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The child's side of a [`FaultyNode`]. Each line of its input is the duration of the next syncs, in ms.
async fn serve_as_child() {
    let disk = Faulty::new();
    let node = TestNode::start(disk.clone(), Limits::default()).await.unwrap();
    println!("{ANSWER}http://{}", node.address());

    for line in std::io::stdin().lines() {
        let sync_delay = Duration::from_millis(line.unwrap().parse().unwrap());
        disk.set_plan(FaultPlan { sync_delay, ..FaultPlan::default() });
        println!("{ANSWER}done");
    }
}

/// The result of one request.
enum Outcome {
    Acknowledged { partition: u32, offset: u64 },
    Refused,
}

/// Sends one batch. All clients share its bytes, so a thousand of them need little memory.
async fn send(client: Client, partition: u32, encoded: Bytes) -> (Outcome, Instant) {
    let start = Instant::now();
    let outcome = match client.produce_batches("t", partition, encoded, &ProduceOptions::default()).await {
        Ok(appended) => Outcome::Acknowledged { partition, offset: appended.base_offset.unwrap() },
        Err(Error::Problem(problem)) if problem.known_code() == Some(ErrorCode::Overloaded) => {
            assert_eq!((problem.status, problem.retryable, problem.side_effects.as_str()), (Some(503), true, "none"));
            Outcome::Refused
        }
        Err(error) => panic!("after {:?}: {error}", start.elapsed()),
    };
    (outcome, Instant::now())
}

/// If the disk hangs while a thousand clients write, memory stays within its limit, excess requests get 503 before the
/// disk continues, no acknowledged record is lost, and the node works normally as soon as the disk does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_disk_does_not_fill_memory() {
    if std::env::var_os(CHILD).is_some() {
        return serve_as_child().await;
    }

    let bound = Limits::default().in_flight_bytes;
    assert!(CLIENTS * VALUE_BYTES > bound, "the load is more than there is room for");
    let (mut node, client) = FaultyNode::start();
    client.create_topic("t", &NewTopic { partitions: Some(PARTITIONS), ..NewTopic::default() }).await.unwrap();
    let record = NewRecord::bytes(vec![b'v'; VALUE_BYTES]).timestamp(1_600_000_000_000);
    let encoded = batch::encode(&[record], Codec::None).unwrap();

    let before = memory_bytes(node.child.id(), "VmRSS").unwrap();
    node.delay_syncs(STALL_MS);
    let mut outcomes: JoinSet<_> = (0..PARTITIONS)
        .cycle()
        .take(CLIENTS)
        .map(|partition| send(client.clone(), partition, encoded.clone()))
        .collect();
    let mut acknowledged = Vec::new();
    let mut refusals = Vec::new();
    let mut grown = 0;
    while let Some(outcome) = outcomes.join_next().await {
        match outcome.unwrap() {
            (Outcome::Refused, at) => {
                // Before the first acknowledgement, almost nothing is written. After it, the disk, which is in memory,
                // grows as well.
                if acknowledged.is_empty() {
                    grown = memory_bytes(node.child.id(), "VmHWM").unwrap() - before;
                }
                refusals.push(at);
            }
            (Outcome::Acknowledged { partition, offset }, at) => {
                if acknowledged.is_empty() {
                    node.delay_syncs(0);
                }
                acknowledged.push((partition, offset, at));
            }
        }
    }
    println!("{} acknowledged, {} refused, {} MiB more at the peak", acknowledged.len(), refusals.len(), grown >> 20);
    assert!(!acknowledged.is_empty() && !refusals.is_empty());
    assert!(grown < bound as u64 + SLACK_BYTES, "{} MiB more than before", grown >> 20);
    let first = acknowledged.iter().map(|(.., at)| *at).min().unwrap();
    assert_eq!(refusals.iter().filter(|at| **at > first).count(), 0, "refusals that waited for the disk");

    client.produce("t", &[NewRecord::text("well again")], &ProduceOptions::default()).await.unwrap();
    let places: HashSet<_> = acknowledged.iter().map(|(partition, offset, _)| (*partition, *offset)).collect();
    assert_eq!(places.len(), acknowledged.len(), "each at an offset of its own");
    for (partition, offset) in places {
        let offsets = client.offsets("t", partition, Some(OffsetQuery::Latest)).await.unwrap();
        assert!(offset < offsets.latest_offset, "{partition}/{offset} was acknowledged");
    }
    let last = client.fetch("t", 0, &Fetch { max_records: Some(1), ..Fetch::from_offset(0) }).await.unwrap();
    assert_eq!(last.records[0].value.as_bytes().map(<[u8]>::len), Some(VALUE_BYTES));
}
