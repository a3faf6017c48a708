//! A reader continues exactly at its cursor, and is told if it cannot.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use tidegate_tests::live::cut_after;
use tidegate_tests::proxy::Random;

use super::*;

const PARTITIONS: usize = 3;

/// What a reader has got in each partition, and its cursor.
#[derive(Default)]
struct Reader {
    values: [Vec<u64>; PARTITIONS],
    cursor: String,
}

impl Reader {
    fn take(&mut self, frame: &Value) {
        assert!(frame["op"] != "gap" && frame["op"] != "error", "{frame}");
        for record in records(frame) {
            let values = &mut self.values[usize::try_from(record["partition"].as_u64().unwrap()).unwrap()];
            assert_eq!(record["offset"], values.len(), "a gap or a duplicate");
            values.push(record["value"].as_u64().unwrap());
        }
        frame["cursor"].as_str().inspect(|cursor| (*cursor).clone_into(&mut self.cursor));
    }

    /// Reads until the connection breaks. The transports are 0: socket, 1: events, 2: lines.
    fn follow(&mut self, address: SocketAddr, transport: u64) -> anyhow::Result<()> {
        if transport == 0 {
            let mut socket = Socket::open(address, false)?;
            socket.send(
                &json!({"op": "hello", "subs": [{"sub": 1, "topic": "t", "from": {"cursor": self.cursor}, "credit": {"records": 37}}]}),
            )?;
            loop {
                let frame = socket.frame()?;
                self.take(&frame);
                socket.send(
                    &json!({"op": "credit", "sub": 1, "records": records(&frame).len(), "bytes": frame["bytes"]}),
                )?;
            }
        }
        let target = "/v1/topics/t/stream?max_event_bytes=32768";
        let mut stream = match transport {
            1 => Stream::open(address, &format!("{target}&at=latest"), &format!("last-event-id: {}\r\n", self.cursor))?,
            _ => Stream::open(address, &format!("{target}&format=ndjson&cursor={}", self.cursor), "")?,
        };
        loop {
            self.take(&stream.frame()?);
            assert!(transport != 1 || stream.id == self.cursor);
        }
    }

    /// Follows until `wanted` connections have delivered records and were cut. With transport 3, each connection has a
    /// random one.
    fn suffer(mut self, node: &RwLock<SocketAddr>, transport: u64, wanted: usize) -> Self {
        let mut random = Random::new(transport);
        let mut cuts = 0;
        let mut bytes = 4_000;
        while cuts < wanted {
            let proxy = cut_after(*node.read(), random.below(bytes)).unwrap();
            let before = self.values.each_ref().map(Vec::len);
            self.follow(proxy, if transport == 3 { random.below(3) } else { transport }).unwrap_err();
            // A reader that is behind gets large frames.
            (cuts, bytes) =
                if before == self.values.each_ref().map(Vec::len) { (cuts, 80_000) } else { (cuts + 1, 4_000) };
        }
        self
    }
}

/// Readers on each transport, and one that changes it, are cut at random bytes while records flow and the node is
/// killed. Each gets what a fetch finds in the log at the end.
fn cut_readers(cuts: usize) {
    let mut site = Site::new(3);
    let cursor = site.stream("").frame().unwrap()["cursor"].as_str().unwrap().to_owned();
    let node = &RwLock::new(site.node.address());
    let is_over = AtomicBool::new(false);
    let mut kills = 0;
    let readers = std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0_usize..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let records: Vec<_> =
                    (round * 30..).take(30).map(|n| json!({"partition": n % PARTITIONS, "value": n})).collect();
                let request = Request::json("/v1/topics/t/records", json!({"records": records}).to_string());
                let address = *node.read();
                // A kill can come at any point of a write.
                let _ = request.send(address);
            }
        });
        let readers = [0, 1, 2, 3].map(|transport| {
            let reader = Reader { cursor: cursor.clone(), ..Reader::default() };
            scope.spawn(move || reader.suffer(node, transport, cuts))
        });
        while !readers.iter().all(|reader| reader.is_finished()) {
            std::thread::sleep(Duration::from_secs(1));
            let mut address = node.write();
            site.node.restart(site.data.path()).unwrap();
            *address = site.node.address();
            kills += 1;
        }
        is_over.store(true, Ordering::Relaxed);
        readers.map(|reader| reader.join().unwrap())
    });
    let mut log = Reader::default();
    for (reader, partition) in
        readers.iter().flat_map(|reader| (0..PARTITIONS).map(move |partition| (reader, partition)))
    {
        while log.values[partition].len() < reader.values[partition].len() {
            let page = site.get(&format!(
                "/v1/topics/t/partitions/{partition}/records?max_records=10000&offset={}",
                log.values[partition].len()
            ));
            assert!(!records(&page).is_empty(), "a reader has got records that the log lacks");
            log.take(&page);
        }
        assert!(log.values[partition].starts_with(&reader.values[partition]));
    }
    println!(
        "{cuts} cuts for each of 4 readers, {kills} kills; records: {:?}",
        readers.map(|reader| reader.values.map(|it| it.len()))
    );
}

