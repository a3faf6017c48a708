//! Searches and exports on a real node.

use serde_json::{Value, json};
use tidegate_tests::http::{self, Request};
use tidegate_tests::proxy::Random;

use crate::live::{Site, merged, records};

/// The records of all pages of a search, and the number of scanned ones.
fn search(site: &Site, mut request: Value) -> (Vec<Value>, u64) {
    let mut found = Vec::new();
    let mut scanned = 0;
    loop {
        let page = site.call("POST", "/v1/topics/t/search", &request);
        found.extend_from_slice(records(&page));
        scanned += page["scanned_records"].as_u64().unwrap();
        assert_eq!(page["stopped_by"] == "end", page["ranges"] == json!([]), "{page}");
        if page["stopped_by"] == "end" {
            return (found, scanned);
        }
        request["ranges"] = page["ranges"].clone();
    }
}

fn numbers(records: &[Value]) -> Vec<u64> {
    records.iter().map(|record| record["value"]["n"].as_u64().unwrap()).collect()
}

fn export(site: &Site, target: &str) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let request = async {
        http::library().build()?.get(format!("{}/v1/topics/t/{target}", site.node.url())).send().await?.text().await
    };
    runtime.block_on(request).unwrap()
}

/// In both directions, over batches of any size and over segments, pages and exports have exactly the matching records,
/// by timestamp.
#[test]
fn searches_find_what_was_written() {
    let site = Site::new(3);
    let mut random = Random::new(1);
    let mut total = 0;
    for round in 0..60 {
        let compression = ["producer", "zstd", "lz4"][round % 3];
        site.call(
            "PATCH",
            "/v1/topics/t",
            &json!({"config": {"segment.bytes": "1048576", "compression.type": compression}}),
        );
        let count = 1 + random.below([3, 400][round % 2]);
        let record = |n: u64| {
            let value = json!({"n": n, "pad": "x".repeat(usize::try_from(random.below(2_000)).unwrap()), "city": n.is_multiple_of(7).then_some("ZÜRICH")});
            json!({"key": format!("k{}", n % 50), "timestamp": 1_000 + n, "value": value, "headers": [{"name": "h", "value": (n % 3).to_string()}]})
        };
        site.produce((total..total + count).map(record));
        total += count;
    }
    type Condition = (Value, &'static str, fn(u64) -> bool);
    let conditions: [Condition; 5] = [
        (json!({}), "", |_| true),
        (json!({"contains": "zürich"}), "contains=z%C3%BCrich", |n| n % 7 == 0),
        (json!({"header": ["h:1"], "filter": "value.n % 100 == 1"}), "header=h:1&filter=value.n%25100==1", |n| {
            n % 300 == 1
        }),
        (json!({"key": "k7", "key_partition_only": true}), "key=k7&key_partition_only=true", |n| n % 50 == 7),
        (json!({"from_timestamp": 1_500, "to_timestamp": 2_000}), "from_timestamp=1500&to_timestamp=2000", |n| {
            (500..1_000).contains(&n)
        }),
    ];
    for (index, (fields, query, matches)) in conditions.iter().enumerate() {
        let mut expected: Vec<_> = (0..total).filter(|n| matches(*n)).collect();
        for order in ["oldest", "newest"] {
            let (found, scanned) = search(&site, merged(json!({"order": order, "max_records": 170}), fields));
            assert_eq!(numbers(&found), expected, "{fields} {order}");
            assert_eq!(scanned == total, index < 3, "{fields} {order}: {scanned} of {total}");
            let lines = export(&site, &format!("export.ndjson?order={order}&{query}"));
            assert!(
                lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).eq(found),
                "{fields} {order}"
            );
            expected.reverse();
        }
    }
}

