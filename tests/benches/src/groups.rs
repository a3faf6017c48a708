//! Measures consumer groups on a new node: joining, rebalancing, committing, polling, and idle members.
//!
//! `bench groups [IDLE]`: IDLE is the number of members that only wait (15,000). If `KAFKA_HOME` has Kafka's jars in
//! `libs` and `KAFKA` is the address of a broker, joining and rebalancing are measured there too, in turn.

use std::time::{Duration, Instant};

use anyhow::Context;
use hdrhistogram::Histogram;
use tidegate_client::{Client, GroupOffset, NewRecord, NewTopic, ProduceOptions};
use tidegate_tests::process::Process;
use tidegate_tests::usage::{cpu_seconds, resident_mib};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};

const TOPIC: &str = "bench-groups";
const PARTITIONS: u32 = 100;

#[tokio::main]
pub(crate) async fn run(idle: Option<String>) -> anyhow::Result<()> {
    let idle: u32 = idle.map_or(Ok(15_000), |text| text.parse())?;
    let data = tempfile::tempdir()?;
    // Few partitions leave more open files to connections.
    let node = Process::start_measured(data.path(), &[("TIDEGATE_LIMIT_PARTITIONS", "1000")])?;
    let client = Client::new(&node.url())?;
    client.create_topic(TOPIC, &NewTopic { partitions: Some(PARTITIONS), ..NewTopic::default() }).await?;
    for partition in 0..PARTITIONS {
        client.produce_to(TOPIC, partition, &[NewRecord::text("record")], &ProduceOptions::default()).await?;
    }
    for run in ["first", "second"] {
        join(&client, run).await?;
        rebalance(&client, run).await?;
        kafka()?;
    }
    for connections in [1, 64] {
        commit(&client, connections).await?;
    }
    poll(&client).await?;
    wait_idle(&node, idle).await
}

fn kafka() -> anyhow::Result<()> {
    let (Ok(home), Ok(address)) = (std::env::var("KAFKA_HOME"), std::env::var("KAFKA")) else { return Ok(()) };
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../oracle/KafkaGroups.java");
    let status =
        std::process::Command::new("java").args(["-cp", &format!("{home}/libs/*"), program, &address]).status()?;
    anyhow::ensure!(status.success(), "{program}: {status}");
    Ok(())
}

fn report(what: &str, times: &Histogram<u64>) {
    let ms = |quantile| times.value_at_quantile(quantile) as f64 / 1_000.0;
    println!("{what}: p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms ({} times)", ms(0.5), ms(0.99), ms(1.0), times.len());
}

/// The time from joining a new group to the first record.
async fn join(client: &Client, run: &str) -> anyhow::Result<()> {
    let mut times = Histogram::new(3)?;
    for number in 0..200 {
        let mut member = client.group_consumer(&format!("{run}-join-{number}")).topic(TOPIC).from_earliest().build();
        let begun = Instant::now();
        while member.poll(Duration::from_secs(5)).await?.records.is_empty() {}
        times.record(u64::try_from(begun.elapsed().as_micros())?)?;
        member.leave().await?;
    }
    report("join to first record, nobody else joining", &times);
    Ok(())
}

/// The time until each of 100 members has one partition: if all join at once, and if one joins 99 others.
async fn rebalance(client: &Client, run: &str) -> anyhow::Result<()> {
    let group = format!("{run}-rebalance");
    let per_member = watch::Sender::new(vec![0; PARTITIONS as usize]);
    let start = |number: usize| {
        let mut member = client.group_consumer(&group).topic(TOPIC).from_earliest().build();
        let per_member = per_member.clone();
        let (stop, mut stopped) = oneshot::channel::<()>();
        tokio::spawn(async move {
            while tokio::select! {
                polled = member.poll(Duration::from_secs(25)) => polled.is_ok(),
                _ = &mut stopped => false,
            } {
                per_member.send_modify(|per_member| per_member[number] = member.positions().len());
            }
            per_member.send_modify(|per_member| per_member[number] = 0);
            member.leave().await
        });
        stop
    };
    let is_even = |per_member: &Vec<usize>| per_member.iter().all(|assigned| *assigned == 1);
    let begun = Instant::now();
    let mut seen = per_member.subscribe();
    let mut members: Vec<_> = (0..PARTITIONS as usize).map(start).collect();
    seen.wait_for(is_even).await?;
    println!("100 members join at once, until each has a partition: {} ms", begun.elapsed().as_millis());
    let mut times = Histogram::new(3)?;
    for _ in 0..20 {
        members.pop();
        seen.wait_for(|per_member| per_member.contains(&2)).await?;
        let begun = Instant::now();
        members.push(start(members.len()));
        seen.wait_for(is_even).await?;
        times.record(u64::try_from(begun.elapsed().as_micros())?)?;
    }
    report("the 100th member joins, until it has a partition", &times);
    Ok(())
}

