//! Sends `Identify` requests to other nodes. An address only says where to ask: the response says
//! which node of which cluster is there.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_platform::edge::{TcpStream, lookup_host};
use roomcast_proto::peer as pb;
use roomcast_types::limits::CALLER_REMEMBERED;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::other_cluster;
use crate::local::LocalNode;
use crate::peers::{PeerAddress, Peers, QUERY_TIMEOUT, peer_client, root_cause};
use crate::rules::PeerResponses;

/// Asks every address that this node can know: its members, its configuration, every address of
/// each seed's name, and recent callers. After that it asks the members that the responses name.
pub(crate) async fn survey(local: &LocalNode, limit: Duration) -> PeerResponses {
    survey_with(local, &configured(local, limit).await, limit).await
}

/// Like [`survey`], for a caller that has already resolved the [`configured`] addresses.
pub(crate) async fn survey_with(
    local: &LocalNode,
    configured: &[PeerAddress],
    limit: Duration,
) -> PeerResponses {
    let mut known = local.other_members();
    known.extend_from_slice(configured);
    for (id, addresses) in local.peers.contacts.callers(CALLER_REMEMBERED) {
        known.extend(
            addresses
                .into_iter()
                .map(|address| PeerAddress { id, address }),
        );
    }
    let mut queried: BTreeSet<String> = local.advertised.iter().cloned().collect();
    known.retain(|peer| queried.insert(peer.address.clone()));
    let mut responses = identify_all(local, &known, limit).await;

    let mut referred = referrals(local.peers.cluster_id(), &responses);
    referred.retain(|peer| queried.insert(peer.address.clone()));
    responses.extend(identify_all(local, &referred, limit).await);
    responses
}

/// The addresses of other nodes in the configuration, with every address of each seed's name.
pub(crate) async fn configured(local: &LocalNode, limit: Duration) -> Vec<PeerAddress> {
    let resolved = join_all(local.seeds.iter().map(|seed| resolve(seed, limit))).await;
    let seeds = local.seeds.iter().cloned();
    let seeds = seeds.chain(resolved.into_iter().flatten());
    let mut known: Vec<_> = seeds
        .map(|address| PeerAddress { id: 0, address })
        .collect();
    // With seeds, the founders' addresses are among the seeds or out of date.
    if known.is_empty() {
        known.clone_from(&local.configured);
        known.retain(|peer| peer.id != local.peers.node_id());
    }
    known.retain(|peer| !local.advertised.contains(&peer.address));
    known
}

/// The members that the responses name and that have not responded themselves. A node that has a
/// cluster follows only the referrals of that cluster.
fn referrals(cluster_id: &str, responses: &PeerResponses) -> Vec<PeerAddress> {
    let received = responses
        .iter()
        .filter_map(|(_, response)| response.as_ref().ok());
    let received: Vec<_> = received
        .filter(|response| cluster_id.is_empty() || response.cluster_id == cluster_id)
        .collect();
    let mut referred = Vec::new();
    for response in &received {
        for (id, address) in &response.members {
            let mut responders = received.iter();
            if !responders.any(|it| it.node_id == *id && it.cluster_id == response.cluster_id) {
                let (id, address) = (*id, address.clone());
                referred.push(PeerAddress { id, address });
            }
        }
    }
    referred
}

/// The nodes behind a name that stands for several, such as a headless Service.
pub(super) async fn resolve(seed: &str, limit: Duration) -> Vec<String> {
    match timeout(limit, lookup_host(seed)).await {
        Ok(Ok(addresses)) => several(addresses.collect()),
        // The request to the name itself reports the error.
        _ => Vec::new(),
    }
}