/// A record with an early timestamp is found after later ones. A search that is continued after a trim goes on with
/// what is left.
#[test]
fn searches_miss_nothing() {
    let site = Site::new(1);
    site.produce([50, 10, 90, 20, 30].map(|n| json!({"timestamp": n, "value": {"n": n}})));
    assert_eq!(numbers(&search(&site, json!({"from_timestamp": 15, "to_timestamp": 40})).0), [20, 30]);
    site.call("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 2}));
    for (order, expected) in [("oldest", [90, 20]), ("newest", [20, 90])] {
        let request = json!({"order": order, "ranges": [{"partition": 0, "from_offset": 0, "to_offset": 4}]});
        assert_eq!(numbers(&search(&site, request).0), expected);
    }
}

/// A search whose time is over says so, and the next request goes on there.
#[test]
#[ignore = "make test-long"]
fn slow_searches_report_their_progress() {
    let site = Site::new(2);
    site.produce((0..1_500).map(|n| json!({"partition": n % 2, "value": {"n": n, "list": vec![1; 40]}})));
    let request = json!({"filter": "value.list.all(a, value.list.all(b, a == b)) && value.n == 1499"});
    let first = site.call("POST", "/v1/topics/t/search", &request);
    assert_eq!(json!([first["stopped_by"], first["records"]]), json!(["budget", []]));
    let (found, scanned) = search(&site, request);
    assert_eq!((numbers(&found), scanned), (vec![1_499], 1_500));
}

/// A deep expression fits into the stack of the node's threads. The unit tests have larger stacks.
#[test]
fn deep_expressions_are_evaluated() {
    let site = Site::new(1);
    site.produce((0..1).map(|_| json!({"value": [1]})));
    let (found, scanned) = search(&site, json!({"filter": format!("size(value{}) == 51", "+[1]".repeat(50))}));
    assert_eq!((found.len(), scanned), (1, 1));
}

/// Values keep their bytes. A large record is named in a search, and whole in an export.
#[test]
fn records_keep_their_shape() {
    let site = Site::new(1);
    let large = "x".repeat(500);
    let body = format!(
        r#"{{"records":[{{"timestamp":1,"value":[12345678901234567890,
        1.0],"headers":[{{"name":"h"}}]}},{{"timestamp":2,"key":"=k","text":"{large}"}},{{"timestamp":3,"key":"k","tombstone":true}}]}}"#
    );
    assert_eq!(Request::json("/v1/topics/t/records", body).send(site.node.address()).unwrap().status, 200);
    let omitted = json!({"bytes": 502, "href": "/v1/topics/t/partitions/0/records/1"});
    let expected = json!({"partition": 0, "offset": 1, "timestamp": 2, "key": "=k", "omitted": omitted});
    assert_eq!(search(&site, json!({"max_record_bytes": 100})).0[1], expected);
    let lines = export(&site, "export.ndjson");
    assert!(
        lines.lines().count() == 3 && lines.contains("[12345678901234567890,         1.0]") && lines.contains(&large),
        "{lines}"
    );
    let rows = [
        "partition,offset,timestamp,key,value,headers",
        "0,0,1,,\"[12345678901234567890,\n        1.0]\",\"[{\"\"name\"\":\"\"h\"\"}]\"",
        &format!("0,1,2,\"'=k\",\"{large}\","),
        "0,2,3,\"k\",,\r\n",
    ];
    assert_eq!(export(&site, "export.csv"), rows.join("\r\n"));
}

/// If the topic is deleted during an export, the transfer breaks. It does not end as if the file were complete.
#[tokio::test]
async fn a_failed_export_is_an_error() {
    let site = Site::new(1);
    (0..60).for_each(|_| site.produce([json!({"text": "x".repeat(900_000)})]));
    let response = http::library()
        .build()
        .unwrap()
        .get(format!("{}/v1/topics/t/export.ndjson", site.node.url()))
        .send()
        .await
        .unwrap();
    site.call("DELETE", "/v1/topics/t", &json!({}));
    assert!(response.bytes().await.is_err());
}

/// An export that a trim overtakes would have a hole. If the newest record comes first, it only ends earlier.
#[tokio::test]
async fn an_export_has_no_hole() {
    for (order, is_complete) in [("oldest", false), ("newest", true)] {
        let site = Site::new(1);
        (0..60).for_each(|_| site.produce([json!({"text": "x".repeat(900_000)})]));
        let url = format!("{}/v1/topics/t/export.ndjson?order={order}", site.node.url());
        let mut response = http::library().build().unwrap().get(url).send().await.unwrap();

        site.call("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 58}));
        let mut received = Vec::new();
        let has_ended = loop {
            match response.chunk().await {
                Ok(Some(chunk)) => received.extend(chunk),
                ended => break ended.is_ok(),
            }
        };
        let has_last_records = String::from_utf8(received).unwrap().contains(r#""offset":58"#);
        assert_eq!((has_ended, has_last_records), (is_complete, is_complete), "{order}");
    }
}
