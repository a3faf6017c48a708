//! Parses server addresses and builds request URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Url;

use crate::error::Error;

/// Characters that are escaped in a path segment: all but the unreserved ones of RFC 3986.
pub(crate) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Parses a server's address: `http://` or `https://` with host, port and an optional path prefix, or `host:port`.
pub(crate) fn parse_server(address: &str) -> Result<Url, Error> {
    let refuse = |reason: &str| Error::Address { address: without_password(address), reason: reason.to_owned() };
    let has_scheme = address.contains("://");
    let whole = if has_scheme { address.to_owned() } else { format!("http://{address}") };
    let url =
        Url::parse(&whole).map_err(|error| refuse(&format!("{error}; an address looks like http://127.0.0.1:8080")))?;
    match url.scheme() {
        "http" | "https" if !url.username().is_empty() || url.password().is_some() => Err(refuse(
            "it has a user name or password, which would appear wherever the address is printed; \
             send a header 'Authorization' instead",
        )),
        "http" | "https" if url.query().is_some() || url.fragment().is_some() => Err(refuse(
            "it has a query or a fragment, which an address cannot have; an address looks like http://127.0.0.1:8080",
        )),
        "http" | "https" if url.has_host() => Ok(url),
        "http" | "https" => Err(refuse("it has no host")),
        other => Err(refuse(&format!("it begins with '{other}:', but this client supports only http and https"))),
    }
}

/// Splits a comma-separated list of addresses. A list that contains `@` may contain a password, and is returned as a
/// single address. If it were split at a comma inside the password, an error message about one of the pieces could
/// reveal part of the password.
pub(crate) fn split_servers(list: &str) -> Vec<String> {
    if list.contains('@') { vec![list.to_owned()] } else { list.split(',').map(|it| it.trim().to_owned()).collect() }
}

/// Masks the user information before the host, because it can contain a password.
fn without_password(address: &str) -> String {
    let start = address.find("://").map_or(0, |at| at + 3);
    match address.rfind('@') {
        Some(end) if end >= start => format!("{}***{}", &address[..start], &address[end..]),
        _ => address.to_owned(),
    }
}

pub(crate) fn is_encrypted(url: &Url) -> bool {
    url.scheme() == "https"
}

/// Whether the client may connect directly to the address that a `node` advertises. This is not allowed if the
/// configured `servers` appear to be a proxy, because a direct connection would bypass the proxy.
///
/// A proxy is assumed if a configured address differs from the node's in its use of TLS. Without TLS, a path prefix in
/// a configured address also indicates a proxy.
pub(crate) fn is_direct(servers: &[Url], node: &Url) -> bool {
    servers
        .iter()
        .all(|server| is_encrypted(server) == is_encrypted(node) && (is_encrypted(node) || server.path() == "/"))
}

pub(crate) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || bare.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
}

/// Rejects segments that URLs cannot carry: `.` and `..` would change the path (RFC 3986, section 5.2.4).
pub(crate) fn check<S: AsRef<str>>(segments: &[S]) -> Result<(), Error> {
    match segments.iter().map(AsRef::as_ref).find(|segment| matches!(*segment, "" | "." | "..")) {
        None => Ok(()),
        Some(wrong) => {
            Err(Error::Input(format!("'{wrong}' is not a valid name, because it cannot be part of a URL path")))
        }
    }
}

/// Builds a request URL from a server's address, the API version and the path `segments`, which must have passed
/// [`check`].
pub(crate) fn locate<S: AsRef<str>>(server: &Url, version: Option<&str>, segments: &[S]) -> Url {
    let mut path = server.path().trim_end_matches('/').to_owned();
    for segment in version.into_iter().chain(segments.iter().map(AsRef::as_ref)) {
        path.push('/');
        path.extend(utf8_percent_encode(segment, ESCAPED));
    }
    let mut url = server.clone();
    url.set_path(&path);
    url
}

#[cfg(test)]
mod tests {
    use percent_encoding::percent_decode_str;
    use proptest::prelude::*;

    use super::*;

