//! Nodes that are unreachable or have changed their address.

use roomcast_types::ids::NodeId;
use tokio::net::TcpListener;

use super::{Cluster, GROUPS, Node, NodeSpec, start, until};
use crate::PeerContact;
use crate::members::test::{record_address, recorded_addresses};
use crate::peers::PeerAddress;

fn contact(node: &Node, id: NodeId) -> PeerContact {
    let mut all = node.consensus.contacts().into_iter();
    all.find(|contact| contact.id == id).expect("a member")
}

impl NodeSpec {
    /// Moves to a port that no other node knows.
    pub(super) async fn move_away(&mut self) {
        let moved = NodeSpec::new(self.id, self.dir.clone()).await;
        *self = moved;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_peers_are_reported_and_are_not_shown_as_leader() {
    let mut cluster = Cluster::running(3).await;
    until("all have heard all", || {
        cluster.running_nodes().all(|node| {
            let mut contacts = node.consensus.contacts().into_iter();
            contacts.all(|peer| peer.silent.is_some() && peer.failure.is_none())
        })
    })
    .await;
    let leader = cluster.leader(0).await;
    let (other, last) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = cluster.specs[leader].id;
    until("the leader is known", || {
        cluster.node(last).consensus.leader(0) == Some(id)
    })
    .await;
    cluster.kill(other).await;
    cluster.kill(leader).await;

    let rest = cluster.node(last);
    until("both are missed", || {
        [other, leader].iter().all(|slot| {
            let missed = contact(rest, cluster.specs[*slot].id);
            missed.failure.is_some_and(|why| why.contains("refused"))
        })
    })
    .await;
    until("it leads no more", || rest.consensus.leader(0).is_none()).await;
    assert_eq!(contact(rest, cluster.specs[last].id).failure, None);

    cluster.start_one(leader).await.unwrap();
    let rest = cluster.node(last);
    until("it is there again", || contact(rest, id).failure.is_none()).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_new_address_of_a_moved_node_is_discovered_and_persisted() {
    let mut cluster = Cluster::running(3).await;
    let before = cluster.members();
    cluster.propose(0, "before").await;
    cluster.applied(0, 1).await;
    cluster.kill(2).await;
    cluster.specs[2].move_away().await;
    let moved = cluster.specs[2].address.clone();

    // Only the node's own configuration has the new address.
    cluster.start_one(2).await.unwrap();
    until("the others have found it", || {
        let mut others = cluster.nodes[..2].iter().flatten();
        others.all(|node| contact(node, 3).address == moved)
    })
    .await;
    cluster.propose(0, "after").await;
    cluster.applied(0, 2).await;
    cluster.assert_equal(0);

    let file = cluster.specs[0].dir.join("addresses.json");
    until("the address is saved", || {
        std::fs::read_to_string(&file).is_ok_and(|text| text.contains(&moved))
    })
    .await;
    cluster.kill_all().await;
    let alone = start(&cluster.specs[0], before, cluster.timings).await;
    let alone = alone.unwrap();
    until("it knows the members", || {
        alone.consensus.contacts().len() == 3
    })
    .await;
    assert_eq!(contact(&alone, 3).address, moved, "after a restart, too");
    alone.consensus.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_advertised_address_is_used_only_if_the_node_responds_there() {
    let mut cluster = Cluster::running(3).await;
    let (old, other) = (
        cluster.specs[2].address.clone(),
        cluster.specs[1].address.clone(),
    );
    cluster.kill(2).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = silent.local_addr().unwrap().to_string();
    let node = cluster.node(0);
    let peers = &node.consensus.member_state().unwrap().local.peers;
    peers.contacts.record_advertised(3, vec![other, silent]);
    until("it is missed", || contact(node, 3).failure.is_some()).await;
    assert_eq!(contact(node, 3).address, old);
    cluster.kill_all().await;
}

/// The leader has missed a member's move, and knows the new address only from the membership.
#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_does_not_undo_a_recorded_move() {
    let mut cluster = Cluster::running(3).await;
    let leader = cluster.node(0).consensus.clone();
    let peers = &leader.member_state().unwrap().local.peers;
    let old_address = cluster.specs[2].address.clone();
    cluster.kill(2).await;
    peers.contacts.record_advertised(3, vec![old_address]);
    until("node 3 is down", || peers.contact(3).failure.is_some()).await;
    for group in 0..GROUPS {
        cluster.transfer_leader(group, 0).await;
    }

    cluster.specs[2].move_away().await;
    let address = cluster.specs[2].address.clone();
    record_address(&leader, 3, &address).await;
    until("the leader has read the membership", || {
        peers.static_addresses(3).contains(&address)
    })
    .await;

    let replacement = PeerAddress { id: 4, address };
    leader.add_learner(replacement).await.unwrap();
    let recorded = recorded_addresses(&leader);
    assert_eq!(recorded[&3], recorded[&4]);
    cluster.kill_all().await;
}
