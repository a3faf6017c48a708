//! Starts an HTTP server for a test and parses its responses.

use std::net::SocketAddr;

use serde_json::Value;
use tidegate_api::{ApiConfig, ApiState, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    pub(crate) served: JoinHandle<()>,
    _bound: TcpSocket,
}

impl Node {
    pub(crate) async fn start(config: ApiConfig) -> Self {
        // The bound socket stops other tests from taking the port after the node has stopped.
        let bound = TcpSocket::new_v4().unwrap();
        bound.set_reuseaddr(true).and_then(|()| bound.bind(([127, 0, 0, 1], 0).into())).unwrap();
        let address = bound.local_addr().unwrap();
        let listener = TcpListener::bind(address).await.unwrap();
        let (stop, stopped) = oneshot::channel();
        let served = tokio::spawn(serve(
            listener,
            ApiState::new(config),
            tidegate_admin::routes(),
            Box::pin(async { _ = stopped.await }),
        ));
        Self { address, stop: Some(stop), served, _bound: bound }
    }

    pub(crate) fn stop(&mut self) {
        self.stop.take().unwrap().send(()).unwrap();
    }

    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Sends `request` and reads up to the end of the connection.
    pub(crate) async fn ask(&self, request: &str) -> Answer {
        let mut stream = self.connect().await;
        stream.write_all(request.as_bytes()).await.unwrap();
        Answer::read(&mut stream).await
    }

    pub(crate) async fn call(&self, method: &str, path: &str, headers: &str) -> Answer {
        self.ask(&format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{headers}\r\n")).await
    }
}

/// A response.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    pub(crate) async fn read(stream: &mut TcpStream) -> Self {
        let mut all = Vec::new();
        let _ = stream.read_to_end(&mut all).await;
        let end = all
            .windows(4)
            .position(|w| w == b"\r\n\r\n")
            .unwrap_or_else(|| panic!("no head in {:?}", String::from_utf8_lossy(&all)));
        let head = String::from_utf8(all[..end].to_vec()).unwrap();
        Self { status: head[9..12].parse().unwrap(), head, body: all[end + 4..].to_vec() }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// The status and code. Checks that the response is a complete problem.
    pub(crate) fn problem(&self) -> (u16, String) {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{self:?}");
        let problem: Value = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(problem["status"], self.status);
        assert_eq!(problem["request_id"].as_str(), self.header("request-id"));
        assert!(
            problem["instance"].is_string() && problem["retryable"].is_boolean() && problem["side_effects"].is_string()
        );
        (self.status, problem["code"].as_str().unwrap().to_owned())
    }
}
