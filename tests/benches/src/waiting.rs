//! Measures idle memory use, and the wake-up latency and CPU usage of long-polling fetches.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Context;
use serde::Serialize;
use tidegate_tests::process::Process;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::load::{Connection, Measured, Protocol, get, histogram, post, record};
use super::machine::{cpu_seconds, resident_mib};
use super::workload::create_topic;

/// A result as text.
#[derive(Debug, Serialize)]
pub(crate) struct Other {
    pub(crate) what: String,
    pub(crate) figure: String,
    pub(crate) goal: &'static str,
}

/// Measures all of them.
pub(crate) async fn measure(duration: Duration) -> anyhow::Result<Vec<Other>> {
    let mut figures = long_polls(duration).await?;
    let data = tempfile::tempdir()?;
    let node = Process::start_measured(data.path(), &[])?;
    create_topic(node.address(), "many", 100)?;
    let figure = format!("{} MiB resident", resident_mib(node.id())?);
    figures.push(Other { what: "idle node with 100 partitions".to_owned(), figure, goal: "below 60 MiB" });
    Ok(figures)
}

async fn long_polls(duration: Duration) -> anyhow::Result<Vec<Other>> {
    const WAITING: u32 = 10_000;
    let data = tempfile::tempdir()?;
    // Otherwise half of the limit of open files is kept for partitions.
    let node = Process::start_measured(data.path(), &[("TIDEGATE_LIMIT_PARTITIONS", "1000")])?;
    create_topic(node.address(), "idle", 1)?;
    create_topic(node.address(), "live", 1)?;
    let late = wake_ups(node.address()).await?;
    let what =
        format!("a waiting fetch is answered after the append's own answer by (p50, p99 of {})", late.latencies.len());
    let figure = format!("{:?}, {:?}", late.percentile(50.0), late.percentile(99.0));
    let wake_up = Other { what, figure, goal: "5 ms" };
    let mut streams = Vec::with_capacity(WAITING as usize);
    for i in 0..WAITING {
        // The client uses several loopback addresses, because one has too few ports.
        let mut stream =
            TcpStream::connect(node.address()).await.with_context(|| format!("connection {i}; raise `ulimit -n`"))?;
        stream.write_all(&get("/v1/topics/idle/partitions/0/records?at=latest&max_wait_ms=55000")).await?;
        streams.push(stream);
    }
    // Connections that are not accepted yet, or whose head is not read yet, do not count as waiting.
    tidegate_tests::http::await_metric(node.address(), "tidegate_waiting_requests{api=\"fetch\"}", WAITING)?;
    let before = cpu_seconds(node.id())?;
    let start = Instant::now();
    tokio::time::sleep(duration).await;
    let utilization = (cpu_seconds(node.id())? - before) / start.elapsed().as_secs_f64();
    let figure = format!("{:.2} % of a core, {} MiB resident", utilization * 100.0, resident_mib(node.id())?);
    Ok(vec![wake_up, Other { what: format!("{WAITING} waiting fetches"), figure, goal: "below 1 % of a core" }])
}

/// The time between the response to an append and the response to the fetch that waited for it. If the fetch was first,
/// the time is 0.
async fn wake_ups(address: SocketAddr) -> anyhow::Result<Measured> {
    const TIMES: usize = 2_000;
    let mut waiter = Connection::open(address, Protocol::Http).await?;
    let mut producer = Connection::open(address, Protocol::Http).await?;
    let append = post("/v1/topics/live/partitions/0/records", "application/json", br#"{"records":[{"text":"x"}]}"#);
    let mut latencies = histogram()?;
    let begin = Instant::now();
    for offset in 0..TIMES {
        let poll = get(&format!("/v1/topics/live/partitions/0/records?offset={offset}&max_wait_ms=10000"));
        let waiting = async {
            waiter.exchange(&poll).await?;
            Ok::<_, anyhow::Error>(Instant::now())
        };
        let appending = async {
            // The fetch needs time to arrive; there is no event for it.
            tokio::time::sleep(Duration::from_millis(1)).await;
            producer.exchange(&append).await?;
            Ok(Instant::now())
        };
        let (seen, answered) = tokio::try_join!(waiting, appending)?;
        record(&mut latencies, seen.saturating_duration_since(answered));
    }
    Ok(Measured::new(begin.elapsed(), latencies))
}
