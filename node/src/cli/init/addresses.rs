//! Validates the addresses of a new cluster's machines.

use std::net::{IpAddr, SocketAddr};

use roomcast_types::limits::VOTERS_MAX;

use crate::cli::known_cluster::{API_PORT, CLIENT_PORT, PEER_PORT};

/// Parses the address of one machine. A host name would not do: a node listens on its address, and
/// many machines resolve their own name to loopback.
pub(in crate::cli) fn machine(text: &str) -> Result<IpAddr, String> {
    let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let Ok(ip) = bare.unwrap_or(text).parse::<IpAddr>() else {
        return Err(match text.parse::<SocketAddr>() {
            Ok(address) => format!(
                "has a port, but the nodes use {CLIENT_PORT}, {API_PORT} and {PEER_PORT}; \
                 expected: {}",
                address.ip()
            ),
            Err(_) => "expected: an IP address such as 10.0.0.11 or fd00::11, not a host name or \
                a range"
                .to_owned(),
        });
    };
    let ip = ip.to_canonical();
    let is_special = match ip {
        IpAddr::V4(v4) => v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    match is_special || ip.is_unspecified() || ip.is_multicast() {
        true => Err("expected: an address at which other machines reach one machine".to_owned()),
        false => Ok(ip),
    }
}

/// Checks that the machines can be the voters of a cluster.
pub(super) fn check_cluster(nodes: &[IpAddr]) -> Result<(), String> {
    let mut indexed = nodes.iter().enumerate();
    if let Some((_, twice)) = indexed.find(|(index, ip)| nodes[..*index].contains(ip)) {
        return Err(format!(
            "the address {twice} is listed twice; expected: one address for each machine"
        ));
    }
    let loopback = nodes.iter().find(|ip| ip.is_loopback());
    if let Some(loopback) = loopback.filter(|_| !nodes.iter().all(IpAddr::is_loopback)) {
        return Err(format!(
            "other machines cannot reach {loopback}; expected: the address in the private network"
        ));
    }
    let count = nodes.len();
    let problem = match count {
        _ if count > VOTERS_MAX => format!("a cluster has at most {VOTERS_MAX} voters"),
        _ if count.is_multiple_of(2) => {
            format!("they tolerate no more failures than {}", count - 1)
        }
        _ => return Ok(()),
    };
    Err(format!(
        "{count} addresses are given, but {problem}; expected: an odd number, usually 3. Further \
         machines can join later with `roomcast install --address IP`"
    ))
}
