//! Clients of a topic with a key index. Checks that a read by key equals the filtered log, that conditional appends are
//! linearizable, that a deleted key never returns and a live key loses nothing, that a waiting reader gets each record
//! once, and that idle keys expire, but never early.

mod ledger;
mod readers;
mod writers;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::{Gateway, StartPosition, TopicChange};
use tidegate_types::{Key, NodeId};
use tokio::time::sleep;

use self::ledger::{Cleanup, IDLE, Ledger, Read};
use self::readers::{Follower, HOT_KEYS, key, list, read_at_random, read_key, read_replica};
use self::writers::{Write, Writers};
use crate::client::{self, Record, retry};
use crate::faults::FaultKind;
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

/// How long a reader in a healthy cluster may take to get the last records.
const DELIVERY_MAX: Duration = Duration::from_secs(20);
/// How late a key may expire in a healthy cluster. This includes a failover.
const EXPIRY_DELAY_MAX: Duration = Duration::from_secs(40);

pub async fn run_lookup() {
    let cleanup = pick(&[Cleanup::Nothing, Cleanup::Compaction]);
    let is_indexed = !one_in(3);
    let mut config = Vec::from_iter(is_indexed.then_some(("key.index", "lookup")));
    config.extend((cleanup == Cleanup::Compaction).then_some(("cleanup.policy", "compact")));
    run("keys", cleanup, config, is_indexed).await;
}

pub async fn run_history() {
    let idle_ms = IDLE.as_millis().to_string();
    let (cleanup, idle_ms) =
        if one_in(3) { (Cleanup::Deletion, "-1") } else { (Cleanup::DeletionAndExpiry, &*idle_ms) };
    run("key-history", cleanup, vec![("key.index", "history"), ("key.idle.ms", idle_ms)], true).await;
}

async fn run(topic: &'static str, cleanup: Cleanup, mut config: Vec<(&str, &str)>, is_indexed: bool) {
    if cleanup != Cleanup::Nothing {
        config.push(("segment.ms", pick(&["700", "2500"])));
        config.push(("max.compaction.lag.ms", pick(&["1000", "5000"])));
        config.push(("delete.retention.ms", pick(&["1000", "4000"])));
    }
    let partitions = pick(&[1, 2, 3]);
    tracing::info!("{topic} has {partitions} partitions and {config:?}");
    client::create_topic(topic, partitions, &config).await;

    let ledger = &Ledger { topic, cleanup, keys: RefCell::default() };
    let writers = Writers { ledger, partitions, is_indexed: Cell::new(is_indexed) };
    let followers = [(false, false), (false, true), (true, false), (true, true)].map(|(polls, reconnects)| Follower {
        key: key(random::number(..HOT_KEYS)),
        next: Cell::new(0),
        polls,
        reconnects,
    });
    let work = async {
        tokio::join!(add_index(&writers), join_all((0..4).map(|_| writers.run())), read_at_random(ledger));

        // The first wait comes before the last writes, because they would wake a reader that has missed a notification.
        read_log(ledger, partitions).await;
        until_delivered(ledger, &followers).await;
        join_all((0..HOT_KEYS).map(|number| writers.write(vec![Write::plain(key(number))]))).await;
        until_delivered(ledger, &followers).await;

        let live = read_log(ledger, partitions).await;
        join_all(world().in_service().map(|machine| compare_with_log(ledger, machine.id, &live))).await;
        until_expired(ledger).await;
    };
    tokio::select! {
        biased;
        _ = join_all(followers.iter().map(|follower| follower.run(ledger))) => {}
        () = work => ledger.verify(),
    }
}

/// Sets `key.index` while the topic is being written, unless it was created with an index.
async fn add_index(writers: &Writers<'_>) {
    if writers.is_indexed.get() {
        return;
    }
    world().healed.run_until_cancelled(sleep(random::millis(..20_000))).await;
    let topic = writers.ledger.topic;
    let alter = move |gateway: &'static Gateway| async move {
        let config = BTreeMap::from([("key.index".to_owned(), Some("lookup".to_owned()))]);
        Ok(gateway.alter_topic(topic, TopicChange { partitions: None, config }).await?)
    };
    retry("add key index", alter).await.unwrap();
    writers.is_indexed.set(true);
}

/// Reads the topic without its index, once no transaction is open. Returns the ends of the live keys.
async fn read_log(ledger: &Ledger, partitions: u32) -> BTreeMap<Key, u64> {
    let log = join_all((0..partitions).map(|partition| client::read_all(ledger.topic, partition))).await.concat();
    let mut live = BTreeMap::new();
    for key in ledger.all_keys() {
        let records: Vec<Record> = log.iter().filter(|it| it.key.as_deref() == Some(key.as_bytes())).cloned().collect();
        live.extend(records.last().filter(|last| last.value.is_some()).map(|last| (key.clone(), last.offset + 1)));

        // The read must have every record that is written by now. More may be written afterwards.
        let last_written = ledger.of(&key).entries.keys().next_back().copied();
        let end = last_written.max(records.last().map(|last| last.offset)).map_or(0, |last| last + 1);
        ledger.note_read(&key, Read { offsets: 0..end, records, end: None, is_by_key: false });
    }
    live
}

async fn until_delivered(ledger: &Ledger, followers: &[Follower]) {
    let deadline = os::now() + DELIVERY_MAX;
    while let Some(follower) = followers.iter().find(|it| ledger.has_unread(&it.key, it.next.get())) {
        assert!(os::now() < deadline, "{}: {follower:?} was not woken", ledger.topic);
        sleep(Duration::from_millis(50)).await;
    }
}

/// Reads all keys through one node. The ledger checks the records, and whether a key has expired early.
async fn compare_with_log(ledger: &Ledger, node: NodeId, live: &BTreeMap<Key, u64>) {
    let listed = list(ledger, Some(node), "").await;
    let compare = async |key: &Key| {
        read_replica(ledger, Some(node), key).await;
        let fetched = read_key(ledger, Some(node), key, StartPosition::Earliest).await;
        let in_log = live.get(key).copied().unwrap_or(0);
        for end in [fetched, listed.get(key).copied().unwrap_or(0)] {
            let is_equal = end == in_log || (end == 0 && ledger.cleanup == Cleanup::DeletionAndExpiry);
            assert!(is_equal, "{}: {key:?} ends at {in_log} in the log, but at {end} on node {node}", ledger.topic);
        }
    };
    for keys in ledger.all_keys().chunks(8) {
        join_all(keys.iter().map(&compare)).await;
    }
}

/// A node that doubts its clock may keep keys for longer, so a run with a clock jump need not expire them.
async fn until_expired(ledger: &Ledger) {
    let must_expire = ledger.cleanup == Cleanup::DeletionAndExpiry && !world().plan.has(FaultKind::ClockJump);
    let deadline = os::now() + IDLE + EXPIRY_DELAY_MAX;
    while must_expire && let Some((key, _)) = list(ledger, None, "").await.pop_first() {
        assert!(os::now() < deadline, "{}: the idle key {key:?} does not expire", ledger.topic);
        sleep(Duration::from_secs(1)).await;
    }
}
