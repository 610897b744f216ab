//! The listen addresses of the three ports, and which of them strangers can reach.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::reader::Reader;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListenSection {
    pub(crate) client: SocketAddr,
    pub(crate) api: SocketAddr,
    pub(crate) peer: SocketAddr,
}

impl ListenSection {
    pub(super) fn read(reader: &mut Reader) -> Self {
        Self {
            client: reader.listen("client-addr"),
            api: reader.listen("api-addr"),
            peer: reader.listen("peer-addr"),
        }
    }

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
