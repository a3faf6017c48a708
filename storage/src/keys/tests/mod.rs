//! Tests of the key index of one log on a simulated disk.

use std::sync::Arc;

use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{Codec, Key, Offset, PartitionIndex};

use self::expected::merge;
use self::fixture::{IndexedLog, at, moment};
use super::{KeyList, KeyRange, KeyWindow, ListedKey, ReadableEnds, RemovedRecords};
use crate::io::{Failure, FaultPlan, Io, Operation, read_small, write_atomically};
use crate::{ReadMode, inspect};

pub(crate) mod expected;
mod fixture;
mod random;

/// A log with the records of [`IndexedLog::write`], which are all in one run.
fn flushed(keeps_history: bool, script: &str) -> IndexedLog {
    let mut log = IndexedLog::new(keeps_history, 1 << 20);
    log.write(script);
    log.flush();
    assert_eq!(log.index().flushed_end(), log.log.log_end());
    log
}

/// A run holds no record of an open transaction, because the transaction can still be aborted.
#[test]
fn a_flush_waits_for_the_last_stable_offset() {
    let mut log = flushed(false, "a");
    log.write("1:a b");
    log.flush();
    assert_eq!(log.index().flushed_end(), at(1));
    log.check();

    log.write("1:abort");
    log.flush();
    assert_eq!(log.index().flushed_end(), at(4));
    log.check();
}

/// An aborted tombstone deletes nothing: not in a memtable, a run, a compacted log or a rebuilt index.
#[test]
fn an_aborted_tombstone_deletes_nothing() {
    for keeps_history in [false, true] {
        let mut log = flushed(keeps_history, "a");
        log.write("a b 1:a- 1:b- 1:abort a");
        log.check();
        log.flush();
        log.check();
        log.log.remove_key_index().unwrap();
        log.check();
        log.flush();
        log.compact();
        log.check();
    }
}

/// The index forgets truncated records, whether they are in a memtable or in a run.
#[test]
fn a_truncation_removes_entries() {
    for end in [1, 3] {
        let mut log = flushed(false, "a b");
        log.write("c d a-");
        log.truncate(at(end));
        log.write("e f g h i");
        log.check();
    }
}

/// A run is used again after a restart, but not by a later generation of the index.
#[test]
fn a_run_of_another_generation_is_rejected() {
    let mut log = flushed(false, "a b");
    log.restart();
    assert_eq!(log.index().flushed_end(), at(2));

    log.config.generation += 1;
    assert_eq!(log.reopen().flushed_end(), Offset::ZERO);
    log.check();
}

/// A run is not used if another leader has since written other records at its offsets.
#[test]
fn a_run_of_another_leader_epoch_is_rejected() {
    let mut log = flushed(false, "a b");
    let path = log.run_paths().remove(0);
    let bytes = read_small(&log.disk, &path).unwrap().unwrap();
    log.truncate(at(1));
    log.write("c d");
    write_atomically(&log.disk, &path, &bytes).unwrap();

    assert_eq!(log.reopen().flushed_end(), Offset::ZERO);
    assert!(log.disk.length(&path).is_err());
    log.check();
}

/// Both the index and `tidegate log verify` detect a change to any byte of a run, and the index is then rebuilt.
#[test]
fn every_changed_byte_of_a_run_is_detected() {
    let mut log = flushed(false, "a b a c- b");
    for byte in 0..log.index().disk_bytes() {
        let path = log.run_paths().remove(0);
        log.disk.flip_bit(&path, byte, u8::try_from(byte % 8).unwrap()).unwrap();
        let notes = inspect::verify(&log.disk, log.log.directory()).unwrap().notes;
        assert!(notes.iter().any(|note| note.kind == inspect::Kind::KeyIndex && note.path == path), "byte {byte}");

        log.is_damaged = true;
        log.reopen();
        log.check();
        assert!(log.disk.length(&path).is_err(), "byte {byte}");
        log.flush();
    }
}

