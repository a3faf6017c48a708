//! Addresses of listeners: `CLIENT://host:port`, in Kafka's format.

use std::fmt;
use std::net::IpAddr;

/// A host and a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// A host name, or an IP address without brackets.
    pub host: String,
    /// The port; 0 means any free port.
    pub port: u16,
}

impl Address {
    /// Parses `host:port`. An IPv6 address needs brackets. Without a host it means every interface.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (host, port) = text.rsplit_once(':').ok_or_else(|| format!("'{text}' is not host:port"))?;
        let port = port.parse().map_err(|_| format!("'{port}' is not a port (0 to 65535)"))?;
        let bare = match host.strip_prefix('[').map(|h| h.strip_suffix(']')) {
            Some(Some(inner)) if inner.parse::<std::net::Ipv6Addr>().is_ok() => inner,
            Some(_) => return Err(format!("'{host}' has an invalid IPv6 address or does not end with ']'")),
            None if host.is_empty() => "0.0.0.0",
            None if host.contains(':') => return Err(format!("the IPv6 address in '{text}' must be in brackets")),
            None if host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_')) => host,
            None => return Err(format!("'{host}' is not a host name or an IP address")),
        };
        Ok(Self { host: bare.to_owned(), port })
    }

    /// Checks that the address can be advertised to clients, which requires a specific host and port.
    pub(super) fn into_advertised(self) -> Result<Self, String> {
        if self.is_unspecified() || self.port == 0 {
            return Err(format!(
                "advertised.listeners: clients cannot connect to '{self}'; a wildcard host or port 0 is not allowed"
            ));
        }
        Ok(self)
    }

    fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    /// Whether only this machine can reach the address. Host names other than `localhost` count as reachable by others.
    pub fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost") || self.ip().is_some_and(|ip| ip.is_loopback())
    }

    /// Whether this is a wildcard address such as `0.0.0.0`, which cannot be advertised to clients.
    pub fn is_unspecified(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The HTTP, Kafka and peer addresses parsed from `listeners` or `advertised.listeners`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Listeners {
    pub(super) client: Option<Address>,
    pub(super) peer: Option<Address>,
    pub(super) kafka: Option<Address>,
}

impl Listeners {
    /// Parses a list with at most one listener of each kind.
    pub(super) fn parse(list: &str) -> Result<Self, String> {
        let mut found = Self::default();
        for entry in super::definition::words(list) {
            let (kind, place, address) = match entry.split_once("://") {
                None => ("client", &mut found.client, entry),
                Some((name, address)) if name.eq_ignore_ascii_case("CLIENT") => ("client", &mut found.client, address),
                Some((name, address)) if name.eq_ignore_ascii_case("KAFKA") => ("Kafka", &mut found.kafka, address),
                // `CONTROLLER` is Kafka's usual name.
                Some((name, address)) if ["PEER", "CONTROLLER"].iter().any(|peer| name.eq_ignore_ascii_case(peer)) => {
                    ("peer", &mut found.peer, address)
                }
                Some((name, _)) => {
                    return Err(format!(
                        "there is no listener '{name}'; write CLIENT://host:port for HTTP, KAFKA://host:port for Kafka's \
                         clients, or PEER://host:port for other nodes"
                    ));
                }
            };
            if place.replace(Address::parse(address)?).is_some() {
                return Err(format!("a node can have only one {kind} listener"));
            }
        }
        Ok(found)
    }
}
