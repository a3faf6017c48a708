//! Finds the credential in a request. Nothing is verified here.

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, COOKIE, SEC_WEBSOCKET_PROTOCOL};
use axum::http::{HeaderMap, Uri};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use tidegate_listener::client::CredentialKey;
use tidegate_model::security::CredentialFault;

/// The prefix of the WebSocket subprotocol that carries a token.
const BEARER_PROTOCOL: &str = "bearer.";
const TICKET_PARAMETER: &str = "ticket=";

/// A credential as a request carries it. The type does not implement `Debug`, so that no credential can be logged.
#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(missing_debug_implementations, reason = "it must not reach a log")]
pub enum HttpCredential<'r> {
    /// A token or a JWT in a header, a subprotocol or a frame.
    Bearer(&'r str),
    /// A user and a password, as base64.
    Basic(&'r str),
    /// A token or a JWT in the authentication cookie.
    Cookie(&'r str),
    /// The subject of a verified certificate.
    Certificate(&'r str),
}

impl<'r> HttpCredential<'r> {
    /// Returns the request's credential. The order of precedence is `Authorization`, subprotocol, cookie, certificate.
    ///
    /// # Errors
    /// The request has no credential, or `Authorization` is malformed.
    pub fn of(headers: &'r HeaderMap, cookie_name: &str, subject: Option<&'r str>) -> Result<Self, CredentialFault> {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        if let Some(value) = values.next() {
            let text = std::str::from_utf8(value.as_bytes()).ok().filter(|_| values.next().is_none());
            let parts = text.and_then(|text| text.split_at_checked(text.bytes().position(|byte| byte == b' ')?));
            return match parts {
                Some((scheme, text)) if scheme.eq_ignore_ascii_case("bearer") => Ok(Self::Bearer(text.trim_ascii())),
                Some((scheme, text)) if scheme.eq_ignore_ascii_case("basic") => Ok(Self::Basic(text.trim_ascii())),
                _ => Err(CredentialFault::Invalid),
            };
        }
        let protocols = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
        let protocol = protocols
            .flat_map(|list| list.split(','))
            .find_map(|protocol| protocol.trim().strip_prefix(BEARER_PROTOCOL));
        let found = protocol.map(Self::Bearer).or_else(|| cookie(headers, cookie_name).map(Self::Cookie));
        found.or(subject.map(Self::Certificate)).ok_or(CredentialFault::Missing)
    }

    /// Whether a browser attaches this kind of credential automatically, whichever page makes the request.
    pub(crate) const fn is_ambient(self) -> bool {
        !matches!(self, Self::Bearer(_))
    }

    pub(crate) const fn key(self) -> CredentialKey<'r> {
        match self {
            Self::Bearer(text) | Self::Cookie(text) => CredentialKey { kind: 0, bytes: text.as_bytes() },
            Self::Basic(text) => CredentialKey { kind: 1, bytes: text.as_bytes() },
            Self::Certificate(text) => CredentialKey { kind: 2, bytes: text.as_bytes() },
        }
    }
}

/// The value of the named cookie, unless it is empty. The request's other cookies may contain arbitrary bytes.
pub fn cookie<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let mut pairs = headers.get_all(COOKIE).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    let value = pairs.find_map(|pair| pair.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
    std::str::from_utf8(value).ok().filter(|value| !value.is_empty())
}

/// Decodes the user name and password of HTTP Basic authentication (RFC 7617).
pub(super) fn user_and_password(encoded: &str) -> Option<(String, String)> {
    let text = String::from_utf8(STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).ok()?).ok()?;
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

/// Removes the query parameter `ticket` and returns its value, so that no handler or log sees the ticket.
pub(crate) fn take_ticket(request: &mut Request) -> Option<String> {
    let uri = request.uri();
    let query = request.uri().query()?;
    let ticket = query.split('&').find_map(|pair| pair.strip_prefix(TICKET_PARAMETER))?.to_owned();
    let rest: Vec<_> = query.split('&').filter(|pair| !pair.starts_with(TICKET_PARAMETER)).collect();
    let mut parts = uri.clone().into_parts();
    parts.path_and_query =
        Some([uri.path(), if rest.is_empty() { "" } else { "?" }, &rest.join("&")].concat().parse().ok()?);
    *request.uri_mut() = Uri::from_parts(parts).ok()?;
    Some(ticket)
}

/// Whether the URL's query string has a parameter, such as `access_token` or `api_key`, in which other products' APIs
/// accept a credential.
pub(crate) fn has_token_parameter(uri: &Uri) -> bool {
    let mut names = uri.query().unwrap_or_default().split('&').filter_map(|pair| Some(pair.split_once('=')?.0));
    names.any(|name| matches!(name, "token" | "access_token" | "api_key" | "apikey" | "jwt"))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn request(uri: &str, headers: &[(&str, &str)]) -> Request {
        headers
            .iter()
            .fold(Request::get(uri), |request, (name, value)| request.header(*name, *value))
            .body(Body::empty())
            .unwrap()
    }

    /// An explicit credential, even an invalid one, takes precedence over credentials that a browser adds.
    #[test]
    fn credentials_have_an_order() {
        let cookie = ("cookie", "as=0; a=1; s=c");
        let protocol = ("sec-websocket-protocol", "tidegate.v1.json, bearer.p");
        for (headers, expected) in [
            (&[("authorization", "bEARER  h"), protocol, cookie][..], Ok(HttpCredential::Bearer("h"))),
            (&[("authorization", "Basic b")], Ok(HttpCredential::Basic("b"))),
            (&[("authorization", "Digest d"), cookie], Err(CredentialFault::Invalid)),
            (&[("authorization", "Bearer a"), ("authorization", "Bearer b")], Err(CredentialFault::Invalid)),
            (&[protocol, cookie], Ok(HttpCredential::Bearer("p"))),
            (&[cookie], Ok(HttpCredential::Cookie("c"))),
            (&[("cookie", "s=; ss=1")], Ok(HttpCredential::Certificate("CN=a"))),
        ] {
            assert!(HttpCredential::of(request("/", headers).headers(), "s", Some("CN=a")) == expected, "{headers:?}");
        }
        assert!(HttpCredential::of(&HeaderMap::new(), "s", None) == Err(CredentialFault::Missing));
    }

    /// Only the ticket is removed from the query.
    #[test]
    fn tickets_are_taken() {
        for (uri, ticket, rest) in [
            ("/a?ticket=t", Some("t"), "/a"),
            ("http://h/a?x=1&ticket=t&y=2", Some("t"), "http://h/a?x=1&y=2"),
            ("/a?key=ticket=", None, "/a?key=ticket="),
        ] {
            let mut request = request(uri, &[]);
            assert_eq!((take_ticket(&mut request).as_deref(), request.uri().to_string().as_str()), (ticket, rest));
        }
    }
}
