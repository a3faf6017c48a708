//! Consumer groups over HTTP, as a client without a library uses them.

pub(crate) mod files;
mod internal_topics;
mod retries;
pub(crate) mod starts;

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidegate_client::{Client, NewRecord, NewTopic, ProduceOptions};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;

const PARTITIONS: u32 = 4;

/// A member that keeps only its cursor.
pub(crate) struct Member<'n> {
    node: &'n Process,
    pub(crate) path: String,
    pub(crate) cursor: String,
}

impl<'n> Member<'n> {
    pub(crate) fn join(node: &'n Process, group: &str, name: &str, subscription: &Value) -> Self {
        let path = format!("/v1/groups/{group}/members/{name}");
        let response =
            Request::new("PUT", &path).header("content-type", "application/json").body(subscription.to_string());
        let response = response.send(node.address()).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        Self { node, path, cursor: response.json()["cursor"].as_str().unwrap().to_owned() }
    }

    /// Polls without keeping the response, as if it was lost.
    pub(crate) fn lost_poll(&self, max_wait_ms: u64) -> Answer {
        let body = json!({"cursor": self.cursor, "max_wait_ms": max_wait_ms});
        Request::json(&format!("{}/poll", self.path), body.to_string()).send(self.node.address()).unwrap()
    }

    pub(crate) fn poll(&mut self, max_wait_ms: u64) -> Value {
        let response = self.lost_poll(max_wait_ms);
        assert_eq!(response.status, 200, "{}", response.text());
        let response = response.json();
        self.cursor = response["cursor"].as_str().unwrap().to_owned();
        response
    }

    pub(crate) fn leave(&self) {
        let response =
            Request::new("DELETE", &format!("{}?cursor={}", self.path, self.cursor)).send(self.node.address()).unwrap();
        assert_eq!(response.status, 204, "{}", response.text());
    }
}

pub(crate) fn partitions(response: &Value) -> BTreeSet<u64> {
    response["assignment"].as_array().unwrap().iter().map(|at| at["partition"].as_u64().unwrap()).collect()
}

pub(crate) fn texts(response: &Value) -> Vec<String> {
    response["records"].as_array().unwrap().iter().map(|record| record["text"].as_str().unwrap().to_owned()).collect()
}

async fn produce(client: &Client, from: u32, to: u32) {
    for number in from..to {
        let record = [NewRecord::text(number.to_string())];
        client.produce_to("orders", number % PARTITIONS, &record, &ProduceOptions::default()).await.unwrap();
    }
}

/// Two members share four partitions. When one leaves, the other takes over where it was. After a kill of the node, the
/// group goes on with the same cursors. No record is missed, and a repeated poll returns the same records.
#[tokio::test(flavor = "multi_thread")]
async fn members_share_a_topic() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    client.create_topic("orders", &NewTopic { partitions: Some(PARTITIONS), ..NewTopic::default() }).await.unwrap();
    produce(&client, 0, 40).await;
    let mut seen = Vec::new();

    let subscription = json!({"topics": ["orders"], "offset_reset": "earliest"});
    let mut first = Member::join(&node, "billing", "a", &subscription);
    let lost = first.lost_poll(0).json();
    let response = first.poll(0);
    assert_eq!(
        (texts(&lost), lost["cursor"].clone()),
        (texts(&response), response["cursor"].clone()),
        "a repeated poll has the same answer"
    );
    assert_eq!(partitions(&response), BTreeSet::from([0, 1, 2, 3]));
    seen.extend(texts(&response));

    // The first member gives up two partitions at its next call, and confirms it with the one after that.
    let mut second = Member::join(&node, "billing", "b", &subscription);
    assert!(partitions(&second.poll(0)).is_empty());
    assert_eq!(partitions(&first.poll(25_000)), BTreeSet::from([0, 1]), "it returns at once");
    first.poll(0);
    assert_eq!(partitions(&second.poll(0)), BTreeSet::from([2, 3]));
    produce(&client, 40, 80).await;
    for member in [&mut first, &mut second] {
        while seen.len() < 80 {
            let records = texts(&member.poll(0));
            if records.is_empty() {
                break;
            }
            seen.extend(records);
        }
    }

    second.leave();
    let path = first.path.clone();
    let cursor = first.cursor.clone();
    node.kill().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    let mut first = Member { node: &node, path, cursor };
    produce(&client, 80, 120).await;
    while seen.len() < 120 {
        let response = first.poll(25_000);
        seen.extend(texts(&response));
    }
    let expected: BTreeSet<String> = (0..120).map(|number: u32| number.to_string()).collect();
    assert_eq!((seen.len(), seen.into_iter().collect::<BTreeSet<_>>()), (120, expected), "each record once");

    let group = http::get(node.address(), "/v1/groups/billing").unwrap().json();
    assert_eq!((&group["state"], &group["members"][0]["member_id"]), (&json!("stable"), &json!("a")), "{group}");
    first.leave();
    let group = http::get(node.address(), "/v1/groups/billing").unwrap().json();
    assert_eq!((&group["state"], &group["lag_records"]), (&json!("empty"), &json!(0)), "{group}");
}

/// A client that joins under the name of another one replaces it. A silent member loses its partitions.
#[tokio::test(flavor = "multi_thread")]
async fn members_are_replaced() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    client.create_topic("orders", &NewTopic { partitions: Some(PARTITIONS), ..NewTopic::default() }).await.unwrap();
    let subscription = json!({"topics": ["orders"], "session_timeout_ms": 1000});
    let mut first = Member::join(&node, "g", "same", &subscription);
    first.poll(0);
    let mut second = Member::join(&node, "g", "same", &subscription);
    let fenced = first.lost_poll(0);
    assert_eq!((fenced.status, fenced.code().as_str()), (409, "fenced-member-epoch"), "{}", fenced.text());
    assert_eq!(partitions(&second.poll(0)).len(), 4);

    // The other member waits for its partitions, and gets them when the silent one has expired.
    let mut other = Member::join(&node, "g", "other", &subscription);
    while partitions(&other.poll(500)).len() < 4 {}
    let gone = second.lost_poll(0);
    assert_eq!((gone.status, gone.code().as_str()), (404, "unknown-member"), "{}", gone.text());
    let wrong = Member { node: &node, path: other.path.clone(), cursor: second.cursor.clone() }.lost_poll(0);
    assert_eq!((wrong.status, wrong.code().as_str()), (400, "invalid-cursor"), "{}", wrong.text());
}

/// A group that begins at the end gets everything that is written after it joined, also before its first poll.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_skipped_after_joining() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    client.create_topic("orders", &NewTopic { partitions: Some(PARTITIONS), ..NewTopic::default() }).await.unwrap();
    produce(&client, 0, 8).await;
    let mut member = Member::join(&node, "g", "m", &json!({"topics": ["orders"]}));
    produce(&client, 8, 12).await;
    assert_eq!(texts(&member.poll(25_000)).into_iter().collect::<BTreeSet<_>>().len(), 4);

    // Another member of the group begins at the stored offsets, not at the end.
    let _ = member.poll(0);
    produce(&client, 12, 16).await;
    member.leave();
    let mut later = Member::join(&node, "g", "later", &json!({"topics": ["orders"]}));
    let mut seen = BTreeSet::new();
    while seen.len() < 4 {
        seen.extend(texts(&later.poll(25_000)));
    }
    assert_eq!(seen, (12..16).map(|number: u32| number.to_string()).collect());
}
