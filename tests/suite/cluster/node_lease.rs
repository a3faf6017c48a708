//! A node serves requests only while the voters renew its lease.

use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::Request;
use tidegate_tests::live::{Socket, Stream};
use tidegate_tests::nodes::{Network, Nodes};

use super::{fault, must, others, place, values, write};

const RECORDS: &str = "/v1/topics/t/partitions/0/records";

/// The node leads the partition, and clients still reach it.
#[test]
fn a_node_that_is_cut_off_answers_nothing_from_the_past() {
    let mut nodes = Nodes::new(3).unwrap().with_links().unwrap();
    let controller = nodes.start_all().unwrap();
    let [isolated, other] = others(controller);
    place(&nodes, "t", &[&[isolated, controller, other]], &json!({}));
    let address = nodes.at.client(isolated);
    let mut stream = Stream::open(address, "/v1/topics/t/stream", "").unwrap();
    let mut socket = Socket::open(address, false).unwrap();
    socket.send(&json!({"op": "hello"})).unwrap();
    let at = nodes.at;
    let poll = std::thread::spawn(move || {
        at.call(isolated, "GET", &format!("{RECORDS}?offset=0&max_wait_ms=30000"), &Value::Null)
    });
    let member = must(&nodes, isolated, "PUT", "/v1/groups/g/members/m", &json!({"topics": ["t"]}));
    let body = json!({"cursor": member["cursor"], "max_wait_ms": 30_000});
    let group_poll = std::thread::spawn(move || at.call(isolated, "POST", "/v1/groups/g/members/m/poll", &body));

    nodes.cut_off(isolated).unwrap();
    assert_eq!(fault(&nodes, isolated, "node-lease-expired")["node_id"], isolated);
    assert_eq!(poll.join().unwrap().unwrap().code(), "node-lease-expired");
    assert_eq!(group_poll.join().unwrap().unwrap().code(), "node-lease-expired");
    let last_event = std::iter::from_fn(|| stream.frame().ok()).last().unwrap();
    assert!(last_event.to_string().contains("node-lease-expired"), "{last_event}");
    assert_eq!(std::iter::from_fn(|| socket.frame().ok()).find(|frame| frame["op"] == "close").unwrap()["code"], 1013);

    let record = json!({"records": [{"value": "lost"}]});
    for (method, target, body) in [
        ("GET", RECORDS, &Value::Null),
        ("GET", "/v1/groups/g/offsets", &Value::Null),
        ("GET", "/v1/topics/new", &Value::Null),
        ("GET", "/readyz", &Value::Null),
        ("POST", &format!("{RECORDS}?acks=leader"), &record),
    ] {
        let response = at.call(isolated, method, target, body).unwrap();
        assert_eq!((response.status, response.code().as_str()), (503, "node-lease-expired"), "{target}");
    }
    for target in ["/livez", "/metrics", "/v1/cluster/quorum", "/openapi.json"] {
        assert_eq!(at.call(isolated, "GET", target, &Value::Null).unwrap().status, 200, "{target}");
    }
    // An `EventSource` gives up after an error.
    let again = Request::get("/v1/topics/t/stream").header("accept", "text/event-stream").send(address).unwrap();
    assert!(again.status == 200 && again.text().starts_with("retry:"), "{}", again.text());

    write(&nodes, controller, "t", &json!("kept"));
    nodes.network(|network| *network = Network::default()).unwrap();
    nodes.healthy().unwrap();
    assert_eq!(values(&nodes, isolated, "t"), ["kept"]);
}

/// The node loses only its link to the controller. The third node still answers it, with later metadata.
#[test]
fn a_revoked_key_works_on_no_node() {
    let mut nodes = Nodes::new(3).unwrap().with_links().unwrap();
    nodes.set_all("auth.required", "true");
    (1..=3).for_each(|node| nodes.start(node).unwrap());
    let admin = nodes.until("there is a key", || {
        let mut admins = (1..=3).filter_map(|node| Caller::admin(nodes.at.client(node), &nodes.data(node)).ok());
        admins.find(|admin| {
            admin.must("GET", "/v1/cluster", &Value::Null).is_ok_and(|cluster| cluster["voters"] == json!([1, 2, 3]))
        })
    });
    let admin = admin.unwrap();
    let key =
        nodes.until("a second key", || admin.must("POST", "/v1/security/users/admin/keys", &json!({})).ok()).unwrap();
    let controller = nodes
        .until("a controller", || admin.must("GET", "/v1/cluster", &Value::Null).ok()?["controller"].as_u64())
        .unwrap();
    let controller = u8::try_from(controller).unwrap();
    let [fenced, other] = others(controller);
    let thief = Caller { address: nodes.at.client(fenced), token: key["token"].as_str().unwrap().to_owned() };
    nodes.until("the key works", || thief.must("GET", "/v1/topics", &Value::Null).ok()).unwrap();

    nodes.network(|network| network.cut(controller, fenced)).unwrap();
    let admin = Caller { address: nodes.at.client(other), ..admin };
    let revoke = || admin.call("DELETE", &format!("/v1/security/tokens/{}", key["id"].as_str()?), &Value::Null).ok();
    nodes.until("the key is revoked", || revoke().filter(|response| response.status < 500)).unwrap();
    let refused =
        || thief.call("GET", "/v1/topics", &Value::Null).ok().filter(|response| [401, 503].contains(&response.status));
    nodes.until("the key is refused", refused).unwrap();
}
