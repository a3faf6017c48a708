//! Protects a node from malicious web pages. Pages of other origins may send only read requests, and the node accepts
//! only host names that cannot belong to another site.
//!
//! Any web page can make a browser send requests to `http://127.0.0.1:8080`. The browser then sends the page's
//! `Origin`. If the page's DNS name is pointed at the node's address (DNS rebinding), the browser treats the page and
//! the node as one origin, but `Host` still has the page's name. These hosts are accepted:
//!
//! | `Host` | listener on loopback | published on loopback | open to others |
//! |---|---|---|---|
//! | an address, `localhost`, the node's own name, `allowed.hosts` | yes | yes | yes |
//! | a name without a dot | no | yes | yes |
//! | a name in a [private domain](PRIVATE_DOMAINS) | no | no | yes |
//! | any other | no | no | no |
//!
//! Names in the second and third rows can belong to someone on the same network. That is acceptable for an open
//! listener, because such a person can reach the listener anyway. The port is ignored, because proxies and containers
//! change it and rebinding affects only names.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::header::{HOST, ORIGIN, UPGRADE};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, Uri, Version};
use tidegate_listener::refusal_log::RefusalLog;
use tidegate_types::ErrorCode;

use super::cors::Cors;
use crate::error::ApiError;
use crate::state::ApiConfig;

/// Domains that exist only in private networks (RFC 6762 with its appendix G, RFC 8375), plus the service domains of
/// Consul and Kubernetes.
const PRIVATE_DOMAINS: [&str; 10] =
    ["consul", "corp", "home", "home.arpa", "internal", "intranet", "lan", "local", "private", "svc"];

/// Checks `Host` and `Origin` against the node's known names.
#[derive(Debug)]
pub(super) struct HostAndOriginCheck {
    is_loopback: bool,
    is_published_on_loopback: bool,
    /// The host and port of each address that the node advertises to clients.
    own: Vec<Authority>,
    /// The names in `allowed.hosts`, in lower case.
    names: Vec<String>,
    /// The domains in `allowed.hosts`, without `*.`.
    domains: Vec<String>,
    /// Whether `allowed.hosts` contains `*`.
    is_any_allowed: bool,
    refused_hosts: RefusalLog,
    refused_origins: RefusalLog,
}

impl HostAndOriginCheck {
    pub(super) fn new(config: &ApiConfig) -> Self {
        let allowed: Vec<String> = config.allowed_hosts.iter().map(|host| host.to_ascii_lowercase()).collect();
        Self {
            is_loopback: config.loopback,
            is_published_on_loopback: config.published_on_loopback,
            own: config.own_hosts.iter().filter_map(|host| host.parse().ok()).collect(),
            domains: allowed.iter().filter_map(|host| host.strip_prefix("*.")).map(str::to_owned).collect(),
            is_any_allowed: allowed.iter().any(|host| host == "*"),
            names: allowed.into_iter().filter(|host| !host.starts_with('*')).collect(),
            refused_hosts: RefusalLog::default(),
            refused_origins: RefusalLog::default(),
        }
    }

