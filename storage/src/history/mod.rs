//! Randomized crash tests. A *history* is a sequence of log operations, disk faults and crashes generated from a seed.
//! It consists of *turns*, each of which makes one random *move*, such as an append. After each restart, the logs are
//! compared with a simple model.
//!
//! | module | subject |
//! |---|---|
//! | [`model`] | the expected state of a log |
//! | [`partition`] | one partition: its log, its model, and the operations on both |
//! | [`batches`] | random batches and configurations |
//! | [`reading`] | clients that read while the log changes |
//! | [`world`] | a history: its turns and its restarts |
//! | [`moves`] | the moves that one turn can make |
//! | [`journal`] | the moves of a data directory with a journal |
//! | [`key_index`] | the moves of a key index, and what must hold of it |
//! | [`check`] | what must hold of a log |
//! | [`replicas`] | two logs, of which one follows the other |
//! | [`scan`] | reading records as a client does |
//! | [`rot`] | changed bits in all files |
//!
//! `make faults WHAT=crash SEED=n` plays histories from seed `n` on. A failure is reported with the fewest turns that
//! still fail. `history/README.md` lists the bugs that these tests are known to find.

mod batches;
mod check;
mod journal;
mod key_index;
mod model;
mod moves;
mod partition;
mod reading;
mod replicas;
mod rot;
mod scan;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use key_index::KeyIndexes;
use parking_lot::Mutex;
use tidegate_types::Offset;
use tidegate_types::test_volume;
use world::World;

const ROOT: &str = "/data";

/// The result of a check in a crash test. The error describes the violated expectation.
type Check = Result<(), String>;

macro_rules! ensure {
    ($holds:expr, $($what:tt)+) => {
        if !$holds {
            return Err(format!($($what)+));
        }
    };
}
use ensure;

fn offset(n: u64) -> Offset {
    Offset::new(n).unwrap()
}

/// The number of turns (random operations) in one crash test run.
const TURNS: u64 = 40;

/// Which operations a crash test run may apply to its logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// Only leader operations.
    Leader,
    /// Both leader and follower operations.
    Follower,
}

/// A failed crash test run, with the information needed to reproduce it.
struct FailedHistory {
    seed: u64,
    reason: String,
    events: Vec<String>,
}

/// A function that runs the crash test for one seed, skipping the operations whose numbers are in `left_out`. It
/// returns the number of simulated crashes.
type Play = fn(seed: u64, left_out: &[u64]) -> Result<u64, FailedHistory>;

/// Runs one crash test, and reports a panic as a test failure.
fn caught<W>(
    seed: u64,
    mut world: W,
    play: impl FnOnce(&mut W) -> Check,
    end: impl FnOnce(W) -> (u64, Vec<String>),
) -> Result<u64, FailedHistory> {
    let played = catch_unwind(AssertUnwindSafe(|| play(&mut world)));
    let (crashes, events) = end(world);
    let reason = match played {
        Ok(Ok(())) => return Ok(crashes),
        Ok(Err(reason)) => reason,
        Err(panic) => {
            let text = panic
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            format!("a panic: {}", text.unwrap_or_default())
        }
    };
    Err(FailedHistory { seed, reason, events })
}

fn play_as(role: Role, journal_bytes: u64, seed: u64, left_out: &[u64]) -> Result<u64, FailedHistory> {
    caught(
        seed,
        World::new(seed, role, journal_bytes),
        |world| world.play(TURNS, left_out),
        |world| (world.crashes, world.events),
    )
}

/// Minimizes a failed crash test run by omitting its operations one at a time, as long as the run still fails.
fn shrink(mut failure: FailedHistory, play: Play) -> FailedHistory {
    let mut left_out = Vec::new();
    for turn in (0..TURNS).rev() {
        left_out.push(turn);
        match play(failure.seed, &left_out) {
            Err(shorter) => failure = shorter,
            Ok(_) => {
                left_out.pop();
            }
        }
    }
    failure
}

