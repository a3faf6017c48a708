use bytes::Buf;
use proptest::prelude::*;

use super::*;

/// A range with known content.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Content(Vec<u8>);

impl QueuedRange for Content {
    fn bytes(&self) -> u64 {
        self.0.len() as u64
    }

    fn skip(&mut self, bytes: u64) {
        self.0.drain(..usize::try_from(bytes).unwrap());
    }
}

#[derive(Debug, Clone)]
enum Part {
    /// Bytes that hyper writes itself.
    Head(Vec<u8>),
    /// Bytes of a file.
    File(Vec<u8>),
}

fn any_part() -> impl Strategy<Value = Part> {
    // No zeros: the region is filled with them.
    let bytes = |max| proptest::collection::vec(1_u8.., 0..max);
    prop_oneof![bytes(30).prop_map(Part::Head), bytes(200).prop_map(Part::File)]
}

/// Writes as hyper does: unwritten bytes stay at the front. `takes` returns how many bytes the socket takes next.
/// Returns what was sent.
fn write(
    queue: &SendfileQueue<Content>,
    mut buffers: VecDeque<Bytes>,
    mut takes: impl FnMut() -> usize,
) -> io::Result<Vec<u8>> {
    let mut wire = Vec::new();
    while !buffers.is_empty() {
        let slices: Vec<_> = buffers.iter().map(|buffer| IoSlice::new(buffer)).collect();
        let mut written = match queue.next(&slices)? {
            Next::Slices(count) => {
                let all: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
                let taken = all.len().min(takes());
                wire.extend_from_slice(&all[..taken]);
                taken
            }
            Next::File(range) => {
                let taken = range.0.len().min(takes());
                wire.extend_from_slice(&range.0[..taken]);
                queue.sent(taken as u64);
                taken
            }
        };
        while let Some(front) = buffers.front_mut() {
            let taken = written.min(front.len());
            front.advance(taken);
            written -= taken;
            if !front.is_empty() {
                break;
            }
            buffers.pop_front();
        }
    }
    queue.check_empty()?;
    Ok(wire)
}

fn buffers_of(queue: &SendfileQueue<Content>, parts: &[Part]) -> VecDeque<Bytes> {
    let buffer = |part: &Part| match part {
        Part::Head(bytes) => Some(Bytes::from(bytes.clone())),
        Part::File(bytes) if bytes.is_empty() => None, // Files are never empty.
        Part::File(bytes) => Some(queue.push(Content(bytes.clone()))),
    };
    parts.iter().filter_map(buffer).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    /// The socket sends exactly the heads and the bytes of the files, in any order and however little it takes at a
    /// time.
    #[test]
    fn files_are_sent_in_place_of_placeholders(
        parts in proptest::collection::vec(any_part(), 0..20), takes in proptest::collection::vec(1_usize..300, 1..40),
    ) {
        let queue = SendfileQueue::default();
        let buffers = buffers_of(&queue, &parts);
        let mut takes = takes.into_iter().cycle();
        let wire = write(&queue, buffers, || takes.next().unwrap()).unwrap();
        let expected: Vec<u8> = parts.into_iter().flat_map(|(Part::Head(bytes) | Part::File(bytes))| bytes).collect();
        prop_assert_eq!(wire, expected);
    }

    /// If a slice is lost, cut or repeated, writing fails before a byte of the region is sent.
    #[test]
    fn mismatched_placeholders_are_not_sent(
        parts in proptest::collection::vec(any_part(), 1..10),
        which: prop::sample::Index,
        change in 0..3,
        take in 1_usize..300,
    ) {
        let queue = SendfileQueue::default();
        let mut buffers = buffers_of(&queue, &parts);
        let placeholders: Vec<_> =
            (0..buffers.len()).filter(|i| !buffers[*i].is_empty() && is_placeholder(&buffers[*i])).collect();
        prop_assume!(!placeholders.is_empty());
        let at = *which.get(&placeholders);
        match change {
            0 => drop(buffers.remove(at)),
            1 => {
                let shorter = buffers[at].len() - 1;
                buffers[at].truncate(shorter);
            }
            _ => {
                let again = buffers[at].clone();
                buffers.insert(at, again);
            }
        }
        prop_assert!(write(&queue, buffers, || take).is_err());
    }
}

/// A slice of zeros outside the region is sent as it is.
#[test]
fn only_slices_of_the_region_are_placeholders() {
    let queue = SendfileQueue::<Content>::default();
    let zeros = vec![0; PIECE_BYTES];
    assert_eq!(queue.next(&[IoSlice::new(&zeros)]).unwrap(), Next::Slices(1));
    assert_eq!(queue.next(&[IoSlice::new(&[])]).unwrap(), Next::Slices(1));
    assert!(queue.next(&[IoSlice::new(&REGION[..1])]).is_err(), "a placeholder without a file");
    assert!(queue.next(&[IoSlice::new(&REGION[PIECE_BYTES - 1..])]).is_err());
}
