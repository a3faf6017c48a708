//! Encrypts and decrypts a backup's accounts file, which has this layout:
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
/// The PBKDF2 iteration count that OWASP's Password Storage Cheat Sheet recommends. The key may be a passphrase.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
const KEY_BYTES_MIN: usize = 16;
pub(super) const KEY_BYTES_MAX: usize = 4_096;

/// The key that the operator supplies with `--key-file`.
pub(super) struct Key(Vec<u8>);

impl Key {
    /// Creates a key from a file's content, ignoring leading and trailing white space.
    pub(super) fn new(file: &[u8]) -> Result<Self, String> {
        let key = file.trim_ascii();
        if key.len() < KEY_BYTES_MIN || file.len() > KEY_BYTES_MAX {
            return Err(format!(
                "the key must be {KEY_BYTES_MIN} to {KEY_BYTES_MAX} bytes long; create one with \
                 `head -c 32 /dev/urandom | base64`"
            ));
        }
        Ok(Self(key.to_vec()))
    }

    /// Encrypts `content`. Returns `None` if the system's random number generator fails.
    pub(super) fn seal(&self, mut content: Vec<u8>) -> Option<Vec<u8>> {
        let mut head = [VERSION; HEAD_BYTES];
        getrandom::fill(&mut head[1..]).ok()?;

        self.cipher(&head)?.seal_in_place_append_tag(nonce(), Aad::from(head), &mut content).ok()?;
        Some([&head[..], &content].concat())
    }

    /// Decrypts in place. Returns `None` if the key is wrong or the data was modified.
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

    /// Decryption requires the right key and an unmodified file. Encrypting twice gives different results.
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
