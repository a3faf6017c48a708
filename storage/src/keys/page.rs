//! The pages of a run: sorted items under one checksum.
//!
//! ```text
//! page    = item … │ u16 position of each item │ u16 number of items │ u32 CRC-32C
//! item    = varint length │ key │ varint first entry │ payload
//! payload = in a leaf:         the key's further entries, each as a varint difference from the one before
//!           in an inner page:  varint position │ varint length of the child │ the Bloom filter of a leaf child
//! ```
//!
//! An inner page's item repeats the key and the first entry of its child's first item.

use tidegate_types::{Offset, varint};

use super::entry::Entry;

/// A page is closed once it has this size. An item has less than 8 KiB, so every position fits into 16 bits.
const PAGE_BYTES: usize = 4 << 10;
/// With 10 bits for each key and 6 probes, about 1 % of the lookups of a missing key read a leaf.
const FILTER_BITS: usize = 10;
const FILTER_PROBES: u64 = 6;

/// Where a page is in its file.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PagePointer {
    pub(super) position: u64,
    pub(super) length: u64,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Item<'p> {
    pub(super) key: &'p [u8],
    pub(super) first: Entry,
    payload: &'p [u8],
}

impl<'p> Item<'p> {
    fn parse(mut bytes: &'p [u8]) -> Option<Self> {
        let length = usize::try_from(varint::take_i64(&mut bytes)?).ok()?;
        let (key, mut payload) = bytes.split_at_checked(length)?;
        let first = Entry::take(Entry::default(), &mut payload)?;
        Some(Self { key, first, payload })
    }

    /// The entries of a leaf's item, in offset order.
    pub(super) fn entries(self) -> impl Iterator<Item = Entry> + 'p {
        let mut rest = self.payload;
        std::iter::successors(Some(self.first), move |previous| Entry::take(*previous, &mut rest))
    }

    /// The page that an inner page's item refers to, and that page's filter.
    pub(super) fn child(self) -> (PagePointer, &'p [u8]) {
        let mut rest = self.payload;
        let position = varint::take_i64(&mut rest).unwrap_or_default().cast_unsigned();
        let length = varint::take_i64(&mut rest).unwrap_or_default().cast_unsigned();
        (PagePointer { position, length }, rest)
    }
}

/// A page whose checksum is verified. It has at least one item.
#[derive(Debug)]
pub(super) struct Page {
    bytes: Vec<u8>,
    items: usize,
    /// Where the list of the items' positions starts.
    positions: usize,
}

impl Page {
    /// Verifies the page that was read at `position`. Returns `None` if it is damaged, or belongs elsewhere.
    pub(super) fn parse(bytes: Vec<u8>, position: u64) -> Option<Self> {
        let (covered, crc) = bytes.split_last_chunk()?;
        let (rest, items) = covered.split_last_chunk()?;
        let items = usize::from(u16::from_be_bytes(*items));
        let positions = rest.len().checked_sub(2 * items)?;
        (items > 0 && checksum(covered, position) == *crc).then_some(Self { bytes, items, positions })
    }

    pub(super) fn items(&self) -> usize {
        self.items
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn item(&self, index: usize) -> Item<'_> {
        self.bytes.get(self.start_of(index)..self.start_of(index + 1)).and_then(Item::parse).unwrap_or_default()
    }

    fn start_of(&self, index: usize) -> usize {
        if index >= self.items {
            return self.positions;
        }
        let at = self.positions + 2 * index;
        usize::from(u16::from_be_bytes([self.bytes[at], self.bytes[at + 1]]))
    }

    /// Finds the last item that starts at or before `offset` of `key`.
    pub(super) fn floor(&self, key: &[u8], offset: Offset) -> Option<usize> {
        let mut candidates = 0..self.items;
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            let item = self.item(middle);
            if (item.key, item.first.offset()) <= (key, offset) {
                candidates.start = middle + 1;
            } else {
                candidates.end = middle;
            }
        }
        candidates.start.checked_sub(1)
    }
}

