//! A connection that speaks Kafka's protocol, one message at a time.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use kafka_protocol::messages::{
    RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable as _, Encodable as _, HeaderVersion as _, Request};

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Client<S = TcpStream> {
    pub stream: S,
    /// The correlation id of the last request.
    pub sent: i32,
    /// The correlation id of the last response.
    received: i32,
}

impl Client {
    pub fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self::over(stream))
    }
}

impl<S: Read + Write> Client<S> {
    pub fn over(stream: S) -> Self {
        Self { stream, sent: 0, received: 0 }
    }

    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> anyhow::Result<R::Response> {
        self.send(version, request)?;
        self.receive::<R>(version)
    }

    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> anyhow::Result<()> {
        self.sent += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.sent)
            .with_client_id(Some("test".into()));

        let mut frame = Vec::new();
        header.encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        self.send_frame(&frame)
    }

    /// Reads the next response. It must come in order, and have no bytes after its last field.
    pub fn receive<R: Request>(&mut self, version: i16) -> anyhow::Result<R::Response> {
        let mut frame = self.receive_frame()?;
        let id = ResponseHeader::decode(&mut frame, R::Response::header_version(version))?.correlation_id;
        ensure!(self.received < id && id <= self.sent, "response {id} follows response {}", self.received);
        self.received = id;

        let response = R::Response::decode(&mut frame, version)?;
        ensure!(frame.is_empty(), "the response has {} bytes too many", frame.len());
        Ok(response)
    }

    pub fn send_frame(&mut self, frame: &[u8]) -> anyhow::Result<()> {
        Ok(self.stream.write_all(&[&u32::try_from(frame.len())?.to_be_bytes(), frame].concat())?)
    }

    pub fn receive_frame(&mut self) -> anyhow::Result<Bytes> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame)?;
        Ok(frame.into())
    }

    /// Whether the node closes the connection before it sends another byte.
    pub fn is_closed(&mut self) -> bool {
        let read = self.stream.read_exact(&mut [0]);
        read.is_err_and(|error| matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset))
    }

    /// Logs in with PLAIN. The password can be a token.
    pub fn login(&mut self, user: &str, password: &str) -> anyhow::Result<()> {
        let response = self.begin_login("PLAIN", format!("\0{user}\0{password}"))?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(())
    }

    /// Chooses a mechanism, and sends its first message.
    pub fn begin_login(
        &mut self,
        mechanism: &'static str,
        message: String,
    ) -> anyhow::Result<SaslAuthenticateResponse> {
        let response = self.call(1, &SaslHandshakeRequest::default().with_mechanism(mechanism.into()))?;
        ensure!(response.error_code == 0, "{response:?}");
        self.call(2, &SaslAuthenticateRequest::default().with_auth_bytes(message.into()))
    }
}
