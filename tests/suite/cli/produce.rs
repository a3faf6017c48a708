//! Failures of `produce`: unreadable or unwritable output, signals, invalid responses, a missing node, a bad network.
//! The summary counts the records correctly and agrees with the exit code.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tidegate_client::{NewRecord, ProduceOptions, Until};
use tidegate_tests::proxy::{Faults, Proxy};

use super::records::{Ran, Site, end};

/// The number of records with each text.
async fn copies(site: &Site, topic: &str) -> HashMap<String, u64> {
    // Records that only the leader has acknowledged can be read after the next sync. This record is acknowledged after
    // it.
    for partition in site.client.describe_topic(topic).await.unwrap().partitions {
        site.client
            .produce_to(topic, partition.partition, &[NewRecord::text("")], &ProduceOptions::default())
            .await
            .unwrap();
    }
    let mut consumer = site.client.consumer().topic(topic).until(Until::Latest).build().await.unwrap();
    let mut copies = HashMap::new();
    while let Some(batch) = consumer.next().await.unwrap() {
        for record in batch.iter() {
            *copies.entry(String::from_utf8(record.value.unwrap().to_vec()).unwrap()).or_default() += 1;
        }
    }
    copies.remove("");
    copies
}

/// The number before `word` in a summary.
fn number_before(text: &str, word: &str) -> u64 {
    let before = text
        .split(word)
        .next()
        .filter(|before| before.len() < text.len())
        .unwrap_or_else(|| panic!("no '{word}' in: {text}"));
    let digits: String =
        before.chars().rev().take_while(|c| c.is_ascii_digit() || *c == ',').filter(char::is_ascii_digit).collect();
    digits.chars().rev().collect::<String>().parse().unwrap()
}

fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).unwrap();
}

fn lines(count: u64) -> Vec<u8> {
    (1..=count).map(|n| format!("{n}\n")).collect::<String>().into_bytes()
}

/// If positions cannot be written, the command fails with a summary of the written records. If the reader of the
/// positions closes its end, all records are written all the same.
#[tokio::test]
async fn positions_that_cannot_be_written() {
    const COUNT: u64 = 300_000;
    let site = Site::new();
    site.topic("full", 1).await;
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let run = |topic: &str, flags: &[&str], out: Stdio, read_one: bool| {
        let mut command = site.command(&[&["produce", topic, "-o", "ndjson"][..], flags].concat());
        let mut child = command.stdout(out).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let writer = std::thread::spawn(move || drop(stdin.write_all(&lines(COUNT))));
        if read_one {
            let mut first = String::new();
            BufReader::new(child.stdout.take().unwrap()).read_line(&mut first).unwrap();
            assert!(first.contains("\"offset\":0"), "{first}");
        }
        let ran = end(child);
        writer.join().unwrap();
        ran
    };
    let ran = run("full", &[], full.into(), false)
        .failed(1, &["cannot write", "No space left", " written: all up to line ", "continue with --from-line "]);
    let found = copies(&site, "full").await;
    let problem: Value = serde_json::from_str(&ran.err).unwrap();
    assert_eq!(
        (number_before(problem["advice"].as_str().unwrap(), " records are written"), &problem["side_effects"]),
        (found.len() as u64, &json!("possible"))
    );
    assert!((found.len() as u64) < COUNT && found.values().all(|copies| *copies == 1));

    for (topic, flags) in [("closed", &[][..]), ("quietly-closed", &["-q"])] {
        site.topic(topic, 1).await;
        let ran = run(topic, flags, Stdio::piped(), true).ok();
        assert_eq!(copies(&site, topic).await.len() as u64, COUNT, "{topic}: {}", ran.err);
        assert_eq!(ran.err.contains("the output was closed"), flags.is_empty(), "{}", ran.err);
    }
}

