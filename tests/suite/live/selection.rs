//! Subscriptions that get only some records: the latest ones of their keys, or those that match a filter.

use std::collections::BTreeMap;

use tidegate_tests::proxy::Random;

use super::*;

fn apply(state: &mut BTreeMap<String, Value>, records: &[Value]) {
    for record in records {
        let key = record["key"].as_str().unwrap().to_owned();
        if record["tombstone"] == true {
            state.remove(&key)
        } else {
            state.insert(key, record["value"].clone())
        };
    }
}

/// Sets and deletes some of 200 keys.
fn change(site: &Site, random: &mut Random, state: &mut BTreeMap<String, Value>, count: usize) {
    let record = |_| match (random.below(200).to_string(), random.below(1_000)) {
        (key, ..300) => json!({"key": key, "tombstone": true}),
        (key, value) => json!({"key": key, "value": [value, "x".repeat(200)]}),
    };
    let records: Vec<_> = (0..count).map(record).collect();
    apply(state, &records);
    site.produce(records);
}

/// A new reader gets each live key once, `caught_up`, and then every change. One that is cut off repeatedly while keys
/// change, are deleted and are compacted ends with the same state.
#[test]
fn state_is_followed_by_its_changes() {
    for policy in ["delete", "compact"] {
        let site = Site::with(3, &[("TIDEGATE_LOG_CLEANER_BACKOFF_MS", "100")]);
        site.call("PATCH", "/v1/topics/t", &json!({"config": {"cleanup.policy": policy, "segment.bytes": "1048576"}}));
        let mut random = Random::new(3);
        let mut expected = BTreeMap::new();
        let mut state = BTreeMap::new();
        (0..25).for_each(|_| change(&site, &mut random, &mut expected, 1_000));
        let mut stream = site.stream("at=state");
        let frames = until_caught_up(|| stream.frame());
        frames.iter().for_each(|frame| apply(&mut state, records(frame)));
        assert_eq!((frames.iter().flat_map(records).count(), &state), (expected.len(), &expected));
        change(&site, &mut random, &mut expected, 500);
        let mut changes = 0;
        while changes < 500 {
            let frame = next(|| stream.frame());
            changes += records(&frame).len();
            apply(&mut state, records(&frame));
        }
        assert_eq!((changes, &state), (500, &expected));

        let mut from = json!({"at": "state"});
        let mut state = BTreeMap::new();
        for _ in 0..8 {
            let frame = expect(&mut site.subscribe(&json!({"from": from, "credit": {"records": 30}})), "records");
            apply(&mut state, records(&frame));
            from = json!({"cursor": frame["cursor"]});
            change(&site, &mut random, &mut expected, 60);
        }
        let mut socket = site.subscribe(&json!({"from": from, "credit": {"records": 200}}));
        until_caught_up(|| socket.frame()).iter().for_each(|frame| apply(&mut state, records(frame)));
        assert_eq!(state, expected);
    }
}

