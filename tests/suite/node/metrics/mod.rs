//! A node has exactly the metrics in the table of `tidegate_types::metric`, and their values mean what `HELP` says.

mod page;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use page::Page;
use tidegate_tests::http::{self, Request, connect, metric, read_answer};
use tidegate_tests::process::Process;
use tidegate_types::metric::{DEFINITIONS, MetricKind, definition};

fn scrape(address: SocketAddr) -> Page {
    let response = http::get(address, "/metrics").unwrap();
    assert_eq!(response.status, 200);
    Page::read(&response.text()).unwrap_or_else(|complaint| panic!("{complaint}"))
}

fn send(address: SocketAddr, method: &str, target: &str, body: &str) -> http::Answer {
    let response =
        Request::new(method, target).header("content-type", "application/json").body(body).send(address).unwrap();
    assert!(response.status < 300, "{method} {target}: {} {}", response.status, response.text());
    response
}

/// All differences between the page and the table.
fn complaints(page: &Page) -> Vec<String> {
    let mut complaints = Vec::new();
    for metric in DEFINITIONS {
        match page.families.get(metric.name) {
            None => complaints.push(format!("{} is not there", metric.name)),
            Some(family)
                if (family.kind.as_str(), family.help.as_str()) != (metric.kind.to_string().as_str(), metric.help) =>
            {
                complaints.push(format!("{} is a {} with the HELP '{}'", metric.name, family.kind, family.help));
            }
            Some(_) => {}
        }
    }
    for (name, family) in &page.families {
        let Some(metric) = definition(name) else {
            complaints.push(format!("{name} is not in the table"));
            continue;
        };
        let expected: BTreeSet<&str> = metric.labels.iter().map(|label| label.name).collect();
        for labels in &family.series {
            let found: BTreeSet<&str> = labels.keys().map(String::as_str).filter(|label| *label != "le").collect();
            let is_value = |label: &tidegate_types::metric::Label| {
                label.values.is_empty()
                    || labels.get(label.name).is_some_and(|value| label.values.contains(&value.as_str()))
            };
            if found != expected || !metric.labels.iter().all(is_value) {
                complaints.push(format!("{name} has the labels {labels:?}"));
            }
        }
        // Prometheus computes rates only from series that exist from the start.
        if metric.labels.iter().all(|label| !label.values.is_empty()) && family.series.is_empty() {
            complaints.push(format!("{name} has no value"));
        }
    }
    complaints
}

