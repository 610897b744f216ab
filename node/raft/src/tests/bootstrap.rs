//! Bootstrapping and joining a cluster, and nodes that must be rejected.

use std::time::Duration;

use super::{Cluster, GROUPS, LIMIT, NodeSpec, PeerAddress, start, until};
use crate::StartError;
use crate::rules::bootstrap::canonical;

#[test]
fn the_canonical_peer_list_is_sorted_by_node_id() {
    let peer = |id, address: &str| PeerAddress {
        id,
        address: address.to_owned(),
    };
    assert_eq!(canonical(&[peer(2, "b:2"), peer(1, "a:1")]), "1=a:1,2=b:2");
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_waits_until_every_initial_node_responds() {
    let mut cluster = Cluster::specs(3).await;
    let (members, timings) = (cluster.members(), cluster.timings);
    let specs = cluster.specs.clone();
    let early = |spec: NodeSpec| {
        let members = members.clone();
        tokio::spawn(async move { start(&spec, members, timings).await })
    };
    let (one, two) = (early(specs[0].clone()), early(specs[1].clone()));
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert!(!one.is_finished() && !two.is_finished());
    cluster.start_one(2).await.unwrap();
    for (slot, started) in [(0, one), (1, two)] {
        let node = tokio::time::timeout(LIMIT, started).await.unwrap().unwrap();
        cluster.nodes[slot] = Some(node.unwrap());
    }
    let id = cluster.node(0).consensus.cluster_id().to_owned();
    assert_eq!(id.len(), 32);
    assert!(
        cluster
            .running_nodes()
            .all(|node| node.consensus.cluster_id() == id)
    );
    cluster.propose(0, "founded").await;
    cluster.applied(0, 1).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_disk_is_rejected_with_instructions() {
    let mut cluster = Cluster::running(3).await;
    cluster.kill(2).await;
    std::fs::remove_dir_all(&cluster.specs[2].dir).unwrap();
    let refused = cluster.start_one(2).await.unwrap_err();
    assert!(matches!(
        refused,
        StartError::KnownIdEmptyDir { node: 3, .. }
    ));
    let text = refused.to_string();
    assert!(
        text.contains("with a complete copy") && text.contains("roomcast add-node"),
        "{text}"
    );
    cluster.kill_all().await;
}

/// All members start at once, so that none of them has a leader to ask.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_disk_is_noticed_in_a_cluster_that_starts() {
    let mut cluster = Cluster::running(3).await;
    cluster.propose(0, "kept").await;
    cluster.applied(0, 1).await;
    cluster.kill_all().await;
    std::fs::remove_dir_all(&cluster.specs[0].dir).unwrap();
    let members = cluster.members();
    let starts = cluster
        .specs
        .iter()
        .map(|spec| start(spec, members.clone(), cluster.timings));
    let mut started = futures_util::future::join_all(starts).await.into_iter();
    let refused = started.next().unwrap().err().unwrap();
    assert!(
        matches!(refused, StartError::KnownIdEmptyDir { node: 1, .. }),
        "{refused}"
    );
    for (slot, node) in started.enumerate() {
        cluster.nodes[slot + 1] = Some(node.unwrap());
    }
    cluster.leader(0).await;
    cluster.applied(0, 1).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_or_locked_data_prevents_a_start_but_another_cluster_does_not() {
    let mut cluster = Cluster::running(1).await;
    let mut other = Cluster::specs(2).await;
    other.start_all().await;

    let spec = cluster.specs[0].clone();
    let members = cluster.members();
    let elsewhere = NodeSpec::new(1, spec.dir.clone()).await;
    let twice = start(&elsewhere, members.clone(), cluster.timings)
        .await
        .err()
        .unwrap();
    assert!(matches!(twice, StartError::Locked(_)), "{twice}");
    cluster.kill(0).await;

    let seat5 = NodeSpec {
        id: 5,
        ..spec.clone()
    };
    let five = PeerAddress {
        id: 5,
        address: spec.address.clone(),
    };
    let renamed = start(&seat5, vec![five], cluster.timings)
        .await
        .err()
        .unwrap();
    assert!(
        matches!(
            renamed,
            StartError::OtherNode {
                stored: 1,
                configured: 5,
                ..
            }
        ),
        "{renamed}"
    );

    let mut mixed = members;
    mixed.push(PeerAddress {
        id: 2,
        address: other.specs[1].address.clone(),
    });
    let beside = start(&spec, mixed, cluster.timings)
        .await
        .unwrap()
        .consensus;
    until("it leads", || beside.status(0).leading).await;
    let stranger = &other.node(1).consensus;
    assert!(
        beside
            .other_cluster()
            .unwrap()
            .contains(stranger.cluster_id())
    );
    assert!(
        stranger
            .other_cluster()
            .unwrap()
            .contains(beside.cluster_id())
    );
    assert_eq!(
        stranger.doubt(),
        None,
        "no member of the older cluster is there"
    );
    beside.shutdown().await;

    std::fs::remove_dir_all(spec.dir.join("log")).unwrap();
    let halved = cluster.start_one(0).await.unwrap_err();
    assert!(matches!(halved, StartError::LogMissing(_)), "{halved}");
    other.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_added_takes_part_and_one_that_was_removed_does_not_count() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    for group in 0..GROUPS {
        cluster.propose(group, "before").await;
    }
    let new = NodeSpec::new(4, cluster.specs[0].dir.with_file_name("node4")).await;
    let address = PeerAddress {
        id: 4,
        address: new.address.clone(),
    };
    let mut known = cluster.members();
    known.push(address.clone());
    let (spec, timings) = (new.clone(), cluster.timings);
    let joining = tokio::spawn(async move { start(&spec, known, timings).await });
    // If the node were added before it has asked, it would seem to have lost its disk.
    until("it has asked", || new.waits.what().contains("to be added")).await;
    tokio::time::sleep(Duration::from_millis(800)).await;
    assert!(!joining.is_finished(), "it waits to be added");

    // One node leads both groups.
    let leader = cluster.lasting_leader(0).await;
    cluster.transfer_leader(1, leader).await;
    cluster.lasting_leader(1).await;
    let adding = cluster.node(leader).consensus.add_node(&address);
    tokio::time::timeout(LIMIT, adding).await.unwrap().unwrap();
    let node = tokio::time::timeout(LIMIT, joining)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
    cluster.specs.push(new);
    cluster.nodes.push(Some(node));
    cluster.propose(0, "after").await;
    cluster.applied(0, 2).await;
    cluster.assert_equal(0);
    assert_eq!(cluster.node(leader).consensus.members().len(), 4);

    let gone = (0..3).find(|slot| *slot != leader).unwrap();
    let gone_id = cluster.specs[gone].id;
    cluster.kill(gone).await;
    let removing = cluster
        .node(leader)
        .consensus
        .remove_node(gone_id, crate::MissingEvents::Reject);
    tokio::time::timeout(LIMIT, removing)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(cluster.node(leader).consensus.members().len(), 3);
    cluster.kill_all().await;
}
