//! Relays between the nodes of a cluster. A cut holds all bytes and closes nothing, as a network without a route does.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

#[derive(Debug)]
pub(super) struct Links {
    runtime: Runtime,
    cut_off: watch::Sender<Option<u8>>,
}

/// Tells whether the link between two nodes is cut.
#[derive(Clone)]
struct Gate {
    ends: [u8; 2],
    cut_off: watch::Receiver<Option<u8>>,
}

impl Links {
    pub(super) fn new() -> std::io::Result<Self> {
        Ok(Self {
            runtime: tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?,
            cut_off: watch::Sender::new(None),
        })
    }

    /// Relays the connections to `relay`, which are between the nodes `ends`, to `target`.
    pub(super) fn add(&mut self, ends: [u8; 2], relay: SocketAddr, target: SocketAddr) -> std::io::Result<()> {
        let (listener, gate) = (self.runtime.block_on(TcpListener::bind(relay))?, Gate { ends, cut_off: self.cut_off.subscribe() });
        self.runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(gate.clone().relay(stream, target));
            }
        });
        Ok(())
    }

    pub(super) fn cut_off(&self, node: Option<u8>) {
        self.cut_off.send_replace(node);
    }
}

impl Gate {
    async fn relay(mut self, caller: TcpStream, target: SocketAddr) -> std::io::Result<()> {
        self.until_open().await;
        let called = TcpStream::connect(target).await?;
        caller.set_nodelay(true).and(called.set_nodelay(true))?;
        let ((from_caller, to_caller), (from_called, to_called)) = (caller.into_split(), called.into_split());
        tokio::try_join!(self.clone().copy(from_caller, to_called), self.copy(from_called, to_caller)).map(|_| ())
    }

    async fn copy(mut self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
        let mut buffer = vec![0; 16 << 10];
        loop {
            let read = from.read(&mut buffer).await;
            self.until_open().await;
            match read? {
                0 => return Ok(()),
                bytes => to.write_all(&buffer[..bytes]).await?,
            }
        }
    }

    async fn until_open(&mut self) {
        // An error means that the links are being dropped.
        let _ = self.cut_off.wait_for(|node| node.is_none_or(|node| !self.ends.contains(&node))).await;
    }
}
