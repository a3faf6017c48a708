//! Opens the benchmark's connections, with or without TLS, and sends requests on them.
//!
//! This module uses hyper without a connection pool, because the benchmark must control the number of connections. A
//! connection uses HTTP/1.1 for one request at a time, or HTTP/2 for concurrent requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::{http1, http2};
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderValue};
use hyper::{Method, Request, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tidegate_client::{Endpoint, Error, Problem, tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// The timeout for a new connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum response size, which is larger than any fetch that the benchmark requests.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// The node's address, the headers of all requests, and the time limit of a request.
#[derive(Debug, Clone)]
pub struct Node {
    endpoint: Endpoint,
    /// The host, followed by the port unless it is the scheme's default.
    authority: String,
    timeout: Duration,
}

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A complete response with a 2xx status.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// A request without its body, which can be sent repeatedly.
#[derive(Debug, Clone)]
pub struct Call {
    method: Method,
    /// The full URI for HTTP/2, or only the path for HTTP/1.1.
    uri: Uri,
    path: Uri,
    content_type: Option<HeaderValue>,
}

/// A handle that sends one request at a time to the node. With HTTP/2, several handles share a TCP connection. The
/// connection is opened for the first request and reopened after an error.
#[derive(Debug)]
pub struct Connection {
    node: Node,
    open: Open,
}

#[derive(Debug)]
enum Open {
    One(Option<http1::SendRequest<Full<Bytes>>>),
    Many(Shared),
}

type Shared = Arc<Mutex<Option<http2::SendRequest<Full<Bytes>>>>>;

impl Node {
    pub fn new(endpoint: Endpoint, timeout: Duration) -> Self {
        let authority = endpoint.url.authority().to_owned();
        Self { endpoint, authority, timeout }
    }

    /// Returns `in_flight` handles that share one connection to the node. Each handle sends one request at a time.
    pub fn senders(&self, in_flight: u16) -> Vec<Connection> {
        if in_flight == 1 {
            return vec![Connection { node: self.clone(), open: Open::One(None) }];
        }
        let shared = Shared::default();
        (0..in_flight).map(|_| Connection { node: self.clone(), open: Open::Many(Arc::clone(&shared)) }).collect()
    }

    /// Returns a request to `target`, which begins with `/v1`.
    ///
    /// # Errors
    /// [`Error::Input`] for an invalid target.
    pub fn call(&self, method: Method, target: &str, content_type: Option<&'static str>) -> Result<Call, Error> {
        let parse = |text: String| {
            text.parse::<Uri>().map_err(|error| Error::Input(format!("'{text}' is not a valid path: {error}")))
        };
        let url = &self.endpoint.url;
        let path = format!("{}{target}", url.path().trim_end_matches('/'));
        let uri = parse(format!("{}://{}{path}", url.scheme(), self.authority))?;
        let path = parse(path)?;
        Ok(Call { method, uri, path, content_type: content_type.map(HeaderValue::from_static) })
    }

    /// Opens a connection. `protocol` is the ALPN name to offer in the TLS handshake.
    async fn connect(&self, protocol: &[u8]) -> Result<TokioIo<Box<dyn Stream>>, Error> {
        let late = |_| std::io::Error::other("connection timed out");
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, self.open(protocol)).await;
        connecting.map_err(late).flatten().map(TokioIo::new).map_err(|error| {
            let address = self.endpoint.url.as_str().trim_end_matches('/');
            let refused = || Error::Connect { addresses: address.to_owned(), reason: error.to_string() };
            tls::explain(address, &error).unwrap_or_else(refused)
        })
    }

    async fn open(&self, protocol: &[u8]) -> std::io::Result<Box<dyn Stream>> {
        let url = &self.endpoint.url;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, url.port_or_known_default().unwrap_or(80))).await?;
        stream.set_nodelay(true)?;
        let Some(config) = &self.endpoint.tls else { return Ok(Box::new(stream)) };
        let mut config = ClientConfig::clone(config);
        config.alpn_protocols = vec![protocol.to_vec()];
        let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
        Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
    }
}