/// Polls that commit the last 500 records and return the next 500.
async fn poll(client: &Client) -> anyhow::Result<()> {
    const POLLS: u32 = 2_000;
    client.create_topic("polled", &NewTopic { partitions: Some(4), ..NewTopic::default() }).await?;
    let records = vec![NewRecord::text("x".repeat(100)); 500];
    for number in 0..POLLS {
        client.produce_to("polled", number % 4, &records, &ProduceOptions::default()).await?;
    }
    let mut member = client.group_consumer("poll").topic("polled").from_earliest().build();
    member.limit_records(Some(500));
    let begun = Instant::now();
    let mut times = Histogram::new(3)?;
    let mut read = 0;
    for _ in 0..POLLS {
        let sent = Instant::now();
        read += member.poll(Duration::ZERO).await?.records.len();
        times.record(u64::try_from(sent.elapsed().as_micros())?)?;
    }
    println!("one member: {:.0} records/s", read as f64 / begun.elapsed().as_secs_f64());
    report("  a poll of 500 records, with its commit", &times);
    Ok(())
}

/// Offset commits for as many groups as there are connections.
async fn commit(client: &Client, connections: usize) -> anyhow::Result<()> {
    const SPAN: Duration = Duration::from_secs(3);
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..connections {
        let client = client.clone();
        let group = format!("commit-{number}");
        tasks.spawn(async move {
            let begun = Instant::now();
            let mut times = Histogram::<u64>::new(3)?;
            while begun.elapsed() < SPAN {
                let offset = GroupOffset {
                    topic: TOPIC.to_owned(),
                    partition: 0,
                    next_offset: times.len() % 2,
                    expected_next_offset: None,
                };
                let sent = Instant::now();
                client.commit_offsets(&group, &[offset]).await?;
                times.record(u64::try_from(sent.elapsed().as_micros())?)?;
            }
            anyhow::Ok(times)
        });
    }
    let mut times = Histogram::new(3)?;
    while let Some(of_task) = tasks.join_next().await {
        times.add(of_task??)?;
    }
    println!("{connections} connections: {:.0} commits/s", times.len() as f64 / SPAN.as_secs_f64());
    report("  a commit", &times);
    Ok(())
}

/// Members that wait for records, each on its own connection.
async fn wait_idle(node: &Process, count: u32) -> anyhow::Result<()> {
    let address = node.address().to_string();
    let mib_before = resident_mib(node.id())?;
    let mut connections = Vec::new();
    for number in 0..count {
        let path = format!("/v1/groups/idle-{number}/members/m");
        let mut connection = TcpStream::connect(&address).await?;
        let subscription = r#"{"topics":["polled"]}"#;
        let joined = request(&mut connection, &address, "PUT", &path, subscription).await?;
        let cursor = joined
            .rsplit("\"cursor\":\"")
            .next()
            .and_then(|rest| rest.split('"').next())
            .context("no cursor")?
            .to_owned();
        let body = format!(r#"{{"cursor":"{cursor}","max_wait_ms":55000}}"#);
        send(&mut connection, &address, "POST", &format!("{path}/poll"), &body).await?;
        connections.push(connection);
    }
    let all_wait =
        || tidegate_tests::http::await_metric(node.address(), "tidegate_waiting_requests{api=\"fetch\"}", count);
    all_wait()?;
    let cpu_before = cpu_seconds(node.id())?;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let percent = (cpu_seconds(node.id())? - cpu_before) * 10.0;
    let kib = resident_mib(node.id())?.saturating_sub(mib_before) as f64 * 1024.0 / f64::from(count);
    all_wait()?;
    println!(
        "{count} waiting polls, each in its own group with 4 partitions: {kib:.1} KiB each, {percent:.1} % of a core"
    );
    Ok(())
}

async fn send(connection: &mut TcpStream, host: &str, method: &str, path: &str, body: &str) -> anyhow::Result<()> {
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: {host}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    Ok(connection.write_all(format!("{head}{body}").as_bytes()).await?)
}

async fn request(
    connection: &mut TcpStream,
    host: &str,
    method: &str,
    path: &str,
    body: &str,
) -> anyhow::Result<String> {
    send(connection, host, method, path, body).await?;
    let mut response = Vec::new();
    // Each response is one JSON object in a line.
    while !response.ends_with(b"}\n") {
        anyhow::ensure!(connection.read_buf(&mut response).await? > 0, "the connection was closed");
    }
    Ok(String::from_utf8(response)?)
}
