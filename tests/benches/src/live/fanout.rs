//! Measures fan-out from one publisher to many subscribers. The same subscriber code is used for every server: it
//! counts a marker in the payloads and parses nothing else.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use parking_lot::Mutex;
use serde_json::json;
use tidegate_tests::usage::cpu_seconds;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::servers::{Kind, Server};
use crate::steady::warm_up;

const RECORD_BYTES: usize = 1_024;
const SPAN: Duration = Duration::from_secs(1);
const ROUNDS: usize = 5;
/// Without a rate: records in one publication, and how far the publisher may be ahead of the average subscriber.
const BURST: usize = 100;
const AHEAD: u64 = 500;
/// A record begins with this mark and its time in µs, as 12 digits.
const MARK: u8 = b'@';

/// What all subscribers have got.
pub(crate) struct Received {
    begun: Instant,
    pub(crate) records: AtomicU64,
    /// The times from publication to receipt in µs, of every tenth subscriber.
    latencies: Mutex<Vec<u64>>,
    publisher: std::thread::Thread,
    /// The count of records for which the publisher waits.
    awaited: AtomicU64,
}

impl Received {
    pub(crate) fn new() -> Arc<Self> {
        let (records, latencies) = Default::default();
        Arc::new(Self {
            begun: Instant::now(),
            records,
            latencies,
            publisher: std::thread::current(),
            awaited: u64::MAX.into(),
        })
    }

