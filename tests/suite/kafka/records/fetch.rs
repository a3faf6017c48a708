//! Kafka's `Fetch` request.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::fetch_request::ForgottenTopic;
use tidegate_tests::http::Request;
use tidegate_tests::wait;
use tidegate_types::batch::Retained;
use tidegate_types::{BatchHeader, LeaderEpoch, Offset, StoredBatch};

use super::*;

/// Sends a fetch, and returns when it waits.
fn begin_waiting(node: &Guarded, client: &mut Client, request: FetchRequest) {
    client.send(12, &request.with_max_wait_ms(50_000)).unwrap();
    let metrics = || node.admin.send(Request::get("/metrics")).unwrap().text();
    wait::until("the fetch waits", || metrics().contains(r#"tidegate_waiting_requests{api="fetch"} 1"#));
}

fn receive(client: &mut Client) -> Vec<(i32, Outcome<Vec<i64>>)> {
    client.stream.set_read_timeout(Some(Duration::from_secs(25))).unwrap();
    fetched(&client.receive::<FetchRequest>(12).unwrap())
}

#[test]
fn each_partition_has_its_own_result_in_each_version() {
    let (_node, mut client) = start(&[], &json!({}));
    produce(&mut client, 0, keyed(&["a", &"b".repeat(100_000)])).unwrap();
    produce(&mut client, 2, keyed(&["c"])).unwrap();
    delete(&mut client, 2, 1).unwrap();
    let topics = client.call(12, &MetadataRequest::default().with_topics(None)).unwrap().topics;

    let mut request = fetching(&[(2, 0), (0, 1), (1, 1), (-1, 0)]);
    request.topics[0].topic_id = topics.iter().find(|topic| topic.name == Some(name())).unwrap().topic_id;
    request.topics.push(fetching(&[(0, 0)]).topics.remove(0).with_topic(TopicName("missing".into())));
    for version in 4..=17 {
        let response = client.call(version, &request).unwrap();
        let missing = Err(if version < 13 { 3 } else { 100 });
        let expected = [(2, Ok(vec![0])), (0, Ok(vec![0, 1])), (1, Err(1)), (-1, Err(3)), (0, missing)];
        assert_eq!(fetched(&response), expected, "version {version}");

        let ends = &response.responses[0].partitions[1];
        let log_start = if version < 5 { -1 } else { 1 };
        assert_eq!([ends.log_start_offset, ends.last_stable_offset, ends.high_watermark], [log_start, 2, 2]);
    }
    assert_eq!([-1, 0, 2].map(|offset| fetch(&mut client, offset)), [Err(1), Err(1), Ok(vec![])]);
}

#[test]
fn a_wait_ends_with_enough_bytes_or_an_error() {
    let (node, mut writer) = start(&[], &json!({}));
    let mut reader = Client::connect(node.process.kafka_address()).unwrap();
    reader.login("reader", &node.admin.user("reader", &["allow read topic t"]).unwrap().token).unwrap();
    let batch = keyed(&["a"]);

    begin_waiting(
        &node,
        &mut reader,
        fetching(&[(0, 0), (1, 0)]).with_min_bytes((3 * batch.len()).try_into().unwrap()),
    );
    for partition in [0, 0, 1] {
        produce(&mut writer, partition, batch.clone()).unwrap();
    }
    assert_eq!(receive(&mut reader), [(0, Ok(vec![0, 1])), (1, Ok(vec![0]))]);

    begin_waiting(&node, &mut reader, fetching(&[(0, 0), (1, 1)]).with_min_bytes(1_000));
    node.admin.alter("remove", "reader", &["allow read topic t"]).unwrap();
    produce(&mut writer, 1, batch.clone()).unwrap();
    assert_eq!(receive(&mut reader), [(0, Err(29)), (1, Err(29))]);

    begin_waiting(&node, &mut writer, fetching(&[(2, 0)]));
    node.admin.must("DELETE", "/v1/topics/t", &Value::Null).unwrap();
    assert_eq!(receive(&mut writer), [(2, Err(3))]);

    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 3})).unwrap();
    begin_waiting(&node, &mut writer, fetching(&[(2, 0)]));
    produce(&mut connect(&node), 2, batch).unwrap();
    assert_eq!(receive(&mut writer), [(2, Ok(vec![0]))]);
}

