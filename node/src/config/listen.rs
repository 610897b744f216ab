//! The listen addresses of the three ports, and which of them strangers can reach.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::error::Invalid;
use super::pairs;
use super::reader::Reader;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListenSection {
    pub(crate) client: SocketAddr,
    pub(crate) api: SocketAddr,
    pub(crate) peer: SocketAddr,
    /// The operator's statement that a firewall protects these ports. It only removes warnings.
    firewalled: Vec<Port>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    Client,
    Api,
    Peer,
}

impl ListenSection {
    pub(super) fn read(reader: &mut Reader) -> Self {
        Self {
            client: reader.listen("client-addr"),
            api: reader.listen("api-addr"),
            peer: reader.listen("peer-addr"),
            firewalled: reader
                .optional("firewalled-ports", ports)
                .unwrap_or_default(),
        }
    }

    /// The address of a port, if it is public and has no firewall.
    pub(super) fn exposed(&self, port: Port) -> Option<SocketAddr> {
        let address = match port {
            Port::Client => self.client,
            Port::Api => self.api,
            Port::Peer => self.peer,
        };
        (is_public(address.ip()) && !self.firewalled.contains(&port)).then_some(address)
    }

    /// Rejects two ports with the same address. Port 0 means any free port, so it never conflicts.
    pub(super) fn reject_equal_ports(&self, reader: &mut Reader) {
        let Self {
            client, api, peer, ..
        } = *self;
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

fn ports(text: &str) -> Result<Vec<Port>, Invalid> {
    let port = |name| match name {
        "client" => Ok(Port::Client),
        "api" => Ok(Port::Api),
        "peer" => Ok(Port::Peer),
        _ => Err((
            format!("has `{name}`, which is not a valid port name"),
            "a list of client, api and peer".to_owned(),
        )),
    };
    pairs::items(text).map(port).collect()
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
