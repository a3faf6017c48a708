//! `make faults WHAT=timings`: measurements on three nodes with default settings.
//!
//! | name | measures | setting |
//! |---|---|---|
//! | `kill`, `pause`, `partition` | the time until a failed node is replaced | `ROUNDS` for each kind of node |
//! | `topics` | a cluster with many partitions | `TOPICS` with 10 partitions each |
//! | `stuck`, `delayed` | a queue with many blocked or delayed records | `RECORDS` |

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::{self, Account, Fault, load};
use tidegate_tests::campaigns::queues::scale;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::usage::{cpu_seconds, resident_mib};

use crate::settings::setting;

/// The time over which the CPU time of idle nodes is measured.
const IDLE: Duration = Duration::from_secs(10);

pub(crate) fn run(name: &str) -> anyhow::Result<()> {
    let records = setting("RECORDS", 1_000_000)?;
    match name {
        "kill" => elections(Fault::Kill)?,
        "pause" => elections(Fault::Pause)?,
        "partition" => elections(Fault::Partition)?,
        "topics" => many_topics(setting("TOPICS", 1_000)?)?,
        "stuck" => println!("{}", scale::stuck(records)?),
        "delayed" => println!("{}", scale::delayed(records, Duration::from_secs(60))?),
        other => bail!("there is no benchmark '{other}'"),
    }
    println!();
    Ok(())
}

fn elections(fault: Fault) -> anyhow::Result<()> {
    let account = failover::run(fault, setting("ROUNDS", 100)?)?;
    let load::Checked { changes, records, terms } = account.checked;
    println!("{}\n{account}", Account::HEAD);
    println!("{changes} changes and {records} records acknowledged, none lost; {terms} terms, one controller each");
    Ok(())
}

/// Creates many topics with three replicas, and kills the controller three times.
fn many_topics(topics: usize) -> anyhow::Result<()> {
    let mut nodes = Nodes::new(3)?;
    // Each partition keeps a file open.
    nodes.set_all("limit.connections", "1000").start_all()?;
    let at = nodes.at;
    let begun = Instant::now();
    for topic in 0..topics {
        let response = at.call(2, "PUT", &format!("/v1/topics/t{topic}"), &json!({"partitions": 10}))?;
        ensure!(response.status == 201, "{}", response.text());
    }
    println!(
        "{topics} topics of 10 partitions with 3 replicas, created one after the other: {:.1} s",
        begun.elapsed().as_secs_f64()
    );
    let last = format!("t{}", topics - 1);
    write_to_all(&nodes, 2, &last)?;
    nodes.healthy()?;
    let cpu =
        |nodes: &Nodes| [1, 2, 3].into_iter().map(|node| cpu_seconds(nodes.pid(node))).sum::<anyhow::Result<f64>>();
    let before = cpu(&nodes)?;
    std::thread::sleep(IDLE);
    let memory = [1, 2, 3].into_iter().map(|node| resident_mib(nodes.pid(node))).collect::<anyhow::Result<Vec<_>>>()?;
    let load = (cpu(&nodes)? - before) / 3.0 / IDLE.as_secs_f64();
    let quorum = at.probe(1, "/v1/cluster/quorum").context("no quorum")?;
    println!(
        "memory {memory:?} MiB; idle {:.1} % of a core for each node; snapshot {} bytes; term {}",
        100.0 * load,
        quorum["metadata_bytes"],
        quorum["term"]
    );
    for _ in 0..3 {
        let victim = nodes.healthy()?;
        let other = victim % 3 + 1;
        let begun = Instant::now();
        nodes.kill(victim)?;
        nodes.shows(other, "/v1/cluster", |cluster| {
            cluster["controller"].as_u64().is_some_and(|node| node != u64::from(victim))
        })?;
        let controller = begun.elapsed();
        let cluster = nodes
            .shows(other, "/v1/cluster", |cluster| cluster["nodes"][usize::from(victim) - 1]["state"] == "fenced")?;
        let leaders = begun.elapsed();
        ensure!(cluster["offline_partitions"] == 0, "{cluster}");
        write_to_all(&nodes, other, &last)?;
        let written = begun.elapsed();
        let begun = Instant::now();
        nodes.start_all()?;
        let back = begun.elapsed();
        let term = at.probe(other, "/v1/cluster/quorum").unwrap_or_default()["term"].clone();
        println!(
            "controller killed: new controller {controller:.2?}, new leaders {leaders:.2?}, last topic written {written:.2?}; back in sync after {back:.2?}; term {term}"
        );
        at.call(other, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
        write_to_all(&nodes, other, &last)?;
    }
    nodes.same_metadata()
}

/// Writes a record to each partition of a topic.
fn write_to_all(nodes: &Nodes, node: u8, topic: &str) -> anyhow::Result<()> {
    let body: Value = json!({"records": [{"value": 1}]});
    (0..10).try_for_each(|partition| {
        let target = format!("/v1/topics/{topic}/partitions/{partition}/records");
        let write = || nodes.at.call(load::leader(nodes.at, node, topic, partition)?, "POST", &target, &body).ok();
        nodes.until(&target, || write().filter(|response| response.status == 200)).map(|_| ())
    })
}