#[test]
fn a_session_sends_only_news_and_its_partitions_take_turns() {
    let (node, mut client) = start(&[], &json!({}));
    let mut writer = connect(&node);
    for partition in [0, 0, 1, 1] {
        produce(&mut writer, partition, keyed(&["a"])).unwrap();
    }
    let first = client.call(12, &fetching(&[(0, 0), (1, 0), (2, 0)]).with_session_epoch(0).with_max_bytes(1)).unwrap();
    assert_eq!(fetched(&first), [(0, Ok(vec![0])), (1, Ok(vec![])), (2, Ok(vec![]))]);

    let nth = |epoch, request: FetchRequest| request.with_session_id(first.session_id).with_session_epoch(epoch);
    let mut next = |epoch, request| fetched(&client.call(12, &nth(epoch, request).with_max_bytes(1)).unwrap());
    assert_eq!(next(1, fetching(&[(0, 1)])), [(1, Ok(vec![0]))]);
    assert_eq!(next(2, fetching(&[(1, 2)])), [(0, Ok(vec![1]))]);
    assert_eq!(next(3, fetching(&[])), [(0, Ok(vec![1]))], "only the client moves a position");

    // After this many partitions are removed, the node rebuilds the session.
    let missing = Vec::from_iter((3..2_000).map(|partition| (partition, 0)));
    assert_eq!(next(4, fetching(&missing)).len(), missing.len() + 1);
    let forgotten = ForgottenTopic::default().with_topic(name()).with_partitions((3..2_000).chain([0]).collect());
    assert_eq!(next(5, fetching(&[]).with_forgotten_topics_data(vec![forgotten])), []);
    assert_eq!(next(6, fetching(&[])), [(1, Ok(vec![])), (2, Ok(vec![]))]);

    produce(&mut writer, 2, keyed(&["a"])).unwrap();
    assert_eq!(next(7, fetching(&[])), [(2, Ok(vec![0]))]);

    assert_eq!(writer.call(12, &nth(8, fetching(&[]))).unwrap().error_code, 70);
    let code = |(version, epoch)| client.call(version, &nth(epoch, fetching(&[]))).unwrap().error_code;
    assert_eq!([(12, 7), (13, 8), (12, -1), (12, 8)].map(code), [71, 106, 0, 70]);
}

/// Checks the responses at each offset of a log with these records.
fn assert_readers_go_on(client: &mut Client, records: &[i64], end: i64) {
    for (offset, max_bytes) in (0..end).flat_map(|offset| [(offset, 1), (offset, 1 << 20)]) {
        let response = client.call(12, &fetching(&[(0, offset)]).with_max_bytes(max_bytes)).unwrap();
        let answer = &response.responses[0].partitions[0];
        let batches = batches(answer);
        let expected = &records[records.partition_point(|record| *record < offset)..];

        if expected.is_empty() {
            let last = BatchHeader::parse(answer.records.as_ref().unwrap()).unwrap().last_offset();
            assert_eq!((batches, last.to_i64() + 1), (vec![vec![]], end), "at {offset}");
        } else {
            let got = Vec::from_iter(batches.concat().into_iter().filter(|record| *record >= offset));
            assert!(!got.is_empty() && expected.starts_with(&got), "at {offset}: {batches:?}");
            assert!(batches.iter().all(|batch| batch.last() >= Some(&offset)), "at {offset}: {batches:?}");
        }
    }
}

