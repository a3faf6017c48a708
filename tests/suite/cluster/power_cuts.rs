//! Power cuts on a real file system. A data directory is on an ext4 image. A copy of the image has what has reached the device, and lacks
//! what is only in the page cache.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_api::peer::{HttpTransport, PeerSecret};
use tidegate_cluster::peer::message::{Kind, NodeIdentity, PeerRequest, PeerResponse};
use tidegate_cluster::peer::{PeerAddress, Transport};
use tidegate_tests::failover::load::{self, Load};
use tidegate_tests::nodes::{Nodes, SECRET};
use tidegate_types::NodeId;

/// A mounted image.
struct Disk(tempfile::TempDir);

fn succeeds(script: &str, paths: &[&Path]) -> bool {
    Command::new("sh").args(["-ec", script, "sh"]).args(paths).output().is_ok_and(|output| output.status.success())
}

impl Disk {
    /// `None` if no image can be mounted here.
    fn new() -> Option<Self> {
        let disk = Self(tempfile::tempdir().unwrap());
        let is_mounted = succeeds("truncate -s 128M \"$1\"; PATH=$PATH:/usr/sbin mkfs.ext4 -q \"$1\"", &[&disk.image()]) && disk.mount();
        if !is_mounted {
            eprintln!("SKIPPED: no ext4 image can be mounted by a loop device here, so no power was cut");
        }
        is_mounted.then_some(disk)
    }

    /// Without `commit`, ext4 would write its journal every five seconds, also during a copy.
    fn mount(&self) -> bool {
        succeeds("mkdir -p \"$2\"; mount -o loop,commit=600 \"$1\" \"$2\"", &[&self.image(), &self.folder()])
    }

    fn image(&self) -> PathBuf {
        self.0.path().join("image")
    }

    fn folder(&self) -> PathBuf {
        self.0.path().join("mounted")
    }

    /// The disk as it is after a power cut now.
    fn after_power_cut(&self) -> Self {
        let copy = Self(tempfile::tempdir().unwrap());
        assert!(succeeds("cp --sparse=always \"$1\" \"$2\"", &[&self.image(), &copy.image()]) && copy.mount());
        copy
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        succeeds("umount -l \"$1\"", &[&self.folder()]);
    }
}

/// Cuts the power of all nodes at once, and starts them on what their disks have.
fn cut_power(nodes: &mut Nodes, disks: &mut [Disk]) {
    // A copy takes time, so the nodes are paused: they still have their files open, and sync nothing more.
    (1..).zip(&*disks).for_each(|(node, _)| nodes.signal(node, Signal::STOP).unwrap());
    let copies: Vec<_> = disks.iter().map(Disk::after_power_cut).collect();
    (1..).zip(&*disks).for_each(|(node, _)| nodes.kill(node).unwrap());
    disks.iter_mut().zip(copies).for_each(|(disk, copy)| *disk = copy);
    start_on(nodes, disks);
}

fn start_on(nodes: &mut Nodes, disks: &[Disk]) {
    for (node, disk) in (1..).zip(disks) {
        nodes.set(node, "log.dirs", disk.folder().join("data").to_str().unwrap()).start(node).unwrap();
    }
}

/// All acknowledged changes of the metadata and all acknowledged records survive power cuts of the whole cluster.
#[test]
fn the_log_survives_power_cuts() {
    let Some(mut disks) = (0..3).map(|_| Disk::new()).collect::<Option<Vec<_>>>() else { return };
    let mut nodes = Nodes::new(3).unwrap();
    start_on(&mut nodes, &disks);
    nodes.healthy().unwrap();
    let load = Load::start(&nodes, &[1, 2, 3]).unwrap();
    for _ in 0..3 {
        (0..5).for_each(|_| load.progresses(&nodes).unwrap());
        cut_power(&mut nodes, &mut disks);
        nodes.healthy().unwrap();
    }
    load.check(&nodes, 1).unwrap();
    nodes.same_metadata().unwrap();
}

/// Acknowledged records are on the disks of the followers too: they survive a power cut after which the leader does not return.
#[test]
fn followers_have_synced_what_is_acknowledged() {
    let Some(mut disks) = (0..3).map(|_| Disk::new()).collect::<Option<Vec<_>>>() else { return };
    let mut nodes = Nodes::new(3).unwrap();
    start_on(&mut nodes, &disks);
    nodes.healthy().unwrap();
    super::must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 1}));
    let written: Vec<_> = (0..20).map(Value::from).collect();
    for value in &written {
        super::write(&nodes, 1, "t", value);
    }
    let leader = load::leader(nodes.at, 1, "t", 0).unwrap();
    cut_power(&mut nodes, &mut disks);
    nodes.kill(leader).unwrap();
    assert_eq!(super::values(&nodes, leader % 3 + 1, "t"), written);
}

/// A node that has voted does not vote for a lesser candidate of the same term after a power cut. The candidates are this test, because a
/// real winner would send an entry at once, whose sync covers the vote too.
#[test]
fn a_vote_survives_a_power_cut() {
    let Some(disk) = Disk::new() else { return };
    let (mut disks, mut nodes, runtime) = ([disk], Nodes::new(2).unwrap(), tokio::runtime::Runtime::new().unwrap());
    let to = PeerAddress { node_id: NodeId::new(1), address: nodes.at.peer(1).to_string(), is_for_client: false };
    let transport = HttpTransport::new(PeerSecret::new(SECRET), BTreeMap::new());
    let send = |kind, from: NodeIdentity, node: NodeIdentity, body: Value| {
        let request = PeerRequest { kind, from, to: node, body: body.to_string().into() }.encode();
        PeerResponse::decode(&runtime.block_on(transport.call(&to, request)).ok()?).ok()
    };
    let is_granted = |nodes: &Nodes, candidate: u64| {
        let from = NodeIdentity { node_id: NodeId::new(candidate), store_id: uuid::Uuid::nil() };
        let node = nodes.until("the node answers", || send(Kind::Hello, from, from, Value::Null)).unwrap().from;
        let reply = send(Kind::RaftVote, from, node, json!({"vote": {"term": 7, "node": candidate, "committed": false}})).unwrap();
        serde_json::from_slice::<Value>(&reply.result.unwrap()).unwrap()["granted"] == true
    };
    start_on(&mut nodes, &disks);
    assert!(is_granted(&nodes, 9));
    cut_power(&mut nodes, &mut disks);
    assert!(!is_granted(&nodes, 8), "the vote was lost");
}
