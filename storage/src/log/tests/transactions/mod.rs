//! Tests of logs that contain transactions.

use tidegate_types::{Outcome, ProducerEpoch, RecordBatch};

use self::replica::{Entry, Replica, at, batch_of, directory, index_notes, key_of, time_of};
use super::*;
use crate::files::segment_files::file_name;
use crate::io::{read_small, write_atomically};
use crate::transactions::AbortedList;
use crate::{AbortedTransaction, CompactionRun, DuplicateCheck, FileRange, Located, StableEnds, inspect};

mod histories;
mod replica;

/// Three segments. The second one has an abort that begins in the first.
const SCRIPT: &str = "1 2 1- p 2+ 3 p  p 3- 1 1+ p p p  p";
const COMMITTED: [u64; 9] = [1, 3, 6, 7, 9, 11, 12, 13, 14];

fn path(base: u64, suffix: &str) -> PathBuf {
    directory().join(file_name(at(base), suffix))
}

fn contents(disk: &Faulty, base: u64, suffix: &str) -> Vec<u8> {
    read_small(disk, &path(base, suffix)).unwrap().unwrap()
}

/// Only markers below the high watermark count, even after a restart.
#[test]
fn stable_ends_follow_the_high_watermark() {
    for (script, high_watermark, last_stable, records_end) in [
        ("p p", 1, 1, 1),
        ("p 1 p", 3, 1, 1),
        ("p 1 1+", 2, 1, 1),
        ("p 1 1+", 3, 3, 2),
        ("p 1 1-", 3, 3, 1),
        ("p 1+", 2, 2, 1),
        ("1 1- p p", 3, 3, 3),
        ("1 2 1 3 1 1+ 2-", 7, 3, 3),
        ("1 2 3 2+ 1- 3+", 5, 2, 2),
        ("1 2 3 1+ 2-", 5, 2, 1),
    ] {
        let expected = StableEnds { last_stable: at(last_stable), records_end: at(records_end) };
        let replica = Replica::with(script);
        assert_eq!(replica.log.reader().stable_ends(at(high_watermark)), expected, "{script}");

        let started = Replica::open(replica.stop(), &config()).unwrap();
        assert_eq!(started.log.reader().stable_ends(at(high_watermark)), expected, "{script}");
    }
}

/// A bound beyond an open transaction neither shows nor compacts its records.
#[test]
fn an_open_transaction_stops_reads_and_compaction() {
    let mut replica = Replica::with("p 1 p p p p p  p");
    replica.compact(Offset::MAX, 9, 4_000).unwrap();
    assert_eq!(replica.committed(Offset::MAX, 1_000), [0]);

    replica.write("1-");
    assert_eq!(replica.committed(Offset::MAX, 1_000), [0, 2, 3, 4, 5, 6, 7]);
}

/// The index and the snapshot have Kafka's bytes. Only a log with transactions has the second version of the state.
#[test]
fn files_keep_their_formats() {
    let disk = Replica::with("p 7 8 7-").stop();
    let fields = [7_i64, 1, 3, 2].map(i64::to_be_bytes).concat();
    assert_eq!(contents(&disk, 0, "txnindex"), [&[0, 0], &fields[..]].concat());
    assert!(contents(&disk, 4, "snapshot").ends_with(&2_i64.to_be_bytes()));
    assert_eq!(contents(&disk, 4, "idempotency")[..2], [0, 2]);

    // Producer 7 has only its marker, even after a restart.
    let mut started = Replica::open(disk, &config()).unwrap();
    started.write("p");
    let snapshot = contents(&started.stop(), 5, "snapshot");
    let entry = [&[0, 1][..], &[0xff; 12], &[0; 4], &time_of(3).millis().to_be_bytes(), &[0, 0, 0, 5], &[0xff; 8]];
    assert_eq!(snapshot[18..56], entry.concat());
    assert_eq!(crate::producer_state::kafka_snapshot::decode(&snapshot).unwrap().len(), 2);

    let plain = Replica::with("p").stop();
    assert_eq!(contents(&plain, 1, "idempotency")[..2], [0, 1]);
    assert!(plain.length(&path(0, "txnindex")).is_err());
}

