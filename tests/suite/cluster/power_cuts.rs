//! Power cuts on a real file system.

use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load::{self, Load};
use tidegate_tests::disk::{self, Disk};
use tidegate_tests::http::metric;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::binary;

/// Cuts the power of all nodes at once, and starts them on what their disks have.
fn cut_power(nodes: &mut Nodes, disks: &mut [Disk]) {
    disk::cut_power(nodes, disks).unwrap();
    (1..).take(disks.len()).for_each(|node| nodes.start(node).unwrap());
}

/// A node creates its journal after it has started.
fn until_journal_accepts(nodes: &Nodes, node: u8) {
    let accepts = || metric(nodes.at.client(node), "tidegate_journal_accepting").ok().filter(|value| *value > 0.0);
    nodes.until("the journal accepts appends", accepts).unwrap();
}

/// Records that only the journal has on the disk survive power cuts, also after its files were reused. Until the next
/// start `log verify` names them; after a clean stop the segments are whole.
#[test]
fn the_journal_survives_power_cuts() {
    let mut nodes = Nodes::new(1).unwrap();
    let Some(mut disks) = Disk::for_nodes(&mut nodes, 1) else { return };
    nodes.set(1, "journal.bytes", "262144").start_all().unwrap();
    super::must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 8}));
    let verify = |disks: &[Disk]| {
        let output = Command::new(binary().unwrap()).args(["log", "verify"]).arg(disks[0].data()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let mut written = 0;
    for records in [1, 20, 33] {
        until_journal_accepts(&nodes, 1);
        for (value, partition) in
            (written..written + records).flat_map(|value| (0..8).map(move |partition| (value, partition)))
        {
            super::must(
                &nodes,
                1,
                "POST",
                &format!("/v1/topics/t/partitions/{partition}/records"),
                &json!({"records": [{"value": value}]}),
            );
        }
        written += records;
        disk::cut_power(&mut nodes, &mut disks).unwrap();
        assert!(verify(&disks).contains("are only in the journal") || records > 1, "the segments were on the disk");
        nodes.start_all().unwrap();
        for partition in 0..8 {
            let page = super::must(
                &nodes,
                1,
                "GET",
                &format!("/v1/topics/t/partitions/{partition}/records?offset=0"),
                &Value::Null,
            );
            let values: Vec<_> =
                page["records"].as_array().unwrap().iter().map(|record| record["value"].clone()).collect();
            assert_eq!(values, (0..written).collect::<Vec<_>>());
        }
    }
    super::write(&nodes, 1, "t", &json!("last"));
    nodes.signal(1, Signal::TERM).unwrap();
    assert!(nodes.ended(1).unwrap().success() && !verify(&disks).contains("journal"));
}

/// All acknowledged changes of the metadata and all acknowledged records survive power cuts of the whole cluster.
#[test]
fn the_log_survives_power_cuts() {
    let mut nodes = Nodes::new(3).unwrap();
    let Some(mut disks) = Disk::for_nodes(&mut nodes, 3) else { return };
    nodes.start_all().unwrap();
    let load = Load::start(&nodes, &[1, 2, 3]).unwrap();
    for _ in 0..3 {
        (0..5).for_each(|_| load.progresses(&nodes).unwrap());
        cut_power(&mut nodes, &mut disks);
        nodes.healthy().unwrap();
    }
    load.check(&nodes, 1).unwrap();
    nodes.same_metadata().unwrap();
}

/// Acknowledged records are on the disks of the followers too: they survive a power cut after which the leader does not
/// return.
#[test]
fn followers_have_synced_what_is_acknowledged() {
    let mut nodes = Nodes::new(3).unwrap();
    let Some(mut disks) = Disk::for_nodes(&mut nodes, 3) else { return };
    nodes.start_all().unwrap();
    super::must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 1}));
    let written: Vec<_> = (0..20).map(Value::from).collect();
    for value in &written {
        super::write(&nodes, 1, "t", value);
    }
    let leader = nodes.until("a leader", || load::leader(nodes.at, 1, "t", 0)).unwrap();
    cut_power(&mut nodes, &mut disks);
    nodes.kill(leader).unwrap();
    assert_eq!(super::values(&nodes, leader % 3 + 1, "t"), written);
}
