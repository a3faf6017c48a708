//! `ListOffsets`, `OffsetForLeaderEpoch` and `DeleteRecords`.

use super::*;

#[test]
fn offsets_have_the_epochs_of_their_records() {
    let (node, mut client) = start(&[], &json!({}));
    produce(&mut client, 0, batch_of(&[10, 30, 20, 30].map(|millis| (None, millis))).into_bytes()).unwrap();
    let (_, old) = list(&mut client, 10, &listing(-1)).unwrap();
    let node = node.restart(&[]).unwrap();
    let client = &mut connect(&node);
    let (_, new) = list(client, 10, &listing(-1)).unwrap();
    assert!(new > old);

    for version in 1..=10 {
        for (timestamp, since, offset, epoch) in [
            (-1, 1, 4, new),
            (-2, 1, 0, old),
            (15, 1, 1, old),
            (31, 1, -1, -1),
            (-3, 7, 1, old),
            (-4, 8, 0, old),
            (-5, 9, -1, -1),
        ] {
            let expected = if version < since { Err(35) } else { Ok((offset, if version < 4 { -1 } else { epoch })) };
            assert_eq!(list(client, version, &listing(timestamp)), expected, "{timestamp} in version {version}");
        }
    }
    assert_eq!(client.call(1, &listing(15)).unwrap().topics[0].partitions[0].timestamp, 30);
    assert_eq!(list(client, 10, &listing(-1).with_topics([listing(-1).topics, listing(-2).topics].concat())), Err(42));

    for (version, end) in (2..=4).zip(4..) {
        let ends = [-1, old, new, new + 1].map(|epoch| epoch_end(client, version, epoch));
        assert_eq!(ends, [(-1, -1), (4, old), (end, new), (-1, -1)].map(Ok));
        produce(client, 0, keyed(&["a"])).unwrap();
    }

    for (epoch, code) in [(old, 74), (new, 0), (new + 1, 75)] {
        let mut request = fetching(&[(0, 7)]);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        assert_eq!(fetched(&client.call(12, &request).unwrap()), [(0, outcome(code, vec![]))]);
    }
}

#[test]
fn records_are_deleted_in_each_version() {
    let (_node, mut client) = start(&[], &json!({}));
    for (version, end) in [(0, 2), (1, 4), (2, 6)] {
        produce(&mut client, 0, keyed(&["a", "b"])).unwrap();
        let starts = [end + 1, -2, end - 1, 0, -1].map(|before| delete(&mut client, version, before));
        assert_eq!(starts, [Err(1), Err(1), Ok(end - 1), Ok(end - 1), Ok(end)]);
        assert_eq!(list(&mut client, 1, &listing(-2)), Ok((end, -1)));
    }
}

/// A Java consumer ignores metadata with a lower epoch than it has seen. If it finds no end of its own epoch, it
/// applies `auto.offset.reset`.
#[test]
fn a_consumer_goes_on_after_a_restore() {
    let (node, mut client) = start(&[], &json!({}));
    produce(&mut client, 0, keyed(&["a"])).unwrap();
    let node = node.restart(&[]).unwrap();
    let client = &mut connect(&node);
    produce(client, 0, keyed(&["b"])).unwrap();
    let (_, seen) = list(client, 10, &listing(-1)).unwrap();

    let folder = tempfile::tempdir().unwrap();
    let backup = |verb| {
        let mut command = std::process::Command::new(tidegate_tests::process::binary().unwrap());
        command.args(["backup", verb]).arg(folder.path()).args(["t", "--server", &node.process.url()]);
        let output = command.env("TIDEGATE_TOKEN", &node.admin.token).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    backup("create");
    produce(client, 0, keyed(&["lost"])).unwrap();

    for is_created_by_restore in [true, false] {
        node.admin.must("DELETE", "/v1/topics/t", &Value::Null).unwrap();
        if !is_created_by_restore {
            node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 3})).unwrap();
        }
        backup("restore");
        produce(client, 0, keyed(&["new"])).unwrap();

        assert_eq!(epoch_end(client, 4, seen), Ok((2, seen)));
        let (_, epoch) = list(client, 10, &listing(-1)).unwrap();
        assert!(epoch > seen, "{epoch} after {seen}");
    }
}

/// A consumer checks its position only when the epoch rises. Otherwise it would skip the first record.
#[test]
fn a_consumer_starts_over_in_a_topic_with_an_old_name() {
    let (node, mut client) = start(&[], &json!({}));
    for _ in 0..2 {
        produce(&mut client, 0, keyed(&["old"])).unwrap();
        let (_, seen) = list(&mut client, 10, &listing(-1)).unwrap();

        node.admin.must("DELETE", "/v1/topics/t", &Value::Null).unwrap();
        node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
        assert_eq!(epoch_end(&mut client, 4, seen), Ok((0, seen)));
        produce(&mut client, 0, keyed(&["a", "b"])).unwrap();

        let mut request = fetching(&[(0, 1)]);
        request.topics[0].partitions[0].current_leader_epoch = seen;
        assert_eq!(fetched(&client.call(12, &request).unwrap()), [(0, Err(74))]);
        assert_eq!(epoch_end(&mut client, 4, seen), Ok((0, seen)));
    }
}