/// A merge keeps a tombstone while an older run has the deleted value. A merge with the oldest run removes both.
#[test]
fn only_a_merge_with_the_oldest_run_removes_a_tombstone() {
    for keeps_history in [false, true] {
        let mut log = flushed(keeps_history, &String::from_iter((0..300).map(|n| format!("k{n} "))));
        for script in ["k7-", "a", "b", "c", "d"] {
            log.write(script);
            log.flush();
        }
        log.compact();
        log.compact();
        assert!(!log.stored().contains(&at(300)));
        log.tombstone_horizon = at(301);

        assert!(merge(&log.log, at(301), 1_500).unwrap());
        assert_eq!(log.run_paths().len(), 2);
        log.check();

        assert!(merge(&log.log, at(301), u64::MAX).unwrap());
        let path = log.run_paths().remove(0);
        let bytes = read_small(&log.disk, &path).unwrap().unwrap();
        // A key is stored after its length, which is 4 as a varint.
        let has = |key: &[u8]| bytes.windows(3).any(|window| window == key);
        assert!(has(b"\x04k8") && !has(b"\x04k7"));
        log.check();
    }
}

/// Compaction keeps a tombstone until the index has flushed it, because the index would otherwise keep the value.
#[test]
fn an_index_that_is_behind_sees_every_tombstone() {
    let mut log = flushed(false, "a b");
    log.write("a- c");
    log.restart();
    assert_eq!(log.index().lag(), 2);
    log.compact();
    log.compact();
    log.check();
}

/// If a lost run had a tombstone that compaction has since removed, the earlier runs are not used either.
#[test]
fn a_compacted_log_is_indexed_again_after_a_run_is_lost() {
    let mut log = flushed(false, "a b");
    log.write("a- c");
    log.flush();
    log.compact();
    log.compact();
    assert_eq!(Vec::from_iter(log.stored()), [at(1), at(3)]);

    let path = log.run_paths().remove(1);
    log.disk.remove_file(&path).unwrap();
    assert_eq!(log.reopen().flushed_end(), Offset::ZERO);
    log.check();
}

/// If the memory runs out within a batch, the index continues with the batch's next record after a flush.
#[test]
fn a_large_batch_is_indexed_in_parts() {
    for producer in [None, Some(1)] {
        let mut log = IndexedLog::new(true, 20_000);
        let index = log.index();
        log.append(&vec![(&b"a"[..], false); 3_000], producer, Codec::None);
        assert_eq!(index.end(), at(1_024));

        log.write("1:commit");
        log.check();
    }
}

/// A record whose key belongs to another partition is reported, even after a flush and a restart, until it is trimmed.
#[test]
fn a_misplaced_record_is_reported_until_it_is_trimmed() {
    let key_in = |partition: u32| {
        let is_there = |key: &String| Key::new(key.as_bytes()).unwrap().partition(2) == PartitionIndex::new(partition);
        (0..100).map(|n| format!("k{n}")).find(is_there).unwrap()
    };
    let mut log = IndexedLog::new(false, 1 << 20);
    log.config.partition_count = 2;
    log.write(&key_in(0));
    assert_eq!(log.caught_up().last_misplaced(), None);

    log.write(&[key_in(1), key_in(0)].join(" "));
    assert_eq!(log.index().last_misplaced(), Some(at(1)));
    log.flush();
    log.restart();
    for (start, misplaced) in [(1, Some(at(1))), (2, None)] {
        log.log.trim_to(at(start)).unwrap().remove().unwrap();
        assert_eq!(log.index().last_misplaced(), misplaced);
    }
}

/// A producer's entry is hidden from readers, survives merges while its stream lives, and is removed with the stream.
#[test]
fn producers_are_indexed_until_their_stream_is_deleted() {
    let mut log = IndexedLog::new(true, 1 << 20);
    log.config.mode = KeyIndexMode::Streams;
    for (stream, producer) in [("a", "p"), ("a", "q"), ("ab", "p"), ("ab", "p")] {
        log.append_produced(stream, producer);
    }
    log.flush();
    log.write("a-");
    log.append_produced("a", "q");
    log.flush();

    let index = log.index();
    let keys = [&b"a\0p"[..], b"a\0q", b"ab\0p"];
    let ends = || keys.map(|key| index.state(key, ReadMode::Blocking).unwrap().key_end.get());
    assert_eq!(ends(), [1, 6, 4]);
    let removed = RemovedRecords { log_start: Offset::ZERO, compacted_end: at(6), tombstone_horizon: Offset::ZERO };
    assert!(index.plan_merge(removed, true, u64::MAX).unwrap().run(&false.into()).unwrap());
    assert_eq!(ends(), [0, 6, 4]);

    let readable = ReadableEnds { last_stable: at(6), high_watermark: at(6) };
    assert_eq!(index.find(keys[2], KeyWindow::Last, 9, readable, ReadMode::Blocking).unwrap().offsets, []);
    let all = KeyRange { prefix: Vec::new(), after: None, written_before: Offset::MAX, limit: 9 };
    let listed = index.list(&all, readable).unwrap().keys;
    assert_eq!(Vec::from_iter(listed.iter().map(|listed| listed.key.as_bytes())), [&b"a"[..], b"ab"]);
}