    /// Rejects unknown host names, and cross-origin requests that may change something.
    ///
    /// # Errors
    /// 403 `host-not-allowed`, 403 `origin-not-allowed`, 400 `malformed-header`.
    pub(super) fn check(&self, request: &Request, cors: &Cors) -> Result<(), ApiError> {
        if is_plain_loopback_request(request) || is_health_check(request) {
            return Ok(());
        }
        let host = self.check_host(request)?;
        let mut origins = request.headers().get_all(ORIGIN).iter();
        let Some(origin) = origins.next() else {
            return Ok(()); // The request does not come from a web page.
        };
        let is_own = origins.next().is_none() && origin.to_str().is_ok_and(|origin| self.is_own(origin, host.as_ref()));
        if is_own || cors.allowed_origin(request.headers()).is_some() {
            return Ok(());
        }

        // A read is served, but the browser hides the response from the page.
        self.log_refused_origin(request.headers(), "cors.origins");
        // Browsers apply no CORS to WebSockets, so a page could read and write through one.
        if matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
            && !request.headers().contains_key(UPGRADE)
        {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::OriginNotAllowed,
            "pages of this origin may only read; to allow more, add the origin to `cors.origins`",
        ))
    }

    /// Logs that a request was rejected because its origin is not listed in the config named `config`.
    pub(super) fn log_refused_origin(&self, headers: &HeaderMap, config: &str) {
        if let Some(origin) = headers.get(ORIGIN) {
            self.refused_origins
                .warn(&format!("a web page is refused, because {config} does not list its origin {origin:?}"));
        }
    }

    /// Whether a request was sent either by a web page that this node served, or by a client that is not a web page.
    /// When a page embeds or links a URL, browsers send no `Origin`, so `Sec-Fetch-Site` is used instead. A node with
    /// TLS never treats an `http://` page as its own, because anyone on the network can forge such a page.
    pub(super) fn is_from_own_page(&self, uri: &Uri, headers: &HeaderMap, is_tls: bool) -> bool {
        let mut origins = headers.get_all(ORIGIN).iter();
        let Some(origin) = origins.next() else {
            return headers.get("sec-fetch-site").is_none_or(|site| site == "same-origin" || site == "none");
        };
        // This header is safe to trust: forging it can only get the request rejected.
        let is_tls = is_tls || headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        if is_tls && !origin.as_bytes().starts_with(b"https:") {
            return false;
        }
        let host = uri.authority().cloned().or_else(|| stated_host(headers).ok().flatten());
        origins.next().is_none() && origin.to_str().is_ok_and(|origin| self.is_own(origin, host.as_ref()))
    }

    fn check_host(&self, request: &Request) -> Result<Option<Authority>, ApiError> {
        let stated = stated_host(request.headers())?;
        // In HTTP/2 and in requests to proxies, the target names the host and takes precedence. The header must be
        // allowed as well.
        let target = request.uri().authority().cloned();
        let is_missing = target.is_none() && stated.is_none();
        if is_missing && request.version() > Version::HTTP_10 {
            return Err(ApiError::malformed_header("host", "it is missing"));
        }
        for host in [&target, &stated].into_iter().flatten() {
            if !self.is_any_allowed && !self.is_known(host) {
                let detail = format!(
                    "{} is not a known name of this node; if it is one, add it to the config allowed.hosts",
                    host.host()
                );
                self.refused_hosts.warn(&format!("a request is refused: {detail}"));
                return Err(ApiError::new(ErrorCode::HostNotAllowed, detail));
            }
        }
        Ok(target.or(stated))
    }

    /// Whether the host is this node, and not another site whose DNS name points to the node's address.
    fn is_known(&self, host: &Authority) -> bool {
        let name = name(host);
        let is_in = |domain: &str| name.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
        let is_private = || {
            !name.contains('.')
                || (!self.is_published_on_loopback && PRIVATE_DOMAINS.iter().any(|domain| is_in(domain)))
        };
        is_address(host)
            || name == "localhost"
            || is_in("localhost") // Always this machine, by RFC 6761.
            || self.names.contains(&name)
            || self.domains.iter().any(|domain| is_in(domain))
            || self.own.iter().any(|own| own.host().eq_ignore_ascii_case(&name))
            || (!self.is_loopback && is_private())
    }

    /// Whether a page of `origin` was served by this node: its origin is an address that the node gives to clients, or
    /// the host that the request was sent to.
    fn is_own(&self, origin: &str, host: Option<&Authority>) -> bool {
        let Some(page) = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://")) else {
            return false;
        };
        let Ok(page) = page.parse::<Authority>() else {
            return false;
        };
        // The proxy may use a different host name for the node than the browser uses for the proxy.
        let is_named = port(&page).is_none() && self.names.contains(&name(&page));
        is_named
            || self.own.iter().any(|own| is_same(own, &page))
            || host.is_some_and(|host| is_same(host, &page) && self.is_known(host))
    }
}

/// Whether the request is a health check without a query string. Load balancers send health checks with no `Host`, or
/// with an arbitrary one such as the name of a server pool.
fn is_health_check(request: &Request) -> bool {
    matches!(request.uri().path(), "/" | "*" | "/livez" | "/readyz")
        && request.uri().query().is_none()
        && matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
}

