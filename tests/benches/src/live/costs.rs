//! Measures the resources that live readers use on a node: idle, stalled and rate-limited readers, and a reader that
//! requests the latest record of each key.

use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::json;
use tidegate_client::{Client, NewRecord, ProduceOptions};
use tidegate_tests::http::{self, Request};
use tidegate_tests::live::Stream;
use tidegate_tests::usage::{cpu_seconds, resident_mib};
use tokio::task::JoinSet;
use tokio::time::{interval, interval_at, sleep};

use super::fanout::{Received, adopt, median, read};
use super::servers::{Kind, Server};

/// The rate of 16 producers with and without 1,000 readers that each take 10 records a second.
pub(crate) async fn producers() -> anyhow::Result<()> {
    let mut rounds = Vec::new();
    for _ in 0..9 {
        rounds.push([produce_beside(0).await?, produce_beside(1_000).await?]);
    }
    let [alone, beside] = [0, 1].map(|side| median(rounds.iter().map(|round| round[side])));
    let ratios: Vec<_> = rounds.iter().map(|[alone, beside]| beside / alone).collect();
    println!("producers: {alone:.0} requests/s alone, {beside:.0} beside 1,000 paced readers");
    println!("  ratio {:.2} of {ratios:.2?}", median(ratios.iter().copied()));
    Ok(())
}

async fn produce_beside(readers: u64) -> anyhow::Result<f64> {
    const SPAN: Duration = Duration::from_secs(3);
    const CREDIT: &[u8; 36] = br#"{"op":"credit","sub":1,"records":10}"#;
    let server = Server::start(Kind::Batched)?;
    let received = Received::new();
    let mut tasks = JoinSet::new();
    let open = |_| anyhow::Ok(adopt(server.open(Some(json!({"records": 0, "bytes": 1 << 30})))?.into_inner())?);
    for (stream, number) in (0..readers).map(open).collect::<Result<Vec<_>, _>>()?.into_iter().zip(0..) {
        tasks.spawn(read(Arc::clone(&stream), Arc::clone(&received), false));
        tasks.spawn(async move {
            let mut ticks =
                interval_at(tokio::time::Instant::now() + Duration::from_millis(number), Duration::from_secs(1));
            loop {
                ticks.tick().await;
                // A text frame with a mask of zeros.
                let _ = stream.try_write(&[&[0x81, 0x80 | 36, 0, 0, 0, 0][..], CREDIT].concat());
            }
        });
    }
    let client = Client::new(&server.address.to_string())?;
    let begun = Instant::now();
    let produce = |_| {
        let client = client.clone();
        let records = [NewRecord::text(received.record())];
        async move {
            let mut requests = 0.0;
            while begun.elapsed() < SPAN {
                client.produce_to("t", 0, &records, &ProduceOptions::default()).await?;
                requests += 1.0;
            }
            anyhow::Ok(requests)
        }
    };
    let requests = (0..16).map(produce).collect::<JoinSet<_>>().join_all().await.into_iter().sum::<Result<f64, _>>()?;
    ensure!(
        received.records.load(Ordering::SeqCst) >= readers * 9 * SPAN.as_secs(),
        "the readers did not keep their pace"
    );
    Ok(requests / SPAN.as_secs_f64())
}

pub(crate) async fn idle() -> anyhow::Result<()> {
    let server = Server::start(Kind::Batched)?;
    let before = resident_mib(server.process)?;
    let sockets =
        (0..10_000).map(|_| Ok(server.open(Some(json!({})))?.into_inner())).collect::<anyhow::Result<Vec<_>>>()?;
    let cpu = cpu_seconds(server.process)?;
    // The time between two pings.
    sleep(Duration::from_secs(20)).await;
    let percent = (cpu_seconds(server.process)? - cpu) * 5.0;
    let mib = resident_mib(server.process)? - before;
    println!(
        "{} idle sockets with a subscription: {:.1} KiB each, {percent:.1} % of a core",
        sockets.len(),
        mib as f64 * 0.1024
    );
    Ok(())
}

/// 60 readers stop reading for a minute, while 10 MB/s are written and one reader follows.
pub(crate) async fn stalled() -> anyhow::Result<()> {
    let server = Server::start(Kind::Batched)?;
    let received = Received::new();
    let endless = json!({"records": 1_u64 << 50, "bytes": 1_u64 << 50});
    let mut stalled = Vec::new();
    for _ in 0..20 {
        let mut events = http::connect(server.address)?;
        events.write_all(&Request::get("/v1/topics/t/stream").bytes(server.address))?;
        stalled.push((events, server.open(Some(json!({})))?, server.open(Some(endless.clone()))?));
    }
    let reader = tokio::spawn(read(adopt(server.open(Some(endless))?.into_inner())?, Arc::clone(&received), false));
    let client = Client::new(&server.address.to_string())?;
    let records = vec![NewRecord::text(received.record()); 100];
    let mut ticks = interval(Duration::from_millis(10));
    let mut mib = Vec::new();
    let mut behind = 0;
    for round in 0..=6_000 {
        ticks.tick().await;
        behind = behind.max(round * 100 - received.records.load(Ordering::SeqCst));
        client.produce_to("t", 0, &records, &ProduceOptions::default()).await?;
        mib.extend((round % 1_000 == 0).then(|| resident_mib(server.process)).transpose()?);
    }
    reader.abort();
    println!(
        "60 stalled readers, 600 MB written: {mib:?} MiB resident every 10 s; another reader was at most {behind} records behind"
    );
    Ok(())
}

pub(crate) fn state() -> anyhow::Result<()> {
    let server = Server::start(Kind::Batched)?;
    let mut random = tidegate_tests::proxy::Random::new(1);
    for _ in 0..1_000 {
        let records: Vec<_> =
            (0..10_000).map(|n| format!(r#"{{"key":"key-{}","text":"{n:050}"}}"#, random.below(10_000))).collect();
        let response = Request::json("/v1/topics/t/records", format!(r#"{{"records":[{}]}}"#, records.join(",")))
            .send(server.address)?;
        ensure!(response.status == 200, "{}", response.text());
    }
    for reader in ["first", "second"] {
        let begun = Instant::now();
        let mut stream = Stream::open(server.address, "/v1/topics/t/stream?at=state&follow=false", "")?;
        let records: usize = std::iter::from_fn(|| stream.frame().ok())
            .filter_map(|frame| frame["records"].as_array().map(Vec::len))
            .sum();
        println!(
            "10 M records over 10 k keys: the {reader} reader gets {records} records in {} ms",
            begun.elapsed().as_millis()
        );
    }
    Ok(())
}
