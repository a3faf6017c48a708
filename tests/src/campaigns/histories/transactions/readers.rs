//! The campaign's readers. Each one saves the records that it received and what the response claimed about them.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;
use serde_json::{Value, json};

use super::clients::{Client, Route, TIMEOUT, request};
use super::history::{Claim, Log, Question, Record, TOPIC, Time, items, number};
use crate::http::Request;
use crate::live::Stream;

/// What a client does again and again. It returns `None` if a fault has cut it short.
pub(super) type Work = fn(&mut Client) -> Option<()>;
/// One read of a partition, from an offset near its end.
type Probe = fn(&mut Client, Log, u64) -> Option<()>;

pub(super) const READERS: [Work; 6] = [fetch_many, stream, subscribe, poll, probe, probe];
/// The readers that must get each record of the main topic.
pub(super) const FOLLOWERS: [&str; 4] = ["fetch many", "stream", "socket", "group"];
/// The other readers that must get records.
pub(super) const OF_RECORDS: [&str; 11] = [
    "own commit",
    "fetch",
    "tail",
    "uncommitted",
    "batches",
    "one record",
    "search",
    "export",
    "state",
    "compacted",
    "command line",
];
/// The readers that must get offsets.
pub(super) const OF_OFFSETS: [&str; 4] = ["latest", "timestamp", "group reset", "group offsets"];
const PROBES: [Probe; 11] = [
    |client, log, from| fetch(client, "fetch", log, from).map(drop),
    |client, _, _| fetch(client, "fetch", Log::BRIEF, 0).map(drop),
    |client, _, _| state(client),
    |client, _, _| compacted(client),
    uncommitted,
    batches,
    single_records,
    search,
    export,
    by_time,
    group_reset,
];
/// The largest number of frames after which a live reader goes to another node.
const FRAMES: u64 = 300;

/// The group whose workers copy a partition.
pub(super) fn copying_group(log: Log) -> String {
    format!("copy-{}", log.topic)
}

fn note_page(client: &Client, question: Question, log: Log, from: u64, page: &Value) {
    let offsets = from..number(&page["next_offset"]);
    let claim = if page["caught_up"] == true { Claim::ToEnd(offsets) } else { Claim::Range(offsets) };
    client.shared.saw(question, log, claim, Record::all_in(page, log));

    // A leader that does not know its end names none. Each end that a page names is checked.
    let names_end = page.get("last_stable_offset").is_some() || page["caught_up"] != false;
    if log != Log::BRIEF && names_end {
        client.shared.saw(question, log, Claim::Stable(number(&page["last_stable_offset"])), Vec::new());
    }
}

/// Notes records after which the reader has found no more.
fn note_rest(client: &Client, question: Question, log: Log, from: u64, records: Vec<Record>) {
    let end = records.last().map_or(from, |record| record.offset + 1);
    client.shared.saw(question, log, Claim::ToEnd(from..end), records);
}

/// Reads one page, and returns it.
pub(super) fn fetch(client: &Client, reader: &'static str, log: Log, from: u64) -> Option<Value> {
    let question = client.question(reader);
    let reply = client.send(Route::Direct, Request::get(&format!("{}/records?offset={from}", log.path())));
    if reply.code() == "offset-out-of-range" && log != Log::BRIEF {
        client.shared.wrong_answer(&format!("{question:?} of {log}"), reply.body());
    }
    reply.done().inspect(|page| note_page(client, question, log, from, page))
}

/// Reads a partition from its start to its end.
pub(super) fn fetch_all(client: &Client, reader: &'static str, log: Log) -> Option<Vec<Record>> {
    let mut records = Vec::new();
    let mut from = 0;
    loop {
        let page = fetch(client, reader, log, from)?;
        records.extend(Record::all_in(&page, log));
        if page["caught_up"] == true {
            return Some(records);
        }
        from = page["next_offset"].as_u64().filter(|next| *next > from)?;
    }
}

/// Reads the last records. A response with fewer records claims that the log has no more.
pub(super) fn tail(client: &Client, log: Log, count: usize) -> Option<Vec<Record>> {
    let question = client.question("tail");
    let page = client.get(&format!("{}/records?tail={count}", log.path()))?;
    let records = Record::all_in(&page, log);

    let is_all = records.len() < count && page["caught_up"] == true;
    let from = if is_all { 0 } else { records.first()?.offset };
    note_page(client, question, log, from, &page);
    Some(records)
}