/// All ways to read find the same records, and together their responses have scanned each record once.
#[test]
fn filters_report_their_progress() {
    let site = Site::new(1);
    let record = |n: u64| {
        let headers = json!([{"name": "a", "value": (n % 2).to_string()}, {"name": "b", "value": "x"}]);
        json!({"key": "k1", "headers": headers, "value": if n == 2 { json!(0) } else { json!({"n": n, "pad": "x".repeat(1_000)}) }})
    };
    (0..12).for_each(|part| site.produce((part * 500..(part + 1) * 500).map(record)));
    let fields = json!({"key_prefix": "k", "header": ["a:0", "b:x"], "filter": "value.n in [0,1,4,6,5000]"});
    let query = "header=a:0&key_prefix=k&header=b:x&filter=value.n+in+%5B0,1,4,6,5000%5D";
    let pages = |fetch: &dyn Fn(u64) -> Value| {
        let after =
            |page: &Value| page["next_offset"].as_u64().or(page["partitions"][0]["next_offset"].as_u64()).unwrap();
        let pages: Vec<_> =
            std::iter::successors(Some(fetch(0)), |page| (page["stopped_by"] != "end").then(|| fetch(after(page))))
                .collect();
        assert!(["limit", "budget"].iter().all(|stop| pages.iter().any(|page| page["stopped_by"] == *stop)));
        pages
    };
    let many = |next| {
        merged(json!({"max_records": 2, "partitions": [{"topic": "t", "partition": 0, "next_offset": next}]}), &fields)
    };
    let mut socket = site.subscribe(&merged(json!({"from": {"offset": 0}, "max_records": 1}), &fields));
    let mut events = site.stream(&format!("offset=0&{query}"));
    let mut lines = site.stream(&format!("format=ndjson&offset=0&{query}"));
    for responses in [
        pages(&|next| site.get(&format!("/v1/topics/t/partitions/0/records?offset={next}&max_records=2&{query}"))),
        pages(&|next| site.call("POST", "/v1/fetch", &many(next))),
        until_caught_up(|| socket.frame()),
        until_caught_up(|| events.frame()),
        until_caught_up(|| lines.frame()),
    ] {
        let sum = |field: &str| responses.iter().filter_map(|response| response[field].as_u64()).sum::<u64>();
        let found: Vec<_> = responses.iter().flat_map(offsets).collect();
        assert_eq!((found, sum("scanned_records"), sum("filter_errors")), (vec![0, 4, 6, 5_000], 6_000, 1));
    }
}

/// A record that takes a filter too long is not skipped. The records before it arrive, and then an error names it.
#[test]
fn expensive_records_are_named() {
    let site = Site::new(1);
    site.produce([1, 3_000, 1].map(|length| json!({"value": vec![1; length]})));
    let filter = "value.all(a,value.all(b,a==b))";
    let fetch = |offset: u64| site.get(&format!("/v1/topics/t/partitions/0/records?offset={offset}&filter={filter}"));
    let mut socket = site.subscribe(&json!({"from": {"offset": 0}, "filter": filter}));
    for (page, problem) in
        [(fetch(0), fetch(1)), (expect(&mut socket, "records"), expect(&mut socket, "error")["problem"].clone())]
    {
        assert_eq!(
            (offsets(&page), &problem["code"], &problem["offset"]),
            (vec![0], &json!("filter-too-expensive"), &json!(1))
        );
    }
}

/// The values of the records in these frames or pages, which are numbers, in ascending order.
fn numbers(frames: &[Value]) -> Vec<u64> {
    let mut all = Vec::from_iter(frames.iter().flat_map(records).map(|record| record["value"].as_u64().unwrap()));
    all.sort_unstable();
    all
}

fn streamed(site: &Site, query: &str) -> Vec<u64> {
    let mut stream = site.stream(query);
    numbers(&until_caught_up(|| stream.frame()))
}

/// Each of the topic's three partitions gets a record with the key `a`, whose value is the partition. Returns the
/// partition that the key hashes to.
fn scatter_key(site: &Site) -> u32 {
    site.produce((0..3).map(|partition| json!({"partition": partition, "key": "a", "value": partition})));
    tidegate_types::partitioner::partition_for_key(b"a", 3).get()
}

/// With `key_partition_only`, a stream reads only the partition that its key hashes to, also after it resumes.
#[test]
fn key_partition_reads_one_partition() {
    let site = Site::new(3);
    let home = u64::from(scatter_key(&site));
    assert_eq!(streamed(&site, "at=earliest&key=a&key_partition_only=false"), [0, 1, 2]);
    assert_eq!(streamed(&site, "at=earliest&key=a&key_partition_only=true"), [home]);
    let mut socket = site.subscribe(&json!({"from": {"at": "earliest"}, "key": "a", "key_partition_only": true}));
    let frames = until_caught_up(|| socket.frame());
    assert_eq!(numbers(&frames), [home]);

    scatter_key(&site);
    let cursor = frames.last().unwrap()["cursor"].as_str().unwrap();
    assert_eq!(streamed(&site, &format!("cursor={cursor}&key=a&key_partition_only=true")), [home]);
}

