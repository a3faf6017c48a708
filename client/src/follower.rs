//! Follows a topic over a WebSocket, and continues at its cursor after the socket was lost.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::error::Error;
use crate::fetch::{Fetch, OffsetReset, StartPosition};
use crate::record::Record;
use crate::transport::socket::{Frame, Socket, parse};

/// The largest message, and the credit in bytes. Larger records are fetched over HTTP.
const MESSAGE_BYTES: u64 = 4 << 20;
/// The credit in records. Bytes are the tighter limit.
const RECORDS: u64 = 1 << 20;

/// What a [`Follower`] returns.
#[derive(Debug, Clone, PartialEq)]
pub enum FollowEvent {
    /// Records of one partition, in order.
    Records(Vec<Record>),
    /// The partition continues at another offset: a later one after a deletion, an earlier one if the log has lost its
    /// end. If both offsets are equal, compaction has removed later tombstones.
    Gap {
        /// The partition.
        partition: u32,
        /// The offset that was next.
        from: u64,
        /// The offset that is next now.
        to: u64,
    },
}

/// Follows a topic. Returned by [`Client::follow`].
#[derive(Debug)]
pub struct Follower {
    client: Client,
    topic: String,
    /// Where the next socket begins.
    from: Value,
    filter: Option<String>,
    socket: Option<Socket>,
}

#[derive(Deserialize)]
struct Omitted {
    offset: u64,
    #[serde(rename = "omitted")]
    _details: serde::de::IgnoredAny,
}

impl Client {
    /// Follows partitions of a topic, each from its offset.
    ///
    /// # Errors
    /// Errors of any call; a problem `malformed-header` if a proxy does not pass WebSockets on.
    pub async fn follow(&self, topic: &str, offsets: impl IntoIterator<Item = (u32, u64)>) -> Result<Follower, Error> {
        self.follow_matching(topic, offsets, None).await
    }

    /// As [`Client::follow`], but returns only records for which the CEL expression `filter` is true.
    ///
    /// # Errors
    /// As [`Client::follow`]. An invalid expression is an error of [`Follower::next`].
    pub async fn follow_matching(
        &self,
        topic: &str,
        offsets: impl IntoIterator<Item = (u32, u64)>,
        filter: Option<&str>,
    ) -> Result<Follower, Error> {
        let offsets: Vec<_> =
            offsets.into_iter().map(|(partition, offset)| json!({"partition": partition, "offset": offset})).collect();
        let from = json!({"offsets": offsets});
        let filter = filter.map(str::to_owned);
        let mut follower = Follower { client: self.clone(), topic: topic.to_owned(), from, filter, socket: None };
        follower.socket = Some(follower.connect().await?);
        Ok(follower)
    }
}

impl Follower {
    /// Waits for the next records. If the call fails or is cancelled, the next one opens a new socket and misses
    /// nothing.
    ///
    /// With a token source, the follower replaces the socket's token before it ends. If the token has ended or was
    /// revoked, the follower opens a socket with a new one.
    ///
    /// # Errors
    /// Errors of any call; [`Error::is_transient`] says whether to call again. A problem `topic-not-found` after the
    /// topic's deletion, `unauthenticated` if there is no valid token, and `forbidden` if the principal may read the
    /// topic no more.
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
                    // If the node has closed the socket, a later frame has the reason.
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

    // A shared reference would keep the future from being sent to another thread.
    async fn connect(&mut self) -> Result<Socket, Error> {
        let mut socket = Socket::open(self.client.router().transport()).await?;
        let mut sub = json!({"sub": 1, "topic": self.topic, "from": self.from, "credit": {"records": RECORDS, "bytes": MESSAGE_BYTES}});
        if let Some(filter) = &self.filter {
            sub["filter"] = filter.as_str().into();
        }
        socket.send(&json!({"op": "hello", "max_message_bytes": MESSAGE_BYTES, "subs": [sub]})).await?;
        Ok(socket)
    }

    async fn records(&mut self, frame: &Frame) -> Result<FollowEvent, Error> {
        // An omitted record is alone in its frame.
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
