//! Clients that request much more than they read: the node's memory for them is limited, and other clients are not
//! blocked for long.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use tidegate_tests::http::{self, Request, connect};
use tidegate_tests::process::Process;
use tidegate_tests::usage::memory_bytes;
use tidegate_tests::wait::TIMEOUT;
use tidegate_types::Limits;

use crate::topic::create_topic;

const READERS: usize = 40;
const VALUE_BYTES: usize = 30 << 20;
/// Memory outside the limit: batches that threads decompress before their size is known, and connections.
const SLACK_BYTES: u64 = 192 << 20;

fn peak_bytes(node: &Process) -> u64 {
    memory_bytes(node.id(), "VmHWM").unwrap()
}

/// Sends a request, reads the status, and stops reading.
fn ask(address: SocketAddr, request: &Request) -> TcpStream {
    let mut stream = connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&request.bytes(address)).unwrap();
    stream
}

fn status(stream: &mut TcpStream) -> u16 {
    let mut head = [0; 12];
    stream.read_exact(&mut head).unwrap();
    std::str::from_utf8(&head[9..]).unwrap().parse().unwrap()
}

/// Waits until the memory for closed connections is released. A response in progress has to be finished first.
fn await_memory(address: SocketAddr, target: &str) {
    for _ in 0..600 {
        let response = http::get(address, target).unwrap();
        if response.status == 200 {
            return;
        }
        assert_eq!(response.code(), "overloaded", "{}", response.text());
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("{target} stays refused");
}

/// Forty clients request values that are small on disk and huge when decompressed, in every format, and do not read
/// them. The node stays within its memory limit, refuses what exceeds it, and works normally when the clients are gone.
#[test]
fn clients_that_do_not_read_cannot_fill_memory() {
    check_memory(&[Request::get("/v1/topics/t/partitions/0/records/1")]);
}

/// The same holds for the other forms of a response.
#[test]
#[ignore = "make test-long"]
fn no_form_of_a_response_fills_memory() {
    check_memory(&[
        Request::get("/v1/topics/t/partitions/0/records?offset=0&max_bytes=67108864"),
        Request::get("/v1/topics/t/partitions/0/records?offset=0&max_bytes=67108864").header("accept-encoding", "gzip"),
        Request::get("/v1/topics/t/partitions/0/batches?offset=0&max_bytes=1"),
    ]);
}

fn check_memory(forms: &[Request]) {
    let data = tempfile::tempdir().unwrap();
    // The allocator returns freed memory at once, so that the test sees what the node uses.
    let node = Process::start_in(data.path(), &[], &[("MIMALLOC_PURGE_DELAY", "0")]).unwrap();
    let address = node.address();
    let topic = r#"{"name":"t","partitions":1,"config":{"max.message.bytes":"33554432","compression.type":"gzip"}}"#;
    create_topic(address, topic);
    for _ in 0..3 {
        let value =
            Request::new("POST", "/v1/topics/t/raw").header("content-type", "text/plain").body(vec![b'v'; VALUE_BYTES]);
        assert_eq!(value.send(address).unwrap().status, 200);
    }
    let before = peak_bytes(&node);
    let bound = Limits::default().in_flight_bytes as u64 + SLACK_BYTES;
    for form in forms {
        let mut readers: Vec<_> = (0..READERS).map(|_| ask(address, form)).collect();
        let statuses: Vec<_> = readers.iter_mut().map(status).collect();
        let served = statuses.iter().filter(|status| **status == 200).count();
        println!("{form:?}: {served} of {READERS} served, {} MiB more at the peak", (peak_bytes(&node) - before) >> 20);
        assert!(statuses.iter().all(|status| matches!(status, 200 | 503)), "{form:?}: {statuses:?}");
        assert!(served > 0, "{form:?}: nobody was served");
        assert!(
            peak_bytes(&node) < before + bound,
            "{form:?}: {} MiB more than before",
            (peak_bytes(&node) - before) >> 20
        );
        drop(readers);
        await_memory(address, "/v1/topics/t/partitions/0/records/1");
    }
}
