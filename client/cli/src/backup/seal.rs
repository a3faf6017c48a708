//! The encryption of the accounts in a backup.
//!
//! ```text
//!   version 1 (1 byte) │ salt (32) │ ChaCha20-Poly1305 of the content │ tag (16)
//! ```
//!
//! The version and the salt are the associated data.
//!
//! The cipher's key is PBKDF2-HMAC-SHA256 of the operator's key and the salt. Each file has a new salt, so the nonce
//! can be 0.

use std::num::NonZeroU32;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;

const VERSION: u8 = 1;
const HEAD_BYTES: usize = 33;
/// The key may be a passphrase. OWASP's Password Storage Cheat Sheet names this number for the function.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
const KEY_BYTES_MIN: usize = 16;
pub(super) const KEY_BYTES_MAX: usize = 4_096;

/// The operator's key.
pub(super) struct Key(Vec<u8>);

impl Key {
    /// Takes the bytes of a file, without white space at its ends.
    pub(super) fn new(file: &[u8]) -> Result<Self, String> {
        let key = file.trim_ascii();
        if key.len() < KEY_BYTES_MIN || file.len() > KEY_BYTES_MAX {
            return Err(format!(
                "a key has {KEY_BYTES_MIN} to {KEY_BYTES_MAX} bytes; `head -c 32 /dev/urandom | base64` makes one"
            ));
        }
        Ok(Self(key.to_vec()))
    }

    /// Encrypts. `None` if the system has no random bytes.
    pub(super) fn seal(&self, mut content: Vec<u8>) -> Option<Vec<u8>> {
        let mut head = [VERSION; HEAD_BYTES];
        getrandom::fill(&mut head[1..]).ok()?;

        self.cipher(&head)?.seal_in_place_append_tag(nonce(), Aad::from(head), &mut content).ok()?;
        Some([&head[..], &content].concat())
    }

    /// Decrypts in place. `None` for another key, and for changed bytes.
    pub(super) fn open<'s>(&self, sealed: &'s mut [u8]) -> Option<&'s [u8]> {
        let (head, content) = sealed.split_first_chunk_mut()?;
        Some(self.cipher(head)?.open_in_place(nonce(), Aad::from(*head), content).ok()?)
    }

    fn cipher(&self, head: &[u8; HEAD_BYTES]) -> Option<LessSafeKey> {
        let [VERSION, salt @ ..] = head else { return None };
        let mut key = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, &self.0, &mut key);
        UnboundKey::new(&CHACHA20_POLY1305, &key).ok().map(LessSafeKey::new)
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the same key opens a file, and only an unchanged one. No two files are encrypted alike.
    #[test]
    fn only_the_key_opens_the_file() {
        let key = Key::new(b"sixteen bytes or more\n").unwrap();
        let sealed = key.seal(b"accounts".to_vec()).unwrap();
        assert_ne!(sealed[HEAD_BYTES..], key.seal(b"accounts".to_vec()).unwrap()[HEAD_BYTES..]);

        assert_eq!(Key::new(b"sixteen bytes or more").unwrap().open(&mut sealed.clone()), Some(&b"accounts"[..]));
        assert_eq!(Key::new(b"sixteen bytes or less").unwrap().open(&mut sealed.clone()), None);
        for place in [0, 1, HEAD_BYTES] {
            let mut changed = sealed.clone();
            changed[place] ^= 1;
            assert_eq!(key.open(&mut changed), None);
            assert_eq!(key.open(&mut changed[..place]), None);
        }
        assert!(Key::new(b"short                ").is_err());
    }
}