/// The checksum covers the page's position too, so that a page in the wrong place is detected.
pub(super) fn checksum(bytes: &[u8], position: u64) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&position.to_be_bytes()), bytes).to_be_bytes()
}

/// Collects the items of one page.
#[derive(Debug, Default)]
pub(super) struct PageBuilder {
    bytes: Vec<u8>,
    positions: Vec<u16>,
}

impl PageBuilder {
    pub(super) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() + 2 * self.positions.len() >= PAGE_BYTES
    }

    pub(super) fn begin_item(&mut self, key: &[u8], first: Entry) {
        self.positions.push(u16::try_from(self.bytes.len()).expect("a full page gets no further item"));
        varint::put(&mut self.bytes, key.len().cast_signed() as i64);
        self.bytes.extend_from_slice(key);
        first.put(Entry::default(), &mut self.bytes);
    }

    pub(super) fn put_entry(&mut self, entry: Entry, previous: Entry) {
        entry.put(previous, &mut self.bytes);
    }

    pub(super) fn put_child(&mut self, child: PagePointer, filter: &[u8]) {
        varint::put(&mut self.bytes, child.position.cast_signed());
        varint::put(&mut self.bytes, child.length.cast_signed());
        self.bytes.extend_from_slice(filter);
    }

    pub(super) fn first(&self) -> Item<'_> {
        Item::parse(&self.bytes).unwrap_or_default()
    }

    /// Appends the page to `out`, and empties the builder. `position` is the page's place in the file.
    pub(super) fn finish(&mut self, position: u64, out: &mut Vec<u8>) -> PagePointer {
        let start = out.len();
        let items = u16::try_from(self.positions.len()).expect("every item has a position below 2^16");
        out.append(&mut self.bytes);
        out.extend(self.positions.drain(..).chain([items]).flat_map(u16::to_be_bytes));

        let crc = checksum(&out[start..], position);
        out.extend_from_slice(&crc);
        PagePointer { position, length: (out.len() - start) as u64 }
    }
}

/// A key's hash for the Bloom filters. A client that chooses colliding keys only causes additional reads.
#[derive(Debug, Clone, Copy)]
pub(super) struct FilterHash(u64);

impl FilterHash {
    pub(super) fn of(key: &[u8]) -> Self {
        let spread = u64::from(crc32c::crc32c(key)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self(spread ^ spread >> 32)
    }

    /// The byte and the bit mask of each probe, in a filter of `bytes` bytes.
    fn probes(self, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
        (0..FILTER_PROBES).map(move |probe| {
            let fraction = self.0.wrapping_add(probe * (self.0 >> 32)) & u64::from(u32::MAX);
            let bit = (fraction * 8 * bytes as u64) >> 32;
            (usize::try_from(bit / 8).unwrap_or_default(), 1 << (bit % 8))
        })
    }

    /// False only if the key is certainly not among those from which `filter` was built.
    pub(super) fn may_be_in(self, filter: &[u8]) -> bool {
        self.probes(filter.len()).all(|(byte, mask)| filter.get(byte).is_none_or(|byte| byte & mask != 0))
    }

    pub(super) fn filter(hashes: &[Self]) -> Vec<u8> {
        let bytes = (hashes.len() * FILTER_BITS).div_ceil(8);
        let mut filter = vec![0; bytes];
        for hash in hashes {
            hash.probes(bytes).for_each(|(byte, mask)| filter[byte] |= mask);
        }
        filter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_has_all_of_its_keys_and_few_others() {
        let hash = |n: u32| FilterHash::of(format!("chat-{n}").as_bytes());
        let filter = FilterHash::filter(&Vec::from_iter((0..200).map(hash)));

        assert!((0..200).all(|n| hash(n).may_be_in(&filter)));
        assert!((200..100_200).filter(|n| hash(*n).may_be_in(&filter)).count() < 2_000);
    }
}
