//! The addresses of ports, and which of them strangers can reach.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::error::Invalid;
use super::keys::ListenSection;
use super::reader::Reader;

impl ListenSection {
    /// Rejects two ports with the same address. Port 0 means any free port, so it never conflicts.
    pub(super) fn reject_equal_ports(&self, reader: &mut Reader) {
        let Self { client, api, peer } = *self;
        for (flag, address, other, taken) in [
            ("api-addr", api, "client-addr", client),
            ("peer-addr", peer, "client-addr", client),
            ("peer-addr", peer, "api-addr", api),
        ] {
            if address == taken && address.port() != 0 {
                let problem = format!("`{address}` is already used by {}", other.replace('-', "_"));
                let expected = "a different address for each port".to_owned();
                reader.reject_conflict(flag, &[other], (problem, expected));
            }
        }
    }
}

/// Parses an address to listen on.
pub(super) fn address(text: &str) -> Result<SocketAddr, Invalid> {
    let address = match text.strip_prefix("localhost:") {
        Some(port) => &format!("127.0.0.1:{port}"),
        None => text,
    };
    address.parse().map_err(|_| {
        let expected = "IP:PORT, for example 127.0.0.1:3001 or [::]:3001".to_owned();
        (format!("`{text}` is not a valid listen address"), expected)
    })
}

/// The address at which this machine reaches a listen address.
pub(crate) fn reachable(listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, listen.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, listen.port()).into(),
        _ => listen,
    }
}

/// Parses a `host:port` that other nodes can connect to. The host may be a DNS name.
pub(crate) fn host_port(text: &str) -> Result<String, Invalid> {
    let problem = || {
        let expected = "HOST:PORT, for example node-1.example:5001 or 127.0.0.1:5001";
        (
            format!("`{text}` is not a valid address"),
            expected.to_owned(),
        )
    };
    let (host, port) = text.rsplit_once(':').ok_or_else(problem)?;
    let named = host
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    let bracketed = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let numeric = bracketed.is_some_and(|ip| ip.parse::<std::net::IpAddr>().is_ok());
    let port_ok = port.parse::<u16>().is_ok_and(|port| port != 0);
    if host.is_empty() || !(named || numeric) || !port_ok {
        return Err(problem());
    }
    // A template such as `[$(POD_IP)]:5000` cannot know the address family.
    match bracketed.filter(|ip| !ip.contains(':')) {
        Some(ipv4) => Ok(format!("{ipv4}:{port}")),
        None => Ok(text.to_owned()),
    }
}

/// Whether an address is public or unspecified. Loopback, private and link-local addresses are not
/// public. Neither is the carrier-grade NAT range (RFC 6598), which clouds use internally.
pub(crate) fn is_public(address: IpAddr) -> bool {
    const SHARED: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 0);
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            let is_shared = v4.to_bits() >> 22 == SHARED.to_bits() >> 22;
            !(v4.is_loopback() || v4.is_private() || v4.is_link_local() || is_shared)
        }
        IpAddr::V6(v6) => !(v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local()),
    }
}

#[cfg(test)]
mod tests {
    use super::host_port;

    #[test]
    fn brackets_may_hold_an_address_of_either_family() {
        assert_eq!(host_port("[10.0.0.7]:5000").unwrap(), "10.0.0.7:5000");
        assert_eq!(host_port("[fd00::7]:5000").unwrap(), "[fd00::7]:5000");
        assert!(host_port("[node-1]:5000").is_err());
    }
}
