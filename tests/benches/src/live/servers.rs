//! The servers that are compared, and how to publish and subscribe over their WebSockets.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tidegate_tests::http::{Request, connect};
use tidegate_tests::ports::ReservedPort;
use tidegate_tests::process::Process;
use tokio::sync::broadcast;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Message, Utf8Bytes, WebSocket, client};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A node, with one record in each frame.
    Tidegate,
    /// A node with its default: as many records in a frame as are there and fit.
    Batched,
    /// A plain server on tungstenite, which passes ready frames on from memory.
    Plain,
    /// nats-server without JetStream. It puts all pending messages into one frame.
    Nats,
}

pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) address: SocketAddr,
    pub(crate) process: u32,
    child: Option<Child>,
    _node: Option<Process>,
    _data: tempfile::TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.child.iter_mut().for_each(|child| _ = child.kill().and_then(|()| child.wait()));
    }
}

impl Server {
    /// Starts a server. A node has the topic `t` with one partition, synced.
    pub(crate) fn start(kind: Kind) -> anyhow::Result<Self> {
        let data = tempfile::tempdir()?;
        let port = ReservedPort::new()?;
        let address = port.address();
        let child = match kind {
            Kind::Tidegate | Kind::Batched => {
                // Few partitions leave more open files to connections.
                let node = Process::start_measured(data.path(), &[("TIDEGATE_LIMIT_PARTITIONS", "100")])?;
                Request::json("/v1/topics", r#"{"name":"t","partitions":1}"#).send(node.address())?;
                return Ok(Self {
                    kind,
                    address: node.address(),
                    process: node.id(),
                    child: None,
                    _node: Some(node),
                    _data: data,
                });
            }
            Kind::Plain => Command::new(std::env::current_exe()?)
                .args(["live", "plain-server"])
                .env("LISTEN", address.to_string())
                .spawn()?,
            Kind::Nats => {
                let config = data.path().join("nats.conf");
                let websocket = format!("websocket {{ listen: \"{address}\", no_tls: true }}");
                std::fs::write(&config, format!("host: 127.0.0.1\nport: -1\nmax_pending: 512MB\n{websocket}\n"))?;
                Command::new("nats-server").arg("-c").arg(config).stderr(Stdio::null()).spawn()?
            }
        };
        let server = Self { kind, address, process: child.id(), child: Some(child), _node: None, _data: data };
        let is_up =
            |_| TcpStream::connect(address).inspect_err(|_| std::thread::sleep(Duration::from_millis(10))).is_ok();
        ensure!((0..1_000).any(is_up), "{kind:?} does not listen");
        Ok(server)
    }

    /// Opens a socket for publishing or, with a credit, for reading. Returns when the server has accepted that.
    pub(crate) fn open(&self, credit: Option<Value>) -> anyhow::Result<WebSocket<TcpStream>> {
        let (first, last) = match (self.kind, credit) {
            (Kind::Plain, credit) => (credit.map_or("publish", |_| "subscribe").to_owned(), "ready"),
            (Kind::Nats, credit) => {
                (format!("CONNECT {{\"verbose\":false}}\r\n{}PING\r\n", credit.map_or("", |_| "SUB t 1\r\n")), "PONG")
            }
            (_, None) => (json!({"op": "hello"}).to_string(), "ready"),
            (kind, Some(credit)) => {
                let sub = json!({"sub": 1, "topic": "t", "credit": credit, "max_records": (kind == Kind::Tidegate).then_some(1)});
                (json!({"op": "hello", "subs": [sub]}).to_string(), "caught_up")
            }
        };
        let (mut socket, _) = client(format!("ws://{}/v1/ws", self.address), connect(self.address)?)
            .map_err(|error| anyhow!("{error}"))?;
        socket.send(Message::text(first))?;
        while !socket.read()?.to_text()?.contains(last) {}
        Ok(socket)
    }

    /// The message that publishes `count` records with this text.
    pub(crate) fn publication(&self, id: u64, text: &str, count: usize) -> Message {
        Message::text(match self.kind {
            Kind::Plain => format!("{text}\n").repeat(count),
            Kind::Nats => format!("PUB t {}\r\n{text}\r\n", text.len()).repeat(count),
            Kind::Tidegate | Kind::Batched => {
                let records = format!(r#",{{"text":"{text}"}}"#).repeat(count);
                format!(r#"{{"op":"produce","id":{id},"topic":"t","records":[{}]}}"#, &records[1..])
            }
        })
    }
}

/// The plain server: each line of a published message becomes a frame for all subscribers.
pub(crate) async fn serve_plain() -> anyhow::Result<()> {
    let published = broadcast::Sender::new(8_192);
    let listener = tokio::net::TcpListener::bind(std::env::var("LISTEN")?).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(pass_on(stream, published.clone()));
    }
}

async fn pass_on(stream: tokio::net::TcpStream, published: broadcast::Sender<Arc<[Utf8Bytes]>>) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let config = WebSocketConfig::default().read_buffer_size(16 << 10);
    let mut socket = tokio_tungstenite::accept_async_with_config(stream, Some(config)).await?;

    let frames = (socket.next().await.context("closed")??.to_text()? == "subscribe").then(|| published.subscribe());
    socket.send("ready".into()).await?;
    let Some(mut frames) = frames else {
        loop {
            published
                .send(socket.next().await.context("closed")??.to_text()?.lines().map(Utf8Bytes::from).collect())?;
        }
    };
    loop {
        for frame in frames.recv().await?.iter() {
            socket.feed(Message::Text(frame.clone())).await?;
        }
        if frames.is_empty() {
            socket.flush().await?;
        }
    }
}