/// A check reports an index that is missing, short or wrong, and recovery writes it again.
#[test]
fn a_lost_index_shows_no_aborted_record() {
    let stopped = Replica::with(SCRIPT).stop();
    let good = contents(&stopped, 7, "txnindex");
    let mut cases = vec![None, Some(Vec::new()), Some(good[..33].to_vec()), Some(good.repeat(2))];
    for byte in 0..good.len() {
        let mut flipped = good.clone();
        flipped[byte] ^= 2;
        cases.push(Some(flipped));
    }

    for case in cases {
        let disk = stopped.after_crash(Crash::KeepAll);
        match &case {
            Some(bytes) => write_atomically(&disk, &path(7, "txnindex"), bytes).unwrap(),
            None => disk.remove_file(&path(7, "txnindex")).unwrap(),
        }
        assert_eq!(index_notes(&disk), 1, "{case:?}");

        let replica = Replica::open(disk, &config()).unwrap();
        assert_eq!(replica.committed(Offset::MAX, 1_000), COMMITTED, "{case:?}");
        assert_eq!(contents(&replica.disk, 7, "txnindex"), good);
    }
}

/// Recovery needs a damaged marker only if the index is lost too. It rejects the log then, and a repair names the
/// transaction.
#[test]
fn an_unknown_outcome_is_refused() {
    let marker = batch_of(Entry::Plain, 7, 1).len() as u64;
    // The offset, the magic byte, the control bit, the transactional bit and the outcome.
    for (byte, bit) in [(7, 3), (16, 0), (22, 5), (22, 4), (69, 0)] {
        let disk = Replica::with(SCRIPT).stop();
        disk.flip_bit(&path(7, "log"), marker + byte, bit).unwrap();
        assert!(Replica::open(disk.after_crash(Crash::KeepAll), &config()).is_ok());

        disk.remove_file(&path(7, "txnindex")).unwrap();
        assert!(Replica::open(disk.after_crash(Crash::KeepAll), &config()).is_err_and(|error| error.is_damage()));

        let repair = inspect::Repair::plan(Arc::new(disk.clone()), &directory(), true).unwrap();
        let plan = &repair.plans()[0];
        assert_eq!(plan.unfinished.iter().map(|open| open.producer.id).collect::<Vec<_>>(), [3]);

        repair.apply(plan, "now").unwrap();
        let repaired = Replica::open(disk.after_crash(Crash::KeepAll), &config()).unwrap();
        assert_eq!(repaired.log.reader().open_transactions(), plan.unfinished);
    }
}

/// Neither age nor a lack of memory removes a producer with an open transaction.
#[test]
fn open_transactions_are_never_forgotten() {
    let mut replica = Replica::open(Replica::with("1").stop(), &config()).unwrap();
    replica.write("2 3 3+");
    replica.log.advance_producers(moment(1_000), 1);
    replica.write("4 4-");
    replica.log.keep_producer_bytes(0);

    let plan = replica.log.producers().plan();
    let checks = [1, 2, 3, 4].map(|id| plan.check(ProducerEpoch { id, epoch: 0 }.with_sequence(1), 1));
    assert_eq!(checks, [DuplicateCheck::New, DuplicateCheck::New, DuplicateCheck::Unknown, DuplicateCheck::Unknown]);
}