/// Runs each probe once.
fn probe(client: &mut Client) -> Option<()> {
    let logs = Vec::from_iter(client.shared.complete());
    let first = client.random.within(0..PROBES.len());
    for probe in PROBES.into_iter().cycle().skip(first).take(PROBES.len()) {
        client.is_running().then(|| client.pause())?;
        let log = client.one_of(&logs);
        let Some(end) = latest(client, log) else { continue };

        // Some probes begin in older segments.
        let distance = if client.one_in(10) { 1_000 } else { 40 };
        let from = end.saturating_sub(client.random.below(distance));
        client.roam();
        probe(client, log, from);
    }
    consume(client)
}

fn latest(client: &Client, log: Log) -> Option<u64> {
    let question = client.question("latest");
    let offset = number(&client.get(&format!("{}/offsets?at=latest", log.path()))?["offset"]);
    client.shared.saw(question, log, Claim::Stable(offset), Vec::new());
    Some(offset)
}

fn uncommitted(client: &mut Client, log: Log, from: u64) -> Option<()> {
    let question = client.question("uncommitted");
    let page = client.get(&format!("{}/records?offset={from}&isolation=read_uncommitted", log.path()))?;
    client.shared.saw(
        question,
        log,
        Claim::Uncommitted(from..number(&page["next_offset"])),
        Record::all_in(&page, log),
    );
    Some(())
}

/// The records in stored batches, as another implementation decodes them. Markers stay if `keeps_markers`.
fn decode(batches: Vec<u8>, keeps_markers: bool) -> anyhow::Result<Vec<Record>> {
    let all = RecordBatchDecoder::decode_all(&mut Bytes::from(batches))?.into_iter().flat_map(|batch| batch.records);
    let records = all.filter(|record| keeps_markers || !record.control).map(|record| Record {
        offset: record.offset.cast_unsigned(),
        value: serde_json::from_slice(&record.value.unwrap_or_default()).unwrap_or(usize::MAX),
        timestamp: record.timestamp.cast_unsigned(),
    });
    Ok(records.collect())
}

fn batches(client: &mut Client, log: Log, from: u64) -> Option<()> {
    let question = client.question("batches");
    let target = format!("{}/batches?offset={from}", log.path());
    let answer = client.exchange(Route::Direct, Request::get(&target)).ok()?;
    let offsets = from..answer.header("next-offset")?.parse().ok()?;
    let claim = if answer.header("caught-up") == Some("true") { Claim::ToEnd(offsets) } else { Claim::Range(offsets) };

    let decoded = decode(answer.body, false);
    let mut records = decoded.map_err(|error| client.shared.wrong_answer(&target, &error.to_string().into())).ok()?;
    records.retain(|record| record.offset >= from);
    client.shared.saw(question, log, claim, records);
    Some(())
}

fn single_records(client: &mut Client, log: Log, from: u64) -> Option<()> {
    for offset in from..from + 6 {
        let question = client.question("one record");
        let reply = client.send(Route::Direct, Request::get(&format!("{}/records/{offset}", log.path())));
        let only = Claim::Range(offset..offset + 1);
        match reply.code() {
            "record-not-found" => client.shared.saw(question, log, only, Vec::new()),
            "offset-out-of-range" => note_rest(client, question, log, offset, Vec::new()),
            _ => {
                let record = Record::of(&json!({"offset": offset, "value": reply.done()?}));
                client.shared.saw(question, log, only, vec![record]);
            }
        }
    }
    Some(())
}

fn search(client: &mut Client, log: Log, from: u64) -> Option<()> {
    let question = client.question("search");
    let order = client.one_of(&["oldest", "newest"]);
    let mut ranges = json!([{"partition": log.partition, "from_offset": from}]);
    let mut records = Vec::new();
    while ranges[0].is_object() && client.is_running() {
        let body = json!({"order": order, "ranges": ranges, "max_records": 15 + records.len()});
        let mut page = client.post(&format!("/v1/topics/{}/search", log.topic), &body)?;
        records.extend(Record::all_in(&page, log));
        ranges = page["ranges"].take();
    }

    if order == "newest" {
        records.reverse();
    }
    client.is_running().then(|| note_rest(client, question, log, from, records))
}

