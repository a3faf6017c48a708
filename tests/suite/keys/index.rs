//! The index covers every writer, can be added to an existing topic, and is rebuilt from the log.

use std::fs;
use std::path::{Path, PathBuf};

use tidegate_tests::kafka::Client;
use tidegate_types::Codec;

use super::*;
use crate::disk::erasure::contains;
use crate::kafka::records as kafka;

const INVALID_RECORD: i16 = 87;

fn set_index(caller: &Caller, mode: &str) {
    caller.must("PATCH", TOPIC, &json!({"config": {"key.index": mode}})).unwrap();
}

#[test]
fn batches_of_kafka_producers_are_indexed() {
    let node = Node::start(2, &lookup());
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    let [key, other] = ["a", "b"].map(|prefix| key_in(prefix, 0, 2));
    let misplaced = key_in("c", 1, 2);

    let mut offsets = Vec::new();
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let mut send = |second: Option<&str>| {
            let batch = kafka::batch_of(&[(Some(key.as_str()), 1), (second, 1), (Some(key.as_str()), 1)]);
            kafka::produce(&mut client, 0, batch.recompress(codec, 1 << 20).unwrap().into_bytes())
        };
        assert_eq!([send(None), send(Some(misplaced.as_str()))], [Err(INVALID_RECORD); 2], "{codec:?}");
        let base = send(Some(other.as_str())).unwrap();
        offsets.extend([base, base + 2]);

        let stale = produce(&node.caller, &json!([{"key": key, "value": 1, "expected_key_end": 0}]));
        assert_eq!(stale.json()["key_end"], base + 3, "{codec:?}");
    }
    let page = get(&node.caller, &format!("/keys/{key}/records")).json();
    assert_eq!(Vec::from_iter(records(&page).iter().map(|record| record["offset"].as_i64().unwrap())), offsets);
    assert_eq!(get(&node.caller, &format!("/keys/{key}")).text(), "v");
}

/// The index also has the records that were written while it was off.
#[test]
fn an_existing_topic_can_get_an_index() {
    let node = Node::start(2, &json!({}));
    let caller = &node.caller;
    for expected in [json!([1]), json!([1, 1])] {
        put(caller, "a", 1);
        assert_problem(&get(caller, "/keys/a"), 409, "no-key-index");
        set_index(caller, "lookup");
        assert_problem(&produce(caller, &json!([{"value": 1}])), 422, "record-rejected");
        assert_eq!(values_of(&once_built(caller, "/keys/a/records")), expected);
        set_index(caller, "none");
    }
    end_of(&produce(caller, &json!([{"value": 1}])));
}

#[test]
fn a_misplaced_record_is_reported_until_it_is_deleted() {
    let node = Node::start(2, &json!({}));
    let caller = &node.caller;
    let key = key_in("a", 0, 2);
    put(caller, &key, 1);
    put(caller, &key_in("b", 1, 2), 1);
    end_of(&produce(caller, &json!([{"key": key, "partition": 1, "value": 2}])));

    set_index(caller, "lookup");
    let problem = once_built(caller, &format!("/keys/{key}")).json();
    assert_fields(&problem, &json!({"status": 409, "code": "no-key-index", "partition": 1, "offset": 1}));

    caller.must("POST", &format!("{TOPIC}/partitions/1/trim"), &json!({"before_offset": 2})).unwrap();
    node.process.until("the index can be used", || get(caller, "/keys").status == 200);
    assert_eq!(values(caller, &key), json!([1]));
    assert_eq!(keys_of(&get(caller, "/keys")), [key]);
}

fn index_files(partition: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(partition).unwrap().flatten().map(|entry| entry.path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "keys")).collect()
}

/// Kills a node, applies `damage` to each index file, and checks that the restarted node returns no wrong result.
fn check_rebuild(damage: impl Fn(&Path)) {
    let Node { process, caller, data } = Node::start(1, &history(&json!({"max.compaction.lag.ms": "300"})));
    let partition = data.path().join("t-0");
    let keys = Vec::from_iter((0..300).map(|number| format!("key-{number:03}")));
    for value in 1..=3 {
        end_of(&produce(&caller, &Value::from_iter(keys.iter().map(|key| json!({"key": key, "value": value})))));
    }
    // The index is written to files before the cleaner removes records.
    end_of(&produce(&caller, &json!([{"key": "deleted", "text": "deleted-value"}])));
    end_of(&call(&caller, "DELETE", "/keys/deleted"));
    process
        .until("the log is cleaned", || !contains(&partition, "deleted-value") && !index_files(&partition).is_empty());

    process.kill().unwrap();
    let files = index_files(&partition);
    assert!(!files.is_empty());
    files.iter().for_each(|file| damage(file));

    let process = Process::start(data.path()).unwrap();
    let caller = Caller::anonymous(process.address());
    assert_eq!(keys_of(&once_built(&caller, "/keys?limit=1000")), keys);
    for key in keys.iter().step_by(13) {
        assert_eq!(values_of(&once_built(&caller, &format!("/keys/{key}/records"))), json!([1, 2, 3]), "{key}");
    }
    assert_problem(&once_built(&caller, "/keys/deleted"), 404, "key-not-found");
    end_of(&produce(&caller, &json!([{"key": keys[0], "value": 4, "expected_key_end": 601}])));
}

#[test]
fn lost_and_damaged_index_files_are_rebuilt() {
    fn edit(file: &Path, change: impl Fn(&mut Vec<u8>)) {
        let mut bytes = fs::read(file).unwrap();
        change(&mut bytes);
        fs::write(file, bytes).unwrap();
    }
    std::thread::scope(|scope| {
        scope.spawn(|| check_rebuild(|file| fs::remove_file(file).unwrap()));
        scope.spawn(|| check_rebuild(|file| edit(file, |bytes| bytes.truncate(bytes.len() / 2))));
        // The end of the file stays valid, so this damage may be found only by a read.
        scope.spawn(|| check_rebuild(|file| edit(file, |bytes| bytes[20] ^= 1)));
    });
}

/// `log repair --metadata` recognises a history by its index files. Any other topic loses its index and those files.
#[test]
fn rebuilt_metadata_keeps_a_history() {
    let lag = json!({"max.compaction.lag.ms": "300"});
    let Node { process, caller, data } = Node::start(1, &history(&lag));
    let config = merged(json!({"key.index": "lookup", "cleanup.policy": "compact"}), &lag);
    caller.must("PUT", "/v1/topics/other", &json!({"partitions": 1, "config": config})).unwrap();
    caller.must("POST", "/v1/topics/other/records", &json!({"records": [{"key": "a", "value": 1}]})).unwrap();
    put(&caller, "a", 1);
    put(&caller, "a", 2);
    let has_files = || ["t-0", "other-0"].map(|partition| !index_files(&data.path().join(partition)).is_empty());
    process.until("both indexes have a file", || has_files() == [true, true]);
    process.terminate().unwrap();
    process.wait().unwrap();

    fs::remove_dir_all(data.path().join("metadata")).unwrap();
    let repair = ["log", "repair", "--metadata", data.path().to_str().unwrap(), "--yes"];
    let (code, _, err) = tidegate_tests::process::run(&repair).unwrap();
    assert_eq!((code, has_files()), (Some(0), [true, false]), "{err}");

    let process = Process::start(data.path()).unwrap();
    let caller = Caller::anonymous(process.address());
    assert_eq!(get(&caller, "").json()["config"]["key.index"]["value"], "history");
    assert_eq!(values_of(&once_built(&caller, "/keys/a/records")), json!([1, 2]));
}