/// With a filter, `tail` counts the matching records of each partition: in a fetch, in a stream and in a seek.
#[test]
fn tail_counts_matching_records() {
    let site = Site::new(2);
    let record = |n: u64| json!({"partition": n % 2, "key": format!("k{}", n % 1_000 / 2), "value": n});
    (0..30).for_each(|batch| site.produce((batch * 100..(batch + 1) * 100).map(record)));
    let fetched = |query: &str| numbers(&[site.get(&format!("/v1/topics/t/partitions/0/records?{query}"))]);
    for (query, expected) in [
        ("tail=0&key=k0", vec![]),
        ("tail=2&key=k0", vec![1_000, 2_000]),
        ("tail=4&key=k0", vec![0, 1_000, 2_000]),
        ("tail=9000&key=k0", vec![0, 1_000, 2_000]),
        ("tail=2&key=none", vec![]),
        ("tail=3&filter=value%3C104", vec![98, 100, 102]),
    ] {
        assert_eq!(fetched(query), expected, "{query}");
        assert_eq!(streamed(&site, &format!("partitions=0&{query}")), expected, "{query}");
    }

    let mut socket = site.subscribe(&json!({"from": {"tail": 1}, "key": "k0"}));
    assert_eq!(numbers(&until_caught_up(|| socket.frame())), [2_000, 2_001]);
    ask(&mut socket, &json!({"op": "seek", "id": 1, "sub": 1, "to": {"tail": 2}}), "ok");
    assert_eq!(numbers(&until_caught_up(|| socket.frame())), [1_000, 1_001, 2_000, 2_001]);
}

/// The scan for `tail` ends with its budget, of which the first of 64 partitions gets 1 MiB. The stream then has only
/// the newer matches, but never fewer than the last N records contain.
#[test]
fn the_scan_for_tail_is_limited() {
    let site = Site::new(64);
    let write = |value: u64| site.produce([json!({"partition": 0, "key": "a", "value": value})]);
    let pad = || (0..20).for_each(|_| site.produce([json!({"partition": 0, "text": "x".repeat(100_000)})]));
    for value in 0..3 {
        pad();
        write(value);
    }
    assert_eq!(streamed(&site, "key=a&tail=3"), [2]);
    assert_eq!(streamed(&site, "key=a&tail=22"), [1, 2]);
    assert_eq!(streamed(&site, "key=a&tail=3&partitions=0"), [0, 1, 2]);
}

/// The Rust client selects records by key and partition. It keeps the key when it reconnects after a cancelled call.
#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_follows_a_key() {
    use tidegate_client::{Client, FollowEvent, FollowOptions, Follower, StartPosition};

    async fn next_position(follower: &mut Follower) -> (u32, u64) {
        loop {
            let FollowEvent::Records(records) = follower.next().await.unwrap() else { panic!("a gap") };
            if let Some(record) = records.first() {
                return (record.partition, record.offset);
            }
        }
    }

    let site = Site::new(3);
    let client = Client::new(&site.node.url()).unwrap();
    let home = scatter_key(&site);
    let from = StartPosition::Timestamp(0);
    let of_key =
        FollowOptions { from, key: Some("a".to_owned()), key_partition_only: true, ..FollowOptions::default() };
    assert!(client.follow_with("t", FollowOptions { key: None, ..of_key.clone() }).await.is_err());
    let mut follower = client.follow_with("t", of_key).await.unwrap();
    assert_eq!(next_position(&mut follower).await, (home, 0));

    assert!(tokio::time::timeout(std::time::Duration::ZERO, follower.next()).await.is_err());
    site.produce([json!({"partition": home, "key": "b", "value": 0})]);
    scatter_key(&site);
    assert_eq!(next_position(&mut follower).await, (home, 2));

    let options = FollowOptions { from: StartPosition::Offset(1), partitions: Some(vec![2]), ..Default::default() };
    assert_eq!(next_position(&mut client.follow_with("t", options).await.unwrap()).await, (2, 1));
}
