//! A node's role, and the discovery settings of gateways and of members that use seeds.

use super::error::Invalid;
use super::pairs;
use super::reader::{Reader, host_port};

/// A node's role in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The node votes, stores the Raft log and serves clients.
    All,
    /// The node votes and stores the Raft log, but serves no clients.
    Core,
    /// The node serves clients, and has neither a vote nor a disk.
    Gateway,
}

/// Keys that a gateway must not have.
const MEMBERS_ONLY: [&str; 3] = ["node-id", "data-dir", "initial-cluster"];

pub(super) fn role(text: &str) -> Result<Role, Invalid> {
    match text {
        "all" => Ok(Role::All),
        "core" => Ok(Role::Core),
        "gateway" => Ok(Role::Gateway),
        _ => Err((
            format!("`{text}` is not a valid role"),
            "all, core or gateway".to_owned(),
        )),
    }
}

/// Rejects member-only keys and returns the gateway's seeds.
pub(super) fn gateway_seeds(reader: &mut Reader) -> Vec<String> {
    for flag in MEMBERS_ONLY {
        if reader.explicit_text(flag).is_some() {
            let problem = "does not apply to a gateway".to_owned();
            reader.reject(
                flag,
                (problem, "this setting unset, or --role all".to_owned()),
            );
        }
    }
    seeds(reader)
}

/// Reads the required `seeds` key.
pub(super) fn seeds(reader: &mut Reader) -> Vec<String> {
    let seeds = reader.required("seeds", "10.0.0.1:5000,10.0.0.2:5000", |text| {
        let seeds: Result<Vec<_>, _> = pairs::items(text).map(host_port).collect();
        match seeds {
            Ok(seeds) if seeds.is_empty() => Err((
                "is empty".to_owned(),
                "HOST:PORT entries separated by commas".to_owned(),
            )),
            seeds => seeds,
        }
    });
    seeds.unwrap_or_default()
}

/// The default advertised address of a node without `initial-cluster`: its listen address.
pub(super) fn own_address(reader: &mut Reader, listen_addr: std::net::SocketAddr) -> String {
    if listen_addr.ip().is_unspecified() && reader.explicit_text("advertise-peer").is_none() {
        let problem = format!("`{listen_addr}` is not an address that other nodes can connect to");
        let expected =
            "a specific IP address of this machine, or advertise-peer as well".to_owned();
        reader.reject_conflict("peer-addr", &["advertise-peer"], (problem, expected));
    }
    listen_addr.to_string()
}
