//! A node's identity and cluster discovery: either a static `initial-cluster` list that includes
//! its ID, or seeds, in which case the cluster assigns the ID.

use std::net::SocketAddr;
use std::path::PathBuf;

use roomcast_types::ids::NodeId;
use roomcast_types::limits;

use super::error::Invalid;
use super::node_id::node_id;
use super::pairs;
use super::reader::{Reader, creatable_directory, host_port, number};
use super::role::{self, Role};

const CLUSTER_FORM: &str =
    "ID=HOST:PORT entries separated by commas, for example 1=10.0.0.1:5001,2=10.0.0.2:5001";

/// One entry of `--initial-cluster`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The node's ID.
    pub id: NodeId,
    /// The `host:port` of the node's peer port.
    pub address: String,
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

/// A node's identity, and how it discovers its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
        let identity = match role {
            Role::Gateway => Self::read_gateway(reader, listen_addr),
            _ if reader.explicit_text("seeds").is_some() => {
                Self::read_with_seeds(reader, listen_addr)
            }
            Role::All | Role::Core => Self::read_static_member(reader),
        };
        match reader.optional("advertise-peer", host_port) {
            Some(address) => Self {
                address,
                ..identity
            },
            None => identity,
        }
    }

    /// Whether the configuration names no other node.
    pub(crate) fn is_alone(&self) -> bool {
        self.initial_cluster.len() <= 1 && self.seeds.iter().all(|seed| *seed == self.address)
    }

    fn read_static_member(reader: &mut Reader) -> Self {
        if reader.explicit_text("bootstrap-expect").is_some() {
            let problem = "has no effect without seeds".to_owned();
            let expected = "seeds as well, or no bootstrap-expect".to_owned();
            reader.reject_conflict("bootstrap-expect", &["seeds"], (problem, expected));
        }
        let node_id = reader.required("node-id", "1", node_id);
        let node_id = node_id.unwrap_or_default();
        let data_dir = reader.required("data-dir", "DIR", creatable_directory);
        let example = "1=127.0.0.1:5000";
        let initial_cluster = reader.required("initial-cluster", example, initial_cluster);
        let initial_cluster = initial_cluster.unwrap_or_default();
        Self {
            address: listed_address(reader, node_id, &initial_cluster),
            node_id,
            data_dir: data_dir.unwrap_or_default(),
            initial_cluster,
            ..Self::default()
        }
    }

    /// Reads the settings of a member that discovers its cluster through seeds.
    fn read_with_seeds(reader: &mut Reader, listen_addr: SocketAddr) -> Self {
        let seeds = role::seeds(reader);
        for flag in ["node-id", "initial-cluster"] {
            if reader.explicit_text(flag).is_some() {
                let problem =
                    "conflicts with seeds, with which the cluster assigns the node ID".to_owned();
                let expected = "either seeds, or node-id and initial-cluster".to_owned();
                reader.reject_conflict(flag, &["seeds"], (problem, expected));
            }
        }
        let most = u64::try_from(seeds.len().clamp(1, limits::VOTERS_MAX)).unwrap_or(1);
        let expected = reader.optional("bootstrap-expect", |text| number(text, &(1..=most)));
        let data_dir = reader.required("data-dir", "DIR", creatable_directory);
        Self {
            bootstrap_expect: expected.unwrap_or(most) as usize,
            data_dir: data_dir.unwrap_or_default(),
            address: role::own_address(reader, listen_addr),
            seeds,
            ..Self::default()
        }
    }

    fn read_gateway(reader: &mut Reader, listen_addr: SocketAddr) -> Self {
        Self {
            seeds: role::gateway_seeds(reader),
            address: role::own_address(reader, listen_addr),
            ..Self::default()
        }
    }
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