/// A planned marker and a written one end the transaction and fence its epoch. An older snapshot does not undo that.
#[test]
fn a_marker_fences_its_epoch() {
    let old = ProducerEpoch { id: 1, epoch: 0 };
    let new = ProducerEpoch { id: 1, epoch: 1 };
    let before = Replica::with("p");
    let mut planned = before.log.producers().plan();
    planned.write_transactional(old.with_sequence(0), 1, at(1), time_of(1));
    planned.write_transactional(old.with_sequence(1), 1, at(2), time_of(2));

    let mut after = Replica::open(Replica::with("p 1 1").stop(), &config()).unwrap();
    assert_eq!([planned.open(1).unwrap()], after.log.reader().open_transactions()[..]);
    assert_eq!([None, Some(1), Some(2)].map(|own| planned.has_other_open(own)), [true, false, true]);
    assert_eq!(planned.records_end(), at(1));

    planned.write_marker(new, Outcome::Commit);
    after.write("1+");
    after.disk.remove_file(&path(3, "idempotency")).unwrap();
    let started = Replica::open(after.disk.after_crash(Crash::KeepAll), &config()).unwrap();
    for state in [planned, after.log.producers().plan(), started.log.producers().plan()] {
        assert_eq!(state.check(old.with_sequence(0), 1), DuplicateCheck::Fenced { current: 1 });
        assert_eq!(state.check(new.with_sequence(0), 1), DuplicateCheck::New);
        assert_eq!((state.open(1), state.has_other_open(None), state.records_end()), (None, false, at(3)));
    }
}

/// Compaction leaves nothing of ended transactions but their committed records, even after a power cut at any step.
#[test]
fn compaction_survives_a_cut_at_each_step() {
    let stopped = Replica::with(SCRIPT).stop();
    for step in 0.. {
        let mut replica = Replica::open(stopped.after_crash(Crash::KeepAll), &config()).unwrap();
        replica.disk.set_plan(FaultPlan { cut_at: Some(replica.disk.steps() + step), ..FaultPlan::default() });
        let is_done = replica.compact(at(15), 9, 4_000).is_ok();

        let mut started = Replica::open(replica.disk.after_crash(Crash::Random(step)), &config()).unwrap();
        started.compact(at(15), 9, 4_000).unwrap();
        assert_eq!(started.committed(Offset::MAX, 1_000), [1, 3, 7, 9, 11, 12, 13, 14], "step {step}");
        if is_done {
            assert_eq!(started.log.reader().aborted(at(0)..at(15)), []);
            assert!(started.disk.length(&path(7, "txnindex")).is_err());

            let mut copy = Replica::with("");
            copy.fetch(&started, at(15), 10_000).unwrap();
            assert_eq!((copy.log.log_end(), copy.log.reader().has_transactions()), (at(15), false));
            break;
        }
    }
}

/// A copy of a compacted log has empty batches in the place of markers and aborted records.
#[test]
fn removed_markers_are_no_records() {
    let mut leader = Replica::with("p p p 1 1+ 2 2-  3");
    leader.compact(at(7), 9, 4_000).unwrap();

    for end in [7, 8].map(at) {
        let mut copy = Replica::with("");
        copy.fetch(&leader, end, 10_000).unwrap();
        assert_eq!((copy.log.log_end(), copy.log.reader().has_transactions()), (end, end == at(8)));

        let crashed = Replica::open(copy.disk.after_crash(Crash::KeepAll), &config()).unwrap();
        let ends = |replica: &Replica| replica.log.reader().stable_ends(end);
        let running = ends(&copy);
        let disk = copy.stop();
        // A log without transactions has the shorter form of the file.
        let version = if end == at(7) { 1 } else { 2 };
        assert_eq!(contents(&disk, end.get(), "idempotency")[..2], [0, version]);

        let found = [ends(&leader), running, ends(&crashed), ends(&Replica::open(disk, &config()).unwrap())];
        assert_eq!(found, [StableEnds { last_stable: at(7), records_end: at(4) }; 4], "up to {end}");
    }
}

/// The empty batches fill several segments, or the whole log.
#[test]
fn a_start_finds_the_last_record() {
    for (script, records_end) in [("", 0), ("p p p", 3)] {
        let mut replica = Replica::with(script);
        for offset in (records_end..30).map(at) {
            let empty = SequencedBatch::without_records(offset, offset, LeaderEpoch::ZERO, None).unwrap();
            replica.log.append(&[empty]).unwrap();
            replica = Replica::open(replica.stop(), &config()).unwrap();
            assert_eq!(replica.log.reader().stable_ends(offset.next()).records_end, at(records_end), "at {offset}");
        }
        assert!(replica.log.shared.segments.load().len() > 2);
    }
}

