//! A node serves requests only while the voters renew its lease.

use serde_json::{Value, json};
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
