//! A node's identity and cluster discovery: either a static `initial-cluster` list that includes
//! its ID, or seeds, in which case the cluster assigns the ID.

use std::net::SocketAddr;
use std::path::PathBuf;

use roomcast_types::ids::NodeId;
use roomcast_types::limits;

use super::error::Invalid;
use super::keys::IdentityKeys;
use super::listen::host_port;
use super::pairs;
use super::reader::Reader;
use super::role::Role;
use super::syntax::{number, within};

const CLUSTER_FORM: &str =
    "ID=HOST:PORT entries separated by commas, for example 1=10.0.0.1:5001,2=10.0.0.2:5001";

/// One entry of `--initial-cluster`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    /// The node's ID.
    pub(crate) id: NodeId,
    /// The `host:port` of the node's peer port.
    pub(crate) address: String,
}

/// Parses `--initial-cluster`, and sorts it by ID.
pub(super) fn initial_cluster(text: &str) -> Result<Vec<Member>, Invalid> {
    let mut members: Vec<Member> = Vec::new();
    let reject = |problem: String| (problem, CLUSTER_FORM.to_owned());
    for item in pairs::items(text) {
        let (id, address) = item
            .split_once('=')
            .ok_or_else(|| reject(format!("has `{item}` without a node ID")))?;
        let (id, address) = (id.trim_end(), address.trim_start());
        let id = number(id, &(1..=u64::MAX)).map_err(|(problem, _)| reject(problem))?;
        let address = host_port(address).map_err(|(problem, _)| reject(problem))?;
        if members.iter().any(|member| member.id == id) {
            return Err(reject(format!("lists node {id} twice")));
        }
        if members.iter().any(|member| member.address == address) {
            return Err(reject(format!("lists the address {address} twice")));
        }
        members.push(Member { id, address });
    }
    if members.is_empty() {
        return Err(reject("is empty".to_owned()));
    }
    members.sort_by_key(|member| member.id);
    Ok(members)
}

/// Parses `--seeds`.
pub(super) fn seeds(text: &str) -> Result<Vec<String>, Invalid> {
    let seeds = pairs::items(text).map(host_port);
    let seeds = seeds.collect::<Result<Vec<_>, _>>()?;
    if seeds.is_empty() {
        let expected = "HOST:PORT entries separated by commas";
        return Err(("is empty".to_owned(), expected.to_owned()));
    }
    Ok(seeds)
}

/// Parses the path of a directory that exists or can be created.
pub(super) fn creatable_directory(text: &str) -> Result<PathBuf, Invalid> {
    let path = PathBuf::from(text);
    let expected = "a directory, or a path where one can be created".to_owned();
    if text.is_empty() {
        return Err(("is empty".to_owned(), expected));
    }
    let existing = path.ancestors().find(|ancestor| ancestor.exists());
    match existing {
        Some(ancestor) if !ancestor.is_dir() => Err((
            format!("`{}` is not a directory", ancestor.display()),
            expected,
        )),
        _ => Ok(path),
    }
}

/// A node's identity, and how it discovers its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeIdentity {
    /// The node's ID, or 0 if the cluster assigns it.
    pub(crate) node_id: NodeId,
    /// The data directory; empty for a gateway.
    pub(crate) data_dir: PathBuf,
    /// The nodes that bootstrap the cluster; empty if seeds are used.
    pub(crate) initial_cluster: Vec<Member>,
    /// The peer addresses at which to discover the cluster, if there is no `initial_cluster`.
    pub(crate) seeds: Vec<String>,
    /// How many of the first seeds bootstrap the cluster.
    pub(crate) bootstrap_expect: usize,
    /// The node's advertised peer address.
    pub(crate) address: String,
}

impl NodeIdentity {
    pub(super) fn read(reader: &mut Reader, role: Role, listen_addr: SocketAddr) -> Self {
        let keys = IdentityKeys::read(reader);
        let is_listed = role != Role::Gateway && !reader.is_given("seeds");
        let mut bootstrap_expect = 0;
        if role == Role::Gateway {
            check_gateway(reader);
        } else if is_listed {
            check_listed_member(reader);
        } else {
            bootstrap_expect = check_member_with_seeds(reader, &keys);
        }
        let default_address = match is_listed {
            true => listed_address(reader, keys.node_id, &keys.initial_cluster),
            false => own_address(reader, listen_addr),
        };
        Self {
            node_id: keys.node_id,
            data_dir: keys.data_dir.unwrap_or_default(),
            initial_cluster: keys.initial_cluster,
            seeds: keys.seeds,
            bootstrap_expect,
            address: keys.advertise_peer.unwrap_or(default_address),
        }
    }

    /// Whether the configuration names no other node.
    pub(crate) fn is_alone(&self) -> bool {
        self.initial_cluster.len() <= 1 && self.seeds.iter().all(|seed| *seed == self.address)
    }
}

fn check_listed_member(reader: &mut Reader) {
    if reader.is_given("bootstrap-expect") {
        let problem = "has no effect without seeds".to_owned();
        let expected = "seeds as well, or no bootstrap-expect".to_owned();
        reader.reject_conflict("bootstrap-expect", &[], (problem, expected));
    }
    reader.require("node-id", "1");
    reader.require("data-dir", "DIR");
    reader.require("initial-cluster", "1=127.0.0.1:5000");
}

/// Returns how many of the first seeds bootstrap the cluster.
fn check_member_with_seeds(reader: &mut Reader, keys: &IdentityKeys) -> usize {
    for flag in ["node-id", "initial-cluster"] {
        if reader.is_given(flag) {
            let problem = "conflicts with seeds, with which the cluster assigns the node ID";
            let expected = "either seeds, or node-id and initial-cluster".to_owned();
            reader.reject_conflict(flag, &["seeds"], (problem.to_owned(), expected));
        }
    }
    reader.require("data-dir", "DIR");
    let most = keys.seeds.len().clamp(1, limits::VOTERS_MAX);
    let expected = keys.bootstrap_expect.unwrap_or(most);
    if let Err(invalid) = within(expected, &(1..=most), |count| count.to_string()) {
        reader.reject_conflict("bootstrap-expect", &["seeds"], invalid);
    }
    expected
}

fn check_gateway(reader: &mut Reader) {
    for flag in ["node-id", "data-dir", "initial-cluster"] {
        if reader.is_given(flag) {
            let problem = "does not apply to a gateway".to_owned();
            let expected = "this setting unset, or --role all".to_owned();
            reader.reject_conflict(flag, &[], (problem, expected));
        }
    }
    reader.require("seeds", "10.0.0.1:5000,10.0.0.2:5000");
}

/// The default advertised address of a node without `initial-cluster`: its listen address.
fn own_address(reader: &mut Reader, listen_addr: SocketAddr) -> String {
    if listen_addr.ip().is_unspecified() && !reader.is_given("advertise-peer") {
        let problem = format!("`{listen_addr}` is not an address that other nodes can connect to");
        let expected = "a specific IP address of this machine, or advertise-peer as well";
        reader.reject_conflict("peer-addr", &[], (problem, expected.to_owned()));
    }
    listen_addr.to_string()
}

/// This node's address in `initial-cluster`.
fn listed_address(reader: &mut Reader, node_id: NodeId, cluster: &[Member]) -> String {
    if let Some(own) = cluster.iter().find(|member| member.id == node_id) {
        return own.address.clone();
    }
    let problem = format!("has no entry for this node, whose ID is {node_id}");
    let expected = format!("an entry {node_id}=HOST:PORT, or a --node-id that is in the list");
    reader.reject_conflict("initial-cluster", &["node-id"], (problem, expected));
    String::new()
}