/// Merged pages list each key once and in order, even if a source returns short or empty pages.
#[test]
fn merged_pages_list_every_key_once() {
    // Only the lowercase keys are live.
    let sources = ["adgz", "bCEFHi", "", "ajk"];
    let key = |byte: u8| Key::new(&[byte.to_ascii_lowercase()]).unwrap();
    let page = |source: &str, after: Option<&Key>, limit: usize| {
        let later = Vec::from_iter(source.bytes().filter(|byte| after.is_none_or(|after| key(*byte) > *after)));
        let live = later.iter().copied().take(limit).filter(u8::is_ascii_lowercase);
        KeyList {
            keys: live.map(|byte| ListedKey { key: key(byte), key_end: at(1) }).collect(),
            next: (later.len() > limit).then(|| key(later[limit - 1])),
        }
    };

    for limit in 1..10 {
        let mut listed = Vec::new();
        let mut after: Option<Key> = None;
        loop {
            let mut merged = KeyList::default();
            sources.iter().for_each(|source| merged.merge(page(source, after.as_ref(), limit), limit));
            assert!(merged.keys.len() <= limit);
            listed.extend(merged.keys.iter().map(|listed| listed.key.as_bytes()[0]));
            if merged.next.is_none() {
                break;
            }
            assert!(merged.next > after);
            after = merged.next;
        }
        assert_eq!(listed, b"abdgijkz", "limit {limit}");
    }
}

/// Records count as old only if the last append to their segment is old.
#[test]
fn records_age_with_their_segment() {
    let mut log = IndexedLog::new(true, 1 << 20);
    for (now, seals) in [(1_000, true), (1_500, false), (2_000, true), (3_000, false)] {
        log.now = now;
        log.write("a");
        if seals {
            log.log.seal_active().unwrap();
        }
    }

    for (age_ms, end) in [(3_000, 0), (2_999, 1), (2_000, 1), (1_999, 3), (1_000, 3), (999, 4)] {
        assert_eq!(log.log.reader().end_older_than(age_ms, at(4), moment(4_000)), at(end), "{age_ms} ms");
    }
}

/// An index that an open transaction keeps from being flushed does not take the memory of the others.
#[test]
fn a_full_index_leaves_room_for_another() {
    let mut full = IndexedLog::new(false, 300_000);
    let index = full.index();
    for _ in 0..40 {
        full.append(&[(&b"a"[..], false); 500], Some(1), Codec::None);
    }
    assert!(index.lag() > 0);

    let mut other = IndexedLog::new(false, 300_000);
    other.resources = Arc::clone(&full.resources);
    let index = other.index();
    other.write("a b c d e f g h i j k l");
    assert_eq!(index.lag(), 0);
}

/// If the repair after a failed sync shortens the log, it removes the run that lists the lost records.
#[test]
fn a_repair_removes_the_runs_of_lost_records() {
    let mut shortened = 0;
    for seed in 1..40 {
        let mut log = flushed(false, "a b");
        let path = log.run_paths().remove(0);
        let failure = Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
        log.disk.set_plan(FaultPlan { failures: vec![failure], seed, ..FaultPlan::default() });
        assert!(log.log.sync().is_err());
        log.log.repair(moment(log.now)).unwrap();

        let is_shortened = log.log.log_end() < at(2);
        assert_eq!(log.disk.length(&path).is_err(), is_shortened, "seed {seed}");
        shortened += usize::from(is_shortened);
    }
    assert!(shortened > 0);
}
