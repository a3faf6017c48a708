//! A bit set that a subscription uses to track subsets of its cursors by index.

const WORD_BITS: usize = u64::BITS as usize;

/// A set of indexes with one bit per index. A tree would be too slow, because each fetch creates several sets.
#[derive(Debug, Default)]
pub(super) struct IndexSet {
    words: Vec<u64>,
}

impl IndexSet {
    pub(super) fn insert(&mut self, index: usize) {
        while self.words.len() <= index / WORD_BITS {
            self.words.push(0);
        }
        self.words[index / WORD_BITS] |= 1 << (index % WORD_BITS);
    }

    pub(super) fn remove(&mut self, index: usize) {
        if let Some(word) = self.words.get_mut(index / WORD_BITS) {
            *word &= !(1 << (index % WORD_BITS));
        }
    }

    pub(super) fn count(&self) -> u32 {
        self.words.iter().map(|word| word.count_ones()).sum()
    }

    pub(super) fn first(&self) -> Option<usize> {
        self.first_from(0)
    }

    /// The lowest index that is at least `start`.
    pub(super) fn first_from(&self, start: usize) -> Option<usize> {
        let mut at = start / WORD_BITS;
        let mut word = self.words.get(at)? & (u64::MAX << (start % WORD_BITS));
        while word == 0 {
            at += 1;
            word = *self.words.get(at)?;
        }
        Some(at * WORD_BITS + word.trailing_zeros() as usize)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The bit set behaves like a tree set, including across word boundaries.
        #[test]
        fn the_set_agrees_with_a_tree(steps: Vec<(bool, u8, u8)>) {
            let mut set = IndexSet::default();
            let mut tree = BTreeSet::<usize>::new();
            for (is_inserted, index, start) in steps {
                if is_inserted {
                    set.insert(index.into());
                    tree.insert(index.into());
                } else {
                    set.remove(index.into());
                    tree.remove(&usize::from(index));
                }
                prop_assert_eq!(set.count() as usize, tree.len());
                prop_assert_eq!(set.first_from(start.into()), tree.range(usize::from(start)..).next().copied());
            }
        }
    }
}
