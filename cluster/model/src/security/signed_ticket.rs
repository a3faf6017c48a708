//! Signed tickets: credentials for one URL that the cluster can verify without having stored them.

use std::fmt::{self, Write as _};

use ring::hmac;
use tidegate_types::Timestamp;

use super::token::{PREFIX, TokenId};

const TAG_BYTES: usize = 32;
/// The number of hexadecimal digits in a token's id, and in the expiry time.
const NUMBER_DIGITS: usize = 16;

/// A token's id and an expiry time, with an HMAC over both and over the *target*, a text that identifies what the
/// ticket may read.
#[derive(Clone, Copy)]
pub struct SignedTicket {
    /// The token whose permissions the ticket has. Revoking the token invalidates the ticket.
    pub token: TokenId,
    pub expires_at: Timestamp,
    tag: [u8; TAG_BYTES],
}

impl SignedTicket {
    pub fn new(key: &hmac::Key, token: TokenId, expires_at: Timestamp, target: &str) -> Self {
        let tag = hmac::sign(key, &message(token, expires_at, target));
        Self { token, expires_at, tag: std::array::from_fn(|index| tag.as_ref()[index]) }
    }

    /// Returns `None` if `text` is not a well-formed signed ticket.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(PREFIX).filter(|digits| digits.len() == 2 * (NUMBER_DIGITS + TAG_BYTES))?;
        if !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let (token, rest) = digits.split_at(NUMBER_DIGITS);
        let (millis, tag_digits) = rest.split_at(NUMBER_DIGITS);
        let mut tag = [0; TAG_BYTES];
        for (index, byte) in tag.iter_mut().enumerate() {
            *byte = u8::from_str_radix(&tag_digits[2 * index..][..2], 16).ok()?;
        }
        let expires_at = Timestamp::from_millis(i64::from_str_radix(millis, 16).ok()?);
        Some(Self { token: TokenId::parse(token)?, expires_at, tag })
    }

    /// Whether the ticket was signed with `key` for `target`. The comparison takes constant time.
    pub fn is_signed_for(&self, key: &hmac::Key, target: &str) -> bool {
        hmac::verify(key, &message(self.token, self.expires_at, target), &self.tag).is_ok()
    }

    /// The ticket in plain text, to be returned to the client. It resembles a token's secret, so that it is redacted
    /// from logs in the same way, but it is longer.
    pub fn reveal(&self) -> String {
        let mut text = format!("{PREFIX}{}{:016x}", self.token, self.expires_at.millis());
        // Writing to a string cannot fail.
        self.tag.iter().for_each(|byte| _ = write!(text, "{byte:02x}"));
        text
    }
}

fn message(token: TokenId, expires_at: Timestamp, target: &str) -> Vec<u8> {
    [token.0.to_be_bytes().as_slice(), expires_at.millis().to_be_bytes().as_slice(), target.as_bytes()].concat()
}

impl fmt::Debug for SignedTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignedTicket(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::token::TokenSecret;

    /// A ticket is valid only with its own key and target, and only if none of its digits was changed.
    #[test]
    fn the_signature_covers_every_part() {
        let [key, other_key] = [1_u8, 2].map(|byte| hmac::Key::new(hmac::HMAC_SHA256, &[byte; 32]));
        let text = SignedTicket::new(&key, TokenId(7), Timestamp::from_millis(1_000), "/a").reveal();
        let ticket = SignedTicket::parse(&text).unwrap();
        assert_eq!((ticket.token, ticket.expires_at.millis()), (TokenId(7), 1_000));
        assert!(ticket.is_signed_for(&key, "/a"));
        assert!(!ticket.is_signed_for(&key, "/b") && !ticket.is_signed_for(&other_key, "/a"));

        for at in PREFIX.len()..text.len() {
            let mut changed = text.clone();
            changed.replace_range(at..=at, if text.as_bytes()[at] == b'1' { "2" } else { "1" });
            assert!(!SignedTicket::parse(&changed).is_some_and(|it| it.is_signed_for(&key, "/a")), "{at}");
        }
        assert!(TokenSecret::parse(&text).is_none());
        assert_eq!(TokenSecret::redact(&text), "(a secret)");
    }
}