/// Runs crash tests with consecutive seeds from `first` on all CPUs, while `goes_on` returns true for the number of
/// runs so far. Returns the number of runs and the number of simulated crashes.
fn play_all(play: Play, first: u64, goes_on: impl Fn(u64) -> bool + Sync) -> (u64, u64) {
    let next = AtomicU64::new(0);
    let crashes = AtomicU64::new(0);
    let failed = Mutex::new(None);
    let work = || {
        while failed.lock().is_none() {
            let n = next.fetch_add(1, Ordering::Relaxed);
            if !goes_on(n) {
                next.fetch_sub(1, Ordering::Relaxed);
                return;
            }
            match play(first.wrapping_add(n), &[]) {
                Ok(of_history) => {
                    crashes.fetch_add(of_history, Ordering::Relaxed);
                }
                Err(failure) => *failed.lock() = Some(failure),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    if let Some(failure) = failed.into_inner() {
        let FailedHistory { seed, reason, events } = shrink(failure, play);
        panic!("history {seed}: {reason}\n{}\n\nagain: make faults WHAT=crash SEED={seed}", events.join("\n"));
    }
    (next.into_inner(), crashes.into_inner())
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number")))
}

/// Runs the crash test for `count` seeds, starting at 1. If the environment variable `SEED` is set, starts at that seed
/// instead and runs for `SECONDS_EACH` seconds (0: until a run fails). Returns the number of runs.
fn play_many(play: Play, count: u64) -> u64 {
    let begun = Instant::now();
    let (histories, crashes) = match number("SEED") {
        None => play_all(play, 1, |n| n < count),
        Some(seed) => {
            let bound = Duration::from_secs(number("SECONDS_EACH").unwrap_or(60));
            println!("histories from seed {seed} on, for {bound:?}");
            play_all(play, seed, |n| n == 0 || bound.is_zero() || begun.elapsed() < bound)
        }
    };
    println!("{histories} histories with {crashes} crashes in {:?}", begun.elapsed());
    assert!(crashes >= histories, "each history has a crash at its end");
    histories
}

/// Checks that a leader's log keeps its guarantees under random operations and power cuts, including power cuts during
/// startup. Acknowledged records remain, deleted records do not come back, and all values are correct. Compaction keeps
/// the last record of each key, and lookups agree with a full scan. Readers never move backwards, and get no error
/// unless the disk returns one. Recovery never rejects an undamaged disk.
#[test]
fn histories_of_leaders_keep_all_promises() {
    play_many(|seed, left_out| play_as(Role::Leader, 0, seed, left_out), test_volume(500, 10_000));
}

/// A follower's log keeps the same crash guarantees as a leader's, despite offset gaps, epoch changes and truncations.
/// Truncated records do not come back, and neither does their producer state.
#[test]
fn histories_of_followers_keep_all_promises() {
    play_many(|seed, left_out| play_as(Role::Follower, 0, seed, left_out), test_volume(500, 10_000));
}

/// Leaders and followers keep their crash guarantees when small appends are synced through the journal (write-ahead
/// log), even if the journal is full or has failed, or a partition is removed and created again.
#[test]
fn histories_with_a_journal_keep_all_promises() {
    let play: Play = |seed, left_out| {
        let role = if seed % 2 == 0 { Role::Leader } else { Role::Follower };
        play_as(
            role,
            [16 << 10, 16 << 10, 32 << 10, 32 << 10, 64 << 10][usize::try_from(seed % 5).unwrap()],
            seed,
            left_out,
        )
    };
    let histories = play_many(play, test_volume(500, 10_000));
    let freed = journal::FILES_FREED.load(Ordering::Relaxed);
    println!("the journals have freed files {freed} times");
    assert!(histories < 100 || freed > 8 * histories, "the journals hardly wrap");
}

/// A key index agrees with its log after any crash, truncation or compaction, and after its files were damaged or lost.
#[test]
fn histories_with_a_key_index_keep_all_promises() {
    let play: Play = |seed, left_out| {
        let role = if seed % 2 == 0 { Role::Leader } else { Role::Follower };
        let mut world = World::new(seed, role, if seed % 5 == 0 { 16 << 10 } else { 0 });
        world.key_indexes = Some(KeyIndexes::new(seed));
        caught(seed, world, |world| world.play(TURNS, left_out), |world| (world.crashes, world.events))
    };
    play_many(play, test_volume(150, 3_000));
}
