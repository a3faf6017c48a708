//! A request that may write to a stream, and its result.

use serde::{Deserialize, Serialize};
use tidegate_types::record::stream::producer_key;
use tidegate_types::{Key, StreamName, StreamOffset, Timestamp};

use super::state::{ContentType, Lifetime, ProducerPosition};

/// A sequence of messages in one buffer, each preceded by its length.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Messages {
    encoded: Vec<u8>,
    count: usize,
    /// Where the last message starts in `encoded`.
    last: usize,
}

impl Messages {
    /// The reverse of [`Messages::encoded`]. Returns `None` if a message is cut short.
    pub fn decode(mut encoded: &[u8]) -> Option<Self> {
        let mut messages = Self { encoded: Vec::with_capacity(encoded.len()), ..Self::default() };
        while !encoded.is_empty() {
            messages.push(take(&mut encoded)?);
        }
        Some(messages)
    }

    pub fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    /// # Panics
    /// If the message has 4 GiB, which no body and no batch can have.
    pub fn push(&mut self, message: &[u8]) {
        let length = u32::try_from(message.len()).expect("a message is shorter than 4 GiB").to_be_bytes();
        self.encoded.reserve(length.len() + message.len());
        self.encoded.extend_from_slice(&length);
        self.last = self.encoded.len();
        self.encoded.extend_from_slice(message);
        self.count += 1;
    }

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.encoded.as_slice();
        std::iter::from_fn(move || take(&mut rest))
    }

    /// The last message; empty if there is none.
    pub(super) fn last(&self) -> &[u8] {
        &self.encoded[self.last..]
    }
}

fn take<'m>(encoded: &mut &'m [u8]) -> Option<&'m [u8]> {
    let (length, rest) = encoded.split_first_chunk()?;
    let (message, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *encoded = rest;
    Some(message)
}

/// An idempotent producer. Its id belongs to the stream and not to a user, so that any writer can take it over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamProducer {
    pub id: String,
    pub position: ProducerPosition,
}

/// What a request does to its stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Creates the stream with the request's messages, unless an equal stream exists.
    Create {
        content_type: ContentType,
        lifetime: Option<Lifetime>,
        closes: bool,
    },
    /// Appends the request's messages, closes the stream, or does both. `content_type` is the messages' type.
    Append {
        content_type: Option<ContentType>,
        seq: Option<String>,
        producer: Option<StreamProducer>,
        closes: bool,
    },
    Delete,
    /// Records that the stream has been read, if its TTL requires that.
    Renew,
    /// Only deletes the stream if it is overdue, as every request does first.
    Expire,
}

/// A request that the stream's leader decides.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRequest {
    pub name: StreamName,
    pub action: Action,
    /// When the request has arrived, which is the timestamp of its records. It is the same in each attempt, because the
    /// offsets depend on it.
    pub timestamp: Timestamp,
    /// Between nodes, the messages follow the request's JSON.
    #[serde(skip)]
    pub messages: Messages,
}

impl StreamRequest {
    pub fn producer(&self) -> Option<&StreamProducer> {
        match &self.action {
            Action::Append { producer, .. } => producer.as_ref(),
            _ => None,
        }
    }

    /// The key under which the index lists the last write of the request's producer.
    pub fn producer_key(&self) -> Option<Key> {
        producer_key(self.name.key().as_bytes(), self.producer()?.id.as_bytes())
    }

    /// Whether the node itself makes the request, only to renew or expire the stream.
    pub fn is_upkeep(&self) -> bool {
        matches!(self.action, Action::Renew | Action::Expire)
    }

    pub fn creates(&self) -> bool {
        matches!(self.action, Action::Create { .. })
    }

    pub fn closes(&self) -> bool {
        matches!(self.action, Action::Create { closes: true, .. } | Action::Append { closes: true, .. })
    }
}

/// The result of a request that has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReply {
    /// False if the request had nothing to do, such as a producer's duplicate or the creation of an existing stream.
    pub is_written: bool,
    /// The stream's end after the request; `None` after a deletion.
    pub end: Option<StreamOffset>,
    pub is_closed: bool,
    /// The latest position of the request's producer.
    pub producer: Option<ProducerPosition>,
}
