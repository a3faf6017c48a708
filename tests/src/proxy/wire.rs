//! Reads HTTP/1.1 messages and Kafka's frames only to find their ends.

use anyhow::{Context, ensure};
use kafka_protocol::messages::ApiKey;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// The largest head of a message.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// One side of a connection, with bytes that were read but not yet used.
#[derive(Debug)]
pub(super) struct Side {
    pub(super) stream: TcpStream,
    buffer: Vec<u8>,
}

impl Side {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self { stream, buffer: Vec::with_capacity(8 << 10) }
    }

    /// Whether a message has been received only in part.
    #[cfg(test)]
    pub(super) fn is_within_message(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Reads one message with its body. `None` if the connection ends before it.
    pub(super) async fn message(&mut self) -> anyhow::Result<Option<Message>> {
        let (head, length) = loop {
            // A frame begins with its length, which is below 16 MiB. No HTTP message begins with a zero.
            if let Some(length @ [0, ..]) = self.buffer.first_chunk::<4>() {
                break (length.len(), usize::try_from(u32::from_be_bytes(*length))?);
            }
            if let Some(at) = self.buffer.windows(4).position(|four| four == b"\r\n\r\n") {
                break (at + 4, body_length(&self.buffer[..at + 4])?);
            }
            ensure!(self.buffer.len() <= HEAD_BYTES_MAX, "a head without an end");
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                ensure!(self.buffer.is_empty(), "half a head");
                return Ok(None);
            }
        };
        self.buffer.reserve((head + length).saturating_sub(self.buffer.len()));
        while self.buffer.len() < head + length {
            ensure!(self.stream.read_buf(&mut self.buffer).await? > 0, "half a body");
        }
        let rest = self.buffer.split_off(head + length);
        Ok(Some(Message { head, bytes: std::mem::replace(&mut self.buffer, rest) }))
    }
}

/// A complete request or response.
#[derive(Debug)]
pub(super) struct Message {
    head: usize,
    pub(super) bytes: Vec<u8>,
}

impl Message {
    /// The kind and the version, if this is a request of Kafka's protocol.
    pub(super) fn kafka_request(&self) -> Option<(ApiKey, u8)> {
        let [0, _, _, _, 0, key, 0, version, ..] = self.bytes[..] else { return None };
        Some((ApiKey::try_from(i16::from(key)).ok()?, version))
    }

    /// The range of the body, or of the head if there is no body.
    pub(super) fn cut_range(&self) -> std::ops::Range<usize> {
        if self.bytes.len() > self.head { self.head..self.bytes.len() } else { 0..self.bytes.len() }
    }
}

/// The length of the body as stated in the head. Chunked bodies are not supported: they are used only for clients that
/// ask for them.
fn body_length(head: &[u8]) -> anyhow::Result<usize> {
    let text = std::str::from_utf8(head).context("a head that is no text")?;
    let mut length = 0;
    for (name, value) in text.lines().skip(1).filter_map(|line| line.split_once(':')) {
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().context("an unreadable length")?;
        }
        ensure!(!name.eq_ignore_ascii_case("transfer-encoding"), "a body in chunks");
    }
    ensure!(length <= 256 << 20, "a body of {length} bytes");
    Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The end of a message is found by its head. Unsupported messages are errors.
    #[test]
    fn lengths_are_read() {
        assert_eq!(body_length(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").unwrap(), 0);
        assert_eq!(body_length(b"POST / HTTP/1.1\r\ncontent-LENGTH: 17\r\n\r\n").unwrap(), 17);
        assert!(body_length(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n").is_err());
        assert!(body_length(b"HTTP/1.1 200 OK\r\ncontent-length: x\r\n\r\n").is_err());
    }
}
