//! Stored batches over HTTP: sent by `sendfile` where possible, copied otherwise, and always the exact bytes of the
//! files.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rustix::fs::{Advice, fadvise};
use tempfile::TempDir;
use tidegate_tests::http::{self, Answer, Request, connect, read_answer};
use tidegate_tests::process::Process;

use crate::topic::create_topic;

const BATCHES: &str = "/v1/topics/t/partitions/0/batches";
/// Most records have 900 KB, together more than the sockets can hold. The last ones are small, and the file behind them
/// is preallocated with zeros.
const RECORDS: usize = 40;
const LARGE_RECORDS: usize = 36;
const VALUE_BYTES: usize = 900_000;

/// The values contain no zeros and are all different.
static VALUES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let value = |n: usize| {
        let bytes = if n < LARGE_RECORDS { VALUE_BYTES } else { 1_000 };
        (0..bytes).map(|i| u8::try_from((i * 7 + n * 13 + i / 251) % 255 + 1).unwrap()).collect()
    };
    (0..RECORDS).map(value).collect()
});

struct Node {
    data: TempDir,
    process: Process,
}

impl Node {
    /// Starts a node with a topic of one partition and nine segments.
    fn filled() -> Self {
        Self::with_segments(4 << 20)
    }

    fn with_segments(bytes: usize) -> Self {
        let data = tempfile::tempdir().unwrap();
        // Without the journal, small writes leave zeros after the batches.
        let process = Process::start_with(data.path(), &["--set", "journal.bytes=0"]).unwrap();
        let topic = format!(r#"{{"name":"t","partitions":1,"config":{{"segment.bytes":"{bytes}"}}}}"#);
        create_topic(process.address(), topic);
        for value in VALUES.iter().cloned() {
            let request =
                Request::new("POST", "/v1/topics/t/raw").header("content-type", "application/octet-stream").body(value);
            assert_eq!(request.send(process.address()).unwrap().status, 200);
        }
        Self { data, process }
    }

    fn logs(&self) -> Vec<PathBuf> {
        logs(&self.data.path().join("t-0"))
    }

    /// The expected response to a read of all batches.
    fn stored(&self) -> Vec<u8> {
        self.logs().iter().flat_map(|path| batches_of(path)).collect()
    }

    /// Removes these files from the page cache.
    fn evict<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) {
        for path in paths {
            fadvise(File::open(path).unwrap(), 0, None, Advice::DontNeed).unwrap();
        }
    }

