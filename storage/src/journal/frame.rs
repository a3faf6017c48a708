//! The binary format of a journal frame. A frame holds everything that one journal sync makes durable, divided into
//! *groups*. A group consists of consecutive batches from one log. All numbers are big-endian.
//!
//! ```text
//! head    magic 8 | journal id 16 | number 8 | groups 4 | bytes of the batches 4
//!         | CRC-32C of the table 4 | CRC-32C of the head 4
//! table   for each group: topic id 16 | partition 4 | segment base 8 | position 8 | first offset 8 | end offset 8
//!         | bytes 4 | CRC-32C 4
//! data    the batches of each group, byte for byte as in the segment's file
//! zeros   up to a multiple of 4,096 bytes
//! ```
//!
//! Clients never learn the journal id, so they cannot craft a record that looks like a frame's head. Each group has its
//! own CRC, so a damaged group affects only one log.

use bytes::{Buf as _, BufMut as _};
use tidegate_types::{Offset, PartitionIndex, SequencedBatch, TopicId};
use uuid::Uuid;

/// The alignment of frames (journal writes), in bytes. It ensures that writing a frame never changes a page of another
/// frame.
pub(super) const BLOCK_BYTES: u64 = 4 << 10;
/// The maximum size of a frame (one write to the journal), in bytes.
pub(super) const FRAME_BYTES_MAX: u64 = 4 << 20;
pub(super) const HEAD_BYTES: usize = 48;
pub(super) const ENTRY_BYTES: usize = 60;
const MAGIC: &[u8; 8] = b"TGJOURN1";

/// Identifies a partition's log in the journal, the write-ahead log that all partitions share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogKey {
    /// The topic id, which distinguishes a topic from an earlier one with the same name.
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

/// Describes where consecutive batches in the journal (write-ahead log) belong: their log, segment and file position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub log: LogKey,
    /// The base offset of the segment that the batches belong to.
    pub segment: Offset,
    /// The position of the first batch in the segment's file.
    pub position: u64,
    /// The first offset of the batches that this entry describes.
    pub first: Offset,
    /// The offset after the last batch that this entry describes.
    pub end: Offset,
    /// The size of the batches.
    pub bytes: u32,
}

/// The fixed-size header of a frame (one write to the journal).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Head {
    /// The frame's sequence number, which increases by one with each write to the journal.
    pub(super) number: u64,
    groups: u32,
    data_bytes: u32,
    table_crc: u32,
}

/// Consecutive batches of one log, as read back from the journal (write-ahead log).
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredGroup<'a> {
    pub(crate) entry: Entry,
    pub(crate) data: &'a [u8],
    pub(crate) crc: u32,
}

impl StoredGroup<'_> {
    /// Whether the batches match the CRC that the journal stores for them.
    pub(crate) fn is_whole(&self) -> bool {
        crc32c::crc32c(self.data) == self.crc
    }
}

/// The size of a frame (journal write) that holds `data_bytes` bytes of batches in `groups` groups. A group is a
/// sequence of batches from one log.
pub(super) fn frame_bytes(groups: u64, data_bytes: u64) -> u64 {
    (HEAD_BYTES as u64 + groups * ENTRY_BYTES as u64 + data_bytes).next_multiple_of(BLOCK_BYTES)
}

/// Encodes batches as one frame (journal write) of at most [`FRAME_BYTES_MAX`] bytes, replacing the contents of `out`.
pub(super) fn encode<'a>(
    out: &mut Vec<u8>,
    id: Uuid,
    number: u64,
    groups: impl ExactSizeIterator<Item = (Entry, &'a [SequencedBatch])>,
) {
    let count = groups.len();
    let data_start = HEAD_BYTES + count * ENTRY_BYTES;
    out.clear();
    out.resize(data_start, 0);
    for (place, (entry, batches)) in groups.enumerate() {
        let start = out.len();
        batches.iter().flat_map(SequencedBatch::parts).for_each(|part| out.extend_from_slice(part));
        assert!(out.len() - start == entry.bytes as usize, "an entry has the size of its batches");
        let crc = crc32c::crc32c(&out[start..]);
        let mut row = &mut out[HEAD_BYTES + place * ENTRY_BYTES..];
        row.put_slice(entry.log.topic.get().as_bytes());
        row.put_u32(entry.log.partition.get());
        [entry.segment.get(), entry.position, entry.first.get(), entry.end.get()]
            .into_iter()
            .for_each(|field| row.put_u64(field));
        row.put_u32(entry.bytes);
        row.put_u32(crc);
    }
    let data_bytes = out.len() - data_start;
    let table_crc = crc32c::crc32c(&out[HEAD_BYTES..data_start]);
    let mut head = &mut out[..HEAD_BYTES];
    head.put_slice(MAGIC);
    head.put_slice(id.as_bytes());
    head.put_u64(number);
    [count, data_bytes].into_iter().for_each(|size| head.put_u32(u32::try_from(size).unwrap_or(u32::MAX)));
    head.put_u32(table_crc);
    let head_crc = crc32c::crc32c(&out[..HEAD_BYTES - 4]);
    out[HEAD_BYTES - 4..HEAD_BYTES].copy_from_slice(&head_crc.to_be_bytes());
    out.resize(usize::try_from(frame_bytes(count as u64, data_bytes as u64)).unwrap_or(usize::MAX), 0);
}

impl Head {
    /// Parses a frame header. Returns `None` if it is invalid or belongs to a journal other than `id`.
    pub(super) fn parse(bytes: &[u8; HEAD_BYTES], id: Uuid) -> Option<Self> {
        let mut rest = bytes.strip_prefix(MAGIC)?.strip_prefix(id.as_bytes())?;
        let head = Self {
            number: rest.get_u64(),
            groups: rest.get_u32(),
            data_bytes: rest.get_u32(),
            table_crc: rest.get_u32(),
        };
        (rest.get_u32() == crc32c::crc32c(&bytes[..HEAD_BYTES - 4]) && head.frame_bytes() <= FRAME_BYTES_MAX)
            .then_some(head)
    }

    pub(super) fn frame_bytes(&self) -> u64 {
        frame_bytes(self.groups.into(), self.data_bytes.into())
    }

    /// Splits the frame that has this header into the batches of each log. Returns `None` if the frame's table of
    /// contents is damaged.
    pub(super) fn groups<'a>(&self, frame: &'a [u8]) -> Option<Vec<StoredGroup<'a>>> {
        let (table, mut data) = frame.get(HEAD_BYTES..)?.split_at_checked(self.groups as usize * ENTRY_BYTES)?;
        if crc32c::crc32c(table) != self.table_crc {
            return None;
        }
        let group = |mut row: &[u8]| {
            let log = LogKey {
                topic: TopicId::new(Uuid::from_u128(row.get_u128())),
                partition: PartitionIndex::new(row.get_u32()),
            };
            let segment = Offset::new(row.get_u64())?;
            let position = row.get_u64();
            let first = Offset::new(row.get_u64())?;
            let end = Offset::new(row.get_u64())?;
            let bytes = row.get_u32();
            position.checked_add(bytes.into())?;
            let entry = Entry { log, segment, position, first, end, bytes };
            Some(StoredGroup { entry, data: data.split_off(..bytes as usize)?, crc: row.get_u32() })
        };
        table.chunks_exact(ENTRY_BYTES).map(group).collect()
    }
}
