//! Runs the checks of the fuzzer briefly in every test run.

#![allow(clippy::unwrap_used, reason = "all of it is tests")]

#[path = "../fuzz/decode.rs"]
mod decode;

use bytes::Bytes;
use proptest::prelude::*;
use tidegate_types::{BatchBuilder, Codec, Encoding, LeaderEpoch, Limits, Offset, RecordSetBuilder, Timestamp};

/// A valid batch of three records.
fn valid(codec: Codec) -> Vec<u8> {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 3, 64);
    for (millis, key) in [(7, Some(&b"k"[..])), (3, None), (9, Some(b""))] {
        set.push(Timestamp::from_millis(millis), Encoding::Text, key, Some(b"value value value"), [].into_iter())
            .unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(256);
    builder.push(&set.finish());
    let batch =
        builder.finish().recompress(codec, usize::MAX).unwrap().sequence(Offset::ZERO, LeaderEpoch::ZERO).unwrap();
    batch.parts().concat()
}

/// Valid batches are accepted, so the following tests reach more than the first check.
#[test]
fn valid_batches_are_accepted() {
    for codec in Codec::ALL {
        let two = valid(codec).repeat(2);
        assert_eq!(decode::everything(&two), 4, "{codec:?}: two unchanged, two with recomputed CRCs");
        assert_eq!(decode::everything(&Bytes::from(two).slice(1..)), 0);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// Any bytes give an error or records, never a panic. Accepted batches are written again with the same bytes.
    #[test]
    fn garbage_never_panics(data: Vec<u8>) {
        decode::everything(&data);
    }

    /// The same holds for a valid batch with changed bytes, also with a right CRC.
    #[test]
    fn damage_never_panics(
        codec in prop::sample::select(Codec::ALL.to_vec()),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut data = valid(codec);
        for (place, byte) in changes {
            let place = place.index(data.len());
            data[place] = byte;
        }
        decode::everything(&data);
    }
}