    /// Deletes all records and waits until their files are deleted.
    fn trim_all(&self) {
        let order = format!(r#"{{"before_offset":{RECORDS}}}"#);
        let trimmed = Request::json("/v1/topics/t/partitions/0/trim", order).send(self.process.address()).unwrap();
        assert_eq!(trimmed.status, 200, "{}", trimmed.text());
        while self.logs().len() > 1 {
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
    }

    fn get(&self, query: &str) -> Answer {
        http::get(self.process.address(), &format!("{BATCHES}?{query}")).unwrap()
    }

    /// The number of bytes that were sent by this path (`sendfile` or `copy`).
    fn bytes_by(&self, path: &str) -> u64 {
        self.metric(&format!("tidegate_fetch_bytes_total{{path=\"{path}\"}}"))
    }

    fn metric(&self, name: &str) -> u64 {
        let text = http::get(self.process.address(), "/metrics").unwrap().text();
        text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or(0)
    }

    /// Requests all batches and reads only the head and the first byte of the response.
    fn begin(&self, query: &str) -> (std::net::TcpStream, usize, Vec<u8>) {
        let mut stream = connect(self.process.address()).unwrap();
        stream.write_all(&Request::get(&format!("{BATCHES}?{query}")).bytes(self.process.address())).unwrap();
        let head = read_answer(&mut stream, true).unwrap();
        assert_eq!(head.status, 200);
        let mut first = vec![0];
        stream.read_exact(&mut first).unwrap();
        (stream, head.header("content-length").unwrap().parse().unwrap(), first)
    }
}

fn logs(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut logs: Vec<_> =
        entries.filter(|path| path.extension().is_some_and(|extension| extension == "log")).collect();
    logs.sort();
    logs
}

/// The batches in a segment's file without the zeros behind them.
fn batches_of(path: &Path) -> Vec<u8> {
    let mut bytes = fs::read(path).unwrap();
    let mut end = 0;
    while let Some(length) =
        bytes.get(end + 8..end + 12).map(|length| u32::from_be_bytes(length.try_into().unwrap())).filter(|it| *it > 0)
    {
        end += 12 + length as usize;
    }
    bytes.truncate(end);
    bytes
}

fn assert_same(got: &[u8], expected: &[u8], what: &str) {
    let differs = got.iter().zip(expected).position(|(a, b)| a != b);
    assert!(
        got.len() == expected.len() && differs.is_none(),
        "{what}: {} of {} bytes, first other one at {differs:?}",
        got.len(),
        expected.len()
    );
}

/// Over HTTP/1.1, `sendfile` sends stored batches of all segments in one response, also from a cold disk. A reader that
/// continues at `Next-Offset` gets each batch once.
#[test]
fn batches_are_sent_by_sendfile() {
    let node = Node::filled();
    let stored = node.stored();
    assert!(node.logs().len() >= 5);
    let in_files: u64 = node.logs().iter().map(|path| fs::metadata(path).unwrap().len()).sum();
    assert!(in_files > stored.len() as u64, "the last file is prepared");
    let response = node.get("offset=0&max_bytes=67108864");
    assert_eq!(
        (response.status, response.header("next-offset"), response.header("caught-up")),
        (200, Some("40"), Some("true"))
    );
    assert_same(&response.body, &stored, "all at once");
    assert_eq!((node.bytes_by("sendfile"), node.bytes_by("copy")), (stored.len() as u64, 0));

    Node::evict(&node.logs());
    let cold_before = node.metric("tidegate_cold_reads_total ");
    assert_same(&node.get("offset=0&max_bytes=67108864").body, &stored, "all at once, from the disk");
    let cold_reads = node.metric("tidegate_cold_reads_total ") - cold_before;
    assert!(
        cold_reads > 2,
        "one to find the batches, the others for what is sent: each is read on another thread first"
    );
    Node::evict(&node.logs());
    let mut next = "0".to_owned();
    let mut all = Vec::new();
    while next != "40" {
        let response = node.get(&format!("offset={next}&max_bytes=6000000"));
        assert!(response.status == 200 && !response.body.is_empty() && response.body.len() <= 6_000_000);
        all.extend(response.body.iter());
        next = response.header("next-offset").unwrap().to_owned();
    }
    assert_same(&all, &stored, "piece by piece, from the disk");
    assert_eq!(node.bytes_by("copy"), 0);
}

/// All kinds of requests get the bytes of the files or none, and never the placeholders that stand for them inside the
/// node.
#[tokio::test]
#[ignore = "make test-long"]
async fn placeholders_are_never_sent() {
    let node = Node::filled();
    let address = node.process.address();
    let stored = node.stored();
    let all = format!("{BATCHES}?offset=0&max_bytes=67108864");

    let head = Request::new("HEAD", &all).send(address).unwrap();
    assert_eq!(
        (head.status, head.body.len(), head.header("content-length")),
        (200, 0, Some(stored.len().to_string().as_str()))
    );
    let coded = Request::get(&all).header("accept-encoding", "gzip, zstd, br").send(address).unwrap();
    assert_eq!((coded.status, coded.header("content-encoding")), (200, None));
    assert_same(&coded.body, &stored, "a client that takes codings");
    assert_eq!(node.bytes_by("copy"), 0);
    let mut old = connect(address).unwrap();
    write!(old, "GET {all} HTTP/1.0\r\nhost: {address}\r\n\r\n").unwrap();
    let old = read_answer(&mut old, false).unwrap();
    assert_same(&old.body, &stored, "HTTP/1.0");
    assert_eq!(node.bytes_by("copy"), stored.len() as u64);

    // On one connection with pipelined requests, all kinds of responses arrive in order.
    let mut requests = Vec::<u8>::new();
    let part = format!("{BATCHES}?offset=3&max_bytes=2000000");
    let kinds =
        [("GET", &part), ("HEAD", &part), ("GET", &all), ("GET", &"/livez".to_owned()), ("GET", &part), ("GET", &part)];
    kinds.iter().for_each(|(method, target)| {
        write!(requests, "{method} {target} HTTP/1.1\r\nhost: {address}\r\n\r\n").unwrap()
    });
    let mut stream = connect(address).unwrap();
    stream.write_all(&requests).unwrap();
    let expected_part = http::get(address, &part).unwrap().body;
    let batch_bytes = 12 + usize::try_from(u32::from_be_bytes(stored[8..12].try_into().unwrap())).unwrap();
    assert_same(&expected_part, &stored[3 * batch_bytes..5 * batch_bytes], "two records from the fourth on");
    for (method, target) in kinds {
        let response = read_answer(&mut stream, method == "HEAD").unwrap();
        assert_eq!(response.status, 200, "{method} {target}");
        match target.as_str() {
            _ if method == "HEAD" => {}
            "/livez" => assert!(response.text().len() < 1000),
            path if path == part => assert_same(&response.body, &expected_part, "a part, in a row of requests"),
            _ => assert_same(&response.body, &stored, "all, in a row of requests"),
        }
    }

    // Clients disconnect in the middle of a response.
    for _ in 0..5 {
        drop(node.begin("offset=0&max_bytes=67108864"));
    }
    assert_eq!(node.bytes_by("copy"), stored.len() as u64, "nothing but what HTTP/1.0 got");

    let client = http::library().http2_prior_knowledge().build().unwrap();
    let over_2 = client.get(format!("http://{address}{all}")).send().await.unwrap();
    assert_eq!(over_2.version(), reqwest::Version::HTTP_2);
    assert_same(&over_2.bytes().await.unwrap(), &stored, "HTTP/2");
    assert_eq!(node.bytes_by("copy"), 2 * stored.len() as u64);
}

/// A response that has begun is completed byte for byte, even if all its records are trimmed and the files deleted.
#[test]
fn responses_survive_a_trim() {
    let node = Node::filled();
    let stored = node.stored();
    let (mut stream, length, mut got) = node.begin("offset=0&max_bytes=67108864");
    assert_eq!(length, stored.len());
    node.trim_all();
    assert_eq!(node.get("offset=0").status, 416);
    got.resize(length, 0);
    stream.read_exact(&mut got[1..]).unwrap();
    assert_same(&got, &stored, "after the trim");
}

/// A reader gets the exact bytes of many small segments, half of them not in the page cache, beside a client that
/// hardly reads, and while all records are deleted. The slow client gets them as well.
#[test]
#[ignore = "make test-long"]
fn cold_segments_are_read_during_a_trim() {
    let node = Node::with_segments(1 << 20);
    let stored = node.stored();
    let logs = node.logs();
    assert!(logs.len() >= 30);
    let (mut slow, length, mut slow_got) = node.begin("offset=0&max_bytes=67108864");
    Node::evict(logs.iter().step_by(2));
    let (mut stream, _, mut got) = node.begin("offset=0&max_bytes=67108864");
    assert_eq!(length, stored.len());
    got.resize(length / 2, 0);
    stream.read_exact(&mut got[1..]).unwrap();
    slow_got.resize(2, 0);
    slow.read_exact(&mut slow_got[1..]).unwrap();
    node.trim_all();
    got.resize(length, 0);
    stream.read_exact(&mut got[length / 2..]).unwrap();
    assert_same(&got, &stored, "half of it before the trim, half of it after");
    slow_got.resize(length, 0);
    slow.read_exact(&mut slow_got[2..]).unwrap();
    assert_same(&slow_got, &stored, "the slow client");
    assert_eq!((node.bytes_by("sendfile"), node.bytes_by("copy")), (2 * length as u64, 0));
}

/// If a file is truncated while it is sent, the connection is closed. The bytes before that are correct.
#[test]
fn truncated_files_close_the_connection() {
    let node = Node::filled();
    let stored = node.stored();
    let (mut stream, length, mut got) = node.begin("offset=0&max_bytes=67108864");
    for path in node.logs() {
        fs::OpenOptions::new().write(true).open(path).unwrap().set_len(0).unwrap();
    }
    let _ = stream.read_to_end(&mut got);
    assert!(got.len() < length, "all {length} bytes came, of files that were cut");
    assert_same(&got, &stored[..got.len()], "what came before the end");
}
