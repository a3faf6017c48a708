//! Plain clients of live streams, and a network that cuts their connections at any byte.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::{Buf as _, Bytes};
use serde_json::Value;
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Message, WebSocket, client};

use crate::http::connect;

/// A WebSocket.
#[derive(Debug)]
pub struct Socket {
    pub inner: WebSocket<TcpStream>,
    is_binary: bool,
    /// The last message of the text protocol, or the batches of the last binary one.
    pub payload: Bytes,
    /// The size of the largest message so far.
    pub largest: usize,
}

impl Socket {
    /// Opens a socket, and sends nothing yet.
    pub fn open(address: SocketAddr, is_binary: bool) -> anyhow::Result<Self> {
        let protocol = if is_binary { "tidegate.v1.bin" } else { "tidegate.v1.json" };
        let request = ClientRequestBuilder::new(format!("ws://{address}/v1/ws").parse()?).with_sub_protocol(protocol);
        let (inner, _) = client(request, connect(address)?).map_err(|error| anyhow!("{error}"))?;
        Ok(Self::of(inner, is_binary))
    }

    /// A socket whose handshake is done.
    pub fn of(inner: WebSocket<TcpStream>, is_binary: bool) -> Self {
        Self { inner, is_binary, payload: Bytes::new(), largest: 0 }
    }

    pub fn send(&mut self, frame: &Value) -> anyhow::Result<()> {
        self.send_with(frame, &[])
    }

    /// Sends a frame; in the binary protocol, with `batches` after it.
    pub fn send_with(&mut self, frame: &Value, batches: &[u8]) -> anyhow::Result<()> {
        let json = frame.to_string();
        let binary = [&u32::try_from(json.len())?.to_be_bytes(), json.as_bytes(), batches].concat();
        Ok(self.inner.send(if self.is_binary { Message::binary(binary) } else { Message::text(json) })?)
    }

    /// The next frame. A close is `{"op":"close","code":…,"reason":…}`.
    pub fn frame(&mut self) -> anyhow::Result<Value> {
        loop {
            let message = self.inner.read()?;
            self.largest = self.largest.max(message.len());
            let json = match message {
                Message::Close(Some(close)) => {
                    return Ok(
                        serde_json::json!({"op": "close", "code": u16::from(close.code), "reason": *close.reason}),
                    );
                }
                Message::Text(text) if !self.is_binary => {
                    self.payload = text.into();
                    self.payload.clone()
                }
                Message::Binary(mut bytes) if self.is_binary => {
                    let length = bytes.get_u32() as usize;
                    self.payload = bytes.split_off(length);
                    bytes
                }
                Message::Ping(_) | Message::Pong(_) => continue,
                other => bail!("unexpected: {other:?}"),
            };
            return Ok(serde_json::from_slice(&json)?);
        }
    }
}

/// Server-sent events or NDJSON. The request is one of HTTP/1.0, so the body has no chunks.
#[derive(Debug)]
pub struct Stream {
    pub lines: BufReader<TcpStream>,
    /// The id of the last event.
    pub id: String,
    /// The size of the largest event or line so far.
    pub largest: usize,
}

impl Stream {
    /// Sends a GET with `headers`, each ending in CR LF, and reads the head of a response with status 200.
    pub fn open(address: SocketAddr, target: &str, headers: &str) -> anyhow::Result<Self> {
        let mut connection = connect(address)?;
        connection.write_all(format!("GET {target} HTTP/1.0\r\n{headers}\r\n").as_bytes())?;
        let mut stream = Self { lines: BufReader::new(connection), id: String::new(), largest: 0 };
        let status = stream.line()?;
        ensure!(status.contains(" 200 "), "{status}");
        while stream.line()? != "\r" {}
        Ok(stream)
    }

    /// The next complete line.
    pub fn line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        self.lines.read_line(&mut line)?;
        line.strip_suffix('\n').map(str::to_owned).context("the stream has ended")
    }

    /// The next complete frame.
    pub fn frame(&mut self) -> anyhow::Result<Value> {
        let mut data = None;
        let mut id = None;
        let mut bytes = 0;
        loop {
            let line = self.line()?;
            bytes += line.len() + 1;
            self.largest = self.largest.max(bytes);
            match line.split_once(": ") {
                _ if line.starts_with('{') => return Ok(serde_json::from_str(&line)?),
                Some(("data", json)) => data = Some(serde_json::from_str(json)?),
                Some(("id", text)) => id = Some(text.to_owned()),
                _ => {}
            }
            if let Some(frame) = data.take_if(|_| line.is_empty()) {
                self.id = id.unwrap_or_else(|| self.id.clone());
                return Ok(frame);
            }
        }
    }
}

/// The address of a proxy for one connection to `node`. It breaks the connection after `bytes` of the node's response.
pub fn cut_after(node: SocketAddr, bytes: u64) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let node = connect(node)?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        let (client, _) = listener.accept()?;
        client.set_nodelay(true)?;
        std::thread::scope(|scope| {
            scope.spawn(|| (io::copy(&mut &client, &mut &node), node.shutdown(Shutdown::Both)));
            let _ = io::copy(&mut (&node).take(bytes), &mut &client);
            client.shutdown(Shutdown::Both)
        })
    });
    Ok(address)
}
