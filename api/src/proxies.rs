//! Finds the address of a client behind trusted proxies.
//!
//! Each proxy appends its own client's address to `X-Forwarded-For`. Because a client can send that header too, the
//! node reads it from the end and trusts an entry only if a trusted proxy appended it.

use std::net::{IpAddr, SocketAddr};

use axum::http::HeaderMap;
use ipnet::IpNet;

use crate::error::ApiError;

/// The only header from which the client's address is read. Others, such as `Forwarded`, could be forged by a client,
/// because a proxy passes on headers that it does not set.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// The networks of the proxies whose `X-Forwarded-For` is trusted.
#[derive(Debug, Clone, Default)]
pub struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    /// Reads addresses (`10.0.0.7`, `::1`) and networks (`10.0.0.0/24`).
    ///
    /// # Errors
    /// A sentence that names the first wrong entry.
    pub fn parse(entries: &[impl AsRef<str>]) -> Result<Self, String> {
        let read = |text: &str| match text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            Err(_) => Err(format!("'{text}' is not an IP address or a network such as 10.0.0.0/24")),
            Ok(network) if network.prefix_len() == 0 => Err(format!(
                "trusting '{text}' as a proxy would let every client forge its address; list only the proxies' \
                     networks"
            )),
            Ok(network) if network.addr() != network.addr().to_canonical() => {
                Err(format!("'{text}' is an IPv4-mapped IPv6 address, and must be written as IPv4"))
            }
            Ok(network) => Ok(network),
        };
        entries.iter().map(|entry| read(entry.as_ref())).collect::<Result<_, _>>().map(Self)
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address))
    }

    /// Returns the client address of a request from `peer`: the nearest hop that is not a trusted proxy, or the
    /// farthest hop if all are trusted.
    ///
    /// # Errors
    /// 400 `malformed-header` if a trusted proxy appended an `X-Forwarded-For` entry that is not an IP address. The
    /// proxy's own address is not used instead, because that address might have more permissions than the client.
    pub(crate) fn client_of(&self, peer: IpAddr, headers: &HeaderMap) -> Result<IpAddr, ApiError> {
        if !self.contains(peer) {
            return Ok(peer);
        }
        let malformed = || {
            ApiError::malformed_header(
                FORWARDED_FOR,
                "a proxy in trusted.proxies must append the IP address of its client",
            )
        };
        let lines = headers.get_all(FORWARDED_FOR).iter().rev();

        let mut client = peer;
        for entry in lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')) {
            client = read_address(entry).ok_or_else(malformed)?;
            if !self.contains(client) {
                break;
            }
        }
        Ok(client)
    }
}

/// Parses one `X-Forwarded-For` entry, ignoring the port that some load balancers add.
fn read_address(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry.trim_ascii()).ok()?;
    let address = text.parse::<IpAddr>().or_else(|_| text.parse::<SocketAddr>().map(|it| it.ip()));
    Some(address.ok()?.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entries supplied by the client are ignored.
    #[test]
    fn only_entries_of_trusted_proxies_count() {
        let proxies = TrustedProxies::parse(&["10.0.0.0/24", "fd00::1"]).unwrap();
        for (peer, lines, expected) in [
            ("10.0.1.1", &["192.0.2.1"][..], Some("10.0.1.1")),
            ("10.0.1.1", &["nonsense"], Some("10.0.1.1")),
            ("10.0.0.1", &[], Some("10.0.0.1")),
            ("10.0.0.1", &["192.0.2.9, 10.0.0.2, 192.0.2.1"], Some("192.0.2.1")),
            ("10.0.0.1", &["192.0.2.9", "192.0.2.1"], Some("192.0.2.1")),
            ("10.0.0.1", &["\"ünreadable,, 192.0.2.1:4711"], Some("192.0.2.1")),
            ("fd00::1", &["192.0.2.9,2001:db8::1, ::ffff:10.0.0.2", "10.0.0.3"], Some("2001:db8::1")),
            ("fd00::1", &["[2001:db8::1]:4711"], Some("2001:db8::1")),
            ("10.0.0.1", &["10.0.0.3, 10.0.0.2"], Some("10.0.0.3")),
            ("10.0.0.1", &["192.0.2.9, unknown"], None),
            ("10.0.0.1", &["192.0.2.9,"], None),
        ] {
            let headers = lines
                .iter()
                .map(|line| (FORWARDED_FOR.parse().unwrap(), line.as_bytes().try_into().unwrap()))
                .collect();
            let client = proxies.client_of(peer.parse().unwrap(), &headers).ok();
            assert_eq!(client.map(|it| it.to_string()).as_deref(), expected, "{peer} {lines:?}");
        }
    }

    /// An entry that would match no proxy, or every client, is refused.
    #[test]
    fn wrong_entries_are_refused() {
        for entry in ["proxy.internal", "*", "10.0.0.1:80", "10.0.0.0/33", "0.0.0.0/0", "::/0", "::ffff:10.0.0.1"] {
            assert!(TrustedProxies::parse(&[entry]).unwrap_err().contains(entry));
        }
    }
}
