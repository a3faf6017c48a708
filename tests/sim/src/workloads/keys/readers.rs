//! Reads by key: single requests, listings, and readers that wait for a key's records.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use tidegate_cluster::{
    Error, FetchLimits, FetchRequest, Gateway, Isolation, KeyRecords, LogChanges, LogHandle, OffsetReset,
    StartPosition, Topic,
};
use tidegate_types::{Key, NodeId, Offset};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{sleep, timeout};

use super::ledger::{KeyEnd, Ledger, Read};
use crate::client::{Failure, decode, request_to};
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

/// The number of keys that are written during the whole run.
pub const HOT_KEYS: u64 = 3;
/// Longer than any run, so that no timeout hides a missed wake-up.
const FOREVER: Duration = Duration::from_secs(3_600);
/// A reader that reads this often in a row, without advancing or waiting, is in a busy loop.
const FUTILE_READS_MAX: u32 = 50;

/// Some keys are long, so that they fill the index's memory and pages.
pub fn key(number: u64) -> Key {
    let padding = if number % 4 == 3 { number * 97 % 900 } else { 0 };
    Key::new(format!("{number}{}", "-".repeat(padding as usize)).as_bytes()).unwrap()
}

/// Nothing is sent to a node that does not know yet that the topic has an index.
pub fn indexed_topic(gateway: &Gateway, name: &str) -> Result<Arc<Topic>, Failure> {
    Some(gateway.topic(name)?).filter(|topic| topic.key_index_generation().is_some()).ok_or(Failure::Unsent)
}

/// Repeats a request until it succeeds, on `node` or on random nodes.
async fn ask<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
    node: Option<NodeId>,
    name: &'static str,
    handler: impl Fn(&'static Gateway) -> F,
) -> T {
    loop {
        match request_to(node.unwrap_or_else(|| world().random_node()), name, &handler).await {
            Ok(response) => return response,
            Err(failure) => assert!(failure.is_transient(), "{name} failed with {failure}"),
        }
    }
}

async fn fetch(
    gateway: &Gateway,
    topic: &str,
    key: Key,
    position: StartPosition,
    max_wait: Duration,
) -> Result<Read, Failure> {
    let max_offsets = pick(&[3, 20, 1_000]);
    let limits =
        FetchLimits { max_bytes: pick(&[500, 50_000]), min_bytes: 1, max_wait, max_offsets: Some(max_offsets) };
    let request = FetchRequest { position, reset: OffsetReset::Error, limits, isolation: Isolation::Committed };
    let topic = indexed_topic(gateway, topic)?;
    let KeyRecords { fetched, key_end } = gateway.fetch_key(&topic, &key, request).await?;

    let records = decode(&fetched.batches, 0);
    let count = records.len() as u64;
    let is_at_end = fetched.is_caught_up(fetched.next_offset);
    let (start, count_max) = match position {
        // A tail that is too short claims that the key has no earlier records.
        StartPosition::Tail(last) if count < last && is_at_end => (0, max_offsets),
        StartPosition::Tail(last) => (fetched.start.get(), last.min(max_offsets)),
        StartPosition::Offset(offset) => (offset, max_offsets),
        _ => (0, max_offsets),
    };
    assert!(count <= count_max, "{}: {key:?} has {count} records for {request:?}", topic.name);
    let end = Some(KeyEnd { below: fetched.batches_end.get(), key_end: key_end.get() });
    Ok(Read { offsets: start..fetched.next_offset.get(), records, end, is_by_key: true })
}

/// Reads a key from `position` to its end, page by page. Returns the key's end.
pub async fn read_key(ledger: &Ledger, node: Option<NodeId>, key: &Key, mut position: StartPosition) -> u64 {
    let topic = ledger.topic;
    loop {
        let sent_at = os::now();
        let read = ask(node, "key fetch", |gateway| fetch(gateway, topic, key.clone(), position, Duration::ZERO)).await;
        let next = read.offsets.end;
        let KeyEnd { below, key_end } = read.end.expect("a fetch reports the key's end");
        ledger.note_read(key, read);
        ledger.note_end(key, sent_at, key_end);
        if next >= below {
            return key_end;
        }
        position = StartPosition::Offset(next);
    }
}

async fn read_log(gateway: &Gateway, log: &LogHandle, from: Offset, max_bytes: usize) -> Result<Read, Failure> {
    let (batches, next) = log.read(from, max_bytes, gateway.response_memory()).await?.expect("nothing is trimmed");
    Ok(Read { offsets: from.get()..next.get(), records: decode(&batches, 0), end: None, is_by_key: true })
}

/// Reads a key through a log handle, which uses the node's own replica if it has one.
pub async fn read_replica(ledger: &Ledger, node: Option<NodeId>, key: &Key) {
    let topic = ledger.topic;
    let read = |gateway: &'static Gateway| {
        let key = key.clone();
        async move {
            let log = gateway.open_key_log(&*indexed_topic(gateway, topic)?, &key).await?;
            read_log(gateway, &log, Offset::ZERO, 100_000).await
        }
    };
    ledger.note_read(key, ask(node, "key log", read).await);
}

