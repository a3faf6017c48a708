//! Maintains a key index as a node does, and compares its results with the expected ones. The crash tests use this too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tidegate_types::{Key, Offset};

use crate::io::SplitMix;
use crate::keys::{KeyIndex, KeyRange, KeyState, KeyWindow, ReadableEnds, RemovedRecords};
use crate::{Error, PartitionLog, ReadMode};

/// What an index must report for one key.
#[derive(Debug)]
pub(crate) struct ExpectedKey {
    /// The offsets that the index must list.
    pub(crate) required: Vec<Offset>,
    /// The offsets that the index may list, including those that compaction has removed.
    pub(crate) allowed: BTreeSet<Offset>,
    pub(crate) readable_end: Offset,
    pub(crate) key_end: Offset,
    /// The producer ids are in ascending order.
    pub(crate) state: KeyState,
}

pub(crate) type ExpectedKeys = BTreeMap<Vec<u8>, ExpectedKey>;

/// The log's index, unless it has to be opened.
pub(crate) fn usable_index(log: &PartitionLog) -> Option<Arc<KeyIndex>> {
    log.key_index().filter(|index| !index.is_closed()).cloned()
}

/// The offset below which an indexed log may be compacted.
pub(crate) fn compactable_end(log: &PartitionLog, last_stable: Offset) -> Offset {
    usable_index(log).map_or(Offset::ZERO, |index| index.flushed_end()).min(last_stable)
}

/// Indexes the whole log. Returns false if the memory is full, and nothing below `last_stable` can be flushed.
pub(crate) fn catch_up(index: &KeyIndex, last_stable: Offset) -> Result<bool, Error> {
    while index.lag() > 0 {
        if !index.catch_up()? {
            index.freeze();
            if !index.flush(last_stable)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Runs the next merge of at most `bytes_max` bytes. Returns whether one was due.
pub(crate) fn merge(log: &PartitionLog, tombstone_horizon: Offset, bytes_max: u64) -> Result<bool, Error> {
    let log_start = log.log_start();
    let compacted_end = Some(log.compactor().compacted_end()).filter(|end| *end > log_start).unwrap_or(Offset::ZERO);
    let removed = RemovedRecords { log_start, compacted_end, tombstone_horizon };
    let planned = usable_index(log).and_then(|index| index.plan_merge(removed, true, bytes_max));
    planned.map_or(Ok(false), |merge| merge.run(&AtomicBool::new(false)))
}

/// Checks all queries of an index that has caught up. `expected` must have every key that was ever written.
pub(crate) fn compare(
    index: &KeyIndex,
    expected: &ExpectedKeys,
    ends: ReadableEnds,
    random: &mut SplitMix,
) -> Result<(), String> {
    for (key, expected) in expected {
        compare_key(index, key, expected, ends, random)
            .map_err(|why| format!("key {:?} of {} bytes at {ends:?}: {why}", &key[..key.len().min(8)], key.len()))?;
    }

    let limit = 1 + below(random, 3) + expected.len() / 8;
    let all = KeyRange { prefix: Vec::new(), after: None, written_before: Offset::MAX, limit };
    compare_list(index, expected, all.clone(), ends)?;

    let key = expected.keys().nth(below(random, expected.len().max(1)));
    let prefix = key.map_or(Vec::new(), |key| key[..below(random, key.len().min(3) + 1)].to_vec());
    let written_before = ends.high_watermark.saturating_sub(random.below(ends.high_watermark.get() + 1));
    compare_list(index, expected, KeyRange { prefix, written_before, ..all }, ends)
}

fn below(random: &mut SplitMix, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).unwrap()
}

fn same<T: PartialEq + std::fmt::Debug + ?Sized>(what: &str, found: &T, expected: &T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{what} is {found:?}, not {expected:?}")) }
}

fn compare_key(
    index: &KeyIndex,
    key: &[u8],
    expected: &ExpectedKey,
    ends: ReadableEnds,
    random: &mut SplitMix,
) -> Result<(), String> {
    let count = 1 + below(random, 3) + expected.required.len() / 3;
    let find = |window: KeyWindow| {
        let found = index.find(key, window, count, ends, ReadMode::Blocking).map_err(|error| format!("{error:?}"))?;
        same("the key's end", &found.key_end, &expected.key_end)?;
        same("the readable end", &found.readable_end, &expected.readable_end)?;
        Ok::<_, String>(found)
    };

    let mut listed = Vec::new();
    let mut next = Offset::ZERO;
    while next < expected.readable_end {
        let page = find(KeyWindow::From(next))?;
        if page.next <= next || page.offsets.len() > count {
            return Err(format!("a page of {count} from {next} is {page:?}"));
        }
        next = page.next;
        listed.extend(page.offsets);
    }
    let missing = expected.required.iter().find(|offset| listed.binary_search(offset).is_err());
    let wrong = listed.iter().find(|offset| !expected.allowed.contains(*offset));
    if missing.is_some() || wrong.is_some() || !listed.is_sorted_by(|a, b| a < b) {
        return Err(format!("{listed:?} is out of order, lacks {missing:?}, or must not have {wrong:?}"));
    }

    same("the last page", &find(KeyWindow::Last)?.offsets[..], &listed[listed.len().saturating_sub(count)..])?;
    let from = ends.high_watermark.saturating_sub(random.below(ends.high_watermark.get() + 1));
    let later = Vec::from_iter(listed.iter().copied().filter(|offset| *offset >= from).take(count));
    same(&format!("the page from {from}"), &find(KeyWindow::From(from))?.offsets, &later)?;

    let mut state = index.state(key, ReadMode::Blocking).map_err(|error| format!("{error:?}"))?;
    state.open_producers.sort_unstable();
    same("the state", &state, &expected.state)
}

fn compare_list(
    index: &KeyIndex,
    expected: &ExpectedKeys,
    mut range: KeyRange,
    ends: ReadableEnds,
) -> Result<(), String> {
    let mut listed = Vec::new();
    loop {
        let page = index.list(&range, ends).map_err(|error| format!("{error:?}"))?;
        if page.keys.len() > range.limit || (page.next.is_some() && page.next <= range.after) {
            return Err(format!("the page for {range:?} is {page:?}"));
        }
        listed.extend(page.keys.into_iter().map(|listed| (listed.key, listed.key_end)));
        if page.next.is_none() {
            break;
        }
        range.after = page.next;
    }

    let all = expected.iter().map(|(key, expected)| (Key::new(key).unwrap(), expected.key_end));
    let live = Vec::from_iter(all.filter(|(key, key_end)| {
        key.as_bytes().starts_with(&range.prefix) && *key_end > Offset::ZERO && *key_end <= range.written_before
    }));
    same("the list", &listed, &live).map_err(|why| format!("{range:?}: {why}"))
}
