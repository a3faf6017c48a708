//! Tests of the journal's file formats. `log::tests::journal` and `history` test the journal together with logs.

use std::path::Path;

use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use uuid::Uuid;

use super::checkpoint::FILE;
use super::frame::{ENTRY_BYTES, HEAD_BYTES, Head, encode};
use super::*;
use crate::io::{Faulty, read_small, write_atomically};

const ID: Uuid = Uuid::from_u128(0x1d);

fn log(partition: u32) -> LogKey {
    LogKey { topic: TopicId::new(Uuid::from_u128(0x70)), partition: PartitionIndex::new(partition) }
}

/// Frame 9 with one batch of 61 bytes for each of two logs.
fn frame() -> (Vec<u8>, [Entry; 2]) {
    let offset = |n| Offset::new(n).unwrap();
    let batches = [SequencedBatch::without_records(offset(5), offset(6), LeaderEpoch::ZERO, None).unwrap()];
    let entries = [1, 2].map(|n| Entry {
        log: log(n),
        segment: offset(3),
        position: 0x44,
        first: offset(5),
        end: offset(7),
        bytes: 61,
    });
    let mut bytes = vec![0xff; 9_000];
    encode(&mut bytes, ID, 9, entries.iter().map(|entry| (*entry, batches.as_slice())));
    (bytes, entries)
}

/// The entries of the intact groups; `None` if the bytes are not a frame.
fn read(bytes: &[u8], id: Uuid) -> Option<Vec<Entry>> {
    let groups = Head::parse(bytes.first_chunk()?, id)?.groups(bytes)?;
    Some(groups.iter().filter(|group| group.is_whole()).map(|group| group.entry).collect())
}

/// The fields are where the documentation says.
#[test]
fn the_layout_of_a_frame_is_fixed() {
    let (bytes, _) = frame();
    let hex = |from: usize, to: usize| bytes[from..to].iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    assert_eq!((&bytes[..8], hex(8, 40)), (&b"TGJOURN1"[..], format!("{:032x}{:016x}{:08x}{:08x}", 0x1d, 9, 2, 122)));
    assert_eq!(hex(48, 104), format!("{:032x}{:08x}{:016x}{:016x}{:016x}{:016x}{:08x}", 0x70, 1, 3, 0x44, 5, 7, 61));
    for (at, of) in [(40, 48..168), (44, 0..44), (104, 168..229)] {
        assert_eq!(bytes[at..at + 4], crc32c::crc32c(&bytes[of]).to_be_bytes());
    }
    assert!(bytes.len() == 4_096 && bytes[290..].iter().all(|byte| *byte == 0));
}

/// A changed bit in the head or the table loses the frame, one in a group only this group. Another journal does not see
/// the frame.
#[test]
fn damage_to_a_frame_is_detected() {
    let (bytes, entries) = frame();
    assert_eq!((read(&bytes, ID), read(&bytes, Uuid::nil())), (Some(entries.to_vec()), None));
    let data = HEAD_BYTES + 2 * ENTRY_BYTES;
    for (at, bit) in (0..data + 122).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << bit;
        assert_eq!(
            read(&damaged, ID),
            at.checked_sub(data).map(|at| vec![entries[1 - at / 61]]),
            "byte {at}, bit {bit}"
        );
        assert_eq!(read(&bytes[..at], ID), None, "{at} bytes");
    }
}

/// A checkpoint survives writing and reading; one that was truncated or has a wrong bit is rejected.
#[test]
fn a_damaged_checkpoint_is_refused() {
    let disk = Faulty::new();
    let directory = Path::new("/");
    let checkpoint = Checkpoint {
        id: ID,
        files: 3,
        file_bytes: 8_192,
        first_file: 2,
        first_frame: 17,
        voided: [(log(4), 20)].into(),
    };
    checkpoint.write(&disk, directory).unwrap();
    assert_eq!(Checkpoint::read(&disk, directory).unwrap().as_ref(), Some(&checkpoint));
    assert_eq!([(4, 19), (4, 20), (5, 19)].map(|(n, frame)| checkpoint.counts(log(n), frame)), [false, true, true]);
    let text = read_small(&disk, &directory.join(FILE)).unwrap().unwrap();
    assert!(text.starts_with(format!("0\n{ID} 3 8192 2 17\n{} 4 20\n", Uuid::from_u128(0x70)).as_bytes()));
    for at in 0..text.len() {
        let flipped = (0..8).map(|bit| [&text[..at], &[text[at] ^ 1 << bit], &text[at + 1..]].concat());
        for damaged in flipped.chain([text[..at].to_vec()]) {
            write_atomically(&disk, &directory.join(FILE), &damaged).unwrap();
            assert!(matches!(Checkpoint::read(&disk, directory), Err(Error::Corrupt { .. })), "byte {at}");
        }
    }
}
