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