/// One IPv4 and one IPv6 address are one node, which the name itself reaches.
fn several(addresses: BTreeSet<SocketAddr>) -> Vec<String> {
    let (v4, v6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(SocketAddr::is_ipv4);
    let families = [v4, v6].into_iter().filter(|family| family.len() > 1);
    families.flatten().map(|it| it.to_string()).collect()
}

/// Asks each of these addresses once, and notes what the responses say about disks and clusters.
pub(crate) async fn identify_all(
    local: &LocalNode,
    nodes: &[PeerAddress],
    limit: Duration,
) -> PeerResponses {
    let (own, cluster_id) = (local.peers.node_id(), local.peers.cluster_id());
    let mut request = pb::IdentifyRequest {
        from: own,
        initial_cluster: local.initial_cluster.clone(),
        cluster_id: cluster_id.to_owned(),
        cluster: local.cluster(),
        addresses: local.advertised.clone(),
        ..pb::IdentifyRequest::default()
    };
    local.generations.add_to(&mut request);
    let members = local.other_members();
    join_all(nodes.iter().map(|peer| {
        let request = pb::IdentifyRequest {
            dialed: peer.address.clone(),
            dialed_member: members.iter().any(|it| it.address == peer.address),
            ..request.clone()
        };
        async move {
            let response = identify_one(&peer.address, &local.peers, request, limit).await;
            if let Ok(response) = &response {
                if response.cluster_id == cluster_id && response.node_id != own {
                    local
                        .generations
                        .observe(response.node_id, response.lives.as_ref());
                }
                other_cluster::on_response(local, &peer.address, response);
            }
            (peer.clone(), response)
        }
    }))
    .await
}

/// Sends one `Identify` request to an address.
pub(crate) async fn identify_one(
    address: &str,
    peers: &Peers,
    request: pb::IdentifyRequest,
    limit: Duration,
) -> Result<pb::IdentifyResponse, String> {
    let channel = peers.channel_to_address(address);
    let mut client = peer_client(channel.ok_or("the address is not valid")?);
    let response = tokio::time::timeout(limit, client.identify(request)).await;
    match response.map_err(|_| "the request timed out")? {
        Ok(response) => {
            let response = response.into_inner();
            // A node that joins allocates memory per group. A node without a cluster may report 0.
            crate::storage::identity::check_groups(response.groups.max(1))?;
            Ok(response)
        }
        Err(status) => Err(root_cause(&status)),
    }
}

/// A configured address that has a server but gave no response, and the error of the request.
pub(crate) async fn unidentified<'a>(
    configured: &[PeerAddress],
    responses: &'a PeerResponses,
) -> Option<(&'a str, &'a str)> {
    let failed = responses
        .iter()
        .filter(|(peer, _)| configured.iter().any(|it| it.address == peer.address))
        .filter_map(|(peer, response)| Some((peer.address.as_str(), response.as_ref().err()?)));
    let probes = failed.map(|(address, error)| async move {
        has_server(address)
            .await
            .then_some((address, error.as_str()))
    });
    join_all(probes).await.into_iter().flatten().next()
}

/// Whether an address sends anything or keeps a connection open. A proxy without a server behind
/// it accepts the connection, too, but closes it without sending.
async fn has_server(address: &str) -> bool {
    let Ok(Ok(mut stream)) = timeout(QUERY_TIMEOUT, TcpStream::connect(address)).await else {
        return false;
    };
    let first_byte = timeout(QUERY_TIMEOUT, stream.read_u8());
    !matches!(first_byte.await, Ok(Err(_)))
}

/// The responses of those of these nodes that responded under their own id, in this cluster.
pub(crate) async fn identify_members(
    local: &LocalNode,
    nodes: &[PeerAddress],
    limit: Duration,
) -> Vec<pb::IdentifyResponse> {
    let responses = identify_all(local, nodes, limit).await.into_iter();
    responses
        .filter_map(|(peer, response)| response.ok().filter(|it| it.node_id == peer.id))
        .filter(|response| response.cluster_id == local.peers.cluster_id())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_several_addresses_of_one_family_stands_for_several_nodes() {
        let of =
            |addresses: &[&str]| several(addresses.iter().map(|a| a.parse().unwrap()).collect());
        assert!(of(&["127.0.0.1:5000", "[::1]:5000"]).is_empty());
        let pods = ["127.0.0.2:5000", "127.0.0.3:5000"];
        assert_eq!(of(&pods), pods);
    }

    #[tokio::test]
    async fn a_hung_server_is_a_server_and_a_proxy_without_one_is_not() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let close_at_once = async { drop(listener.accept().await.unwrap()) };
        assert!(!tokio::join!(has_server(&address), close_at_once).0);
        assert!(has_server(&address).await);
    }
}
