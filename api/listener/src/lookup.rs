//! Resolves host names, with a limit on concurrent lookups.
//!
//! The system's resolver blocks a thread, and cannot be cancelled. If a name server does not answer, a timeout around
//! the call does not free that thread. A lookup therefore counts against the limit until the resolver returns, even
//! after a timeout.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use tidegate_cluster::{Limit, Permits};
use tidegate_model::tasks::run_blocking;
use tokio::time::Instant;

/// If too many DNS lookups are running, a new lookup waits at most this long for its turn, and then fails.
const LOOKUP_WAIT: Duration = Duration::from_secs(10);

/// Resolves `host:port`. `lookups` limits the number of concurrent DNS lookups.
///
/// # Errors
/// The resolver fails, or too many lookups are running.
pub async fn lookup(address: &str, lookups: &Limit) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }

    let mut permit = Permits::default();
    permit.wait(lookups, 1, Instant::now() + LOOKUP_WAIT).await.map_err(io::Error::other)?;
    let address = address.to_owned();
    run_blocking(move || {
        let _permit = permit;
        address.to_socket_addrs().map(Vec::from_iter)
    })
    .await?
}

/// As [`lookup`], for a name or an IP address without a port.
///
/// # Errors
/// As [`lookup`].
pub async fn lookup_host(host: &str, lookups: &Limit) -> io::Result<Vec<SocketAddr>> {
    match host.parse::<IpAddr>() {
        Ok(address) => Ok(vec![SocketAddr::new(address, 0)]),
        Err(_) => lookup(&format!("{host}:0"), lookups).await,
    }
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::LimitKind;

    use super::*;

    #[tokio::test]
    async fn only_a_name_waits_for_a_permit() {
        let lookups = Limit::new(LimitKind::Lookups, 1);
        let held = lookups.admit(1).unwrap();
        assert!(lookup("127.0.0.1:9", &lookups).await.is_ok() && lookup_host("::1", &lookups).await.is_ok());

        let release = async {
            assert_eq!(lookups.status(Instant::now()).waiters, 1);
            drop(held);
        };
        let (found, ()) = tokio::join!(biased; lookup_host("localhost", &lookups), release);
        assert!(found.unwrap()[0].ip().is_loopback());
    }
}
