//! Runs Kafka clients alongside the HTTP clients: Java with KIP-890 transactions, librdkafka with the older protocol.
//!
//! They write to the partitions of the HTTP clients and to the topic `relay`, which they copy in one group.

mod driver;
mod library;

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;

use self::driver::Driver;
pub(super) use self::library::Library;
use self::library::{HEARTBEAT_MS, plan_some};
use super::calls::Sending;
use super::clients::{Client, TIMEOUT};
use super::history::{History, Time};
use crate::nodes::Nodes;
use crate::proxy::{Faults, Proxy};

/// What a client of a library does again and again.
pub(super) type Work = fn(&Library, &mut Client) -> Option<()>;

pub(super) const WRITERS: [Work; 2] = [Library::write_plainly, Library::write_transactions];
pub(super) const WORKERS: [Work; 2] = [Library::copy, Library::read];

/// Starts the drivers.
pub(super) fn libraries() -> anyhow::Result<Vec<Arc<Library>>> {
    let home = PathBuf::from(std::env::var_os("KAFKA_HOME").context("KAFKA_HOME is not set: `make faults` sets it")?);
    let sources = crate::oracle::root().join("tests/clients/kafka/campaign");
    let mut java = Command::new("java");
    java.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]).arg(home.join("libs/*"));
    let mut python = Command::new(home.join("clients/python/venv/bin/python"));

    Ok(vec![
        Arc::new(Library::new("java", Driver::start(java.arg(sources.join("Driver.java")))?)),
        Arc::new(Library::new("librdkafka", Driver::start(python.arg(sources.join("driver.py")))?)),
    ])
}

/// Configures nodes before their start, and returns the bad networks that they advertise. A proxy passes one request
/// at a time, so the first node has none.
pub(super) async fn prepare(nodes: &mut Nodes, late: Duration, seed: u64) -> anyhow::Result<Vec<Proxy>> {
    nodes.set_all("value.encoding", "json").set_all("group.initial.rebalance.delay.ms", "0");
    nodes.set_all("group.consumer.session.timeout.ms", &TIMEOUT.as_millis().to_string());
    nodes.set_all("group.consumer.heartbeat.interval.ms", &HEARTBEAT_MS.to_string());

    let mut proxies = Vec::new();
    for node in nodes.ids().into_iter().skip(1) {
        let proxy = Proxy::start(nodes.at.kafka(node), seed.wrapping_sub(node.into())).await?;
        // Only a client repeats a request of this protocol.
        proxy.set_faults(Faults { duplicated: 0, late_copies: 0, late_requests: 10, ..Faults::every(3, late) });
        nodes.advertise(node, &format!("KAFKA://{}", proxy.address()));
        proxies.push(proxy);
    }
    Ok(proxies)
}

/// Writes input for Kafka's members over HTTP.
pub(super) fn feed(client: &mut Client) -> Option<()> {
    client.pause();
    let number = plan_some(client, "for Kafka's members");
    client.execute(number, Sending::WithKey, json!({})).done().map(drop)
}

/// The workloads that have committed nothing since then.
pub(super) fn idle(libraries: &[Arc<Library>], history: &History, since: Time) -> Vec<&'static str> {
    let recent = &history.transactions[history.transactions.partition_point(|it| it.planned < since)..];
    let names = libraries.iter().flat_map(|library| [library.idempotent, library.transactional, library.member]);
    names.filter(|name| !recent.iter().any(|it| it.workload == *name && it.is_acknowledged)).collect()
}
