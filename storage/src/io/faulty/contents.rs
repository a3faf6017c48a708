//! Simulates a file's contents, both in the page cache and on disk.
//!
//! The system may write each sector, or page, from the page cache to the disk at any time. So after a power cut, each
//! sector has one of the states that it has had since the last sync, independently of the others. New sectors that were
//! not written read as zeros.

use std::collections::BTreeSet;
use std::ops::Range;

use super::random::SplitMix;

/// The block size of the simulated file system: the unit in which it allocates space to files, in bytes.
const BLOCK: usize = 4096;

/// How a power cut treats changes that were not synced.
#[derive(Debug, Clone, Copy)]
pub(super) struct FaultRates {
    /// The unit that is written completely or not at all: a sector of 512 bytes, or a page of 4,096.
    pub(super) sector: usize,
    /// Whether the simulated file system is journaling, so that changes to file lengths and directories reach the disk
    /// in order.
    pub(super) has_journal: bool,
}

impl FaultRates {
    pub(super) fn draw(random: &mut SplitMix) -> Self {
        let sector = if random.one_in(4) { BLOCK } else { 512 };
        Self { sector, has_journal: random.one_in(2) }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Contents {
    pub(super) now: Vec<u8>,
    pub(super) durable: Vec<u8>,
    /// Changes since the last sync.
    pending: Vec<Change>,
    /// The change to the file that was in progress when the simulated power cut happened, if any.
    under_way: Option<Change>,
}

#[derive(Debug, Clone)]
pub(super) enum Change {
    Write { position: usize, bytes: Vec<u8> },
    SetLen(usize),
}

fn apply(to: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Write { position, bytes } => write(to, *position, bytes),
        Change::SetLen(bytes) => to.resize(*bytes, 0),
    }
}

fn write(to: &mut Vec<u8>, position: usize, bytes: &[u8]) {
    let end = position + bytes.len();
    if to.len() < end {
        to.resize(end, 0);
    }
    to[position..end].copy_from_slice(bytes);
}

impl Contents {
    pub(super) fn all_durable(bytes: Vec<u8>) -> Self {
        Self { now: bytes.clone(), durable: bytes, ..Self::default() }
    }

    pub(super) fn change(&mut self, change: Change) {
        apply(&mut self.now, &change);
        self.pending.push(change);
    }

    /// Records a change to the file that was in progress when the simulated power cut happened. It may or may not reach
    /// the disk.
    pub(super) fn may_change(&mut self, change: Change) {
        self.under_way = Some(change.clone());
        self.pending.push(change);
    }

    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            apply(&mut self.durable, &change);
        }
    }

    /// Simulates a failed sync. A random part of the unsynced changes reaches the disk, and later syncs do not write
    /// the rest. The changes that were not written may or may not stay visible in the page cache.
    pub(super) fn fail_sync(&mut self, random: &mut SplitMix) {
        self.durable = self.after(FaultRates::draw(random), random);
        self.pending.clear();
        if random.next() & 1 == 0 {
            self.now.clone_from(&self.durable);
        }
    }

    /// The state after the process was killed: the page cache has all changes.
    pub(super) fn killed(mut self) -> Self {
        if let Some(change) = self.under_way.take() {
            apply(&mut self.now, &change);
        }
        self
    }

    /// The content after a successful sync.
    pub(super) fn written(mut self) -> Vec<u8> {
        self.sync();
        self.durable
    }

    /// The content of the disk after a power cut.
    pub(super) fn after(&self, rates: FaultRates, random: &mut SplitMix) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        // Sectors that have lost a write, and therefore lose all later writes too.
        let mut finished: BTreeSet<usize> = BTreeSet::new();
        // The position of a truncation that did not reach the disk. Later writes beyond it went to new blocks, so they
        // are lost together with the truncation.
        let mut found_below = usize::MAX;
        for change in &self.pending {
            match change {
                Change::SetLen(length) => {
                    if found_below < usize::MAX || random.one_in(2) {
                        if rates.has_journal && *length < self.now.len().max(bytes.len()) {
                            found_below = found_below.min(length.next_multiple_of(BLOCK));
                        }
                    } else {
                        finished.retain(|sector| sector * rates.sector < *length);
                        bytes.resize(*length, 0);
                    }
                }
                Change::Write { position, bytes: written } => {
                    // Either all sectors reach the disk, or none, or a random subset.
                    let luck = random.below(3);
                    for (sector, part) in sectors(*position, written.len(), rates.sector) {
                        let arrives = luck == 2 || luck == 1 && random.one_in(2);
                        if !arrives || position + part.start >= found_below {
                            finished.insert(sector);
                        } else if !finished.contains(&sector) {
                            write(&mut bytes, position + part.start, &written[part]);
                        }
                    }
                    // The new length may arrive without the data.
                    let end = position + written.len();
                    if end > bytes.len() && end <= found_below && random.one_in(8) {
                        bytes.resize(end, 0);
                    }
                }
            }
        }
        bytes
    }
}

