//! Reserves TCP ports without races between tests.
//!
//! A test that closes a free port and uses its number later has two races. Another test can get the port. And a child
//! that another thread starts has a copy of each socket until it calls `exec`, so a closed listener can still listen.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// A port of 127.0.0.1 that the system gives to nobody who asks for a free one. It refuses connections while nobody
/// listens on it. A listener needs `SO_REUSEADDR`, which [`Listener`] and common servers set.
#[derive(Debug)]
pub struct ReservedPort {
    address: SocketAddr,
    _bound: TcpSocket,
}

impl ReservedPort {
    /// # Errors
    /// There is no free port.
    pub fn new() -> io::Result<Self> {
        let bound = TcpSocket::new_v4()?;
        bound.set_reuseaddr(true)?;
        bound.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        Ok(Self { address: bound.local_addr()?, _bound: bound })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL without a slash at the end.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

/// A listener whose port refuses connections as soon as it is dropped.
#[derive(Debug)]
pub(crate) struct Listener(TcpListener);

impl Listener {
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Self> {
        TcpListener::bind(address).await.map(Self)
    }

    pub(crate) async fn accept(&self) -> io::Result<TcpStream> {
        self.0.accept().await.map(|(stream, _)| stream)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // On Linux, this ends the listening for all copies of the socket.
        let _ = rustix::net::shutdown(&self.0, rustix::net::Shutdown::Read);
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd as _;

    use super::*;

    /// A copy of the socket, such as a starting child has, accepts no connections and does not block the next listener.
    #[tokio::test]
    async fn a_copy_of_a_dropped_listener_does_not_listen() {
        let port = ReservedPort::new().unwrap();
        let listener = Listener::bind(port.address()).await.unwrap();
        let _copy = listener.0.as_fd().try_clone_to_owned().unwrap();

        drop(listener);
        assert_eq!(TcpStream::connect(port.address()).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);

        let next = Listener::bind(port.address()).await.unwrap();
        let _client = TcpStream::connect(port.address()).await.unwrap();
        next.accept().await.unwrap();
    }
}