/// Lists the live keys that start with `prefix`, with their ends.
pub async fn list(ledger: &Ledger, node: Option<NodeId>, prefix: &'static str) -> BTreeMap<Key, u64> {
    let topic = ledger.topic;
    let sent_at = os::now();
    let mut ends = BTreeMap::new();
    let mut after: Option<Key> = None;
    loop {
        let send = |gateway: &'static Gateway| {
            let after = after.clone();
            let limit = pick(&[2, 10, 100]);
            async move {
                let topic = indexed_topic(gateway, topic)?;
                Ok(gateway.list_keys(&topic, prefix.as_bytes(), after, limit).await?)
            }
        };
        let page = ask(node, "key list", send).await;
        for listed in page.keys {
            let is_next = ends.keys().next_back() < Some(&listed.key) && listed.key_end > Offset::ZERO;
            assert!(is_next && listed.key.as_bytes().starts_with(prefix.as_bytes()), "{topic} lists {:?}", listed.key);
            ends.insert(listed.key, listed.key_end.get());
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }

    for key in ledger.all_keys().iter().filter(|key| key.as_bytes().starts_with(prefix.as_bytes())) {
        ledger.note_end(key, sent_at, ends.get(key).copied().unwrap_or(0));
    }
    ends
}

pub async fn read_at_random(ledger: &Ledger) {
    while world().finishing.run_until_cancelled(sleep(random::millis(..400))).await.is_some() {
        let hot = key(random::number(..HOT_KEYS));
        let key = random::shuffled(ledger.all_keys()).pop().filter(|_| !one_in(3)).unwrap_or(hot);
        match random::number(..10) {
            0 => _ = list(ledger, None, pick(&["", "1"])).await,
            1 | 2 => read_replica(ledger, None, &key).await,
            3 | 4 => _ = read_key(ledger, None, &key, StartPosition::Earliest).await,
            _ => _ = read_key(ledger, None, &key, StartPosition::Tail(pick(&[1, 1, 2, 8]))).await,
        }
    }
}

/// A reader that waits for one key's records, with long polls or with a log handle.
#[derive(Debug)]
pub struct Follower {
    pub key: Key,
    pub next: Cell<u64>,
    pub polls: bool,
    /// Whether the reader often moves to another node without having had an error.
    pub reconnects: bool,
}

impl Follower {
    /// Connects to one node after another.
    pub async fn run(&self, ledger: &Ledger) {
        loop {
            sleep(random::millis(10..100)).await;
            let machine = world().machine(world().random_node());
            let Some((process, gateway)) = machine.process().zip(machine.gateway()) else { continue };
            let (reads, mut received) = channel(1);
            let connection = Connection { gateway, topic: ledger.topic, key: self.key.clone(), reads };
            process.requests.spawn_on(connection.serve(self.polls, self.next.get()), process.runtime());

            let receive = process.ended.run_until_cancelled(async {
                while let Some(read) = received.recv().await {
                    // Whatever the node has skipped counts as read.
                    let next = self.next.get().max(read.offsets.end);
                    ledger.note_read(&self.key, Read { offsets: self.next.replace(next)..next, ..read });
                }
            });
            let reconnects = self.reconnects && world().is_running();
            let _ = timeout(if reconnects { random::millis(..3_000) } else { FOREVER }, receive).await;
        }
    }
}

/// The node's side of a follower's connection.
struct Connection {
    gateway: &'static Gateway,
    topic: &'static str,
    key: Key,
    reads: Sender<Read>,
}

impl Connection {
    async fn serve(self, polls: bool, next: u64) {
        let stream = async {
            self.gateway.check_lease().await?;
            if polls { self.poll(next).await } else { self.follow(Offset::new(next).unwrap()).await }
        };
        tokio::select! {
            biased;
            () = self.reads.closed() => {}
            () = self.gateway.until_draining() => {}
            () = self.gateway.until_lease_expires() => {}
            result = stream => if let Err(failure) = result {
                assert!(failure.is_transient(), "{}: {failure} has ended a reader of {:?}", self.topic, self.key);
            }
        }
    }

    /// Sends a read to the client, and returns the offset after it. `futile` counts the reads that have not advanced.
    async fn send(&self, read: Read, futile: &mut u32) -> u64 {
        let next = read.offsets.end.max(read.offsets.start);
        *futile = if read.offsets.is_empty() { *futile + 1 } else { 0 };
        assert!(*futile < FUTILE_READS_MAX, "{}: a reader of {:?} spins at offset {next}", self.topic, self.key);
        let _ = self.reads.send(read).await;
        next
    }

    async fn poll(&self, mut next: u64) -> Result<(), Failure> {
        let mut futile = 0;
        loop {
            let read = fetch(self.gateway, self.topic, self.key.clone(), StartPosition::Offset(next), FOREVER).await?;
            next = self.send(read, &mut futile).await;
        }
    }

    /// Reads as `api/src/live` does.
    async fn follow(&self, mut next: Offset) -> Result<(), Failure> {
        let log = self.gateway.open_key_log(&*indexed_topic(self.gateway, self.topic)?, &self.key).await?;
        let mut changes = LogChanges::default();
        changes.add(0, &log);
        let mut futile = 0;
        loop {
            let end = log.readable()?.end;
            next = log.skip_other_keys(next);
            if next >= end || log.is_offline() {
                let (_, is_closed) = poll_fn(|context| changes.poll_next(context)).await;
                if is_closed {
                    return Err(Error::LeaderUnavailable.into());
                }
                futile = 0;
                continue;
            }

            let read = tokio::select! {
                biased;
                read = read_log(self.gateway, &log, next, pick(&[200, 20_000])) => read?,
                () = log.until_offline() => continue,
            };
            next = Offset::new(self.send(read, &mut futile).await).unwrap();
        }
    }
}