/// A fast path for the host check: whether the request has a single, loopback `Host` header, no host in its URL, and no
/// `Origin`. Such a request would always pass the full check, which takes twenty times as long as this one.
fn is_plain_loopback_request(request: &Request) -> bool {
    let mut hosts = request.headers().get_all(HOST).iter();
    let is_loopback = hosts.next().is_some_and(|host| is_plainly_loopback(host.as_bytes())) && hosts.next().is_none();
    is_loopback && request.uri().authority().is_none() && !request.headers().contains_key(ORIGIN)
}

/// Whether `host` is `localhost`, `127.0.0.1` or `[::1]`, with or without a port.
fn is_plainly_loopback(host: &[u8]) -> bool {
    [b"localhost".as_slice(), b"127.0.0.1", b"[::1]"].iter().any(|name| match host.strip_prefix(*name) {
        Some([b':', port @ ..]) => (1..=5).contains(&port.len()) && port.iter().all(u8::is_ascii_digit),
        rest => rest.is_some_and(<[u8]>::is_empty),
    })
}

/// The host in the `Host` header.
fn stated_host(headers: &HeaderMap) -> Result<Option<Authority>, ApiError> {
    let mut hosts = headers.get_all(HOST).iter();
    let Some(host) = hosts.next() else {
        return Ok(None);
    };
    let malformed = || ApiError::malformed_header("host", "must be a single host with an optional port");
    if hosts.next().is_some() {
        return Err(malformed());
    }
    let authority: Authority = host.to_str().ok().and_then(|text| text.parse().ok()).ok_or_else(malformed)?;
    if authority.as_str().contains('@') {
        return Err(malformed());
    }
    Ok(Some(authority))
}

/// The host in lower case, without the final dot of an absolute name.
fn name(authority: &Authority) -> String {
    authority.host().trim_end_matches('.').to_ascii_lowercase()
}

/// The port; `None` for 80 and 443, because browsers and proxies omit these.
fn port(authority: &Authority) -> Option<u16> {
    authority.port_u16().filter(|port| !matches!(port, 80 | 443))
}

fn is_same(one: &Authority, other: &Authority) -> bool {
    name(one) == name(other) && port(one) == port(other)
}