/// The log is a copy of random records of another one.
#[test]
fn each_batch_of_an_answer_has_a_wanted_record() {
    let (node, mut client) = start(&[], &json!({}));
    let stays = |offset: u64| BuildHasherDefault::<DefaultHasher>::new().hash_one(offset) % 190 > offset;
    let mut records = Vec::new();
    for base in (0..200).step_by(4) {
        let whole = batch_of(&[(None, 1); 4]).sequence(Offset::new(base).unwrap(), LeaderEpoch::ZERO).unwrap();
        let whole = StoredBatch::parse(&whole.parts().concat().into()).unwrap();
        let copy = match whole.retain(Timestamp::from_millis(1), |it| stays(it.offset.get())).unwrap() {
            Retained::Whole => whole,
            Retained::Rewritten(rest) => rest,
            Retained::Nothing => whole.emptied(),
        };
        records.extend(copy.records().unwrap().iter().map(|record| record.unwrap().offset.to_i64()));

        let request = Request::new("POST", &format!("/v1/topics/t/partitions/0/batches?expected_offset={base}"))
            .header("content-type", "application/vnd.tidegate.batches");
        assert_eq!(node.admin.send(request.body(copy.bytes().to_vec())).unwrap().status, 200);
    }
    assert_readers_go_on(&mut client, &records, 200);

    let begun = Instant::now();
    client.call(12, &fetching(&[(0, 199)]).with_max_wait_ms(200)).unwrap();
    assert!(begun.elapsed() > Duration::from_millis(200), "only records end a wait");

    records.push(produce(&mut client, 0, keyed(&["a"])).unwrap());
    let node = node.restart(&[]).unwrap();
    assert_readers_go_on(&mut connect(&node), &records, 201);
}

#[test]
fn readers_go_on_after_compaction() {
    let config = json!({"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.bytes": "1048576"});
    let (node, mut client) = start(&["--set", "log.cleaner.backoff.ms=10"], &config);
    let repeated = "k".repeat(600_000);
    for key in ["a", "b", "c"] {
        produce(&mut client, 0, keyed(&[key, &repeated])).unwrap();
    }

    node.process.until("the log is compacted", || !fetch(&mut client, 0).unwrap().contains(&1));
    assert_readers_go_on(&mut client, &[0, 2, 3, 4, 5], 6);
    assert_eq!(delete(&mut client, 2, 1), Err(44));
}

#[test]
fn committed_reads_have_no_open_or_aborted_records() {
    let (node, mut client) = start(&[], &json!({}));
    let begin = || {
        let id = node.admin.must("POST", "/v1/transactions", &json!({})).unwrap()["transaction_id"].take();
        let path = format!("/v1/transactions/{}", id.as_str().unwrap());
        let step = json!({"produce": [{"topic": "t", "partition": 0, "records": [{"value": 1}]}]});
        node.admin.must("PUT", &format!("{path}/steps/0"), &step).unwrap();
        path
    };
    let read = |client: &mut Client| {
        let response = client.call(12, &fetching(&[(0, 0)]).with_isolation_level(1)).unwrap();
        let answer = &response.responses[0].partitions[0];
        (batches(answer).concat(), answer.last_stable_offset)
    };

    produce(&mut client, 0, keyed(&["a"])).unwrap();
    let [aborted, committed] = [begin(), begin()];
    assert_eq!(read(&mut client), (vec![0], 1));
    assert_eq!(
        [0, 1].map(|level| list(&mut client, 2, &listing(-1).with_isolation_level(level))),
        [Ok((3, -1)), Ok((1, -1))]
    );
    assert_eq!(delete(&mut client, 2, 2), Err(44));

    node.admin.must("POST", &format!("{aborted}/abort"), &Value::Null).unwrap();
    node.admin.must("POST", &format!("{committed}/commit"), &json!({"steps": 1})).unwrap();
    node.process.until("both have ended", || matches!(read(&mut client), (_, 5)));
    assert_eq!(read(&mut client), (vec![0, 2, 3, 4], 5));
    assert_eq!(fetch(&mut client, 0), Ok(vec![0, 1, 2, 3, 4]));
}