    fn micros(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    pub(crate) fn record(&self) -> String {
        format!("@{:012}{}", self.micros(), "x".repeat(RECORD_BYTES - 13))
    }

    fn wait_for(&self, records: u64) -> anyhow::Result<()> {
        self.awaited.store(records, Ordering::SeqCst);
        while self.records.load(Ordering::SeqCst) < records {
            ensure!(self.begun.elapsed() < 30 * SPAN, "records are missing");
            std::thread::park_timeout(SPAN);
        }
        self.awaited.store(u64::MAX, Ordering::SeqCst);
        Ok(())
    }
}

/// Finds the payloads in the bytes of a WebSocket.
#[derive(Default)]
struct Deframer {
    header: Vec<u8>,
    left: usize,
}

impl Deframer {
    fn payloads(&mut self, mut bytes: &[u8], mut visit: impl FnMut(&[u8])) {
        while let [first, rest @ ..] = bytes {
            if self.left > 0 {
                let (payload, rest) = bytes.split_at(self.left.min(bytes.len()));
                visit(payload);
                self.left -= payload.len();
                bytes = rest;
                continue;
            }
            self.header.push(*first);
            bytes = rest;
            let length = match (self.header.len(), self.header.get(1)) {
                (2, Some(..126)) => &self.header[1..],
                (4, Some(126)) | (10, _) => &self.header[2..],
                _ => continue,
            };
            self.left = length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
            self.header.clear();
        }
    }
}

/// Takes a connection over from a blocking client that has read all that was sent.
pub(crate) fn adopt(stream: std::net::TcpStream) -> std::io::Result<Arc<TcpStream>> {
    stream.set_nonblocking(true)?;
    TcpStream::from_std(stream).map(Arc::new)
}

pub(crate) async fn read(stream: Arc<TcpStream>, received: Arc<Received>, is_timed: bool) {
    thread_local!(static BUFFER: std::cell::RefCell<Vec<u8>> = vec![0; 128 << 10].into());
    let mut deframer = Deframer::default();
    let mut take = |buffer: &mut Vec<u8>| {
        let length = stream.try_read(buffer)?;
        let now = received.micros();
        let mut count = 0;
        let mut latencies = is_timed.then(|| received.latencies.lock());
        deframer.payloads(&buffer[..length], |payload| {
            for at in memchr::memchr_iter(MARK, payload) {
                count += 1;
                let sent = || str::from_utf8(payload.get(at + 1..at + 13)?).ok()?.parse::<u64>().ok();
                latencies.iter_mut().for_each(|latencies| latencies.extend(sent().map(|sent| now - sent)));
            }
        });
        if received.records.fetch_add(count, Ordering::SeqCst) + count >= received.awaited.load(Ordering::SeqCst) {
            received.publisher.unpark();
        }
        Ok::<_, std::io::Error>(length)
    };
    while stream.readable().await.is_ok() && !matches!(BUFFER.with_borrow_mut(&mut take), Ok(0)) {
        tokio::task::coop::consume_budget().await;
    }
}

/// Deliveries/s, seconds of the server's CPU time per million deliveries, and p50 and p99 in ms.
async fn measure(kind: Kind, subscribers: u64, rate: Option<u32>) -> anyhow::Result<[f64; 4]> {
    let server = Server::start(kind)?;
    let received = Received::new();
    let mut readers = JoinSet::new();
    for number in 0..subscribers {
        let socket = server.open(Some(json!({"records": 1_u64 << 50, "bytes": 1_u64 << 50})))?;
        readers.spawn(read(adopt(socket.into_inner())?, Arc::clone(&received), number % 10 == 0));
    }
    let mut publisher = server.open(None)?;
    let mut responses = publisher.get_ref().try_clone()?;
    std::thread::spawn(move || std::io::copy(&mut responses, &mut std::io::sink()));
    let begun = Instant::now();
    let cpu = cpu_seconds(server.process)?;
    let mut sent = 0_u64;
    while begun.elapsed() < SPAN {
        // With a rate, the second bound keeps the requests in flight below the node's limit. A server that reaches it
        // misses the rate.
        let (count, ahead) = if rate.is_some() { (1, 200) } else { (BURST, AHEAD) };
        received.wait_for(sent.saturating_sub(ahead) * subscribers)?;
        rate.inspect(|rate| std::thread::sleep((Duration::from_secs(sent) / *rate).saturating_sub(begun.elapsed())));
        publisher.send(server.publication(sent, &received.record(), count))?;
        sent += count as u64;
    }
    received.wait_for(sent * subscribers)?;
    let seconds = begun.elapsed().as_secs_f64();
    let cpu = cpu_seconds(server.process)? - cpu;
    let deliveries = (sent * subscribers) as f64;
    readers.shutdown().await;
    let mut latencies = received.latencies.lock();
    latencies.sort_unstable();
    let ms = |percent: usize| latencies[latencies.len() * percent / 100] as f64 / 1e3;
    Ok([deliveries / seconds, cpu / deliveries * 1e6, ms(50), ms(99)])
}

pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Measures all servers in turn, at `rate` records/s or as fast as the subscribers read.
pub(crate) async fn compare(rate: Option<u32>) -> anyhow::Result<()> {
    let mut kinds = vec![Kind::Tidegate, Kind::Batched, Kind::Plain];
    kinds.extend(Server::start(Kind::Nats).ok().map(|server| server.kind));
    println!(
        "\n| subscribers | server | deliveries/s | CPU s a million | p50 ms | p99 ms | Tidegate to this |\n{}|",
        "|---".repeat(7)
    );
    for subscribers in [1, 100, 1_000] {
        // Each round starts a new server, so this only shows that the peer's rate is steady.
        if kinds.contains(&Kind::Nats) {
            let round = async || measure(Kind::Nats, subscribers, rate).await.map(|[deliveries, ..]| deliveries);
            anyhow::ensure!(warm_up(round).await?, "no two rounds of NATS agree");
        }

        let mut results = vec![Vec::new(); kinds.len()];
        for index in (0..ROUNDS).flat_map(|_| 0..kinds.len()) {
            results[index].push(measure(kinds[index], subscribers, rate).await?);
        }
        for (kind, rounds) in kinds.iter().zip(&results) {
            let [rate, cpu, p50, p99] = [0, 1, 2, 3].map(|figure| median(rounds.iter().map(|round| round[figure])));
            let ratios = || results[0].iter().zip(rounds).map(|(ours, theirs)| ours[0] / theirs[0]);
            let least = ratios().fold(f64::INFINITY, f64::min);
            let most = ratios().fold(0.0, f64::max);
            let ratio = format!("{:.2} ({least:.2} to {most:.2})", median(ratios()));
            println!("| {subscribers} | {kind:?} | {:.0} k | {cpu:.2} | {p50:.2} | {p99:.1} | {ratio} |", rate / 1e3);
        }
    }
    Ok(())
}
