//! Compares a key index with a model, after random operations on its log.

use tidegate_types::{Codec, Key, Outcome, test_volume};

use super::expected::merge;
use super::fixture::{IndexedLog, at};
use crate::io::SplitMix;

/// The first few keys get most of the records.
const HOT_KEYS: usize = 3;

/// Keys with common prefixes. Half of them are so long that a page holds only a few.
fn draw_keys(random: &mut SplitMix) -> Vec<Vec<u8>> {
    let key = |n: usize| {
        let is_short = n < HOT_KEYS || n.is_multiple_of(2);
        let length = if is_short { 1 + n % 12 } else { Key::BYTES_MAX - n / 2 % 4 * 100 };
        let mut key = vec![random.pick(&[0, b'a', 0xff]); length];
        key.iter_mut().rev().take(4).for_each(|byte| *byte = random.pick(&[0, b'a', b'b', 0xff]));
        key
    };
    (0..120).map(key).collect()
}

fn append(log: &mut IndexedLog, keys: &[Vec<u8>], random: &mut SplitMix) {
    // A large batch can fill the memory midway, and has few tombstones, so that histories become long.
    let is_large = random.one_in(20);
    let count = if is_large { 1_100 + random.below(1_200) } else { 1 + random.below(12) };
    let keys = Vec::from_iter(keys.iter().map(Vec::as_slice).take(if is_large { HOT_KEYS } else { keys.len() }));
    let tombstone_odds = if is_large { 3_000 } else { 5 };
    let records = Vec::from_iter((0..count).map(|_| {
        let choice = if random.one_in(3) { &keys[..keys.len().min(8)] } else { &keys[..] };
        (random.pick(choice), random.one_in(tombstone_odds))
    }));

    let producer = random.one_in(4).then(|| random.pick(&[1, 2, 3]));
    let codec = if random.one_in(5) { random.pick(&Codec::ALL) } else { Codec::None };
    log.append(&records, producer, codec);
}

/// Runs one random operation.
fn act(log: &mut IndexedLog, keys: &[Vec<u8>], random: &mut SplitMix) {
    match random.below(100) {
        0..30 => append(log, keys, random),
        30..48 => log.end_transaction(random.pick(&[1, 2, 3]), random.pick(&[Outcome::Commit, Outcome::Abort])),
        48..60 => log.high_watermark = log.log.log_end(),
        60..62 => _ = log.index().catch_up().unwrap(),
        62..64 => log.index().freeze(),
        64..76 => log.flush(),
        76..83 => _ = merge(&log.log, log.tombstone_horizon, random.pick(&[20_000, u64::MAX])).unwrap(),
        83..88 => {
            log.compact();
            if random.one_in(2) {
                log.tombstone_horizon = log.tombstone_horizon.max(log.log.compactor().compacted_end());
            }
        }
        88 => {
            let to = at(random.below(log.last_stable().get() + 1));
            log.log.trim_to(to).unwrap().remove().unwrap();
        }
        89..91 => log.truncate(log.high_watermark),
        91 => log.restart(),
        92 => _ = log.reopen(),
        93 if random.one_in(3) => log.log.remove_key_index().unwrap(),
        _ => log.check(),
    }
}

/// Every query agrees with the log, whatever the order of appends, transactions, flushes, merges, compactions, trims,
/// truncations and restarts.
#[test]
fn an_index_agrees_with_its_log() {
    let mut height_max = 0;
    for seed in 0..test_volume(12_u64, 600) {
        println!("seed {seed}");
        let random = &mut SplitMix(seed);
        let keys = draw_keys(random);
        let memory_bytes = if seed % 3 == 0 { 30_000 } else { 8 << 20 };
        let mut log = IndexedLog::new(seed % 2 == 0, memory_bytes);
        for _ in 0..250 {
            act(&mut log, &keys, random);
            if let Some(index) = log.log.key_index() {
                height_max = index.tables.load().runs.iter().map(|run| run.footer.height).fold(height_max, usize::max);
            }
        }
        log.check();
    }
    assert!(height_max >= 3, "the runs have at most {height_max} levels");
}