/// Recovery with an old state file does not keep a transaction open whose marker compaction has removed since.
#[test]
fn an_outdated_state_is_not_used() {
    let mut replica = Replica::open(Replica::with("p 1").stop(), &config()).unwrap();
    let old = contents(&replica.disk, 2, "idempotency");
    replica.write("1+ p p p p  p");
    replica.compact(at(8), 9, 4_000).unwrap();

    let disk = replica.stop();
    disk.remove_file(&path(8, "idempotency")).unwrap();
    write_atomically(&disk, &path(2, "idempotency"), &old).unwrap();
    assert_eq!(Replica::open(disk, &config()).unwrap().log.reader().open_transactions(), []);
}

/// A follower truncates once for each offset gap, however its transactions overlap, and even if the gap hid no marker.
#[test]
fn a_follower_goes_back_once() {
    let script = "p 1 2 1- 3 2+";
    let filler = [SequencedBatch::without_records(at(6), at(6), LeaderEpoch::ZERO, None).unwrap()];
    let mut compacted = Replica::with(script);
    compacted.write("3- 3 3+");
    compacted.compact(at(9), 9, 4_000).unwrap();
    let mut filled = Replica::with(script);
    filled.log.append(&filler).unwrap();
    filled.write("3+");

    for leader in [compacted, filled] {
        let mut follower = Replica::with(script);
        assert!(matches!(follower.log.append_replicated(&filler), Err(Error::OutOfSequence { .. })));
        assert_eq!((0..20).filter(|_| follower.fetch(&leader, Offset::MAX, 1).unwrap()).count(), 1);
        assert_eq!(follower.committed(Offset::MAX, 1), leader.committed(Offset::MAX, 1));
    }
}

/// A search among many aborted transactions finds both long and short ones. A reader's copy of the list keeps entries
/// that the writer removes.
#[test]
fn aborts_are_found_in_all_blocks() {
    let abort = |marker: u64| AbortedTransaction {
        producer_id: 1,
        first_offset: at(if marker.is_multiple_of(1_500) { 1 } else { marker - 1 }),
        marker_offset: at(marker),
        last_stable: at(0),
    };
    let mut list = AbortedList::default();
    (1..4_000).for_each(|marker| list.push(abort(marker)));
    let readers = list.clone();
    list.remove_below(at(1_501));

    assert_eq!(readers.overlapping(at(1_024)..at(1_025)), [1_024, 1_025, 1_500, 3_000].map(abort));
    assert_eq!(list.overlapping(at(1_024)..at(1_025)), [abort(3_000)]);
    assert!(list.ended_in(at(0)..at(3_073)).copied().eq((1_501..3_073).map(abort)));
}

/// Recovery finds markers anywhere in a large segment, and a read can skip more aborted batches than the range limit of
/// one result.
#[test]
fn a_large_segment_is_read_in_parts() {
    let large = TopicConfig { segment_bytes: 1 << 20, ..config() };
    let mut replica = Replica::open(Faulty::new(), &large).unwrap();
    let entries = [Entry::Part(1), Entry::Marker(1, Outcome::Abort), Entry::Plain].into_iter().cycle();
    let batches: Vec<_> = (0..3_300).zip(entries).map(|(offset, entry)| batch_of(entry, offset, 1)).collect();
    replica.log.append(&batches).unwrap();

    let started = Replica::open(replica.disk.after_crash(Crash::Kill), &large).unwrap();
    assert!(started.committed(Offset::MAX, 1 << 20).into_iter().eq((2..3_300).step_by(3)));
}

/// The only record is further back than a search may read.
#[test]
fn a_tail_reads_a_limited_number_of_headers() {
    let mut replica = Replica::open(Faulty::new(), &TopicConfig { segment_bytes: 1 << 30, ..config() }).unwrap();
    replica.write("p");
    replica.log.append(&Vec::from_iter((1..70_000).map(|base| batch_of(Entry::Part(1), base, 1)))).unwrap();
    replica.write("1-");
    assert!(replica.log.reader().tail(1, replica.log.log_end()).unwrap() > at(10_000));
}
