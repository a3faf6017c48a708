//! The client and its builder, which sets the servers, credentials, headers and timeout. The client's request methods
//! are defined in other modules, by subject.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use reqwest::header::HeaderMap;
use serde::de::DeserializeOwned;

use crate::auth::password;
use crate::auth::secret::Secret;
use crate::auth::token_source::TokenSource;
use crate::error::Error;
use crate::transport::Transport;
use crate::transport::address::{is_encrypted, parse_server, split_servers};
use crate::transport::call::{Call, HttpResponse, Page};
use crate::transport::headers::RequestHeaders;
use crate::transport::routing::Router;
use crate::transport::tls;

/// The default request timeout. It leaves room for a long poll, which takes at most 55 s.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(130);
/// The default lifetime of the tokens that a password is exchanged for.
const TOKEN_LIFETIME_DEFAULT: Duration = Duration::from_secs(600);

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
    certificates: tls::Certificates,
    tokens: Option<Tokens>,
    token_lifetime: Duration,
    timeout: Duration,
    rack: Option<String>,
}

/// How the client obtains bearer tokens: from a token source, or in exchange for a password.
#[derive(Debug, Clone)]
enum Tokens {
    Source(TokenSource),
    Password { user: String, password: Secret },
}

/// How to reach the first server of a client, for programs that open connections of their own.
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// The server's base URL. If it has a path, that path is prepended to every request path.
    pub url: Url,
    /// The headers to send with every request. A token from a token source is not included.
    pub headers: HeaderMap,
    /// The configuration of TLS, with HTTP/1.1 as its only protocol; `None` for `http://`.
    pub tls: Option<Arc<rustls::ClientConfig>>,
}

impl ClientBuilder {
    /// Adds another server of the same cluster. The client uses this server if the others cannot be reached.
    #[must_use]
    pub fn server(mut self, address: &str) -> Self {
        self.servers.push(address.to_owned());
        self
    }

    /// Sets the headers of all requests, such as an API key.
    ///
    /// The headers are sent to the servers given to this builder, and to the other nodes of the same cluster. The
    /// client does not follow redirects, so a redirect cannot send the headers elsewhere.
    #[must_use]
    pub fn headers(mut self, headers: RequestHeaders) -> Self {
        self.headers = headers;
        self
    }

    /// Sets the certificate authorities that `https://` servers are checked against, in PEM format, instead of the
    /// system's. You can also pass a server's own certificate to trust it directly.
    #[must_use]
    pub fn authorities(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.certificates.authorities = Some(pem.into());
        self
    }

    /// Sets the certificate that the client presents to `https://` servers: its chain and its private key, in PEM
    /// format.
    ///
    /// If a server rejects it, requests fail with the problem [`tls::CLIENT_CERTIFICATE_REFUSED`].
    #[must_use]
    pub fn certificate(mut self, chain: impl Into<Vec<u8>>, key: impl AsRef<[u8]>) -> Self {
        let key = String::from_utf8_lossy(key.as_ref()).into_owned().into();
        self.certificates.own = Some(tls::OwnCertificate { chain: chain.into(), key });
        self
    }

    /// Sets the token source for all requests and sockets. It overrides a password and an `Authorization` header.
    ///
    /// The client gets a new token before the old one expires. After a 401 response, it also gets a new token and
    /// retries the request once.
    #[must_use]
    pub fn token_source(mut self, source: TokenSource) -> Self {
        self.tokens = Some(Tokens::Source(source));
        self
    }

    /// Sets a user name and password. The client exchanges them for tokens, and refreshes the tokens as it does with a
    /// [token source](ClientBuilder::token_source).
    #[must_use]
    pub fn password(mut self, user: &str, password: impl Into<Secret>) -> Self {
        self.tokens = Some(Tokens::Password { user: user.to_owned(), password: password.into() });
        self
    }

    /// Sets the lifetime of the tokens for a [password](ClientBuilder::password) (default: 10 minutes).
    #[must_use]
    pub const fn token_lifetime(mut self, lifetime: Duration) -> Self {
        self.token_lifetime = lifetime;
        self
    }

    /// Sets the request timeout, which includes reading the response body (default: 130 s).
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the client's rack. Consumers then read each partition from an in-sync replica in this rack, if there is
    /// one.
    #[must_use]
    pub fn rack(mut self, rack: &str) -> Self {
        self.rack = Some(rack.to_owned());
        self
    }

    /// Returns the client. No request is sent yet.
    ///
    /// # Errors
    /// [`Error::Address`] if an address is not an `http://` or `https://` URL, [`Error::Input`] if a certificate, the
    /// key or the user's name is invalid.
    pub fn build(self) -> Result<Client, Error> {
        let transport = Transport::new(&self.servers, &self.headers, &self.certificates, self.timeout)?;
        let tokens = match self.tokens {
            None => None,
            Some(Tokens::Source(source)) => Some(source),
            Some(Tokens::Password { user, password }) => {
                Some(password::source(transport.clone(), &user, &password, self.token_lifetime)?)
            }
        };
        Ok(Client { router: Arc::new(Router::new(transport.with_tokens(tokens), self.rack)) })
    }

    /// Returns the URL, headers and TLS configuration for connecting to the first server.
    ///
    /// # Errors
    /// Same as [`ClientBuilder::build`].
    pub fn endpoint(&self) -> Result<Endpoint, Error> {
        let url = parse_server(self.servers.first().map_or("", String::as_str))?;
        let tls = if is_encrypted(&url) { Some(Arc::new(tls::config(true, &self.certificates)?)) } else { None };
        Ok(Endpoint { url, headers: self.headers.map().clone(), tls })
    }
}

impl Client {
    /// Returns a client for one server, such as `https://events.example.org`, or for a comma-separated list of servers,
    /// such as `10.0.0.1:8080,10.0.0.2:8080`.
    ///
    /// # Errors
    /// Same as [`ClientBuilder::build`].
    pub fn new(server: &str) -> Result<Self, Error> {
        Self::builder(server).build()
    }

    /// Returns a builder, which can add servers, credentials and headers, and set the timeout.
    pub fn builder(server: &str) -> ClientBuilder {
        ClientBuilder {
            servers: split_servers(server),
            headers: RequestHeaders::default(),
            certificates: tls::Certificates::default(),
            tokens: None,
            token_lifetime: TOKEN_LIFETIME_DEFAULT,
            timeout: TIMEOUT_DEFAULT,
            rack: None,
        }
    }

    /// Sends `call` to any server and reads the whole response.
    pub(crate) async fn send(&self, call: &Call) -> Result<HttpResponse, Error> {
        self.router.transport().send(call).await
    }

    /// Returns the items of all pages of a listing. `call` returns the request for the first page.
    pub(crate) async fn pages<T: DeserializeOwned>(&self, call: impl Fn() -> Call) -> Result<Vec<T>, Error> {
        let mut items = Vec::new();
        let mut token = None;
        loop {
            let page: Page<T> = self.send(&call().query_if("page_token", token.as_ref())).await?.json()?;
            items.extend(page.items);
            match page.next_page_token {
                Some(next) if token.as_ref() != Some(&next) => token = Some(next),
                _ => return Ok(items),
            }
        }
    }

    pub(crate) fn router(&self) -> &Router {
        &self.router
    }
}
