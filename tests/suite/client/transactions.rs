//! The Rust client's transactions: over a bad network, with conditions and names, and in workers.

use std::time::Duration;

use tidegate_client::{
    Client, Error, Fetch, GroupPoll, NewRecord, NewTopic, ProduceOptions, Record, Step, TransactionOptions, Worker,
};
use tidegate_tests::process::TempNode;
use tidegate_tests::proxy::{Faults, Proxy};

const UNNAMED: TransactionOptions = TransactionOptions { timeout: None, name: None };

/// Starts a node with the topics `in`, which has two partitions, and `out`.
async fn start() -> TempNode {
    let node = TempNode::start().unwrap();
    for (topic, partitions) in [("in", 2), ("out", 1)] {
        let settings = NewTopic { partitions: Some(partitions), ..NewTopic::default() };
        node.client().unwrap().create_topic(topic, &settings).await.unwrap();
    }
    node
}

fn record(number: u32) -> NewRecord {
    NewRecord::text(number.to_string())
}

fn number(record: &Record) -> u32 {
    std::str::from_utf8(record.value.as_bytes().unwrap()).unwrap().parse().unwrap()
}

fn step(number: u32) -> Step {
    Step::new().produce("out", [record(number)])
}

async fn output(client: &Client) -> Vec<u32> {
    client.fetch("out", 0, &Fetch::from_offset(0)).await.unwrap().records.iter().map(number).collect()
}

fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    result.unwrap_err().to_problem().code
}

/// Each request is retried until it is answered, and nothing is written twice.
#[tokio::test]
async fn a_bad_network_doubles_nothing() {
    let node = start().await;
    let proxy = Proxy::start(node.address(), 11).await.unwrap();
    proxy.set_faults(Faults::each(60));
    let client = Client::new(&proxy.url()).unwrap();

    for first in (0..60).step_by(3) {
        client.execute(&step(first), &UNNAMED).await.unwrap();

        let mut long = client.begin_transaction(&UNNAMED).await.unwrap();
        long.write(&step(first + 1)).await.unwrap();
        long.write(&step(first + 2)).await.unwrap();
        long.commit().await.unwrap();
    }

    assert_eq!(output(&node.client().unwrap()).await, Vec::from_iter(0..60));
}

/// Keys, conditions, timeouts and names reach the node. A refused step leaves its transaction open.
#[tokio::test]
async fn keys_conditions_and_names() {
    let node = start().await;
    let client = node.client().unwrap();
    let first = Step::new().produce_at("out", 0, 0, [record(0)]);
    let committed = client.execute_with_key("k", &first, &UNNAMED).await.unwrap();
    assert_eq!(client.execute_with_key("k", &first, &UNNAMED).await.unwrap().produced, committed.produced);
    assert_eq!(code(client.execute(&first, &UNNAMED).await), "offset-mismatch");
    assert_eq!(code(client.execute_with_key("k\n", &first, &UNNAMED).await), "bad-input");

    let plain = ProduceOptions::default();
    client.produce_at("out", 0, 1, &[record(1)], &plain).await.unwrap();
    assert_eq!(code(client.produce_at("out", 0, 1, &[record(7)], &plain).await), "offset-mismatch");

    let name = Some(client.claim_transactional_id("importer").await.unwrap());
    let named = TransactionOptions { timeout: Some(Duration::from_secs(90)), name };
    let mut fenced = client.begin_transaction(&named).await.unwrap();
    fenced.write(&step(8)).await.unwrap();
    let open = client.describe_transaction(fenced.id()).await.unwrap();
    assert_eq!(open.expires_at, Some(open.begun_at + 90_000));

    client.claim_transactional_id("importer").await.unwrap();
    assert_eq!(code(fenced.commit().await), "transaction-aborted");
    assert_eq!(code(client.execute(&step(9), &named).await), "producer-fenced");

    let mut long = client.begin_transaction(&UNNAMED).await.unwrap();
    long.write(&step(2)).await.unwrap();
    assert_eq!(code(long.write(&step(10).produce("missing", [record(0)])).await), "topic-not-found");
    long.commit().await.unwrap();
    assert_eq!(code(long.abort().await), "transaction-committed");

    assert_eq!(output(&client).await, [0, 1, 2]);
}

/// A worker that replaces the one with the same name.
fn worker(client: &Client, name: &str) -> Worker {
    let mut worker = client.group_consumer("g").topic("in").from_earliest().instance_id(name, true).build_worker();
    worker.limit_records(Some(2));
    worker
}

fn copies(polled: &GroupPoll) -> Step {
    Step::new().produce("out", polled.records.iter().map(|it| record(number(&it.record))))
}

async fn next_results(worker: &mut Worker) -> Step {
    loop {
        let polled = worker.poll(Duration::from_secs(20)).await.unwrap();
        if !polled.records.is_empty() {
            return copies(&polled);
        }
        assert_ne!(polled, GroupPoll::default(), "no records have come");
    }
}

/// The output equals the input, although a poll is dropped, a worker is replaced between poll and commit, and a
/// partition moves to a second worker.
#[tokio::test]
async fn workers_write_each_result_once() {
    let node = start().await;
    let client = node.client().unwrap();
    let input = Step::new().produce_at("in", 0, 0, (0..12).map(record)).produce_at("in", 1, 0, (12..24).map(record));
    client.execute(&input, &UNNAMED).await.unwrap();

    let mut replaced = worker(&client, "a");
    drop(next_results(&mut replaced).await);
    let results = next_results(&mut replaced).await;
    assert!(replaced.commit(results.clone()).await.unwrap());
    assert_eq!(code(replaced.commit(results).await), "bad-input");

    let late = next_results(&mut replaced).await;
    let mut first = worker(&client, "a");
    let results = next_results(&mut first).await;
    assert!(!replaced.commit(late).await.unwrap());

    let mut second = worker(&client, "b");
    second.poll(Duration::ZERO).await.unwrap();
    assert!(first.commit(results).await.unwrap());
    while client.describe_group("g").await.unwrap().lag_records > 0 {
        for worker in [&mut first, &mut second] {
            let polled = worker.poll(Duration::ZERO).await.unwrap();
            assert!(worker.commit(copies(&polled)).await.unwrap());
        }
    }

    let mut written = output(&client).await;
    written.sort_unstable();
    assert_eq!(written, Vec::from_iter(0..24));
}
