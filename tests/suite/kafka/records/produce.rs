//! Kafka's `Produce` request.

use tidegate_tests::http::Request;
use tidegate_types::Codec;

use super::*;

#[test]
fn each_partition_has_its_own_result_in_each_version() {
    let (_node, mut client) = start(&[], &json!({"cleanup.policy": "compact", "max.message.bytes": "2000"}));
    let good = keyed(&["a"]);
    let mut damaged = good.to_vec();
    damaged[65] ^= 1;
    let zstd = batch_of(&[(Some("a"), -1)]).recompress(Codec::Zstd, 2_000).unwrap().into_bytes();

    for (version, offset) in (3..=12).zip(0..) {
        let cases = [
            (0, batch_of(&[(Some("a"), 1), (None, 1)]).into_bytes(), Err(87)),
            (0, batch_of(&[(Some("a"), 1 << 50)]).into_bytes(), Err(32)),
            (0, keyed(&[&"a".repeat(2_000)]), Err(10)),
            (0, damaged.clone().into(), Err(2)),
            (0, good.repeat(2).into(), Err(87)),
            (0, Bytes::new(), Err(87)),
            (1, zstd.clone(), if version < 7 { Err(76) } else { Ok(offset - 4) }),
            (3, good.clone(), Err(3)),
            (-1, good.clone(), Err(3)),
            (0, good.clone(), Ok(offset)),
        ];
        let response = client.call(version, &producing(cases.clone().map(|(index, batch, _)| (index, batch)))).unwrap();
        assert_eq!(produced(&response), cases.map(|(.., expected)| expected), "version {version}");

        let listed = response.responses[0].partition_responses[0].record_errors.first();
        assert_eq!(listed.map(|error| error.batch_index), (version >= 8).then_some(1));
    }
}

#[test]
fn acks_choose_the_answer() {
    let (_node, mut client) = start(&[], &json!({"message.timestamp.type": "LogAppendTime"}));
    let request = |partition, acks| producing([(partition, keyed(&["a"]))]).with_acks(acks);
    assert_eq!(produced(&client.call(9, &request(0, 2)).unwrap()), [Err(21)]);

    client.send(9, &request(0, 0)).unwrap();
    let response = client.call(9, &request(0, 1)).unwrap();
    assert_eq!(produced(&response), [Ok(1)]);
    assert!(response.responses[0].partition_responses[0].log_append_time_ms > 1);

    client.send(9, &request(3, 0)).unwrap();
    assert!(client.is_closed());
}

#[test]
fn a_full_queue_refuses_nothing() {
    let (_node, mut client) = start(&["--set", "limit.partition.in.flight.requests=2"], &json!({}));
    let id = producer_id(&mut client);
    (0..100).for_each(|sequence| client.send(12, &producing([(0, numbered(id, 0, sequence))])).unwrap());
    for offset in 0..100 {
        assert_eq!(produced(&client.receive::<ProduceRequest>(12).unwrap()), [Ok(offset)]);
    }
}

#[test]
fn numbered_batches_are_written_once_and_in_order() {
    let (_node, mut client) = start(&[], &json!({}));
    let id = producer_id(&mut client);
    assert_eq!(produce(&mut client, 0, numbered(id ^ 1, 0, 0)), Err(59));
    let mut send = |partition, epoch, sequence| produce(&mut client, partition, numbered(id, epoch, sequence));

    // The first batch has gone to an earlier leader, which has refused it.
    assert_eq!([1, 2].map(|sequence| send(0, 0, sequence)), [Err(6); 2]);
    assert_eq!([0, 1, 2, 3, 4, 5].map(|sequence| send(0, 0, sequence)), [0, 1, 2, 3, 4, 5].map(Ok));
    assert_eq!([0, 1, 5, 7].map(|sequence| send(0, 0, sequence)), [Err(46), Ok(1), Ok(5), Err(45)]);

    // The client raises its epoch itself.
    assert_eq!([send(0, 1, 1), send(0, 1, 0), send(0, 0, 6)], [Err(45), Ok(6), Err(47)]);

    // A partition that has forgotten the producer.
    assert_eq!([8, 9, 8, 9].map(|sequence| send(1, 1, sequence)), [Err(6), Err(6), Ok(0), Ok(1)]);
}

#[test]
fn http_reads_and_restores_records_beyond_its_limits() {
    let (node, mut client) = start(&[], &json!({}));
    let key = "k".repeat(200_000);
    let limits =
        Limits { key_bytes: 1 << 20, headers_per_record: 1_000, header_bytes_per_record: 1 << 20, ..Limits::default() };
    let headers = vec![tidegate_types::record::Header { name: "h", value: Some(&[b'v'; 100]) }; 1_000];
    let mut set = RecordSetBuilder::with_capacity(&limits, 0, 0);
    set.push(Timestamp::from_millis(-1), Encoding::Unknown, Some(key.as_bytes()), Some(b"v"), headers.into_iter())
        .unwrap();
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    assert_eq!(produce(&mut client, 0, builder.finish().into_bytes()), Ok(0));

    let get = |rest: &str| node.admin.send(Request::get(&format!("/v1/topics/t/partitions/{rest}"))).unwrap();
    let copy = Request::new("POST", "/v1/topics/t/partitions/1/batches?expected_offset=0")
        .header("content-type", "application/vnd.tidegate.batches")
        .body(get("0/batches?offset=0").body);
    assert_eq!(node.admin.send(copy).unwrap().status, 200);

    let record = get("1/records?offset=0").json()["records"][0].take();
    assert_eq!((&record["key"], record["headers"].as_array().unwrap().len()), (&json!(key), 1_000));
    let value = get("1/records/0");
    assert_eq!((value.text().as_str(), value.header("record-key-omitted")), ("v", Some("true")));
}
