//! Shutdown by signals, and the lock of the data directory.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::thread::JoinHandle;

use tidegate_tests::http::{self, Answer, Request, connect, read_answer};
use tidegate_tests::process::{self, Process};

use crate::topic::create_topic;

const LOADERS: usize = 32;
const WAITERS: usize = 32;
const UPLOADS: usize = 8;
const WAITING: &str = "tidegate_waiting_requests{api=\"fetch\"}";

fn is_an_answer(response: &Answer) -> bool {
    response.status == 200 || (response.status == 503 && response.code() == "draining")
}

/// The result of one client: the offset of each acknowledged record, and whether the last one got no response.
#[derive(Default)]
struct Loaded {
    acknowledged: Vec<(String, u64)>,
    refused: usize,
    unanswered: Option<String>,
}

/// Produces records one after the other on one connection until the node closes it.
fn load(address: SocketAddr, name: usize, sent: &AtomicUsize) -> Loaded {
    let mut loaded = Loaded::default();
    let mut stream = connect(address).unwrap();
    for n in 0.. {
        let text = format!("{name}/{n}");
        let request = Request::json("/v1/topics/t/records", format!(r#"{{"records":[{{"text":"{text}"}}]}}"#));
        let bytes = String::from_utf8(request.bytes(address)).unwrap().replace("connection: close\r\n", "");
        sent.fetch_add(1, Ordering::SeqCst);
        let response = stream.write_all(bytes.as_bytes()).and_then(|()| read_answer(&mut stream, false));
        let Ok(response) = response else {
            loaded.unanswered = Some(text);
            return loaded;
        };
        assert!(is_an_answer(&response), "{} {}", response.status, response.text());
        match response.json()["results"][0]["offset"].as_u64() {
            Some(offset) => loaded.acknowledged.push((text, offset)),
            None => loaded.refused += 1,
        }
        if response.header("connection") == Some("close") {
            return loaded;
        }
    }
    loaded
}

/// Waits for new records until the node responds. There are none.
fn wait_for_nothing(address: SocketAddr, started: &Barrier) -> Answer {
    let mut stream = connect(address).unwrap();
    let request = Request::get("/v1/topics/quiet/partitions/0/records?offset=0&max_wait_ms=50000").bytes(address);
    stream.write_all(&request).unwrap();
    started.wait();
    read_answer(&mut stream, false).unwrap()
}

/// Sends half a body before the shutdown and the rest after it.
fn upload(address: SocketAddr, text: &str, started: &Barrier, stopping: &Barrier) -> Answer {
    let mut stream = connect(address).unwrap();
    let request =
        Request::json("/v1/topics/t/records", format!(r#"{{"records":[{{"text":"{text}"}}]}}"#)).bytes(address);
    let (first, rest) = request.split_at(request.len() - 10);
    stream.write_all(first).unwrap();
    started.wait();
    stopping.wait();
    stream.write_all(rest).unwrap();
    read_answer(&mut stream, false).unwrap()
}

fn many<T: Send + 'static>(count: usize, run: impl Fn(usize) -> T + Clone + Send + 'static) -> Vec<JoinHandle<T>> {
    let spawn = |n| {
        let run = run.clone();
        std::thread::spawn(move || run(n))
    };
    (0..count).map(spawn).collect()
}

fn joined<T>(threads: Vec<JoinHandle<T>>) -> Vec<T> {
    threads.into_iter().map(|thread| thread.join().unwrap()).collect()
}

/// The offset of each text in the topic.
fn read_back(address: SocketAddr) -> std::collections::HashMap<String, u64> {
    let mut found = std::collections::HashMap::new();
    let mut next = 0;
    loop {
        let response =
            http::get(address, &format!("/v1/topics/t/partitions/0/records?offset={next}&max_records=10000")).unwrap();
        let body = response.json();
        let records = body["records"].as_array().unwrap();
        if records.is_empty() {
            return found;
        }
        for record in records {
            let text = record["text"].as_str().unwrap();
            let offset = record["offset"].as_u64().unwrap();
            assert_eq!(found.insert(text.to_owned(), offset), None, "{text} is there once");
        }
        next = body["next_offset"].as_u64().unwrap();
    }
}

/// If a node is stopped under load, it answers every request that it has begun to read, ends waiting fetches at once,
/// and exits with 0. After the next start, all acknowledged records exist, and refused ones do not.
#[test]
fn every_request_gets_an_answer() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    for topic in ["t", "quiet"] {
        create_topic(address, format!(r#"{{"name":"{topic}"}}"#));
    }
    let started = Arc::new(Barrier::new(WAITERS + UPLOADS + 1));
    let stopping = Arc::new(Barrier::new(UPLOADS + 1));
    let sent = Arc::new(AtomicUsize::new(0));
    let waiters = many(WAITERS, {
        let started = Arc::clone(&started);
        move |_| wait_for_nothing(address, &started)
    });
    let uploads = many(UPLOADS, {
        let started = Arc::clone(&started);
        let stopping = Arc::clone(&stopping);
        move |n| upload(address, &format!("upload {n}"), &started, &stopping)
    });
    started.wait();
    http::await_metric(address, WAITING, u32::try_from(WAITERS).unwrap()).unwrap();
    // The order in which the node reads connections is unknown. One more completed request shows that it has read these
    // as well.
    let loaders = many(LOADERS, {
        let sent = Arc::clone(&sent);
        move |n| load(address, n, &sent)
    });
    while sent.load(Ordering::SeqCst) < LOADERS * 20 {
        assert_eq!(http::get(address, "/livez").unwrap().status, 200);
    }
    node.terminate().unwrap();
    stopping.wait();

    for response in joined(waiters) {
        assert!(is_an_answer(&response), "a waiting fetch: {} {}", response.status, response.text());
    }
    for response in joined(uploads) {
        assert!(is_an_answer(&response), "half a body: {} {}", response.status, response.text());
    }
    let loaded = joined(loaders);
    let (status, said) = node.wait().unwrap();
    assert!(status.success(), "{status}: {said}");

    let node = Process::start(data.path()).unwrap();
    let found = read_back(node.address());
    for (text, offset) in loaded.iter().flat_map(|one| &one.acknowledged) {
        assert_eq!(found.get(text), Some(offset), "{text} was acknowledged");
    }
    for text in loaded.iter().filter_map(|one| one.unanswered.as_ref()) {
        assert!(!found.contains_key(text), "{text} was written but not answered");
    }
    assert!(loaded.iter().map(|one| one.acknowledged.len()).sum::<usize>() > LOADERS);
}

/// A metric counts waiting fetches. Those whose client has disconnected do not count.
#[test]
fn waiting_fetches_are_counted() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    create_topic(address, r#"{"name":"quiet"}"#);
    let request = Request::get("/v1/topics/quiet/partitions/0/records?offset=0&max_wait_ms=50000").bytes(address);
    let waiters: Vec<_> = many(5, move |_| {
        let mut stream = connect(address).unwrap();
        stream.write_all(&request).unwrap();
        stream
    });
    let mut waiters = joined(waiters);
    http::await_metric(address, WAITING, 5).unwrap();
    waiters.truncate(2);
    http::await_metric(address, WAITING, 2).unwrap();
    let produce = Request::json("/v1/topics/quiet/records", r#"{"records":[{"text":"x"}]}"#).send(address).unwrap();
    assert_eq!(produce.status, 200);
    for stream in &mut waiters {
        assert_eq!(read_answer(stream, false).unwrap().json()["records"].as_array().map(Vec::len), Some(1));
    }
    http::await_metric(address, WAITING, 0).unwrap();
}

/// A second node on the same directory exits with a clear message and does not disturb the first one.
#[test]
fn a_second_node_refuses() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let path = data.path().to_str().unwrap();
    let (code, out, err) = process::run(&["serve", "--data-dir", path, "--listen", "127.0.0.1:0"]).unwrap();
    assert_eq!(code, Some(1), "{out}{err}");
    assert!(err.contains("another process has it open") && err.contains(path), "{err}");
    assert!(!err.contains("panicked"), "{err}");
    create_topic(node.address(), r#"{"name":"t"}"#);
}

/// Cluster id, node id, and topics with their ids and configs survive a clean stop and a kill.
#[test]
fn ids_survive_restarts() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let create = Request::json("/v1/topics", r#"{"name":"t","partitions":3,"config":{"retention.ms":"-1"}}"#);
    assert_eq!(create.send(node.address()).unwrap().status, 201);
    let who = |node: &Process| {
        let cluster = http::get(node.address(), "/v1/cluster").unwrap().json();
        let topic = http::get(node.address(), "/v1/topics/t").unwrap().json();
        (
            cluster["cluster_id"].clone(),
            cluster["nodes"][0]["node_id"].clone(),
            topic["topic_id"].clone(),
            topic["config"].clone(),
            topic["partitions"].as_array().map(Vec::len),
        )
    };
    let before = who(&node);
    assert!(before.0.is_string() && before.4 == Some(3));
    node.terminate().unwrap();
    assert!(node.wait().unwrap().0.success());
    let node = Process::start(data.path()).unwrap();
    assert_eq!(who(&node), before, "after a clean stop");
    node.kill().unwrap();
    assert_eq!(who(&Process::start(data.path()).unwrap()), before, "after a kill");
}

/// Closing the terminal shuts the node down cleanly, however often SIGHUP is sent, and the marker of a clean shutdown
/// is written.
#[test]
fn closing_the_terminal_stops_the_node_cleanly() {
    let data = tempfile::tempdir().unwrap();
    let binary = process::binary().unwrap();
    // The parent of the tests may ignore SIGHUP.
    let serve = format!(
        "exec env --default-signal=HUP {} serve --data-dir {} --listen 127.0.0.1:0",
        binary.display(),
        data.path().display()
    );
    let mut terminal = std::process::Command::new("script");
    terminal.args(["-qec", &serve, "/dev/null"]).env_remove("TIDEGATE_SERVER");
    let mut terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut out = BufReader::new(terminal.stdout.take().unwrap());
    let mut said = String::new();
    while !said.contains("ready") {
        assert_ne!(out.read_line(&mut said).unwrap(), 0, "{said}");
    }
    // This closes the terminal, and with it standard output and error.
    terminal.kill().unwrap();
    terminal.wait().unwrap();
    let marker = data.path().join(".kafka_cleanshutdown");
    for _ in 0..6_000 {
        if marker.exists() {
            return;
        }
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    panic!("it did not stop, or not politely; it said: {said}");
}

/// SIGHUP shuts the node down cleanly, and a second SIGHUP does not interrupt that. A node that cannot write its log
/// continues.
#[test]
fn a_node_without_a_log_stops_cleanly() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_after("exec 2>/dev/full", data.path(), &["--log-level", "debug"]).unwrap();
    create_topic(node.address(), r#"{"name":"t"}"#);
    let pid = rustix::process::Pid::from_raw(i32::try_from(node.id()).unwrap()).unwrap();
    for _ in 0..2 {
        rustix::process::kill_process(pid, rustix::process::Signal::HUP).unwrap();
    }
    let (status, said) = node.wait().unwrap();
    assert!(status.success(), "{status}: {said}");
}