fn lines(text: &str) -> impl Iterator<Item = Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap_or_default())
}

fn export(client: &mut Client, log: Log, from: u64) -> Option<()> {
    let question = client.question("export");
    let target = format!("/v1/topics/{}/export.ndjson?partitions={}&from_offset={from}", log.topic, log.partition);
    let text = client.exchange(Route::Direct, Request::get(&target)).ok()?.text();
    note_rest(client, question, log, from, lines(&text).map(|line| Record::of(&line)).collect());
    Some(())
}

fn by_time(client: &mut Client, log: Log, _: u64) -> Option<()> {
    let question = client.question("timestamp");
    let timestamp = Time::now().millis() - client.random.below(3_000);
    let response = client.get(&format!("{}/offsets?timestamp={timestamp}", log.path()))?;
    let offset = response["timestamp"].as_u64().and(response["offset"].as_u64());
    client.shared.saw(question, log, Claim::FirstAt { timestamp, offset }, Vec::new());
    Some(())
}

fn group_reset(client: &mut Client, log: Log, _: u64) -> Option<()> {
    let question = client.question("group reset");
    let plan = client.post("/v1/groups/planned/offsets/reset", &json!({"topics": [log.topic], "at": "latest"}))?;
    let entry = items(&plan["offsets"]).find(|entry| entry["partition"] == log.partition)?;
    client.shared.saw(question, log, Claim::Stable(number(&entry["next_offset"])), Vec::new());
    Some(())
}

/// Reads the latest record of each key from the node's index.
pub(super) fn state(client: &Client) -> Option<()> {
    let question = client.question("state");
    let target = format!("/v1/topics/{}/stream?format=ndjson&at=state&follow=false", Log::TABLE.topic);
    let frames = Vec::from_iter(lines(&client.exchange(Route::Direct, Request::get(&target)).ok()?.text()));

    let is_complete = frames.last()?["op"] == "caught_up" && frames.iter().all(|frame| frame["op"] != "gap");
    let records = frames.iter().flat_map(|frame| Record::all_in(frame, Log::TABLE)).collect();
    is_complete.then(|| client.shared.saw(question, Log::TABLE, Claim::State, records))
}

/// Reads all that compaction has left in the node's replica.
pub(super) fn compacted(client: &Client) -> Option<()> {
    let question = client.question("compacted");
    client.shared.saw(question, Log::TABLE, Claim::State, fetch_all(client, "fetch", Log::TABLE)?);
    Some(())
}

