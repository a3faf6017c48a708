//! Encodes the receipts with which workers acknowledge records. A receipt is the URL-safe base64 of these bytes:
//!
//! ```text
//!   version 1 │ source, offset and lease number, in postcard's format │ 8 bytes of a keyed hash of these and the queue
//! ```
//!
//! The keyed hash keeps a worker from forging the receipt for another worker's record.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_model::metadata::queue::QueueId;
use tidegate_model::queues::Receipt;

use super::HASH_KIND;

const VERSION: u8 = 1;
/// The buffer size for a receipt before base64 encoding. The longest receipt has 34 bytes.
const BYTES_MAX: usize = 36;

/// Encodes and decodes one queue's receipts, the tokens with which workers acknowledge records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Receipts {
    pub(super) secret: ClusterSecret,
    pub(super) queue: QueueId,
}

impl Receipts {
    pub(super) fn encode(self, receipt: Receipt) -> String {
        let mut bytes = Vec::with_capacity(BYTES_MAX);
        bytes.push(VERSION);
        let mut bytes = postcard::to_extend(&receipt, bytes).expect("a receipt has only numbers");
        bytes.extend(self.seal(&bytes));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Decodes a receipt that a worker sent. `None` if it was tampered with, or belongs to another queue.
    pub(super) fn decode(self, text: &str) -> Option<Receipt> {
        let mut buffer = [0; BYTES_MAX];
        let length = URL_SAFE_NO_PAD.decode_slice(text, &mut buffer).ok()?;
        let (bytes, seal) = buffer[..length].split_last_chunk()?;
        let fields = bytes.strip_prefix(&[VERSION]).filter(|_| *seal == self.seal(bytes))?;
        postcard::from_bytes(fields).ok()
    }

    fn seal(self, bytes: &[u8]) -> [u8; 8] {
        let QueueId(queue) = self.queue;
        self.secret.derive_id(HASH_KIND, &[b"receipt", &queue.to_be_bytes(), bytes]).to_be_bytes()
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::Offset;

    use super::*;
    use tidegate_model::queues::{Address, SourceIndex};

    const OWN: Receipts = Receipts { secret: ClusterSecret::new([7; 32]), queue: QueueId(1) };

    fn receipt(source: u32, offset: Offset, lease: u64) -> Receipt {
        Receipt { address: Address { source: SourceIndex(source), offset }, lease }
    }

    /// The format must be stable, because workers hold receipts across an upgrade.
    #[test]
    fn receipts_keep_their_text() {
        let small = receipt(2, Offset::new(300).unwrap(), 5);
        assert_eq!(OWN.encode(small), "AQKsAgVj3ZY5Qwbi6w");

        for receipt in [small, receipt(u32::MAX, Offset::MAX, u64::MAX)] {
            assert_eq!(OWN.decode(&OWN.encode(receipt)), Some(receipt));
        }
    }

    #[test]
    fn other_texts_are_refused() {
        let text = OWN.encode(receipt(0, Offset::ZERO, 0));
        assert_eq!(Receipts { queue: QueueId(2), ..OWN }.decode(&text), None);
        assert_eq!(Receipts { secret: ClusterSecret::new([8; 32]), ..OWN }.decode(&text), None);
        assert_eq!(OWN.decode(&text.repeat(9)), None);

        for place in 0..text.len() {
            let other = if &text[place..=place] == "Q" { "A" } else { "Q" };
            assert_eq!(OWN.decode(&[&text[..place], other, &text[place + 1..]].concat()), None);
            assert_eq!(OWN.decode(&text[..place]), None);
        }
    }
}
