//! Who a node is, and how it finds the others: by a founding list that has its number, or by seeds,
//! which give it one.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::node_id::node_id;
use super::pairs;
use super::reader::{Reader, Wrong, future_directory, host_port, number};
use super::role::{self, Role};
use roomcast_core::ids::NodeId;
use roomcast_core::limits;

const CLUSTER_FORM: &str =
    "ID=HOST:PORT, comma between nodes, for example 1=10.0.0.1:5001,2=10.0.0.2:5001";

/// One node of the founding list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// `host:port` of its peer port.
    pub address: String,
}

/// `--initial-cluster`, by ascending id. Only a list of addresses to try once there is data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InitialCluster {
    members: Vec<Member>,
    /// `--peer-round-trip`, unless it has its default. It is stored here because a new field of
    /// `ServeConfig` would break programs that list all of its fields.
    pub(super) round_trip: Option<Duration>,
}

impl InitialCluster {
    /// The members, by ascending id.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Finds a member.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The same text for the same list in any order: founding nodes compare it.
    #[must_use]
    pub fn canonical(&self) -> String {
        let members = self
            .members
            .iter()
            .map(|member| format!("{}={}", member.id, member.address));
        members.collect::<Vec<_>>().join(",")
    }

    pub(super) fn parse(text: &str) -> Result<Self, Wrong> {
        let mut members: Vec<Member> = Vec::new();
        let refuse = |wrong: String| (wrong, CLUSTER_FORM.to_owned());
        for item in pairs::items(text) {
            let (id, address) = item
                .split_once('=')
                .ok_or_else(|| refuse(format!("has `{item}` without an id")))?;
            let (id, address) = (id.trim_end(), address.trim_start());
            let id = number(id, &(1..=u64::MAX)).map_err(|(wrong, _)| refuse(wrong))?;
            let address = host_port(address).map_err(|(wrong, _)| refuse(wrong))?;
            if members.iter().any(|member| member.id == id) {
                return Err(refuse(format!("names node {id} twice")));
            }
            if members.iter().any(|member| member.address == address) {
                return Err(refuse(format!("names the address {address} twice")));
            }
            members.push(Member { id, address });
        }
        if members.is_empty() {
            return Err(refuse("is empty".to_owned()));
        }
        members.sort_by_key(|member| member.id);
        Ok(Self {
            members,
            round_trip: None,
        })
    }
}

/// Who a node is, and how it finds the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Place {
    /// Its id; 0 where the cluster gives it one.
    pub node_id: NodeId,
    /// Where its data is; empty for a gateway.
    pub data_dir: PathBuf,
    /// The founding list; empty with seeds.
    pub initial_cluster: InitialCluster,
    /// Whom it asks for the cluster otherwise.
    pub seeds: Vec<String>,
    /// How many of the first seeds found a cluster.
    pub bootstrap_expect: usize,
    /// Where the others find it.
    pub address: String,
}

impl Place {
    pub(super) fn read(reader: &mut Reader, role: Role, listens: SocketAddr) -> Self {
        let place = match role {
            Role::Gateway => Self::of_gateway(reader, listens),
            _ if reader.given_text("seeds").is_some() => Self::by_seeds(reader, listens),
            Role::All | Role::Core => Self::of_member(reader),
        };
        match reader.optional("advertise-peer", host_port) {
            Some(address) => Self { address, ..place },
            None => place,
        }
    }

    fn of_member(reader: &mut Reader) -> Self {
        if reader.given_text("bootstrap-expect").is_some() {
            let wrong = "says how many of the seeds found a cluster, and there are none".to_owned();
            let right = "seeds beside it, or leave it out".to_owned();
            reader.refuse_beside("bootstrap-expect", &["seeds"], (wrong, right));
        }
        let node_id = reader.required("node-id", "1", node_id);
        let node_id = node_id.unwrap_or_default();
        let data_dir = reader.required("data-dir", "DIR", future_directory);
        let example = "1=127.0.0.1:5001";
        let initial_cluster = reader.required("initial-cluster", example, InitialCluster::parse);
        let initial_cluster = initial_cluster.unwrap_or_default();
        Self {
            address: listed_address(reader, node_id, &initial_cluster),
            node_id,
            data_dir: data_dir.unwrap_or_default(),
            initial_cluster,
            ..Self::default()
        }
    }

    /// Of a member to whom the cluster gives its id.
    fn by_seeds(reader: &mut Reader, listens: SocketAddr) -> Self {
        let seeds = role::seeds(reader);
        for flag in ["node-id", "initial-cluster"] {
            if reader.given_text(flag).is_some() {
                let wrong = "does not go with seeds, from which a node gets its id".to_owned();
                let right = "leave it out, or leave out seeds".to_owned();
                reader.refuse_beside(flag, &["seeds"], (wrong, right));
            }
        }
        let most = u64::try_from(seeds.len().clamp(1, limits::VOTERS_MAX)).unwrap_or(1);
        let expected = reader.optional("bootstrap-expect", |text| number(text, &(1..=most)));
        let data_dir = reader.required("data-dir", "DIR", future_directory);
        Self {
            bootstrap_expect: expected.unwrap_or(most) as usize,
            data_dir: data_dir.unwrap_or_default(),
            address: role::own_address(reader, listens),
            seeds,
            ..Self::default()
        }
    }

    fn of_gateway(reader: &mut Reader, listens: SocketAddr) -> Self {
        Self {
            seeds: role::of_gateway(reader),
            address: role::own_address(reader, listens),
            ..Self::default()
        }
    }
}

/// Where the founding list has this node.
fn listed_address(reader: &mut Reader, node_id: NodeId, cluster: &InitialCluster) -> String {
    if let Some(own) = cluster.get(node_id) {
        return own.address.clone();
    }
    let wrong = format!("does not name this node, {node_id}");
    let right = format!("add {node_id}=HOST:PORT, or give the --node-id of an entry");
    reader.refuse_beside("initial-cluster", &["node-id"], (wrong, right));
    String::new()
}
