//! The client's requests for single keys, and its producer on a topic with a key index.

use tidegate_client::{Client, Error, Fetch, NewRecord, NewTopic, ProduceOptions, Step, TransactionOptions, Value};
use tidegate_tests::process::{Process, TempNode};
use tidegate_tests::proxy::{Faults, Proxy};
use tidegate_tests::wait::until_async;

async fn make_topic(client: &Client) {
    let config = [("key.index", "history"), ("key.idle.ms", "-1")].map(|(name, value)| (name.into(), value.into()));
    let topic = NewTopic { partitions: Some(4), config: config.into(), ..NewTopic::default() };
    client.create_topic("t", &topic).await.unwrap();
}

/// Appends one record if the key ends at `expected`. Returns the new `key_end`.
async fn append(client: &Client, key: &[u8], expected: u64, text: &str) -> Result<u64, Error> {
    let records = [NewRecord::text(text)];
    let produced = client.append_to_key("t", key, Some(expected), &records, &ProduceOptions::default()).await?;
    Ok(produced.results[0].offset + 1)
}

async fn values(client: &Client, key: &[u8]) -> Vec<Value> {
    let found = client.key_records("t", key, &Fetch::default()).await.unwrap();
    found.page.records.into_iter().map(|record| record.value).collect()
}

/// Keys that a URL path cannot carry can be written, read, listed and deleted. A conflict reports the current end.
#[tokio::test]
async fn any_key_is_an_address() {
    let node = TempNode::start().unwrap();
    let client = node.client().unwrap();
    make_topic(&client).await;

    let keys: [&[u8]; 3] = [b"..", b"a/b?c%2F", b"\xff\x00"];
    for key in keys {
        assert_eq!(client.key_value("t", key).await.unwrap(), None);
        let first = append(&client, key, 0, "one").await.unwrap();
        assert_eq!(append(&client, key, 0, "late").await.unwrap_err().key_end(), Some(first));
        let second = append(&client, key, first, "two").await.unwrap();

        let latest = client.key_value("t", key).await.unwrap().unwrap();
        assert_eq!((&latest.bytes[..], latest.offset + 1, latest.key_end), (&b"two"[..], second, second));
        assert_eq!(values(&client, key).await, ["one", "two"].map(|text| Value::Text(text.to_owned())));
    }
    let listed = client.list_keys("t", b"", None).await.unwrap().items;
    assert_eq!(Vec::from_iter(listed.iter().map(|item| &item.key[..])), keys);
    assert_eq!(client.list_keys("t", b"\xff", None).await.unwrap().items, &listed[2..]);

    let key_end = listed[0].key_end;
    assert_eq!(client.delete_key("t", b"..", Some(0)).await.unwrap_err().key_end(), Some(key_end));
    client.delete_key("t", b"..", Some(key_end)).await.unwrap();
    assert_eq!(client.key_value("t", b"..").await.unwrap(), None);
    assert!(matches!(client.key_value("t", b"").await, Err(Error::Input(_))));
}

/// If the response to a conditional write is lost, the retry neither fails its own condition nor writes twice.
#[tokio::test(flavor = "multi_thread")]
async fn conditional_writes_survive_lost_responses() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make_topic(&Client::new(&node.url()).unwrap()).await;
    let proxy = Proxy::start(node.address(), 1).await.unwrap();
    proxy.set_faults(Faults { lost_answers: 300, ..Faults::default() });
    let client = Client::new(&proxy.url()).unwrap();

    for round in 0..20 {
        let key_end = append(&client, b"k", 0, "value").await.unwrap();
        assert_eq!(key_end, 2 * round + 1);
        client.delete_key("t", b"k", Some(key_end)).await.unwrap();
    }
    assert!(proxy.counts().lost_answers > 0);
}

/// A transaction writes nothing if one of its keys has changed.
#[tokio::test]
async fn transactions_check_their_keys() {
    let node = TempNode::start().unwrap();
    let client = node.client().unwrap();
    make_topic(&client).await;
    let key_end = append(&client, b"anna", 0, "10").await.unwrap();
    let transfer = |expected: u64| {
        let credit = Step::new().append_to_key("t", b"ben", 0, [NewRecord::text("5")]);
        credit.append_to_key("t", b"anna", expected, [NewRecord::text("-5")])
    };

    let options = TransactionOptions::default();
    assert_eq!(client.execute(&transfer(0), &options).await.unwrap_err().key_end(), Some(key_end));
    client.execute(&transfer(key_end), &options).await.unwrap();
    until_async("the transfer is visible", async || values(&client, b"ben").await.len() == 1).await;
}

/// The producer's default partitioner puts keys where the index expects them. A record without a key fails.
#[tokio::test]
async fn the_producer_writes_to_an_indexed_topic() {
    let node = TempNode::start().unwrap();
    let client = node.client().unwrap();
    make_topic(&client).await;

    let producer = client.producer().build().unwrap();
    let keyless = producer.send("t", NewRecord::text("no key")).await.unwrap();
    let mut deliveries = Vec::new();
    for n in 0..40 {
        deliveries.push(producer.send("t", NewRecord::text("x").key(format!("k{}", n % 20))).await.unwrap());
    }
    assert!(keyless.await.is_err());
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    for n in 0..20 {
        assert_eq!(values(&client, format!("k{n}").as_bytes()).await.len(), 2);
    }
}