/// SIGTERM and SIGHUP work like Ctrl-C: waiting records are sent, the summary is printed, and the exit code is that of
/// the signal. If SIGHUP is ignored, as with `nohup`, it does not end the command.
#[tokio::test]
async fn other_signals() {
    let site = Site::new();
    for (topic, sent, code, word) in
        [("term", Signal::TERM, 143, "ended by SIGTERM: "), ("hup", Signal::HUP, 129, "ended by SIGHUP: ")]
    {
        site.topic(topic, 1).await;
        let produce = site.command(&["produce", topic, "--linger", "1h"]);
        // The parent of the tests may ignore SIGHUP.
        let mut listening = std::process::Command::new("env");
        listening.arg("--default-signal=HUP").arg(produce.get_program()).args(produce.get_args());
        let mut child = listening.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        // More than a pipe can hold, so the command must have read most of it.
        stdin.write_all(&lines(200_000)).unwrap();
        signal(&child, sent);
        let ran = end(child).failed(code, &[word, " are written: all up to line ", "; continue with --from-line "]);
        drop(stdin);
        let found = copies(&site, topic).await.len() as u64;
        assert_eq!(
            (number_before(&ran.err, " records are written"), number_before(&ran.err, "; continue")),
            (found, found),
            "{}",
            ran.err
        );
        assert!(found > 0 && ran.err.trim_end().ends_with(&format!("--from-line {}", found + 1)), "{}", ran.err);
    }

    site.topic("nohup", 1).await;
    let produce = site.command(&["produce", "nohup", "-o", "ndjson", "--linger", "0ms"]);
    let mut nohup = std::process::Command::new("nohup");
    nohup.arg(produce.get_program()).args(produce.get_args());
    let mut child = nohup.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let mut positions = BufReader::new(child.stdout.take().unwrap());
    let mut say = |text: &[u8]| {
        stdin.write_all(text).unwrap();
        assert_ne!(positions.read_line(&mut String::new()).unwrap(), 0, "it has ended");
    };
    say(b"before\n");
    signal(&child, Signal::HUP);
    say(b"after\n");
    drop(stdin);
    child.stdout = Some(positions.into_inner());
    end(child).ok();
    assert_eq!(copies(&site, "nohup").await.len(), 2);
}

/// A server that answers batches with fixed responses and passes other requests to a real node.
#[derive(Clone)]
struct FakeResponses {
    node: String,
    answer: Arc<str>,
}