/// If retention overtakes a reader, it gets one gap with the range: while it is connected, and when it comes back.
#[test]
fn retention_gives_one_gap() {
    let site = Site::with(1, &[("TIDEGATE_LOG_RETENTION_CHECK_INTERVAL_MS", "100")]);
    site.call("PATCH", "/v1/topics/t", &json!({"config": {"segment.bytes": "1048576", "retention.bytes": "1"}}));
    let mut socket = site.subscribe(&json!({"credit": {"records": 2}}));
    site.fill(0, 10);
    let cursor = expect(&mut socket, "records")["cursor"].clone();
    for earliest in [0, 11, 12] {
        site.produce([json!({"text": "x".repeat(700_000)})]);
        assert!((0..100_000).any(|_| site.get("/v1/topics/t/partitions/0/offsets")["earliest_offset"] == earliest));
        assert_quiet(&mut socket);
    }
    let mut stream = site.stream(&format!("cursor={}", cursor.as_str().unwrap()));
    let connected =
        vec![ask(&mut socket, &json!({"op": "credit", "sub": 1, "records": 9}), "gap"), expect(&mut socket, "records")];
    for frames in [connected, until_caught_up(|| stream.frame()).split_off(1)] {
        assert_eq!(
            json!([frames[0]["from"], frames[0]["to"], frames[0]["reason"], offsets(&frames[1])]),
            json!([2, 12, "retention", [12]])
        );
    }
}

/// If a repair has removed records that a reader has got, the reader goes back to the records that took their offsets.
#[test]
fn a_shortened_log_is_reported() {
    let mut site = Site::new(1);
    (0..4).for_each(|n| site.produce([json!({"text": format!("record {n}")})]));
    let cursor = site.stream("").frame().unwrap()["cursor"].clone();
    site.node.kill().unwrap();
    crate::groups::starts::damage(site.data.path(), "t-0", "record 2");
    tidegate_tests::process::run(&["log", "repair", site.data.path().to_str().unwrap(), "--yes"]).unwrap();
    site.node = Process::start(site.data.path()).unwrap();
    // The gap precedes `caught_up`, and the cursors before it still lead to it.
    let first = site.stream(&format!("cursor={}", cursor.as_str().unwrap())).frame().unwrap();
    let mut stream = site.stream(&format!("follow=false&cursor={}", first["cursor"].as_str().unwrap()));
    assert_eq!([(); 3].map(|()| stream.frame().unwrap()["op"].clone()), ["ok", "gap", "caught_up"]);
    site.fill(0, 3);
    let mut socket = site.subscribe(&json!({"from": {"cursor": cursor}}));
    let gap = expect(&mut socket, "gap");
    let read = offsets(&expect(&mut socket, "records"));
    assert_eq!(json!([gap["from"], gap["to"], gap["reason"], read]), json!([4, 2, "truncation", [2, 3, 4]]));
}

/// A reader that has caught up gets many small frames at once. They keep its credit, and each has its own cursor.
#[test]
fn frames_of_one_round_have_their_own_cursors() {
    let site = Site::new(2);
    let mut socket = site.subscribe(&json!({"max_records": 1, "credit": {"records": 250, "bytes": 1 << 20}}));
    expect(&mut socket, "caught_up");
    site.fill(1, 300);

    let frames = Vec::from_iter((0..250).map(|_| expect(&mut socket, "records")));
    assert_quiet(&mut socket);
    assert_eq!(Vec::from_iter(frames.iter().map(offsets)), Vec::from_iter((0..250).map(|offset| vec![offset])));
    for last in [0, 1, 100, 249] {
        let mut resumed = site.subscribe(&json!({"from": {"cursor": frames[last]["cursor"]}, "max_records": 1}));
        assert_eq!(offsets(&expect(&mut resumed, "records")), [last as u64 + 1]);
    }
}

#[test]
fn readers_are_cut() {
    cut_readers(60);
}

#[test]
#[ignore = "make test-long"]
fn readers_are_cut_a_thousand_times() {
    cut_readers(1_000);
}
