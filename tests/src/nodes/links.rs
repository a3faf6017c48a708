//! Relays the traffic between a cluster's nodes so that tests can partition the network. A cut link holds back all
//! bytes without closing connections, like a network that has lost its route.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::addresses::Addresses;
use crate::ports::Listener;

/// The largest number of reads that are on their way in one direction of a connection.
const WINDOW: usize = 256;

/// The faults between the nodes. The default has none. Bytes that were held arrive when their fault ends.
#[derive(Debug, Clone, Default)]
pub struct Network {
    /// No byte passes on the connections that the first node opens to the second. Those that the second opens still
    /// work.
    pub blocked: BTreeSet<[u8; 2]>,
    /// No byte passes from the first node to the second, whoever has opened the connection.
    pub muted: BTreeSet<[u8; 2]>,
    /// The time that each byte takes.
    pub latency: Duration,
    /// A new connection to one of these nodes reaches the other, as if they had exchanged their addresses.
    pub exchanged: Option<[u8; 2]>,
}

#[derive(Debug)]
pub(super) struct Links {
    runtime: Runtime,
    network: watch::Sender<Network>,
    /// The relays by the calling and the called node.
    relays: BTreeMap<[u8; 2], Relay>,
    running: BTreeSet<u8>,
}

#[derive(Debug)]
struct Relay {
    address: SocketAddr,
    nodes: Addresses,
    accepting: Option<JoinHandle<()>>,
}

/// Applies the faults to the connections that one node opens to another.
#[derive(Clone)]
struct Gate {
    ends: [u8; 2],
    network: watch::Receiver<Network>,
}

impl Links {
    pub(super) fn new() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Self { runtime, network: watch::Sender::default(), relays: BTreeMap::new(), running: BTreeSet::new() })
    }

    /// Relays the connections to `address`, which the first of `ends` opens to the second.
    pub(super) fn add(&mut self, ends: [u8; 2], address: SocketAddr, nodes: Addresses) {
        self.relays.insert(ends, Relay { address, nodes, accepting: None });
    }

    pub(super) fn change(&mut self, change: impl FnOnce(&mut Network)) -> io::Result<()> {
        self.network.send_modify(change);
        self.listen()
    }

    pub(super) fn set_running(&mut self, node: u8, is_running: bool) -> io::Result<()> {
        _ = if is_running { self.running.insert(node) } else { self.running.remove(&node) };
        self.listen()
    }

    /// Opens and closes the ports. A dead node refuses connections, unless a cut holds the refusal back.
    fn listen(&mut self) -> io::Result<()> {
        for (ends, relay) in &mut self.relays {
            let gate = Gate { ends: *ends, network: self.network.subscribe() };
            let nodes = relay.nodes;
            let is_cut = [*ends, [ends[1], ends[0]]].iter().any(|way| gate.network.borrow().holds(*ends, *way));
            let listens = is_cut || self.running.contains(&ends[1]);
            if let Some(accepting) = relay.accepting.take_if(|_| !listens) {
                accepting.abort();
                _ = self.runtime.block_on(accepting);
            } else if listens && relay.accepting.is_none() {
                let listener = self.runtime.block_on(Listener::bind(relay.address))?;
                relay.accepting = Some(self.runtime.spawn(async move {
                    while let Ok(stream) = listener.accept().await {
                        tokio::spawn(gate.clone().relay(stream, nodes));
                    }
                }));
            }
        }
        Ok(())
    }
}

impl Network {
    /// Blocks all connections between two nodes.
    pub fn cut(&mut self, one: u8, other: u8) {
        self.blocked.extend([[one, other], [other, one]]);
    }

    fn reached(&self, called: u8) -> u8 {
        match self.exchanged {
            Some([one, other] | [other, one]) if one == called => other,
            _ => called,
        }
    }

    fn holds(&self, ends: [u8; 2], way: [u8; 2]) -> bool {
        self.blocked.contains(&ends) || self.muted.contains(&way)
    }
}

impl Gate {
    async fn relay(mut self, caller: TcpStream, nodes: Addresses) -> io::Result<()> {
        let there = self.ends;
        let back = [self.ends[1], self.ends[0]];
        self.until_open(there).await;
        let target = nodes.peer(self.network.borrow().reached(self.ends[1]));
        let called = TcpStream::connect(target).await?;
        caller.set_nodelay(true).and(called.set_nodelay(true))?;
        let (from_caller, to_caller) = caller.into_split();
        let (from_called, to_called) = called.into_split();
        tokio::try_join!(self.clone().copy(there, from_caller, to_called), self.copy(back, from_called, to_caller))
            .map(|_| ())
    }

    /// Reading goes on while earlier bytes wait, so that delays do not add up.
    async fn copy(mut self, way: [u8; 2], mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> io::Result<()> {
        let network = self.network.clone();
        let (sender, mut receiver) = mpsc::channel(WINDOW);
        let read = async move {
            let mut buffer = vec![0; 16 << 10];
            let mut goes_on = true;
            while goes_on {
                let read = from.read(&mut buffer).await.map(|bytes| buffer[..bytes].to_vec());
                let due = Some(network.borrow().latency)
                    .filter(|latency| !latency.is_zero())
                    .map(|latency| Instant::now() + latency);
                goes_on = read.as_ref().is_ok_and(|bytes| !bytes.is_empty()) & sender.send((due, read)).await.is_ok();
            }
            Ok(())
        };
        let write = async move {
            while let Some((due, read)) = receiver.recv().await {
                if let Some(due) = due {
                    sleep_until(due).await;
                }
                self.until_open(way).await;
                to.write_all(&read?).await?;
            }
            Ok(())
        };
        tokio::try_join!(read, write).map(|_| ())
    }

    async fn until_open(&mut self, way: [u8; 2]) {
        // An error means that the links are being dropped.
        let _ = self.network.wait_for(|network| !network.holds(self.ends, way)).await;
    }
}
