//! The client: its servers, the headers of its requests and its time limit. Calls are in the modules of their subjects.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use reqwest::header::HeaderMap;

use crate::address::{is_encrypted, parse_server};
use crate::call::{Answer, Call};
use crate::error::Error;
use crate::headers::RequestHeaders;
use crate::routing::Router;
use crate::tls;
use crate::transport::Transport;

/// The default time limit of a call. A long poll takes at most 55 s.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(130);

/// A client of one or more servers of a cluster. Clones share their connections.
#[derive(Debug, Clone)]
pub struct Client {
    router: Arc<Router>,
}

/// Configures a [`Client`].
#[derive(Debug, Clone)]
pub struct ClientBuilder {
    servers: Vec<String>,
    headers: RequestHeaders,
    authorities: Option<Vec<u8>>,
    timeout: Duration,
    rack: Option<String>,
}

/// How to reach the first server of a client, for programs that open connections of their own.
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// The server's address. Its path is the prefix of all paths.
    pub url: Url,
    /// The headers of all requests.
    pub headers: HeaderMap,
    /// The configuration of TLS, with HTTP/1.1 as its only protocol; `None` for `http://`.
    pub tls: Option<Arc<rustls::ClientConfig>>,
}

impl ClientBuilder {
    /// Adds another server of the same cluster. It is used if the others cannot be reached.
    #[must_use]
    pub fn server(mut self, address: &str) -> Self {
        self.servers.push(address.to_owned());
        self
    }

    /// Sets the headers of all requests, such as a token for a proxy.
    ///
    /// They are sent to the named servers, and to the other nodes of their cluster. The client follows no redirects.
    #[must_use]
    pub fn headers(mut self, headers: RequestHeaders) -> Self {
        self.headers = headers;
        self
    }

    /// Sets the certificate authorities that `https://` servers are checked against, in PEM format, instead of the system's. A server's own
    /// certificate is accepted, too.
    #[must_use]
    pub fn authorities(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.authorities = Some(pem.into());
        self
    }

    /// Sets the time limit of a call, including the response's body (130 s).
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the client's rack. Consumers then read each partition from an in-sync replica in this rack, if there is one.
    #[must_use]
    pub fn rack(mut self, rack: &str) -> Self {
        self.rack = Some(rack.to_owned());
        self
    }

    /// Returns the client. No request is sent yet.
    ///
    /// # Errors
    /// [`Error::Address`] if an address is not an `http://` or `https://` URL, [`Error::Input`] if the authorities are invalid.
    pub fn build(self) -> Result<Client, Error> {
        let transport = Transport::new(&self.servers, &self.headers, self.authorities.as_deref(), self.timeout)?;
        Ok(Client { router: Arc::new(Router::new(transport, self.rack)) })
    }

    /// Returns what a connection to the first server needs.
    ///
    /// # Errors
    /// As [`ClientBuilder::build`].
    pub fn endpoint(&self) -> Result<Endpoint, Error> {
        let url = parse_server(self.servers.first().map_or("", String::as_str))?;
        let tls = if is_encrypted(&url) { Some(Arc::new(tls::config(true, self.authorities.as_deref())?)) } else { None };
        Ok(Endpoint { url, headers: self.headers.map().clone(), tls })
    }
}

impl Client {
    /// Returns a client of one server, such as `https://events.example.org` or `127.0.0.1:8080`.
    ///
    /// # Errors
    /// As [`ClientBuilder::build`].
    pub fn new(server: &str) -> Result<Self, Error> {
        Self::builder(server).build()
    }

    /// Returns a builder, which can add servers and headers, and set the time limit.
    pub fn builder(server: &str) -> ClientBuilder {
        ClientBuilder {
            servers: vec![server.to_owned()],
            headers: RequestHeaders::default(),
            authorities: None,
            timeout: TIMEOUT_DEFAULT,
            rack: None,
        }
    }

    /// Sends `call` to any server and reads the whole response.
    pub(crate) async fn send(&self, call: &Call) -> Result<Answer, Error> {
        self.router.transport().send(call).await
    }

    pub(crate) fn router(&self) -> &Router {
        &self.router
    }
}
