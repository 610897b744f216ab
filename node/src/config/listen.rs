//! The listen addresses of the three ports.

use std::net::SocketAddr;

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