/// Every metric of the table exists from the node's start, and there are no others after some work.
#[test]
fn the_page_matches_the_table() {
    let made_up = "# HELP tidegate_connections x\n# TYPE tidegate_connections counter\ntidegate_connections{a=\"b\"} 1\n# TYPE x gauge\nx 1\n";
    let found = complaints(&Page::read(made_up).unwrap());
    assert_eq!(found.len(), DEFINITIONS.len() - 1 + 3, "the test can fail: {found:?}");

    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    assert_eq!(complaints(&scrape(node.address())), Vec::<String>::new());
    send(node.address(), "PUT", "/v1/topics/t", r#"{"partitions":2,"config":{"cleanup.policy":"compact"}}"#);
    send(node.address(), "POST", "/v1/topics/t/records", r#"{"records":[{"key":"k","value":1}]}"#);
    for target in ["/v1/topics/t", "/v1/topics/t/partitions/0/batches?offset=0", "/none", "/docs"] {
        http::get(node.address(), target).unwrap();
    }
    assert_eq!(complaints(&scrape(node.address())), Vec::<String>::new());
}

/// The metrics in a source file's calls of `metrics::…!`, with their labels. Metrics whose name is a variable are not
/// found.
fn emitted(source: &str) -> Vec<(MetricKind, String, BTreeSet<String>)> {
    let mut found = Vec::new();
    for (word, kind) in
        [("counter!(", MetricKind::Counter), ("gauge!(", MetricKind::Gauge), ("histogram!(", MetricKind::Histogram)]
    {
        for (at, _) in source.match_indices(word).filter(|(at, _)| !source[..*at].ends_with("describe_")) {
            let arguments = source[at + word.len()..].trim_start();
            let Some((name, rest)) = arguments.strip_prefix('"').and_then(|rest| rest.split_once('"')) else {
                continue;
            };
            let end = rest.find(';').unwrap_or(rest.len());
            let labels = rest[..end].split('"').collect::<Vec<_>>();
            let labels =
                labels.windows(2).filter(|pair| pair[1].trim_start().starts_with("=>")).map(|pair| pair[0].to_owned());
            found.push((kind, name.to_owned(), labels.collect()));
        }
    }
    found
}

/// Metrics that a node emits only in rare cases are in the table as well, with their kind and labels.
#[test]
fn all_emitted_metrics_are_in_the_table() {
    let made_up =
        r#"metrics::counter!("a", "b" => "c", "d" => e).increment(1); metrics::gauge!("f").set(1.0); gauge!(name)"#;
    let labels = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    assert_eq!(
        emitted(made_up),
        [(MetricKind::Counter, "a".to_owned(), labels(&["b", "d"])), (MetricKind::Gauge, "f".to_owned(), labels(&[]))]
    );

    let mut wrong = Vec::new();
    let mut count = 0;
    for (path, source) in crate::tidy::sources().iter().filter(|(path, _)| !path.starts_with("tests/")) {
        for (kind, name, labels) in emitted(source) {
            count += 1;
            let known = definition(&name)
                .map(|metric| (metric.kind, metric.labels.iter().map(|label| label.name.to_owned()).collect()));
            if known != Some((kind, labels.clone())) {
                wrong.push(format!("{path}: the {kind} {name}{labels:?} is not in types/src/metric.rs"));
            }
        }
    }
    assert!(count > 20, "the sources were not read");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Written and read records of a topic are counted once, in every format, and the series of a deleted topic end.
#[test]
fn topics_are_counted() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    let value = |name: &str| metric(address, &format!("tidegate_{name}{{topic=\"t\"}}")).unwrap();
    let traffic = || {
        ["topic_records_in_total", "topic_bytes_in_total", "topic_records_out_total", "topic_bytes_out_total"]
            .map(value)
    };
    send(address, "PUT", "/v1/topics/t", r#"{"partitions":1}"#);
    assert!(http::get(address, "/metrics").unwrap().text().contains("tidegate_topic_records_in_total{topic=\"t\"} 0"));
    let records = vec![r#"{"text":"0123456789"}"#; 100].join(",");
    let request =
        Request::json("/v1/topics/t/records", format!(r#"{{"records":[{records}]}}"#)).header("idempotency-key", "k");
    // The repetition is recognized and writes nothing.
    for _ in 0..2 {
        assert_eq!(request.send(address).unwrap().status, 200);
    }
    let [records_in, bytes_in, ..] = traffic();
    assert!((records_in - 100.0).abs() < 0.5 && bytes_in > 1_000.0, "{records_in} records, {bytes_in} bytes");

    // A batch that is read in several parts counts once.
    for offset in (0..100).step_by(10) {
        send(address, "GET", &format!("/v1/topics/t/partitions/0/records?offset={offset}&max_records=10"), "");
    }
    let [.., records_out, bytes_out] = traffic();
    assert!(
        (records_out - 100.0).abs() < 0.5 && (bytes_out - bytes_in).abs() <= 10.0,
        "{records_out} records, {bytes_out} of {bytes_in} bytes"
    );
    send(address, "GET", "/v1/topics/t/partitions/0/batches?offset=0", "");
    let [.., records_out, bytes_out] = traffic();
    assert!(
        (records_out - 200.0).abs() < 0.5 && (bytes_out - 2.0 * bytes_in).abs() <= 10.0,
        "{records_out} records, {bytes_out} bytes"
    );

    let labels = BTreeMap::from([("topic".to_owned(), "t".to_owned())]);
    let has_topic = |page: &Page| {
        page.families
            .values()
            .flat_map(|family| &family.series)
            .any(|series| series.get("topic") == labels.get("topic"))
    };
    assert!(has_topic(&scrape(address)));
    assert_eq!(Request::new("DELETE", "/v1/topics/t").send(address).unwrap().status, 204);
    assert!(!has_topic(&scrape(address)));
    send(address, "PUT", "/v1/topics/t", r#"{"partitions":1}"#);
    assert_eq!(traffic().map(|value| value > 0.0), [false; 4], "another topic of the name begins at 0");
}

/// The lag of a group counts its unread records, and the age of the oldest. The name of a group can have any character.
#[test]
fn the_lag_of_groups_is_shown() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    send(address, "PUT", "/v1/topics/t", r#"{"partitions":2}"#);
    let mut member = crate::groups::Member::join(&node, "a%22b%5C%7D", "m", &serde_json::json!({"topics": ["t"]}));
    let hour_ago = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() - 3_600_000;
    let records = format!(
        r#"{{"records":[{{"partition":0,"value":1,"timestamp":{hour_ago}}},{{"partition":0,"value":1}},{{"partition":1,"value":1}}]}}"#
    );
    send(address, "POST", "/v1/topics/t/records", &records);
    let lag = || {
        let shown = ["records", "seconds"].map(|unit| {
            metric(address, &format!(r#"tidegate_group_lag_{unit}{{group="a\"b\\}}",topic="t"}}"#)).unwrap()
        });
        let group = http::get(address, "/v1/groups/a%22b%5C%7D").unwrap().json();
        let described = ["lag_records", "lag_seconds"].map(|field| group[field].as_f64().unwrap());
        assert!(shown.iter().zip(described).all(|(a, b)| (a - b).abs() < 60.0), "{shown:?} {group}");
        format!("{:.0} records, {:.1} hours", shown[0], shown[1] / 3600.0)
    };
    assert_eq!(lag(), "3 records, 1.0 hours");
    assert_eq!(complaints(&scrape(address)), Vec::<String>::new());
    while member.poll(0)["records"] != serde_json::json!([]) {}
    assert_eq!(lag(), "0 records, 0.0 hours");
}

/// Latencies exclude the time in which the node waits for new records or for a slow client.
#[test]
fn waiting_is_not_latency() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    send(address, "PUT", "/v1/topics/t", r#"{"partitions":1}"#);
    let wait = Duration::from_secs(3);
    let poll = std::thread::spawn(move || {
        send(
            address,
            "GET",
            &format!("/v1/topics/t/partitions/0/records?offset=0&max_wait_ms={}", wait.as_millis()),
            "",
        )
    });
    let request = Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#).bytes(address);
    let (first, last) = request.split_at(request.len() - 1);
    let mut stream = connect(address).unwrap();
    stream.write_all(first).unwrap();
    // The fetch ended because its time was over, not because of a record.
    assert_eq!(poll.join().unwrap().json()["records"], serde_json::json!([]));
    stream.write_all(last).unwrap();
    assert_eq!(read_answer(&mut stream, false).unwrap().status, 200);
    for api in ["fetchRecords", "produceRecords"] {
        let value = |part: &str| metric(address, &format!("tidegate_request_seconds_{part}{{api=\"{api}\"}}")).unwrap();
        assert!((value("count") - 1.0).abs() < 0.5, "{api} is counted");
        assert!(value("sum") < wait.as_secs_f64() / 2.0, "{api} took {} s", value("sum"));
    }
}