fn is_address(authority: &Authority) -> bool {
    authority.host().trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn check_path(config: &ApiConfig, method: Method, path: &str, headers: &[(&str, &str)]) -> Result<(), ErrorCode> {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).unwrap();
        HostAndOriginCheck::new(config).check(&request, &Cors::new(&config.cors_origins)).map_err(|error| error.code())
    }

    fn check(config: &ApiConfig, method: Method, headers: &[(&str, &str)]) -> Result<(), ErrorCode> {
        check_path(config, method, "/v1/topics", headers)
    }

    fn names(list: &[&str]) -> Vec<String> {
        list.iter().map(|name| (*name).to_owned()).collect()
    }

    /// Even a read needs a `Host` that no outside web site can have. The accepted names depend on who can reach the
    /// listener.
    #[test]
    fn hosts_are_known_names() {
        let own = ApiConfig { own_hosts: names(&["Node-1.example:443"]), ..ApiConfig::default() };
        let listed = ApiConfig { allowed_hosts: names(&["Log.example", "*.tide.example"]), ..own };
        let published = ApiConfig { loopback: false, published_on_loopback: true, ..listed.clone() };
        let open = ApiConfig { loopback: false, ..listed.clone() };
        let any = ApiConfig { allowed_hosts: names(&["*"]), ..ApiConfig::default() };
        // The hosts, and on how many of the four listeners they are accepted.
        for (hosts, accepted) in [
            (
                &[
                    "localhost",
                    "LOCALHOST:8080",
                    "127.0.0.1:8080",
                    "[::1]:8080",
                    "app.localhost",
                    "10.0.0.1",
                    "[fd00::7]:80",
                ][..],
                4,
            ),
            (
                &["node-1.example", "NODE-1.example.:443", "node-1.example:9", "log.example:8443", "a.b.tide.example"]
                    [..],
                4,
            ),
            (&["tidegate:8080", "evil-localhost"][..], 3),
            (&["tidegate.default.svc.cluster.local:8080", "tidegate.default.svc", "ip-10-0-0-1.ec2.internal"][..], 2),
            (
                &[
                    "evil.example",
                    "localhost.evil.example",
                    "127.0.0.1.evil.example:8080",
                    "tide.example",
                    "eviltide.example",
                ][..],
                1,
            ),
            (&["evil.log.example", "local.example", "notlocalhost.com", "1.2.3.4.5"][..], 1),
        ] {
            for host in hosts {
                let outcomes =
                    [&any, &open, &published, &listed].map(|config| check(config, Method::GET, &[("host", host)]));
                let expected =
                    [0, 1, 2, 3].map(|at| if at < accepted { Ok(()) } else { Err(ErrorCode::HostNotAllowed) });
                assert_eq!(outcomes, expected, "{host}");
            }
        }
        for malformed in
            [&[][..], &[("host", "localhost"), ("host", "localhost")], &[("host", "evil.example@localhost")]]
        {
            assert_eq!(check(&any, Method::GET, malformed), Err(ErrorCode::MalformedHeader));
        }
    }

    /// Plain health checks may have any `Host`, or none. Detailed health reports and writes need a known host.
    #[test]
    fn health_checks_need_no_host() {
        let config = ApiConfig::default();
        for host in [&[][..], &[("host", "outbound|8080||tidegate")], &[("host", "pool.example")]] {
            for path in ["/", "/livez", "/readyz"] {
                assert_eq!(check_path(&config, Method::GET, path, host), Ok(()), "{path} {host:?}");
            }
            assert!(check_path(&config, Method::GET, "/readyz?verbose", host).is_err());
            assert!(check_path(&config, Method::POST, "/", host).is_err());
        }
    }

    /// A page of another origin may read. It may write only if its origin is configured.
    #[test]
    fn other_origins_may_only_read() {
        let config = ApiConfig { cors_origins: names(&["https://app.example"]), ..ApiConfig::default() };
        let call = |method, origin| check(&config, method, &[("host", "localhost:8080"), ("origin", origin)]);
        for own in ["http://localhost:8080", "https://app.example"] {
            assert_eq!(call(Method::POST, own), Ok(()), "{own}");
        }
        for other in [
            "http://localhost:3000",
            "http://localhost",
            "https://evil.example",
            "null",
            "http://127.0.0.1:8080",
            "ftp://localhost:8080",
            "https://app.example.evil",
        ] {
            assert_eq!(call(Method::POST, other), Err(ErrorCode::OriginNotAllowed), "{other}");
            assert_eq!(call(Method::DELETE, other), Err(ErrorCode::OriginNotAllowed), "{other}");
            assert_eq!(call(Method::GET, other), Ok(()), "{other}");
        }
        assert_eq!(check(&config, Method::POST, &[("host", "localhost:8080")]), Ok(()), "no browser");
    }

    /// Web pages served by the node may write, also behind a TLS-terminating proxy that passes on either `Host`. A page
    /// that uses DNS rebinding may not, even if every host name is allowed.
    #[test]
    fn own_pages_may_write() {
        let own_hosts = names(&["tide.example:443", "node.example:8443"]);
        let config = ApiConfig {
            loopback: false,
            own_hosts,
            allowed_hosts: names(&["log.example", "*.apps.example", "*"]),
            ..ApiConfig::default()
        };
        let call = |host, origin| check(&config, Method::POST, &[("host", host), ("origin", origin)]);
        for (host, origin) in [
            ("tide.example", "https://tide.example"),
            ("127.0.0.1:8080", "https://tide.example"),
            ("node.example", "https://node.example:8443"),
            ("log.example", "https://log.example"),
            ("127.0.0.1:8080", "https://log.example"),
            ("log.example:8443", "https://log.example:8443"),
            ("a.apps.example", "https://a.apps.example"),
            ("10.0.0.5:8080", "http://10.0.0.5:8080"),
            ("tidegate:8080", "http://tidegate:8080"),
        ] {
            assert_eq!(call(host, origin), Ok(()), "{host} {origin}");
        }
        for (host, origin) in [
            ("evil.example:8080", "http://evil.example:8080"),
            ("a.apps.example", "https://b.apps.example"),
            ("log.example", "https://log.example:3000"),
            ("node.example:8443", "https://node.example"),
        ] {
            assert_eq!(call(host, origin), Err(ErrorCode::OriginNotAllowed), "{host} {origin}");
        }
    }
}
