//! Measures the cost of deduplicating retries: memory, files and startup time with a million idempotency keys and a
//! hundred thousand producers.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tidegate_client::{NewRecord, batch};
use tidegate_tests::http;
use tidegate_tests::process::Process;
use tidegate_types::Codec;

use super::load::{FRESH, Load, Protocol, post};
use super::machine::resident_mib;
use super::waiting::Other;
use super::workload::create_topic;

/// The name for `--only`.
pub(crate) const ID: &str = "remembering";

const KEYS: u32 = 1_000_000;
const PRODUCERS: f64 = 100_000.0;
/// Batches in a request. Each has its own key.
const BATCHES: u32 = 10_000;

/// Fills one partition with keys and another with producers, then restarts the node with and without the files about
/// them.
pub(crate) async fn measure() -> anyhow::Result<Other> {
    let data = tempfile::tempdir()?;
    let node = Process::start_measured(data.path(), &[])?;
    create_topic(node.address(), "keys", 1)?;
    create_topic(node.address(), "producers", 1)?;
    let mut figure = format!("{} MiB resident before", resident_mib(node.id())?);
    fill_keys(&node)?;
    fill_producers(&node).await?;
    figure += &format!(", {} MiB with them", resident_mib(node.id())?);
    stop(node)?;
    let kept = kept(&data.path().join("keys-0"))? + kept(&data.path().join("producers-0"))?;
    let (node, took) = start(data.path())?;
    figure += &format!(
        "; {} MB kept in files; started again after {took:.2?} with {} MiB",
        kept / 1_000_000,
        resident_mib(node.id())?
    );
    ensure!(http::metric(node.address(), "tidegate_idempotency_keys")? == f64::from(KEYS), "keys are missing");
    stop(node)?;
    for topic in ["keys-0", "producers-0"] {
        for path in files(&data.path().join(topic))? {
            std::fs::remove_file(path)?;
        }
    }
    let (node, took) = start(data.path())?;
    figure += &format!("; without these files after {took:.2?} with {} MiB", resident_mib(node.id())?);
    ensure!(http::metric(node.address(), "tidegate_idempotency_keys")? == f64::from(KEYS), "keys are missing");
    let what = format!("{KEYS} keys in one partition and {PRODUCERS} producers in another");
    Ok(Other { what, figure, goal: "" })
}

fn fill_keys(node: &Process) -> anyhow::Result<()> {
    let one = batch::encode(&[NewRecord::text("x").timestamp(1_763_709_600_000)], Codec::None)?;
    let body = one.repeat(BATCHES as usize);
    for key in 0..KEYS / BATCHES {
        let request = http::Request::new("POST", "/v1/topics/keys/partitions/0/batches")
            .header("content-type", batch::MEDIA_TYPE);
        let response = request.header("idempotency-key", key.to_string()).body(body.clone()).send(node.address())?;
        ensure!(response.status == 200, "filling: {}", response.text());
    }
    Ok(())
}

async fn fill_producers(node: &Process) -> anyhow::Result<()> {
    let plain = post("/v1/topics/producers/partitions/0/records", "application/json", br#"{"records":[{"text":"x"}]}"#);
    let head = plain.windows(2).position(|window| window == b"\r\n").context("a request has lines")? + 2;
    let headers = format!("Producer-Id: {FRESH}\r\nProducer-Epoch: 0\r\nProducer-Seq: 0\r\n");
    let request = [&plain[..head], headers.as_bytes(), &plain[head..]].concat();
    let load = Load { address: node.address(), protocol: Protocol::Http, requests: [request].into(), connections: 64 };
    while http::metric(node.address(), "tidegate_producers")? < PRODUCERS {
        load.run(Duration::from_millis(250)).await?;
    }
    Ok(())
}

fn start(data: &Path) -> anyhow::Result<(Process, Duration)> {
    let begun = Instant::now();
    Ok((Process::start_measured(data, &[])?, begun.elapsed()))
}

fn stop(node: Process) -> anyhow::Result<()> {
    node.terminate()?;
    let (status, said) = node.wait()?;
    ensure!(status.success(), "{said}");
    Ok(())
}

/// The files about keys and producers in a partition's directory.
fn files(partition: &Path) -> anyhow::Result<Vec<std::path::PathBuf>> {
    let is_kept = |path: &std::path::PathBuf| {
        path.extension().is_some_and(|suffix| suffix == "idempotency" || suffix == "snapshot")
    };
    let paths = std::fs::read_dir(partition)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    Ok(paths.into_iter().filter(is_kept).collect())
}

fn kept(partition: &Path) -> anyhow::Result<u64> {
    files(partition)?.iter().map(|path| Ok(path.metadata()?.len())).sum()
}
