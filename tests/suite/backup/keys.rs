//! Backup and restore of topics that have a key index.

use tidegate_client::{Client, Fetch, ListedKey, NewRecord, ProduceOptions, Record};
use tidegate_tests::guarded::Caller;
use tidegate_tests::process::Process;

use super::{make, run_successfully};

const TOPICS: [&str; 2] = ["history", "lookup"];

/// Starts a node whose default retention a history topic would reject as its own.
async fn start(data: &std::path::Path) -> (Process, Client) {
    let node = Process::start(data).unwrap();
    let client = Client::new(&node.url()).unwrap();
    let retention = [("log.retention.ms".to_owned(), Some("86400000".to_owned()))];
    client.alter_cluster_config(&retention.into()).await.unwrap();
    (node, client)
}

/// Appends a record to each of the keys `k0` to `k5` in both topics, and then deletes one key.
async fn write(client: &Client, text: &str, deleted: &[u8]) {
    let records = Vec::from_iter((0..6).map(|n| NewRecord::text(text).key(format!("k{n}"))));
    for topic in TOPICS {
        client.produce(topic, &records, &ProduceOptions::default()).await.unwrap();
        client.delete_key(topic, deleted, None).await.unwrap();
    }
}

/// Returns the listing, and each key's `key_end` and records.
async fn read(client: &Client, topic: &str) -> (Vec<ListedKey>, Vec<(u64, Vec<Record>)>) {
    let mut histories = Vec::new();
    for n in 0..6 {
        let found = client.key_records(topic, format!("k{n}").as_bytes(), &Fetch::default()).await.unwrap();
        histories.push((found.key_end, found.page.records));
    }
    (client.list_keys(topic, b"", None).await.unwrap().items, histories)
}

/// Every backup run copies a history topic in full. After a restore, all keys read as in the original topics.
#[tokio::test(flavor = "multi_thread")]
async fn restored_keys_equal_the_originals() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let path = backup.to_str().unwrap();
    let (node, client) = start(&folder.path().join("one")).await;
    make(&client, "history", 1, &[("key.index", "history"), ("key.idle.ms", "3600000")]).await;
    make(&client, "lookup", 2, &[("key.index", "lookup")]).await;

    write(&client, "first", b"k0").await;
    run_successfully(&node.url(), &["create", path]);
    write(&client, "second", b"k1").await;
    let second = run_successfully(&node.url(), &["create", path]);
    let copied = |topic: &str| second.iter().find(|run| run["topic"] == topic).unwrap()["new_records"].as_u64();
    assert_eq!(TOPICS.map(copied), [Some(14), Some(7)]);

    let (other, restored) = start(&folder.path().join("two")).await;
    run_successfully(&other.url(), &["restore", path]);
    for topic in TOPICS {
        let original = read(&client, topic).await;
        assert_eq!(original.0.len(), 5, "{topic}");
        assert_eq!(read(&restored, topic).await, original, "{topic}");
        assert_eq!(restored.describe_topic(topic).await.unwrap().key_index(), topic);
    }
    assert_eq!(restored.describe_topic("history").await.unwrap().config["key.idle.ms"].value, "3600000");
}

/// A restored stream keeps its offsets and its producers. An offset that is newer than the backup is refused, even
/// after another message has taken its place.
#[tokio::test(flavor = "multi_thread")]
async fn restored_streams_keep_their_offsets() {
    use crate::streams::{must, produce, read};

    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let path = backup.to_str().unwrap();
    let (node, _) = start(&folder.path().join("one")).await;
    let caller = &Caller::anonymous(node.address());
    let saved = must(caller, "PUT", "s", &[], "a");
    must(caller, "PUT", "deleted", &[], "a");
    run_successfully(&node.url(), &["create", path]);
    assert_eq!(produce(caller, "s", "p", 0, "b").status, 200);
    must(caller, "DELETE", "deleted", &[], "");
    run_successfully(&node.url(), &["create", path]);
    let lost = must(caller, "POST", "s", &[], "c");

    let (other, _) = start(&folder.path().join("two")).await;
    run_successfully(&other.url(), &["restore", path]);
    let caller = &Caller::anonymous(other.address());
    assert_eq!([0, 1, 2].map(|seq| produce(caller, "s", "p", seq, "c").status), [204, 200, 200]);
    assert_eq!(read(caller, &format!("s?offset={saved}")), "bcc");
    assert_eq!(read(caller, &format!("s?offset={lost}")), "410 stream-offset-gone");
    assert_eq!(read(caller, "deleted"), "404 stream-not-found");
}