async fn lie(State(liar): State<FakeResponses>, request: Request<Body>) -> (StatusCode, HeaderMap, String) {
    let mut headers = HeaderMap::new();
    headers.insert("content-type", "application/json".parse().unwrap());
    if request.uri().path().ends_with("/batches") {
        return (StatusCode::OK, headers, liar.answer.to_string());
    }
    if request.uri().path() == "/v1/producers" {
        return (StatusCode::CREATED, headers, r#"{"producer_id":1,"epoch":0}"#.to_owned());
    }
    let answer = tidegate_tests::http::library()
        .build()
        .unwrap()
        .get(format!("{}{}", liar.node, request.uri()))
        .send()
        .await
        .unwrap();
    (StatusCode::from_u16(answer.status().as_u16()).unwrap(), headers, answer.text().await.unwrap())
}

/// An impossible acknowledgement is an error, and its records count as possibly written. It causes neither a panic nor
/// a success.
#[tokio::test]
async fn impossible_acknowledgements() {
    let site = Site::new();
    site.topic("t", 1).await;
    for answer in [
        r#"{"base_offset":18446744073709551615,"last_offset":18446744073709551615,"durability":"fsync"}"#,
        r#"{"base_offset":0,"last_offset":18446744073709551615,"durability":"fsync"}"#,
        r#"{"base_offset":7,"last_offset":7,"durability":"fsync"}"#,
        r#"{"durability":"fsync"}"#,
        "{}",
        "[",
    ] {
        let liar = FakeResponses { node: site.node.url(), answer: answer.into() };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = tokio::spawn(axum::serve(listener, Router::new().fallback(lie).with_state(liar)).into_future());
        let child = site.command_at(&url, &["produce", "t"]).spawn().unwrap();
        let ran = tokio::task::spawn_blocking(move || {
            let mut child = child;
            child.stdin.take().unwrap().write_all(b"a\nb\n").unwrap();
            end(child)
        });
        ran.await.unwrap().failed(1, &["unexpected response", "no record was written; 2 more may have been written"]);
        server.abort();
    }
}

/// Waits until this machine has no connection to `port`, also none that is half closed.
fn until_unconnected(port: u16) {
    const HELD: [&str; 2] = ["01", "08"];
    let remote = format!(":{port:04X}");
    let is_held = |line: &str| {
        let mut columns = line.split_whitespace().skip(2);
        columns.next().is_some_and(|address| address.ends_with(&remote))
            && columns.next().is_some_and(|state| HELD.contains(&state))
    };
    while std::fs::read_to_string("/proc/net/tcp").unwrap().lines().any(is_held) {
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// `produce` reports once that the node is unreachable and once that it is back, and then sends the waiting records. If
/// the node stays away, the summary counts the records that were not written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_node() {
    let site = Site::new();
    site.topic("t", 1).await;
    let proxy = Proxy::start(site.node.address(), 1).await.unwrap();
    let start = |flags: &[&str]| {
        let mut child = site
            .command_at(&proxy.url(), &[&["produce", "t", "-o", "ndjson", "--linger", "0ms"][..], flags].concat())
            .spawn()
            .unwrap();
        let stdin = child.stdin.take().unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        let err = BufReader::new(child.stderr.take().unwrap());
        (child, stdin, out, err)
    };
    let next = |lines: &mut dyn BufRead| {
        let mut line = String::new();
        lines.read_line(&mut line).unwrap();
        line
    };
    let (mut child, mut stdin, mut out, mut err) = start(&[]);
    stdin.write_all(b"a\n").unwrap();
    assert!(next(&mut out).contains("\"offset\":0"));
    proxy.set_gone(true).await.unwrap();
    // Records on a broken connection are possibly written. New connections are refused, so their records are certainly
    // not written.
    until_unconnected(proxy.address().port());
    stdin.write_all(b"b\n").unwrap();
    assert!(next(&mut err).contains("does not respond"));
    proxy.set_gone(false).await.unwrap();
    assert!(next(&mut out).contains("\"offset\":1"));
    assert!(next(&mut err).contains("responds again"));
    drop(stdin);
    assert!(next(&mut err).starts_with("2 records in "));
    assert_eq!(child.wait().unwrap().code(), Some(0));

    let (mut child, mut stdin, mut out, mut err) = start(&["--retry-for", "3s"]);
    stdin.write_all(b"c\n").unwrap();
    assert!(next(&mut out).contains("\"offset\":2"));
    proxy.set_gone(true).await.unwrap();
    until_unconnected(proxy.address().port());
    stdin.write_all(b"d\ne\n").unwrap();
    assert!(next(&mut err).contains("does not respond"));
    let problem: Value = serde_json::from_str(&next(&mut err)).unwrap();
    assert_eq!(problem["code"], "unreachable", "{problem}");
    let advice = problem["advice"].as_str().unwrap();
    assert!(
        advice.contains("1 record is written: all up to line 1")
            && advice.contains("not written; continue with --from-line 2"),
        "{advice}"
    );
    assert_eq!(child.wait().unwrap().code(), Some(5));
    drop(stdin);
}

/// Over a bad network, every line is written once and in order, and the summary says so.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_network() {
    const COUNT: u64 = 100_000;
    let site = Site::new();
    let proxy = Proxy::start(site.node.address(), uuid::Uuid::new_v4().as_u64_pair().0).await.unwrap();
    let path = site.folder.path().join("lines.txt");
    std::fs::write(&path, lines(COUNT)).unwrap();
    site.topic("t", 1).await;
    proxy.set_faults(Faults::each(20));
    let ran = (0..1_000).map(|_| {
        let words = ["produce", "t", path.to_str().unwrap(), "-o", "json", "--batch-bytes", "8192"];
        end(site.command_at(&proxy.url(), &words).spawn().unwrap())
    });
    // Sometimes the command cannot even read the topic's description.
    let ran = ran.into_iter().find(|ran| !ran.out.is_empty()).unwrap();
    let summary: Value = serde_json::from_slice(&ran.out).unwrap();
    assert_eq!(
        (ran.code, summary["records"].as_u64(), summary["unbroken_to_line"].as_u64()),
        (Some(0), Some(COUNT), Some(COUNT)),
        "{}",
        ran.err
    );
    let read = site.run(&["consume", "t"], "").ok();
    assert!(read.out == lines(COUNT), "every line is there once, in order");
    assert!(proxy.counts().broken() > 3, "the network was bad: {:?}", proxy.counts());
}

/// With `--acks leader` over a bad network, records have no sequence numbers. The summary is still correct: records
/// counted as written exist, those counted as not written do not, and no record exists twice. Continuing at the line
/// that it names writes all records.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-long"]
async fn a_bad_network_without_sequences() {
    const COUNT: u64 = 100_000;
    let site = Site::new();
    let seed = uuid::Uuid::new_v4().as_u64_pair().0;
    println!("seed {seed}");
    let proxy = Proxy::start(site.node.address(), seed).await.unwrap();
    let path = site.folder.path().join("lines.txt");
    std::fs::write(&path, lines(COUNT)).unwrap();
    let produce = |topic: &str, from_line: u64| {
        let from_line = from_line.to_string();
        let flags = ["--batch-bytes", "8192", "--acks", "leader", "--from-line", &from_line];
        let words = [&["produce", topic, path.to_str().unwrap(), "-o", "json"][..], &flags].concat();
        let child = site.command_at(&proxy.url(), &words).spawn().unwrap();
        end(child)
    };
    let mut failures = 0;
    let mut doubts = 0;
    for partitions in [1, 4] {
        let topic = format!("t{partitions}");
        site.topic(&topic, partitions).await;
        let mut from_line = 1;
        let mut acknowledged = 0;
        let mut doubtful = 0;
        for turn in 0.. {
            assert!(turn < 1_000, "it gets no further than line {from_line}");
            // The last rounds have no faults, so that the test ends.
            proxy.set_faults(if turn < 30 { Faults::each(5) } else { Faults::default() });
            let Ran { code, out, err } = produce(&topic, from_line);
            if out.is_empty() {
                // The command could not read the topic's description.
                assert_eq!(code, Some(5), "{err}");
                continue;
            }
            let summary: Value = serde_json::from_slice(&out).unwrap();
            let of = |name: &str| summary[name].as_u64().unwrap();
            acknowledged += of("records");
            doubtful += of("uncertain_records");
            let found = copies(&site, &topic).await;
            let there: u64 = found.values().sum();
            assert!(
                (acknowledged..=acknowledged + doubtful).contains(&there),
                "{there} are there, {acknowledged} acknowledged, {doubtful} in doubt"
            );
            let unbroken = summary["unbroken_to_line"].as_u64();
            for line in from_line..=unbroken.unwrap_or(0) {
                assert!(found.contains_key(&line.to_string()), "line {line} was accounted as in");
            }
            if partitions == 1 {
                // Nothing is sent after the first failure. So only possibly written records can exist twice, because
                // they were sent again.
                let repeated = there - found.len() as u64;
                assert!(repeated <= doubtful, "{repeated} are there twice");
                assert_eq!(of("records"), unbroken.map_or(0, |line| line + 1 - from_line), "{err}");
            }
            if code == Some(0) {
                assert_eq!((of("uncertain_records"), of("failed_records"), unbroken), (0, 0, Some(COUNT)), "{summary}");
                break;
            }
            assert!(matches!(code, Some(5)), "{code:?}: {err}");
            assert!(of("uncertain_records") + of("failed_records") > 0, "{summary}");
            failures += 1;
            doubts += of("uncertain_records");
            from_line = unbroken.map_or(from_line, |line| line + 1);
        }
        assert_eq!(copies(&site, &topic).await.len() as u64, COUNT, "every line is there");
    }
    println!("{failures} failures, {doubts} records in doubt; {:?}", proxy.counts());
    assert!(failures > 0 && doubts > 0 && proxy.counts().broken() > 3, "the network was bad: {:?}", proxy.counts());
}

/// A refused record is reported once, with its line. All records before it are written, and none behind it.
#[tokio::test]
async fn a_refused_record_is_named_once() {
    let site = Site::new();
    site.topic("t", 1).await;
    let input = "5 a\n9000000000000000 b\n6 c\n";
    let ran = site
        .run(&["produce", "t", "-f", r"%T %v\n"], input)
        .failed(1, &["error: line 2: ", "1 record is written: all up to line 1"]);
    assert_eq!(ran.err.matches("accepts timestamps").count(), 1, "{}", ran.err);
    assert!(
        !ran.err.contains("record 0") && !ran.err.contains("record 1:") && ran.err.lines().count() == 2,
        "{}",
        ran.err
    );
    assert_eq!(copies(&site, "t").await.len(), 1);
    let problem = site.run(&["produce", "t", "-o", "ndjson", "-f", r"%T %v\n"], input).failed(1, &[]);
    let problem: Value = serde_json::from_str(&problem.err).unwrap();
    assert_eq!((&problem["code"], &problem["line"]), (&json!("record-rejected"), &json!(2)), "{problem}");
}

/// Unusual input: incomplete, with a byte order mark, empty, or continued at a later line.
#[tokio::test]
async fn unusual_inputs() {
    let site = Site::new();
    site.topic("t", 1).await;
    let open = "id,name\n0,zero\n1,\"oops\n2,b\n3,c\n";
    site.run(&["produce", "t", "-i", "csv"], open).failed(
        1,
        &["line 3: the quote that begins here is not closed", "all up to line 2; continue with --from-line 3"],
    );
    site.run(&["produce", "t", "-i", "csv", "--from-line", "3"], "id,name\n0,zero\n1,one\n").ok();
    site.run(&["produce", "t", "-i", "ndjson"], "\u{feff}{\"text\":\"marked\"}\n").ok();
    let values: Vec<_> = site
        .records("t", 0)
        .await
        .iter()
        .map(|r| String::from_utf8_lossy(r.value.as_bytes().unwrap()).into_owned())
        .collect();
    assert_eq!(values, [r#"{"id":"0","name":"zero"}"#, r#"{"id":"1","name":"one"}"#, "marked"]);
    assert_eq!(site.run(&["produce", "t"], "").ok().err, "no records: the input is empty\n");
    assert_eq!(
        site.run(&["produce", "t", "--from-line", "9"], "a\n").ok().err,
        "no records: the input ends before line 9\n"
    );
    assert_eq!(site.run(&["produce", "t", "-q"], "").ok().err, "");
}

/// Tab completes names of topics.
#[tokio::test]
async fn topics_complete() {
    let site = Site::new();
    site.topic("orders-of-today", 1).await;
    let mut asked = std::process::Command::new(site.command(&[]).get_program());
    asked
        .env("TIDEGATE_COMPLETE", "bash")
        .env("_CLAP_COMPLETE_INDEX", "2")
        .env("_CLAP_IFS", "\n")
        .env("TIDEGATE_SERVER", site.node.url());
    let out = asked.args(["--", "tidegate", "produce", "ord"]).output().unwrap();
    assert_eq!(String::from_utf8(out.stdout).unwrap().trim(), "orders-of-today");
}

/// After a second signal, the command ends at once, and only records in progress are possibly written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_signal() {
    let site = Site::new();
    site.topic("t", 1).await;
    let proxy = Proxy::start(site.node.address(), 1).await.unwrap();
    let mut child =
        site.command_at(&proxy.url(), &["produce", "t", "-o", "ndjson", "--linger", "0ms"]).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let mut out = BufReader::new(child.stdout.take().unwrap());
    let mut err = BufReader::new(child.stderr.take().unwrap());
    stdin.write_all(b"a\n").unwrap();
    assert_ne!(out.read_line(&mut String::new()).unwrap(), 0);
    proxy.set_gone(true).await.unwrap();
    until_unconnected(proxy.address().port());
    stdin.write_all(b"b\nc\n").unwrap();
    assert_ne!(err.read_line(&mut String::new()).unwrap(), 0, "it says that the node is away");
    let started = Instant::now();
    signal(&child, Signal::INT);
    let mut said = String::new();
    err.read_line(&mut said).unwrap();
    assert!(said.contains("waiting up to 10 s"), "{said}");
    signal(&child, Signal::INT);
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert!(started.elapsed() < Duration::from_secs(8), "{:?}", started.elapsed());
    said.clear();
    err.read_to_string(&mut said).unwrap();
    assert!(
        said.contains(
            "interrupted: 1 record is written: all up to line 1; 2 records are not written; continue with --from-line 2"
        ),
        "{said}"
    );
    drop(stdin);
}
