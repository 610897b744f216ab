//! Queries the seeds while a gateway has lost contact with its cluster.
//!
//! If the members have moved, the gateway finds them again. If another cluster has replaced its
//! own, as after a restore, the gateway exits: its state, sessions and streams are of the old one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_proto::peer as pb;
use tokio::time::sleep;

use super::followed::FollowedGroup;
use super::pull::is_up;
use crate::api::FatalHook;
use crate::network::survey::identify_one;
use crate::peers::{Peers, QUERY_TIMEOUT};

/// Time between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Runs until the cluster was replaced. The seeds are queried only while the gateway is not in
/// contact with a majority of the members of `first`, its group 0.
pub(super) async fn watch(
    seeds: Vec<String>,
    peers: Arc<Peers>,
    first: Arc<FollowedGroup>,
    on_fatal: FatalHook,
) {
    loop {
        sleep(CHECK_EVERY).await;
        let members = first.members();
        let up = members.keys().filter(|node| is_up(&peers, **node)).count();
        if 2 * up > members.len() {
            continue;
        }
        let clusters = join_all(seeds.iter().map(|seed| cluster_at(seed, &peers))).await;
        let clusters: Vec<String> = clusters.into_iter().flatten().collect();
        let own = peers.cluster_id();
        if let Some(other) = successor(own, &clusters) {
            return on_fatal(&format!(
                "the seeds now belong to cluster {other}, but this gateway joined cluster {own}: \
                 start the gateway again to join the new cluster"
            ));
        }
    }
}

/// The id of the cluster that a seed is a member of. If that is the gateway's own cluster, the
/// addresses that the node advertises become its candidates. The seed does not, because several
/// nodes may share it.
async fn cluster_at(seed: &str, peers: &Peers) -> Option<String> {
    let request = pb::IdentifyRequest {
        from: peers.node_id(),
        ..pb::IdentifyRequest::default()
    };
    let response = identify_one(seed, peers, request, QUERY_TIMEOUT).await;
    let response = response.ok()?;
    if response.cluster_id == peers.cluster_id() {
        let (node, addresses) = (response.node_id, response.addresses.clone());
        peers.contacts.record_advertised(node, addresses);
    }
    (response.stage() == pb::Stage::Member).then_some(response.cluster_id)
}

/// A cluster that has more of the responding seeds than the gateway's own cluster.
fn successor<'a>(own: &str, clusters: &'a [String]) -> Option<&'a str> {
    let seeds = |id: &str| clusters.iter().filter(|of| *of == id).count();
    let mut ids = clusters.iter().map(String::as_str);
    ids.find(|id| seeds(id) > seeds(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_with_more_seeds_replaces_the_own_one() {
        for (responses, expected) in [
            (&[][..], None),
            (&["own"], None),
            (&["new", "own"], None),
            (&["new"], Some("new")),
            (&["own", "new", "new"], Some("new")),
        ] {
            let clusters: Vec<String> = responses.iter().map(|id| (*id).to_owned()).collect();
            assert_eq!(successor("own", &clusters), expected, "{responses:?}");
        }
    }
}