impl Connection {
    /// Sends a request and reads the whole response.
    ///
    /// # Errors
    /// If the request fails. After a broken connection or a timeout, the next request opens a new connection.
    pub(crate) async fn exchange(&mut self, call: &Call, body: Bytes) -> Result<HttpResponse, Error> {
        let timeout = self.node.timeout;
        let outcome = match tokio::time::timeout(timeout, self.send(call, body)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(Error::Timeout(timeout)),
        };
        if let (Err(Error::Broken(_) | Error::Timeout(_)), Open::One(sender)) = (&outcome, &mut self.open) {
            *sender = None;
        }
        outcome
    }

    async fn send(&mut self, call: &Call, body: Bytes) -> Result<HttpResponse, Error> {
        let broken = |error: hyper::Error| Error::Broken(error.to_string());
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = call.method.clone();
        request.headers_mut().clone_from(&self.node.endpoint.headers);
        if let Some(content_type) = &call.content_type {
            request.headers_mut().insert(CONTENT_TYPE, content_type.clone());
        }
        let response = match &mut self.open {
            Open::One(place) => {
                let mut sender = match place.take().filter(|sender| !sender.is_closed()) {
                    Some(sender) => sender,
                    None => {
                        let stream = self.node.connect(b"http/1.1").await?;
                        let (sender, driver) = http1::handshake(stream).await.map_err(broken)?;
                        tokio::spawn(driver);
                        sender
                    }
                };
                let host =
                    HeaderValue::from_str(&self.node.authority).map_err(|error| Error::Input(error.to_string()))?;
                request.headers_mut().entry(HOST).or_insert(host);
                *request.uri_mut() = call.path.clone();
                let response = sender.send_request(request).await.map_err(broken)?;
                *place = Some(sender);
                response
            }
            Open::Many(shared) => {
                let mut sender = {
                    let mut place = shared.lock().await;
                    match place.as_ref().filter(|sender| !sender.is_closed()) {
                        Some(sender) => sender.clone(),
                        None => {
                            let stream = self.node.connect(b"h2").await?;
                            let (sender, driver) =
                                http2::handshake(TokioExecutor::new(), stream).await.map_err(broken)?;
                            tokio::spawn(driver);
                            place.insert(sender).clone()
                        }
                    }
                };
                *request.uri_mut() = call.uri.clone();
                sender.send_request(request).await.map_err(broken)?
            }
        };
        let (head, body) = response.into_parts();
        // The size limit also applies to error responses.
        let body = Limited::new(body, RESPONSE_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| Error::Broken(error.to_string()))?
            .to_bytes();
        if head.status.is_success() {
            return Ok(HttpResponse { headers: head.headers, body });
        }
        Err(Error::Problem(Box::new(problem(head.status.as_u16(), &body))))
    }
}

fn problem(status: u16, body: &[u8]) -> Problem {
    serde_json::from_slice(body).unwrap_or_else(|_| Problem {
        status: Some(status),
        code: "foreign-response".to_owned(),
        title: "Response is not from a Tidegate node".to_owned(),
        detail: format!("the response has status {status} and no problem object"),
        request_id: None,
        retryable: false,
        side_effects: "possible".to_owned(),
        extras: serde_json::Map::default(),
    })
}

impl HttpResponse {
    /// Parses the value of the response header `name` as a number.
    ///
    /// # Errors
    /// [`Error::BadResponse`] if the header is missing or is not a number.
    pub(crate) fn number(&self, name: &'static str) -> Result<u64, Error> {
        let text = self.headers.get(name).and_then(|value| value.to_str().ok());
        text.and_then(|text| text.parse().ok())
            .ok_or_else(|| unexpected(&format!("the response header '{name}' is missing or is not a number")))
    }
}

/// The error for a response with an unexpected content.
pub(crate) fn unexpected(reason: &str) -> Error {
    Error::BadResponse { call: "a benchmark request".to_owned(), reason: reason.to_owned() }
}
