//! Joining a cluster through seeds, without an id from the operator.
//!
//! The first seeds bootstrap the cluster together, and each takes its position in the sorted list
//! as its id. Any later node, including one that lost its disk, is admitted under a new id.

use std::path::{Path, PathBuf};
use std::time::Duration;

use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;

use crate::api::{Config, StartError};
use crate::identify::other_cluster;
use crate::peers::{Outside, PeerAddress, Peers, connect_lazily, peer_client, root_cause};
use crate::rules::bootstrap::RespondingMember;
use crate::safety::generation;
use crate::storage::blocking::blocking;
use crate::storage::identity::{self, Identity};

/// How long the leader may take to admit a node.
const ADMIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The addresses at which a node looks for its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seeds {
    /// The `host:port` of each peer port. The founders come first, in the same order on every node.
    addresses: Vec<String>,
    /// The number of founders.
    expect: usize,
    /// This node's advertised address.
    own: String,
}

impl Seeds {
    /// Returns the seeds of a configuration, if it has any.
    pub(crate) fn of(config: &Config, outside: &Outside) -> Result<Option<Self>, StartError> {
        if config.seeds.is_empty() {
            return Ok(None);
        }
        let own = outside.advertised.first().cloned();
        let addresses = sorted(&config.seeds, config.bootstrap_expect);
        let missing = || StartError::Config("a node with seeds needs an advertised address".into());
        Ok(Some(Self {
            addresses,
            expect: config.bootstrap_expect,
            own: own.ok_or_else(missing)?,
        }))
    }

    /// Sets the node id and the initial cluster: the stored ones, or those that this node would
    /// bootstrap with. Id 0 means that the node is not a founder and must be admitted.
    pub(crate) fn configure(&self, config: &mut Config, stored: Option<&Identity>) {
        if let Some(identity) = stored {
            config.node_id = identity.node_id;
            config.initial_cluster = identity.initial_members();
            return;
        }
        let founders = founders(&self.addresses, self.expect);
        let own = founders.iter().find(|member| member.address == self.own);
        config.node_id = own.map_or(0, |own| own.id);
        config.initial_cluster = match own {
            Some(_) => founders,
            None => Vec::new(),
        };
    }

    /// Asks these members, one after the other, to admit this node. The error completes "waiting
    /// for".
    pub(crate) async fn apply(
        &self,
        peers: &Peers,
        members: &[RespondingMember<'_>],
    ) -> Result<Identity, String> {
        let mut obstacle = String::new();
        for (address, member) in members {
            match self.request_admission(peers, address).await {
                Ok(admitted) if admitted.cluster_id == member.cluster_id => {
                    let (node, cluster) = (admitted.node_id, admitted.cluster_id);
                    tracing::info!(node, cluster, "admitted");
                    return Ok(Identity::added(node, member));
                }
                Ok(_) => obstacle = format!("{address} to stay in one cluster"),
                Err(error) => {
                    obstacle = format!("the cluster of {address} to admit this node ({error})");
                }
            }
        }
        Err(obstacle)
    }

    async fn request_admission(
        &self,
        peers: &Peers,
        address: &str,
    ) -> Result<pb::AdmitResponse, String> {
        let channel = connect_lazily(address, &peers.tls);
        let mut client = peer_client(channel.ok_or("the address is not valid")?);
        let request = pb::AdmitRequest {
            address: self.own.clone(),
        };
        let response = tokio::time::timeout(ADMIT_TIMEOUT, client.admit(request)).await;
        match response.map_err(|_| "the request timed out")? {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(root_cause(&status)),
        }
    }
}

/// Returns the nodes that bootstrap a cluster with these seeds.
pub fn founders(seeds: &[String], expect: usize) -> Vec<PeerAddress> {
    let addresses = sorted(seeds, expect);
    numbered(&addresses).take(expect).collect()
}

/// Sorts the founders, because nodes may list them in different orders.
fn sorted(seeds: &[String], expect: usize) -> Vec<String> {
    let mut addresses = seeds.to_vec();
    let founders = addresses.len().min(expect);
    addresses[..founders].sort_unstable();
    addresses
}

fn numbered(addresses: &[String]) -> impl Iterator<Item = PeerAddress> {
    let addresses = addresses.iter().cloned();
    addresses
        .zip(1..)
        .map(|(address, id)| PeerAddress { id, address })
}

/// Moves a removed node's data into a subdirectory, so that a new node can use the directory.
/// Nothing is deleted. The identity is moved last, so the next start resumes after a crash.
pub(crate) async fn set_aside(dir: &Path, node: NodeId) -> Result<PathBuf, StartError> {
    let (from, to) = (
        dir.to_owned(),
        dir.join(format!("{}{node}", identity::REMOVED_PREFIX)),
    );
    let aside = to.clone();
    let names = [
        "log",
        "groups",
        // A crash at the end of a restore leaves this directory behind.
        identity::UNFINISHED,
        generation::FILE_NAME,
        other_cluster::FILE_NAME,
        identity::FILE_NAME,
    ];
    let moved = blocking(move || identity::move_aside(&from, &to, &names));
    let failed = |source| StartError::DataDir {
        dir: dir.to_owned(),
        source,
    };
    moved.await.map_err(failed)?;
    Ok(aside)
}
