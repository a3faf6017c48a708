//! Decides which IP addresses a queue may push to.
//!
//! The ranges come from IANA's registries of special-purpose IPv4 and IPv6 addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::LazyLock;

use ipnet::IpNet;

/// Networks that queues may never push to, whatever the config. Cloud providers serve a machine's credentials on a
/// link-local address, AWS also on `fd00:ec2::254` and its neighbours, and Alibaba Cloud on `100.100.100.200`.
static NEVER: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    networks("0.0.0.0/8 100.100.100.200/32 169.254.0.0/16 224.0.0.0/3 ::/128 fd00:ec2::/64 fe80::/10 ff00::/8")
});
static NOT_PUBLIC: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    networks(
        "10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 172.16.0.0/12 192.0.0.0/24 192.0.2.0/24 192.88.99.0/24 192.168.0.0/16 \
         198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 ::/3 4000::/2 8000::/1 2001::/23 2001:db8::/32 3fff::/20",
    )
});

fn networks(list: &str) -> Vec<IpNet> {
    list.split_whitespace().map(|text| text.parse().expect("the tests read each list")).collect()
}

/// Why a queue may not push to an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denied {
    #[error("its address is link-local, multicast or reserved, or belongs to a cloud metadata service")]
    Never,
    #[error("its address is not public, and the cluster config push.allowed.networks does not list it")]
    Private,
    #[error("its address is public, so the URL must use https")]
    NeedsTls,
    #[error("its address belongs to a listener of the cluster, and a queue may not push to its own cluster")]
    OwnListener,
}

/// The non-public addresses to which the operator allows queues to push records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Allowed {
    pub(super) networks: Vec<IpNet>,
    /// Whether loopback is allowed. True if the node listens on loopback and has no accounts, because the node's
    /// clients can then reach loopback addresses themselves.
    pub(super) loopback: bool,
}

impl Allowed {
    pub(super) fn check(&self, address: IpAddr, is_https: bool) -> Result<(), Denied> {
        let address = destination(address);
        let is_in = |networks: &[IpNet]| networks.iter().any(|network| network.contains(&address));
        match () {
            () if is_in(&NEVER) => Err(Denied::Never),
            () if is_in(&self.networks) || (self.loopback && address.is_loopback()) => Ok(()),
            () if is_in(&NOT_PUBLIC) => Err(Denied::Private),
            () if is_https => Ok(()),
            () => Err(Denied::NeedsTls),
        }
    }
}

/// The IPv4 address embedded in an IPv4-mapped, NAT64 or 6to4 address; otherwise the address itself.
pub(super) fn destination(address: IpAddr) -> IpAddr {
    let IpAddr::V6(long) = address else { return address };
    let short = |high: u16, low: u16| IpAddr::V4(Ipv4Addr::from_bits((u32::from(high) << 16) | u32::from(low)));
    match Ipv6Addr::segments(&long) {
        [0, 0, 0, 0, 0, 0xffff, high, low] | [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => {
            short(high, low)
        }
        _ => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each address is checked twice: with https and the default config, and with http and all networks allowed.
    #[test]
    fn only_public_and_listed_addresses_are_allowed() {
        let all = Allowed { networks: networks("0.0.0.0/0 ::/0"), loopback: false };
        for (addresses, by_default, if_listed) in [
            ("8.8.8.8 172.32.0.1 100.128.0.1 2606:4700::1 64:ff9b::808:808 ::ffff:8.8.8.8", Ok(()), Ok(())),
            ("10.1.2.3 127.0.0.1 172.31.255.255 192.168.0.1 100.64.0.1 198.19.0.1", Err(Denied::Private), Ok(())),
            ("::1 fd00::1 fec0::1 2001::1 2001:db8::1 ::10.0.0.1 64:ff9b:1::1", Err(Denied::Private), Ok(())),
            ("::ffff:10.0.0.1 64:ff9b::a00:1 2002:a00:1::", Err(Denied::Private), Ok(())),
            ("0.0.0.0 169.254.0.1 224.0.0.1 255.255.255.255", Err(Denied::Never), Err(Denied::Never)),
            ("100.100.100.200 ::ffff:100.100.100.200 fd00:ec2::254", Err(Denied::Never), Err(Denied::Never)),
            (":: fe80::1 ff02::1 ::ffff:169.254.0.1", Err(Denied::Never), Err(Denied::Never)),
        ] {
            for address in addresses.split(' ').map(|text| text.parse().unwrap()) {
                assert_eq!(Allowed::default().check(address, true), by_default, "{address}");
                assert_eq!(all.check(address, false), if_listed, "{address}");
            }
        }

        let local = Allowed { networks: Vec::new(), loopback: true };
        let check = |address: &str| local.check(address.parse().unwrap(), false);
        assert_eq!(
            ["127.0.0.2", "::1", "10.0.0.1", "8.8.8.8"].map(check),
            [Ok(()), Ok(()), Err(Denied::Private), Err(Denied::NeedsTls)]
        );
    }
}
