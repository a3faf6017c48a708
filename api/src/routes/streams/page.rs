//! What catch-up reads, long polls and server-sent events have in common.

use tidegate_model::streams::Messages;
use tidegate_types::{Encoding, Offset, Timestamp};

/// A cursor counts intervals of this length.
const CURSOR_INTERVAL_MS: i64 = 20_000;

/// Joins messages: into an array if they are JSON, and otherwise without a separator.
pub(super) fn body_of(messages: &Messages, encoding: Encoding) -> Vec<u8> {
    let mut body = Vec::with_capacity(messages.encoded().len() + 2);
    if encoding != Encoding::Json {
        messages.iter().for_each(|message| body.extend_from_slice(message));
        return body;
    }

    body.push(b'[');
    for message in messages.iter() {
        body.extend_from_slice(message);
        body.push(b',');
    }
    body.pop_if(|last| *last == b',');
    body.push(b']');
    body
}

/// The cursor for a live reader's next request. It is always above the one that the reader has sent.
pub(super) fn cursor_after(sent: Option<u64>, now: Timestamp) -> u64 {
    let interval = (now.millis() / CURSOR_INTERVAL_MS).unsigned_abs();
    sent.filter(|sent| (interval..Offset::MAX.get()).contains(sent)).map_or(interval, |sent| sent + 1)
}