/// Runs the command line against the client's node, and returns its output.
fn command_line(client: &Client, arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(crate::process::binary()?);
    command.args(arguments).args(["--server", &format!("http://{}", client.shared.at.client(client.node))]);
    let output = command.envs(client.token().map(|token| ("TIDEGATE_TOKEN", token))).stdin(Stdio::null()).output()?;
    ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Reads on with `tidegate consume`, which uses the Rust client's consumer.
fn consume(client: &mut Client) -> Option<()> {
    let question = client.question("command line");
    let log = client.one_of(&Log::INPUTS);
    let from = client.shared.position(question.reader, log);
    let arguments = format!("consume {} --partition {} --from {from} -o ndjson", log.topic, log.partition);
    let text = command_line(client, &Vec::from_iter(arguments.split(' '))).ok()?;
    note_rest(client, question, log, from, lines(&text).map(|line| Record::of(&line)).collect());
    Some(())
}

/// Adds the new records of the main topic to a backup, and reads them from its files.
pub(super) fn back_up(client: &Client, folder: &Path) -> anyhow::Result<()> {
    let question = client.question("backup");
    command_line(client, &["backup", "create", "--without-accounts", &folder.to_string_lossy(), TOPIC])?;

    for log in Log::MAIN {
        let from = client.shared.position(question.reader, log);
        let mut records = Vec::new();
        for file in std::fs::read_dir(folder.join(log.to_string())).into_iter().flatten() {
            let path = file?.path();
            records.extend(decode(std::fs::read(&path)?, true).with_context(|| path.display().to_string())?);
        }
        records.retain(|record| record.offset >= from);
        records.sort_by_key(|record| record.offset);
        note_rest(client, question, log, from, records);
    }
    Ok(())
}

/// Notes a page or frame of a reader that goes on where it was.
pub(super) fn note_next(client: &Client, question: Question, page: &Value) {
    let has_failed = page["op"] == "error" && page["problem"]["retryable"] != true;
    if has_failed || page["op"] == "gap" || page["skipped"][0].is_object() {
        client.shared.wrong_answer(question.reader, page);
    }

    for log in Log::MAIN {
        let records = Record::all_in(page, log);
        if let Some(last) = records.last() {
            let offsets = client.shared.position(question.reader, log)..last.offset + 1;
            client.shared.saw(question, log, Claim::Range(offsets), records);
        }
    }
}

fn fetch_many(client: &mut Client) -> Option<()> {
    let mut partitions = Value::from_iter(Log::MAIN.map(|log| json!({"topic": TOPIC, "partition": log.partition})));
    while client.is_running() {
        let question = client.question("fetch many");
        let body = json!({"partitions": partitions, "max_wait_ms": 500, "max_records": client.one_of(&[3, 500])});
        if let Some(mut page) = client.post("/v1/fetch", &body) {
            note_next(client, question, &page);
            partitions = page["partitions"].take();
        }
        client.pause();
    }
    Some(())
}

/// Follows the topic with server-sent events, and resumes as a browser does.
fn stream(client: &mut Client) -> Option<()> {
    let credential = client.token().map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
    let target = format!("/v1/topics/{TOPIC}/stream?at=earliest");
    let mut headers = credential.clone();
    while client.is_running() {
        client.pause();
        let question = client.question("stream");
        let Ok(mut stream) = Stream::open(client.shared.at.client(client.node), &target, &headers) else { continue };

        for _ in 0..client.random.below(FRAMES) {
            let Ok(frame) = stream.frame() else { break };
            note_next(client, question, &frame);
            if !stream.id.is_empty() {
                headers = format!("{credential}last-event-id: {}\r\n", stream.id);
            }
        }
    }
    Some(())
}

/// Follows the topic on a socket, and resumes at the last cursor.
fn subscribe(client: &mut Client) -> Option<()> {
    let credit = json!({"records": 1 << 30, "bytes": 1 << 30});
    let mut from = json!({"at": "earliest"});
    while client.is_running() {
        client.pause();
        let question = client.question("socket");
        let subscription = json!({"sub": 1, "topic": TOPIC, "from": from, "credit": credit});
        let Some(mut socket) = client.connect(&[subscription]) else { continue };

        for _ in 0..client.random.below(FRAMES) {
            let Ok(frame) = socket.frame() else { break };
            note_next(client, question, &frame);
            if frame["cursor"].is_string() {
                from = json!({"cursor": frame["cursor"]});
            }
            if matches!(frame["op"].as_str(), Some("error" | "close" | "reconnect")) {
                break;
            }
        }
    }
    Some(())
}

/// Joins a group that reads the main topic. A member that waits for a node in vain loses its place.
pub(super) fn join(client: &Client, member: &str) -> Option<Value> {
    let timeout = TIMEOUT.as_millis();
    let body = json!({
        "topics": [TOPIC], "offset_reset": "earliest", "session_timeout_ms": timeout,
        "max_poll_interval_ms": 3 * timeout
    });
    client.send(Route::Direct, request("PUT", member, &body)).done()
}

/// Reads as the only member of a group. After a join it may get records again, but may skip none.
fn poll(client: &mut Client) -> Option<()> {
    let member = "/v1/groups/reader/members/only";
    let mut cursor = join(client, member)?["cursor"].take();
    let mut unread = Log::MAIN.to_vec();
    while client.is_running() {
        client.pause();
        let question = client.question("group");
        let poll = request("POST", &format!("{member}/poll"), &json!({"cursor": cursor, "max_wait_ms": 200}));
        let mut page = match client.send(Route::Direct, poll) {
            reply if reply.is_transient() => continue,
            reply => reply.done()?,
        };

        unread.retain(|log| {
            let Some(first) = Record::all_in(&page, *log).first().copied() else { return true };
            client.shared.positions.lock().entry(("group", *log)).and_modify(|next| *next = first.offset.min(*next));
            false
        });
        note_next(client, question, &page);
        cursor = page["cursor"].take();
    }
    Some(())
}
