//! Clusters with TLS: mutual between the nodes, and on the client listeners of all nodes.

use std::path::Path;

use serde_json::{Value, json};
use tidegate_client::{Client, NewRecord};
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::http::{Request, metric};
use tidegate_tests::nodes::Nodes;
use tidegate_tests::wait::until;

use super::authority::{Authority, Identity, put};

/// Writes the files of a node's peer listener, and sets their keys.
fn equip(nodes: &mut Nodes, folder: &Path, node: u8, own: &Identity, authorities: &str) {
    for (key, content) in [("ca", authorities), ("certificate", &own.certificate), ("key", &own.key)] {
        nodes.set(node, &format!("tls.peer.{key}.file"), &put(folder, &format!("{node}.{key}"), content));
    }
    nodes.set(node, "tls.reload.interval.ms", "10");
}

fn host(nodes: &Nodes, node: u8) -> String {
    nodes.at.peer(node).ip().to_string()
}

fn running(mut nodes: Nodes, count: u8, folder: &Path, authority: &Authority) -> Nodes {
    for node in 1..=count {
        let own = authority.server(&host(&nodes, node));
        equip(&mut nodes, folder, node, &own, &authority.pem());
    }
    nodes.start_all().unwrap();
    nodes
}

/// Three nodes replicate by copying and forward both ways. After all files are replaced, a node that knows only the new
/// authority is back.
#[test]
fn nodes_replicate_and_forward() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("nodes");
    let mut nodes = running(Nodes::new(3).unwrap(), 3, folder.path(), &authority);
    assert_eq!(nodes.at.call(1, "PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap().status, 201);
    let leader = nodes.until("a leader", || load::leader(nodes.at, 1, "t", 0)).unwrap();
    let other = leader % 3 + 1;
    let value = "x".repeat(900_000);
    let written =
        nodes.at.call(other, "POST", "/v1/topics/t/records", &json!({"records": [{"value": value}]})).unwrap();
    assert_eq!(written.status, 200, "{}", written.text());
    let read = nodes.at.call(other, "GET", "/v1/topics/t/partitions/0/records?offset=0", &Value::Null).unwrap();
    assert!(read.json()["records"][0]["value"] == value);
    assert!(metric(nodes.at.client(other), "tidegate_forwarded_requests_total").unwrap() >= 1.0);
    let sent = |path| {
        metric(nodes.at.client(leader), &format!("tidegate_replication_sent_bytes_total{{path=\"{path}\"}}")).unwrap()
    };
    assert!(sent("sendfile") < 1.0 && sent("copy") > 1_800_000.0, "{} {}", sent("sendfile"), sent("copy"));

    let next = Authority::new("next");
    for node in 1..=3 {
        let own = next.server(&host(&nodes, node));
        equip(&mut nodes, folder.path(), node, &own, &next.pem());
        nodes.logs(node, "TLS files reloaded").unwrap();
    }
    nodes.kill(leader).unwrap();
    nodes
        .shows(other, "/v1/topics/t/partitions/0/records?offset=0", |read| read["records"][0]["value"] == value)
        .unwrap();
    nodes.start_all().unwrap();
}

/// A node ends, and says why, if it has no TLS, a foreign authority or another secret, or if the other side has another
/// name or no TLS.
#[test]
fn strangers_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("nodes");
    let foreign = Authority::new("foreign");
    let mut nodes = running(Nodes::new(1).unwrap(), 1, folder.path(), &authority);
    let is_refused = |nodes: &mut Nodes, node, words: &str| {
        nodes.set(node, "log.level", "info").start(node).unwrap();
        assert_eq!(nodes.ended(node).unwrap().code(), Some(1));
        assert!(nodes.log(node).contains(words), "{}", nodes.log(node));
    };
    is_refused(&mut nodes, 2, "this peer listener needs TLS");
    let stranger = foreign.server(&host(&nodes, 3));
    equip(&mut nodes, folder.path(), 3, &stranger, &foreign.pem());
    is_refused(&mut nodes, 3, "this node refuses the listener's TLS: invalid peer certificate: UnknownIssuer");
    equip(&mut nodes, folder.path(), 3, &stranger, &(foreign.pem() + &authority.pem()));
    is_refused(&mut nodes, 3, "the listener refuses this node's TLS: received fatal alert: UnknownCA");
    assert!(authority.caller(None).refusal(nodes.at.peer(1)).contains("CertificateRequired"));

    let own = authority.server(&host(&nodes, 4));
    equip(&mut nodes, folder.path(), 4, &own, &authority.pem());
    is_refused(nodes.set(4, "cluster.secret", "another secret than theirs"), 4, "different values of cluster.secret");
    equip(&mut nodes, folder.path(), 1, &authority.server("another.example"), &authority.pem());
    nodes.logs(1, "TLS files reloaded").unwrap();
    is_refused(&mut nodes, 4, "not valid for name");

    let plain = Nodes::running(1).unwrap();
    nodes.set(4, "controller.quorum.bootstrap.servers", &plain.at.peer(1).to_string());
    is_refused(&mut nodes, 4, "the listener does not speak TLS");
}

/// Nodes with TLS give their addresses with `https://`, so the client calls each leader itself.
#[test]
fn the_client_calls_leaders_with_https() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("servers");
    let mut nodes = Nodes::new(2).unwrap();
    for node in [1, 2] {
        let own = authority.server(&host(&nodes, node));
        nodes.set(node, "tls.certificate.file", &put(folder.path(), &format!("{node}.pem"), &own.certificate));
        nodes.set(node, "tls.key.file", &put(folder.path(), &format!("{node}.key"), &own.key)).start(node).unwrap();
    }
    let at = nodes.at;
    let caller = authority.caller(None);
    let is_ready =
        |node| caller.send(at.client(node), &Request::get("/readyz")).is_ok_and(|response| response.status == 200);
    until("both nodes are ready", || is_ready(1) && is_ready(2));
    let topic = caller
        .must(at.client(1), &Request::json("/v1/topics", r#"{"name":"t","partitions":2,"replication_factor":1}"#))
        .json();
    assert_ne!(topic["partitions"][0]["leader"], topic["partitions"][1]["leader"], "{topic}");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client =
            Client::builder(&format!("https://{}", at.client(1))).authorities(authority.pem()).build().unwrap();
        let producer = client.producer().build().unwrap();
        for partition in [0, 1] {
            producer.send_to("t", partition, NewRecord::text("v")).await.unwrap().await.unwrap();
        }
    });
    let produces =
        |node| caller.metric(at.client(node), "tidegate_requests_total{api=\"produceBatches\",code=\"200\"}");
    assert_eq!([1, 2].map(produces), [1, 1]);
}
