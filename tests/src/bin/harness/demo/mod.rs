//! `make demo`: writes real flights to a node over HTTP, reads them back, checks everything and prints a summary.
//!
//! It starts the real binary on a temporary directory, creates the topic `flights` (4 partitions, unlimited retention),
//! sends every flight with its tail number as the key, reads all records and compares them. Flights without a tail
//! number have no key. `NA`, the data's word for an unknown number, is a key like any other. The exit code is 0 only if
//! all checks succeed.
//!
//! `demo` uses the sample in the repository, `demo path/to/flights.csv.zip` all 336,776 flights.

mod check;
mod replay;
mod report;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, ensure};
use tidegate_client::{Client, NewTopic};
use tidegate_tests::flights::{self, Flight};
use tidegate_tests::process::Process;

const TOPIC: &str = "flights";
/// The number of partitions, and of requests in progress.
const PARTITIONS: u32 = 4;

/// Returns whether all checks have succeeded.
pub(crate) fn run(archive: Option<&Path>) -> anyhow::Result<bool> {
    let flights = load(archive)?;
    let directory = tempfile::tempdir()?;
    say(&format!(
        "\n  Starting a node on an empty directory, and sending it {} flights …",
        report::grouped(flights.len())
    ))?;
    let node = Process::start(directory.path())?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let (sent, read) = runtime.block_on(there_and_back(&node.url(), &flights))?;
    let checks = check::all(&flights, &sent, &read);
    say(&report::summary(&flights, &sent, &read, &checks))?;
    stop(node)?;
    Ok(checks.iter().all(|check| check.holds))
}

fn load(archive: Option<&Path>) -> anyhow::Result<Vec<Flight>> {
    let flights = match archive {
        Some(archive) => flights::all(archive).with_context(|| format!("cannot read {}", archive.display()))?,
        None => flights::sample()?,
    };
    ensure!(!flights.is_empty(), "there are no flights in it");
    Ok(flights)
}

async fn there_and_back(url: &str, flights: &[Flight]) -> anyhow::Result<(replay::Sent, replay::Read)> {
    let client = Client::new(url)?;
    let config = BTreeMap::from([("retention.ms".to_owned(), "-1".to_owned())]);
    client.create_topic(TOPIC, &NewTopic { partitions: Some(PARTITIONS), replication_factor: None, config }).await?;
    let sent = replay::send(&client, flights).await?;
    let read = replay::read(&client).await?;
    Ok((sent, read))
}

/// Stops the node with SIGTERM, which must succeed as well.
fn stop(node: Process) -> anyhow::Result<()> {
    node.terminate()?;
    let (status, said) = node.wait()?;
    ensure!(status.success(), "the node did not stop well ({status}); it said:\n{said}");
    Ok(())
}

fn say(text: &str) -> anyhow::Result<()> {
    let mut stdout = std::io::stdout().lock();
    writeln!(stdout, "{text}")?;
    Ok(stdout.flush()?)
}