/// Splits a write at sector boundaries, because a power cut can keep or lose each sector separately.
fn sectors(position: usize, length: usize, sector: usize) -> impl Iterator<Item = (usize, Range<usize>)> {
    let end = position + length;
    (position / sector..end.div_ceil(sector)).filter(move |_| length > 0).map(move |n| {
        let from = (n * sector).max(position);
        let to = ((n + 1) * sector).min(end);
        (n, from - position..to - position)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A torn write is cut at the file's sectors. Each sector has a state that it has had at some time.
    #[test]
    fn writes_tear_at_sectors() {
        let parts: Vec<_> = sectors(500, 600, 512).collect();
        assert_eq!(parts, [(0, 0..12), (1, 12..524), (2, 524..600)]);
        assert_eq!(sectors(512, 0, 512).count(), 0);
        let mut file = Contents::default();
        file.change(Change::Write { position: 0, bytes: vec![1; 700] });
        file.change(Change::Write { position: 700, bytes: vec![2; 500] });
        let mut seen = BTreeSet::new();
        let mut random = SplitMix(1);
        for _ in 0..2_000 {
            let rates = FaultRates { sector: 512, has_journal: true };
            let after = file.after(rates, &mut random);
            let at = |n: usize| after.get(n).copied().unwrap_or(0);
            assert_eq!((at(0), at(512)), (at(511), at(699)), "whole sectors");
            assert_eq!(at(700), at(1023));
            assert!(at(512) != 0 || at(700) == 0, "what came later into a sector is not there without what was there");
            seen.insert((at(0), at(512), at(700), at(1100)));
        }
        assert_eq!(seen.len(), 2 * 3 * 2, "everything else is: {seen:?}");
    }

    /// On a journaling file system, a crash that undoes a truncation also loses the writes after it. Data that a failed
    /// sync did not write is lost permanently.
    #[test]
    fn truncations_are_kept_in_order_by_a_journal() {
        let mut file = Contents::all_durable(vec![1; 10_000]);
        file.change(Change::SetLen(100));
        file.change(Change::Write { position: 100, bytes: vec![2; 9_000] });
        let mut unordered = 0;
        for seed in 0..500 {
            for has_journal in [true, false] {
                let after = file.after(FaultRates { sector: 4096, has_journal }, &mut SplitMix(seed));
                let mixed = after.len() == 10_000 && after[5_000] == 2;
                assert!(!(has_journal && mixed), "written into blocks of a truncation that did not happen");
                unordered += usize::from(mixed);
            }
        }
        assert!(unordered > 0);
        let mut shown = 0;
        for seed in 0..20 {
            let mut failed = file.clone();
            failed.fail_sync(&mut SplitMix(seed));
            assert!(failed.now == failed.durable || failed.now == file.now);
            shown += usize::from(failed.now != failed.durable);
            let left = failed.durable.clone();
            failed.sync();
            assert_eq!(failed.durable, left);
        }
        assert!((1..20).contains(&shown), "the page cache may go on showing what is on no disk: {shown}");
    }
}
