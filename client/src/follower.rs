//! Streams a topic's records over a WebSocket, and resumes from the last cursor after a lost connection.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::error::Error;
use crate::fetch::{Fetch, OffsetReset, StartPosition};
use crate::record::Record;
use crate::transport::socket::{Frame, Socket, parse};

/// The maximum WebSocket message size, and the number of bytes that the server may send ahead of the client (its
/// flow-control credit). Larger records are fetched over HTTP.
const MESSAGE_BYTES: u64 = 4 << 20;
/// The number of records that the server may send ahead of the client (its flow-control credit). It is so high that the
/// limit in bytes is reached first.
const RECORDS: u64 = 1 << 20;

/// An event in the live stream of a topic's records that a [`Follower`] reads.
#[derive(Debug, Clone, PartialEq)]
pub enum FollowEvent {
    /// Records of one partition, in order.
    Records(Vec<Record>),
    /// Records are missing from the stream, which expected offset `from` and continues at offset `to`.
    ///
    /// - `to > from`: the records in between were deleted.
    /// - `to < from`: the partition lost the end of its log.
    /// - `to == from`: compaction removed tombstones that the stream had not reached yet.
    Gap {
        partition: u32,
        /// The offset that was expected next.
        from: u64,
        /// The offset at which the stream continues.
        to: u64,
    },
}

/// Which records [`Client::follow_with`] streams. By default, it streams the whole topic from its earliest record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FollowOptions {
    /// Where reading starts in each partition. [`StartPosition::Tail`] counts only the records that match.
    pub from: StartPosition,
    /// Only these partitions. `None` means all, including partitions that are added later.
    pub partitions: Option<Vec<u32>>,
    /// Only records with this key.
    pub key: Option<String>,
    /// Whether to read only the partition that `key` hashes to. This misses records whose producer chose another
    /// partition, and records written while the topic had a different number of partitions.
    pub key_partition_only: bool,
    /// Only records for which this CEL expression is true.
    pub filter: Option<String>,
}

/// A live stream of a topic's records, like `tail -f`; it is unrelated to follower replicas. Returned by
/// [`Client::follow`].
#[derive(Debug)]
pub struct Follower {
    client: Client,
    topic: String,
    /// The position at which to subscribe on the next connection.
    from: Value,
    /// Selects the records on every connection, because a cursor holds only a position.
    options: FollowOptions,
    socket: Option<Socket>,
}

#[derive(Deserialize)]
struct Omitted {
    offset: u64,
    #[serde(rename = "omitted")]
    _details: serde::de::IgnoredAny,
}

impl Client {
    /// Streams the given partitions of a topic, each starting at its offset in `offsets`.
    ///
    /// # Errors
    /// The common request errors, or `malformed-header` if a proxy does not forward WebSockets.
    pub async fn follow(&self, topic: &str, offsets: impl IntoIterator<Item = (u32, u64)>) -> Result<Follower, Error> {
        self.follow_matching(topic, offsets, None).await
    }

    /// Like [`Client::follow`], but returns only records for which the CEL expression `filter` is true.
    ///
    /// # Errors
    /// Same as [`Client::follow`]. An invalid expression is an error of [`Follower::next`].
    pub async fn follow_matching(
        &self,
        topic: &str,
        offsets: impl IntoIterator<Item = (u32, u64)>,
        filter: Option<&str>,
    ) -> Result<Follower, Error> {
        let offsets: Vec<_> =
            offsets.into_iter().map(|(partition, offset)| json!({"partition": partition, "offset": offset})).collect();
        let from = json!({"offsets": offsets});
        let options = FollowOptions { filter: filter.map(str::to_owned), ..FollowOptions::default() };
        let mut follower = Follower { client: self.clone(), topic: topic.to_owned(), from, options, socket: None };
        follower.socket = Some(follower.connect().await?);
        Ok(follower)
    }