    /// Invalid addresses are rejected with a reason. `host:port` is a valid address.
    #[test]
    fn addresses_are_checked() {
        for bad in [
            "",
            "ftp://x",
            "http://",
            "http://x:99999",
            "x y:1",
            "http://x/?a=b",
            "http://x/#a",
            "https:x",
            ":80",
            "::1",
        ] {
            assert!(matches!(parse_server(bad), Err(Error::Address { .. })), "{bad}");
        }
        for (given, wanted) in [
            ("127.0.0.1:8080", "http://127.0.0.1:8080/"),
            ("localhost:8080", "http://localhost:8080/"),
            ("[::1]:8080", "http://[::1]:8080/"),
            ("node-1", "http://node-1/"),
            ("gateway:80/tidegate", "http://gateway/tidegate"),
            ("http://[::1]:8080/prefix/", "http://[::1]:8080/prefix/"),
            ("https://gateway/tidegate", "https://gateway/tidegate"),
        ] {
            assert_eq!(parse_server(given).unwrap().as_str(), wanted);
        }
    }

    /// An address with a password is rejected, and no message shows the password.
    #[test]
    fn passwords_are_not_shown() {
        for bad in [
            "https://me:secret@x",
            "http://secret@x:1/a",
            "me:secret@x",
            "http://me:sec/secret@x",
            "ftp://me:secret@x",
            "http://me:secret@",
        ] {
            let error = parse_server(bad).unwrap_err().to_string();
            assert!(!error.contains("sec"), "{error}");
        }
    }

    /// Requests that are meant for a proxy do not bypass it.
    #[test]
    fn direct_calls() {
        let is_direct = |servers: &[&str], node: &str| {
            let servers: Vec<Url> = servers.iter().map(|server| parse_server(server).unwrap()).collect();
            is_direct(&servers, &parse_server(node).unwrap())
        };
        assert!(is_direct(&["a:1", "http://b:1/"], "c:1") && is_direct(&["https://a", "https://b/c"], "https://d"));
        for (servers, node) in [
            (&["https://a"][..], "b:1"),
            (&["a:1", "http://a/b"], "c:1"),
            (&["a:1"], "https://b"),
            (&["a:1", "https://a"], "b:1"),
        ] {
            assert!(!is_direct(servers, node), "{servers:?} {node}");
        }
    }

    /// Addresses of this machine are recognised in every notation, because they need no proxy.
    #[test]
    fn loopback_is_recognised() {
        let is_loopback = |address: &str| is_loopback(&parse_server(address).unwrap());
        assert!(["localhost:1", "127.3.2.1:1", "[::1]:1"].into_iter().all(is_loopback));
        assert!(!["example.org", "10.0.0.1:1", "[2001:db8::1]:1"].into_iter().any(is_loopback));
    }

    /// Only segments that would change the path are rejected.
    #[test]
    fn misleading_segments_are_refused() {
        for name in ["", ".", ".."] {
            assert!(matches!(check(&["topics", name]), Err(Error::Input(_))), "'{name}'");
        }
        assert!(check(&["topics", "...", ".a", "%2e%2e"]).is_ok());
    }

    proptest! {
        /// A segment with any characters stays one segment and arrives unchanged.
        #[test]
        fn segments_are_escaped(names in prop::collection::vec(prop_oneof![any::<String>(), "[./%\\\\\t\n 2eE?#;:@&=+a]{1,6}"], 1..4)) {
            prop_assume!(check(&names).is_ok());
            let server = parse_server("http://127.0.0.1:1/base/").unwrap();
            let url = locate(&server, Some("v1"), &names);
            let found: Vec<String> = url
                .path_segments()
                .unwrap()
                .map(|segment| percent_decode_str(segment).decode_utf8().unwrap().into_owned())
                .collect();
            prop_assert_eq!(&found[..2], &["base", "v1"]);
            prop_assert_eq!(&found[2..], &names[..]);
            prop_assert_eq!((url.query(), url.fragment(), url.host_str()), (None, None, Some("127.0.0.1")));
        }
    }
}
