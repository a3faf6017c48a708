//! A WebSocket connection to a node. The connection renews its token before the token expires.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use reqwest::{Method, Upgraded};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role};

use super::backoff::deadline;
use super::call::Call;
use crate::auth::token_source::{Issued, TokenSource};
use crate::error::{Error, Problem};
use crate::transport::Transport;

/// The connection is considered dead after this long without a message. A node sends a ping every 20 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(45);
/// The minimum interval between token renewals, and between reconnects after a rejected token.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);
/// The request id of the WebSocket `auth` messages that renew the token. It can be constant, because the client sends
/// no other message with an id.
const AUTH_ID: u64 = 1;

/// A WebSocket message from the server, with only the fields that this client uses.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Frame {
    pub(crate) op: String,
    pub(crate) cursor: Option<String>,
    pub(crate) partition: u32,
    pub(crate) records: Vec<Box<RawValue>>,
    pub(crate) bytes: u64,
    pub(crate) from: u64,
    pub(crate) to: u64,
    id: Option<u64>,
    in_ms: u64,
    problem: Option<Problem>,
}

pub(crate) struct Socket {
    stream: WebSocketStream<Upgraded>,
    opened: Instant,
    token: Option<SocketToken>,
    /// The scheduled renewal, once the node has warned that the token will expire.
    renewal: Option<Renewal>,
}

struct SocketToken {
    source: TokenSource,
    /// The most recent token that this socket got from the client's token source.
    last: Arc<Issued>,
}

#[derive(Clone, Copy)]
struct Renewal {
    at: Instant,
    token_end: Instant,
}

impl Renewal {
    /// Schedules a renewal halfway through the token's remaining lifetime. Renewing as soon as the node warns of the
    /// expiry would loop forever with short-lived tokens, because the node would immediately send the same warning
    /// about each new token.
    fn before(token_end: Instant) -> Self {
        Self { at: deadline(((token_end - Instant::now()) / 2).max(RENEWAL_PAUSE)), token_end }
    }
}

/// Formats the socket without its buffers, because they can contain a token.
impl std::fmt::Debug for Socket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Socket")
    }
}

impl Socket {
    pub(crate) async fn open(transport: &Transport) -> Result<Self, Error> {
        let mut call = Call::new(Method::GET, ["ws"]);
        let headers = [
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", &generate_key()),
        ];
        call.headers.extend(headers.map(|(name, value)| (name, value.to_owned())));
        let (connection, token) = transport.upgrade(&call).await?;
        let stream = WebSocketStream::from_raw_socket(connection, Role::Client, None).await;
        let token = transport.tokens().cloned().zip(token).map(|(source, last)| SocketToken { source, last });
        Ok(Self { stream, opened: Instant::now(), token, renewal: None })
    }

    pub(crate) async fn send(&mut self, frame: &Value) -> Result<(), Error> {
        self.stream.send(Message::text(frame.to_string())).await.map_err(|error| Error::Broken(error.to_string()))
    }

    /// Whether reconnecting with a new token could fix `error`. To avoid a reconnect loop, returns `false` if this
    /// socket was itself opened to replace a rejected token (`is_reopened`) less than 100 ms ago.
    pub(crate) fn can_be_reopened(&self, error: &Error, is_reopened: bool) -> bool {
        self.token.is_some() && error.is_unauthenticated() && !(is_reopened && self.opened.elapsed() < RENEWAL_PAUSE)
    }

    /// Returns the next WebSocket message, handling token renewal messages internally. An error message is returned as
    /// `Err`.
    pub(crate) async fn receive(&mut self) -> Result<Frame, Error> {
        loop {
            let mut frame = self.next_frame().await?;
            match frame.problem.take() {
                // If the node rejects a new token, the old token stays in use until it expires.
                _ if frame.id == Some(AUTH_ID) => {}
                Some(problem) => return Err(Error::Problem(Box::new(problem))),
                None if frame.op == "token_expiring" => {
                    self.renewal = Some(Renewal::before(deadline(Duration::from_millis(frame.in_ms))))
                }
                None => return Ok(frame),
            }
        }
    }

    async fn next_frame(&mut self) -> Result<Frame, Error> {
        let mut silence_end = deadline(SILENCE_MAX);
        loop {
            // Check the renewal first, because the messages of a busy socket would otherwise starve it.
            if let Some(due) = self.renewal.take_if(|renewal| renewal.at <= Instant::now()) {
                self.renew(due.token_end).await;
            }
            let wake_at = self.renewal.map_or(silence_end, |renewal| renewal.at.min(silence_end));
            match tokio::time::timeout_at(wake_at, self.stream.next()).await {
                Ok(Some(Ok(Message::Text(text)))) => return parse(&text),
                Ok(Some(Ok(Message::Close(Some(close))))) => return Err(closed(&close)),
                Ok(Some(Ok(_))) => silence_end = deadline(SILENCE_MAX),
                Ok(Some(Err(error))) => return Err(Error::Broken(error.to_string())),
                Ok(None) => return Err(Error::Broken("the socket was closed".to_owned())),
                Err(_) if wake_at == silence_end => return Err(Error::Timeout(SILENCE_MAX)),
                Err(_) => {}
            }
        }
    }

    /// Sends a new token to the node. If the token source has none yet, schedules another attempt before the current
    /// token expires at `token_end`.
    async fn renew(&mut self, token_end: Instant) {
        let Some(SocketToken { source, last: old }) = &mut self.token else { return };
        if let Ok(Ok(new)) = tokio::time::timeout_at(token_end, source.newer_than(old)).await
            && std::mem::replace(old, new).secret != old.secret
        {
            let frame = json!({"op": "auth", "id": AUTH_ID, "token": old.secret});
            // Ignore a send error. If the node has closed the socket, a frame that is still to be read gives the
            // reason.
            drop(self.send(&frame).await);
        } else if Instant::now() < token_end {
            self.renewal = Some(Renewal::before(token_end));
        }
    }
}

/// Builds the error for a WebSocket that the node has closed without first sending an error message.
fn closed(close: &CloseFrame) -> Error {
    let (status, code, title, detail) = match u16::from(close.code) {
        4401 => (401, "unauthenticated", "Unauthenticated", "the socket's credential has expired or was revoked"),
        4403 => (403, "forbidden", "Forbidden", "the socket's principal is no longer allowed to read its topics"),
        _ => return Error::Broken(format!("the node has closed the socket: {close}")),
    };
    Error::Problem(Box::new(Problem { status: Some(status), ..Problem::local(code, title, detail.to_owned()) }))
}

pub(crate) fn parse<T: serde::de::DeserializeOwned>(json: &str) -> Result<T, Error> {
    serde_json::from_str(json)
        .map_err(|error| Error::BadResponse { call: "GET /v1/ws".to_owned(), reason: error.to_string() })
}
