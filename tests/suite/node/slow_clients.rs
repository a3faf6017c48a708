//! Clients that are slow on purpose are disconnected and do not disturb others.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use tidegate_tests::http::{self, Request, connect, read_answer};
use tidegate_tests::process::Process;

use crate::topic::create_topic;

/// The node's timeouts in ms; the defaults are 10 and 30 seconds.
const HEAD_MS: u64 = 400;
const BODY_MS: u64 = 400;
/// Longer than these timeouts and shorter than the defaults, so that an ignored setting is noticed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(8);

fn impatient_node(data: &std::path::Path) -> Process {
    let config = data.join("node.toml");
    std::fs::write(&config, format!("limit.head.timeout.ms = {HEAD_MS}\nlimit.body.idle.timeout.ms = {BODY_MS}\n"))
        .unwrap();
    Process::start_with(&data.join("data"), &["--config", config.to_str().unwrap()]).unwrap()
}

/// Waits until the node closes the connection. Returns whether it did so in time.
fn is_closed(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(CLOSE_TIMEOUT)).unwrap();
    match stream.read_to_end(&mut Vec::new()) {
        Ok(_) => true,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

/// Sends `drop` again and again with a pause, until the node closes the connection. Returns whether it did so in time.
fn trickles_until_closed(address: SocketAddr, first: &[u8], drop: &[u8], pause: Duration) -> bool {
    let mut stream = connect(address).unwrap();
    stream.write_all(first).unwrap();
    stream.set_read_timeout(Some(pause)).unwrap();
    let start = Instant::now();
    while start.elapsed() < CLOSE_TIMEOUT {
        // The read serves as the pause, because it ends early when the node closes the connection.
        match stream.read(&mut [0; 1024]) {
            Ok(0) => return true,
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => return true,
        }
        if stream.write_all(drop).is_err() {
            return true;
        }
    }
    false
}

/// A connection whose head does not arrive, or arrives too slowly, is closed. A thousand such connections do not block
/// others.
#[test]
fn connections_with_slow_heads_are_closed() {
    let data = tempfile::tempdir().unwrap();
    let node = impatient_node(data.path());
    let address = node.address();
    let mut idlers: Vec<_> = (0..500).map(|_| connect(address).unwrap()).collect();
    for idler in &mut idlers {
        idler.write_all(b"GET /v1/topics HTTP/1.1\r\nhost: x\r\n").unwrap();
    }
    assert_eq!(http::get(address, "/v1/topics").unwrap().status, 200, "others are served meanwhile");
    assert!(trickles_until_closed(
        address,
        b"GET /v1/topics HTTP/1.1\r\n",
        b"x-drip: 1\r\n",
        Duration::from_millis(HEAD_MS / 4)
    ));
    for mut idler in idlers {
        assert!(is_closed(&mut idler), "half a head was kept waiting");
    }
}

/// A body that stops is refused with 408, writes nothing, and releases its reserved memory.
#[test]
fn slow_bodies_are_refused() {
    let data = tempfile::tempdir().unwrap();
    let node = impatient_node(data.path());
    let address = node.address();
    create_topic(address, r#"{"name":"t"}"#);
    let body = r#"{"records":[{"value":1},"#;
    let request = Request::json("/v1/topics/t/records", body).length("33554432").bytes(address);
    // The stated lengths of these bodies are several times the node's memory limit.
    let rounds = (0..3).map(|_| (0..20).map(|_| connect(address).unwrap()).collect::<Vec<_>>());
    for mut streams in rounds {
        for stream in &mut streams {
            stream.write_all(&request).unwrap();
        }
        for stream in &mut streams {
            stream.set_read_timeout(Some(CLOSE_TIMEOUT)).unwrap();
            let response = read_answer(stream, false).unwrap();
            assert_eq!((response.status, response.code().as_str()), (408, "request-timeout"), "{}", response.text());
            assert!(is_closed(stream), "the connection is closed with the answer");
        }
    }
    let good = Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#).send(address).unwrap();
    assert_eq!((good.status, &good.json()["results"][0]["offset"]), (200, &0.into()), "{}", good.text());
}

/// A client that is still sending its body gets the response that refuses the request, not a connection reset.
#[test]
fn refusals_reach_busy_senders() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let mut stream = connect(node.address()).unwrap();
    stream.write_all(&Request::json("/v1/topics/t/records", "{").length("1000000000").bytes(node.address())).unwrap();
    for _ in 0..3 {
        // The node has answered long ago, but a client that only writes does not know it yet.
        std::thread::sleep(Duration::from_millis(700));
        stream.write_all(&[b' '; 1 << 16]).unwrap();
    }
    stream.set_read_timeout(Some(CLOSE_TIMEOUT)).unwrap();
    let response = read_answer(&mut stream, false).unwrap();
    assert_eq!((response.status, response.code().as_str()), (404, "topic-not-found"), "{}", response.text());
}

/// A client that does not read its responses blocks no other client.
#[test]
fn clients_that_do_not_read_block_no_others() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    create_topic(address, r#"{"name":"t"}"#);
    let text = "v".repeat(500_000);
    for _ in 0..20 {
        assert_eq!(
            Request::json("/v1/topics/t/records", format!(r#"{{"records":[{{"text":"{text}"}}]}}"#))
                .send(address)
                .unwrap()
                .status,
            200
        );
    }
    let fetch = Request::get("/v1/topics/t/partitions/0/records?offset=0&max_bytes=67108864");
    // Few enough to stay below the memory limit, at which other requests would be refused.
    let mut silent: Vec<_> = (0..8).map(|_| connect(address).unwrap()).collect();
    for stream in &mut silent {
        stream.write_all(&fetch.bytes(address)).unwrap();
    }
    assert_eq!(fetch.send(address).unwrap().json()["records"].as_array().map(Vec::len), Some(20));
    assert_eq!(
        Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#).send(address).unwrap().status,
        200
    );
    // A client that reads late still gets the complete response.
    let late = read_answer(&mut silent[0], false).unwrap();
    assert_eq!(late.json()["records"].as_array().map(Vec::len), Some(20));
}