    /// Streams the records of a topic that `options` selects. Returns once the start position is fixed, so no record
    /// written after that is missed.
    ///
    /// # Errors
    /// Same as [`Client::follow`] and [`Follower::next`]. Fails with `validation-failed` for an invalid expression, and
    /// for `key_partition_only` without `key` or together with `partitions`.
    pub async fn follow_with(&self, topic: &str, options: FollowOptions) -> Result<Follower, Error> {
        let from = match options.from {
            StartPosition::Earliest => json!({"at": "earliest"}),
            StartPosition::Latest => json!({"at": "latest"}),
            StartPosition::Offset(offset) => json!({"offset": offset}),
            StartPosition::Timestamp(millis) => json!({"timestamp": millis}),
            StartPosition::Tail(records) => json!({"tail": records}),
        };
        let mut follower = Follower { client: self.clone(), topic: topic.to_owned(), from, options, socket: None };
        let mut socket = follower.connect().await?;
        // The first frame with a cursor is the `ok` that confirms the subscription.
        let cursor = loop {
            if let Some(cursor) = socket.receive().await?.cursor {
                break cursor;
            }
        };
        follower.from = json!({"cursor": cursor});
        follower.socket = Some(socket);
        Ok(follower)
    }
}

impl Follower {
    /// Waits for the next records. If the call fails or is cancelled, the next call opens a new socket and misses
    /// nothing.
    ///
    /// With a token source, the follower replaces the socket's token before the token expires. If the token has expired
    /// or was revoked, the follower reconnects with a new token.
    ///
    /// # Errors
    /// The common request errors; [`Error::is_transient`] says whether to call again. Fails with `topic-not-found`
    /// after the topic's deletion, `unauthenticated` if there is no valid token, and `forbidden` if the principal may
    /// no longer read the topic.
    pub async fn next(&mut self) -> Result<FollowEvent, Error> {
        let mut socket = if let Some(socket) = self.socket.take() { socket } else { self.connect().await? };
        let mut is_reopened = false;
        loop {
            let frame = match socket.receive().await {
                Err(error) if socket.can_be_reopened(&error, is_reopened) => {
                    socket = self.connect().await?;
                    is_reopened = true;
                    continue;
                }
                frame => frame?,
            };
            let followed = match frame.op.as_str() {
                "records" => {
                    // Ignore a send error. If the node has closed the socket, a frame that is still to be read gives
                    // the reason.
                    drop(socket.send(&json!({"op": "credit", "sub": 1, "records": frame.records.len(), "bytes": frame.bytes})).await);
                    Some(self.records(&frame).await?)
                }
                "gap" => Some(FollowEvent::Gap { partition: frame.partition, from: frame.from, to: frame.to }),
                _ => None,
            };
            if let Some(cursor) = frame.cursor {
                self.from = json!({"cursor": cursor});
            }
            if let Some(followed) = followed {
                self.socket = Some(socket);
                return Ok(followed);
            }
        }
    }

    // Takes `&mut self` because the future would not be `Send` with `&self`.
    async fn connect(&mut self) -> Result<Socket, Error> {
        let mut socket = Socket::open(self.client.router().transport()).await?;
        let mut sub = json!({"sub": 1, "topic": self.topic, "from": self.from, "credit": {"records": RECORDS, "bytes": MESSAGE_BYTES}});
        if let Some(partitions) = &self.options.partitions {
            sub["partitions"] = json!(partitions);
        }
        if let Some(key) = &self.options.key {
            sub["key"] = key.as_str().into();
        }
        if self.options.key_partition_only {
            sub["key_partition_only"] = true.into();
        }
        if let Some(filter) = &self.options.filter {
            sub["filter"] = filter.as_str().into();
        }
        socket.send(&json!({"op": "hello", "max_message_bytes": MESSAGE_BYTES, "subs": [sub]})).await?;
        Ok(socket)
    }

    async fn records(&mut self, frame: &Frame) -> Result<FollowEvent, Error> {
        // A record that is too large for the socket arrives as a placeholder, alone in its frame.
        let Some(Ok(Omitted { offset, .. })) = frame.records.first().map(|first| serde_json::from_str(first.get()))
        else {
            return frame
                .records
                .iter()
                .map(|record| parse(record.get()))
                .collect::<Result<_, _>>()
                .map(FollowEvent::Records);
        };
        let fetch = Fetch {
            from: StartPosition::Offset(offset),
            reset: OffsetReset::Earliest,
            max_records: Some(1),
            ..Fetch::default()
        };
        let found = self
            .client
            .fetch(&self.topic, frame.partition, &fetch)
            .await?
            .records
            .pop_if(|record| record.offset == offset);
        let deleted = FollowEvent::Gap { partition: frame.partition, from: offset, to: offset.saturating_add(1) };
        Ok(found.map_or(deleted, |record| FollowEvent::Records(vec![record])))
    }
}
