//! Queries the seeds while a gateway has lost contact with its cluster.
//!
//! If the members have moved or changed, the gateway finds them again. If another cluster has
//! replaced its own, as after a restore, the gateway exits: its state, sessions and streams are of
//! the old one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_proto::peer as pb;
use tokio::time::sleep;

use super::followed::FollowedGroup;
use super::pull::is_up;
use crate::api::FatalHook;
use crate::identify::survey::identify_one;
use crate::peers::{Peers, QUERY_TIMEOUT};

/// Time between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Runs until the cluster was replaced. The seeds are queried only while the gateway is not in
/// contact with a majority of the members of group 0.
pub(super) async fn watch(
    seeds: Vec<String>,
    peers: Arc<Peers>,
    groups: Vec<Arc<FollowedGroup>>,
    on_fatal: FatalHook,
) {
    loop {
        sleep(CHECK_EVERY).await;
        let members = groups[0].members();
        let up = members.keys().filter(|node| is_up(&peers, **node)).count();
        if 2 * up > members.len() {
            continue;
        }
        let clusters = seeds.iter().map(|seed| cluster_at(seed, &peers, &groups));
        let clusters = join_all(clusters).await;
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

/// The id of the cluster that a seed is a member of.
async fn cluster_at(seed: &str, peers: &Peers, groups: &[Arc<FollowedGroup>]) -> Option<String> {
    let request = pb::IdentifyRequest {
        from: peers.node_id(),
        ..pb::IdentifyRequest::default()
    };
    let response = identify_one(seed, peers, request, QUERY_TIMEOUT).await;
    let response = response.ok()?;
    let is_member = response.stage() == pb::Stage::Member;
    if response.cluster_id == peers.cluster_id() {
        let (node, addresses) = (response.node_id, response.addresses);
        if is_member && !groups[0].members().contains_key(&node) {
            let address = addresses.first().map_or(seed, String::as_str);
            peers.learn(node, address);
            groups.iter().for_each(|it| it.add_found(node, address));
        }
        // The seed does not replace a known address, because several nodes may share it.
        peers.contacts.record_advertised(node, addresses);
    }
    is_member.then_some(response.cluster_id)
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
