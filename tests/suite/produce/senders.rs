//! Replays the exact requests of third-party senders. Each must be accepted and produce the records in `records.txt`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use serde::Deserialize;
use serde_json::value::RawValue;
use tidegate_tests::http;
use tidegate_tests::oracle::root;
use tidegate_tests::process::Process;

use crate::topic::create_topic;

/// A record as the node returns it, with the bytes of each field.
type Record = BTreeMap<String, Box<RawValue>>;

#[derive(Deserialize)]
struct Page {
    records: Vec<Record>,
    next_offset: u64,
}

fn folder() -> PathBuf {
    root().join("tests/fixtures/senders")
}

/// The requests by their names, in alphabetical order.
fn requests() -> BTreeMap<String, Vec<u8>> {
    let files = std::fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path());
    let requests = files.filter(|path| path.extension().is_some_and(|extension| extension == "http"));
    requests
        .map(|path| (path.file_stem().unwrap().to_str().unwrap().to_owned(), std::fs::read(path).unwrap()))
        .collect()
}

/// The path and the query of a request.
fn target(request: &[u8]) -> String {
    let line = request.split(|byte| *byte == b'\r').next().unwrap();
    std::str::from_utf8(line).unwrap().split(' ').nth(1).unwrap().to_owned()
}

/// The records of a request, one a line, without their offsets. The timestamp is left out if it is the time of arrival.
fn lines(records: Vec<Record>, has_time: bool) -> String {
    let mut lines = String::new();
    for mut record in records {
        let unstable = ["partition", "offset"].into_iter().chain((!has_time).then_some("timestamp"));
        unstable.for_each(|field| assert!(record.remove(field).is_some(), "a record has no {field}"));
        writeln!(lines, "{}", serde_json::to_string(&record).unwrap()).unwrap();
    }
    lines
}

/// The parts of `records.txt`: the lines behind each `## name`.
fn expected() -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(folder().join("records.txt")).unwrap();
    let parts = text.split("## ").skip(1).filter_map(|part| part.split_once('\n'));
    parts.map(|(name, lines)| (name.to_owned(), lines.trim_end().to_owned() + "\n")).collect()
}

/// What the programs send without templates arrives. `UPDATE=1` regenerates `records.txt`.
#[test]
fn real_senders_get_in() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    create_topic(address, r#"{"name":"logs","partitions":1}"#);
    let mut next = 0;
    let mut arrived = BTreeMap::new();
    for (name, request) in requests() {
        let response = http::exchange(address, &request, false).unwrap();
        let fetched = http::get(address, &format!("/v1/topics/logs/partitions/0/records?offset={next}")).unwrap();
        let page: Page = serde_json::from_slice(&fetched.body).unwrap();
        next = page.next_offset;
        let problem =
            if response.status == 200 { String::new() } else { format!("{} {}\n", response.status, response.text()) };
        arrived.insert(name, problem + &lines(page.records, target(&request).contains("timestamp=")));
    }
    if std::env::var_os("UPDATE").is_some() {
        let text: Vec<String> = arrived.iter().map(|(name, lines)| format!("## {name}\n{lines}")).collect();
        std::fs::write(folder().join("records.txt"), text.join("\n")).unwrap();
        return;
    }
    let expected = expected();
    let names: std::collections::BTreeSet<_> = arrived.keys().chain(expected.keys()).collect();
    let differs = names.into_iter().filter(|name| arrived.get(*name) != expected.get(*name));
    let complaints: Vec<String> = differs
        .map(|name| format!("{name}: arrived\n{:#?}\nexpected\n{:#?}", arrived.get(name), expected.get(name)))
        .collect();
    assert!(complaints.is_empty(), "{}", complaints.join("\n\n"));
}

/// The guide shows the path of each request. rsyslog's setting leaves out the first slash.
#[test]
fn the_guide_has_their_paths() {
    let page = std::fs::read_to_string(root().join("docs/guide/senders.md")).unwrap();
    for (name, request) in requests() {
        let target = target(&request);
        assert!(page.contains(target.trim_start_matches('/')), "{name}: {target} is not in senders.md");
    }
}
