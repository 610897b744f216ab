//! Membership changes: group 0 decides, and the other groups follow.

use std::time::{Duration, Instant};

use roomcast_types::limits::VOTER_SILENT_AFTER;

use super::{Cluster, GROUPS, LIMIT, NodeSpec, start, until};
use crate::ChangeError;
use crate::MissingEvents::{Accept, Reject};
use crate::members::test::{can_become_voter, check_removal, demote_leader, votes};
use crate::peers::PeerAddress;
use crate::types::Content;

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_single_voter_passes_through_a_joint_configuration() {
    let mut cluster = Cluster::running(2).await;
    cluster.transfer_leader(0, 1).await;
    let leader = &cluster.node(1).consensus;
    demote_leader(leader).await.unwrap();
    let entries = leader.group(0).unwrap().log.read_page(0, u64::MAX).await;
    let mut voters = Vec::new();
    for entry in entries.unwrap() {
        if let Content::Membership(membership) = entry.content {
            voters.push(format!("{:?}", membership.get_joint_config()));
        }
    }
    voters.dedup();
    assert_eq!(voters, ["[{1, 2}]", "[{1, 2}, {1}]", "[{1}]"]);
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_vote_hands_over_and_every_group_follows() {
    let cluster = Cluster::running(3).await;
    for group in 1..GROUPS {
        cluster.transfer_leader(group, 0).await;
    }
    cluster.transfer_leader(0, 2).await;
    demote_leader(&cluster.node(2).consensus).await.unwrap();
    until("every group has the voters of group 0", || {
        let groups = votes(&cluster.node(0).consensus);
        groups.iter().all(|voters| *voters == [1, 2])
    })
    .await;
    until("a voter leads group 0", || {
        (0..2).any(|slot| cluster.node(slot).consensus.status(0).leading)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_group_adopts_the_membership_of_group_0() {
    let mut cluster = Cluster::running(3).await;
    for group in 0..GROUPS {
        cluster.propose(group, "before").await;
    }
    // Two learners join and are promoted together.
    for id in [4, 5] {
        let new = NodeSpec::new(id, cluster.specs[0].dir.with_file_name(format!("node{id}"))).await;
        let address = PeerAddress {
            id,
            address: new.address.clone(),
        };
        loop {
            let leader = cluster.leader(0).await;
            match cluster
                .node(leader)
                .consensus
                .add_learner(address.clone())
                .await
            {
                Ok(()) => break,
                Err(ChangeError::NotLeader { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
        cluster.specs.push(new);
        cluster.nodes.push(None);
    }
    for slot in [3, 4] {
        cluster.start_one(slot).await.unwrap();
        cluster.node(slot).consensus.set_complete(true);
    }
    let all = |cluster: &Cluster, expected: &[u64]| {
        let mut groups = cluster
            .running_nodes()
            .flat_map(|node| votes(&node.consensus));
        groups.all(|voters| voters == expected)
    };
    until("five vote everywhere", || all(&cluster, &[1, 2, 3, 4, 5])).await;
    cluster.propose(1, "after").await;
    cluster.applied(1, 2).await;
    cluster.assert_equal(1);

    // The leader can be removed too.
    let leader = cluster.leader(0).await;
    let gone = cluster.specs[leader].id;
    let removed = cluster.node(leader).consensus.clone();
    let removal = async {
        loop {
            let leader = cluster.leader(0).await;
            if cluster
                .node(leader)
                .consensus
                .remove_node(gone, Reject)
                .await
                .is_ok()
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LIMIT, removal).await.unwrap();
    tokio::time::timeout(LIMIT, removed.removed())
        .await
        .expect("it notices");
    cluster.kill(leader).await;
    let rest: Vec<u64> = (1..=5).filter(|id| *id != gone).collect();
    until("four vote everywhere", || all(&cluster, &rest)).await;
    let refused = start(&cluster.specs[leader], cluster.members(), cluster.timings).await;
    let refused = refused.err().unwrap().to_string();
    assert!(refused.contains("has removed node"), "{refused}");
    cluster.kill_all().await;
}

/// A node exits as soon as it learns of its removal, so no group may still need its vote.
#[tokio::test(flavor = "multi_thread")]
async fn no_group_still_needs_the_vote_of_a_removed_node() {
    let mut cluster = Cluster::with_long_timeouts(2).await;
    let stays = cluster.lasting_leader(0).await;
    let goes = 1 - stays;
    let (own, gone) = (cluster.specs[stays].id, cluster.specs[goes].id);
    cluster.transfer_leader(1, goes).await;
    let removal = cluster.node(stays).consensus.remove_node(gone, Reject);
    tokio::time::timeout(LIMIT, removal).await.unwrap().unwrap();
    cluster.kill(goes).await;
    assert_eq!(votes(&cluster.node(stays).consensus), [[own], [own]]);
    for group in 0..GROUPS {
        cluster.propose(group, "alone").await;
        cluster.applied(group, 1).await;
    }
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_change_is_not_mistaken_for_a_lost_majority() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let old = cluster.lasting_leader(0).await;
    let (new, gone) = ((old + 1) % 3, cluster.specs[(old + 2) % 3].id);
    cluster.transfer_leader(0, new).await;
    check_removal(&cluster.node(new).consensus, gone)
        .await
        .unwrap();
    let former = &cluster.node(old).consensus;
    until("it leads no more", || !former.status(0).leading).await;
    let response = check_removal(former, gone).await;
    assert!(
        matches!(response, Err(ChangeError::NotLeader { .. })),
        "{response:?}"
    );
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_a_member_again_does_not_change_its_address() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let leader = cluster.lasting_leader(0).await;
    let other = crate::PeerAddress {
        id: cluster.specs[(leader + 1) % 3].id,
        address: "127.0.0.1:1".to_owned(),
    };
    let outcome = cluster.node(leader).consensus.add_node(&other).await;
    let Err(ChangeError::Refused { reason, .. }) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(reason.contains("is already a member"), "{reason}");
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_leaves_no_working_majority_is_rejected() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let leader = cluster.lasting_leader(0).await;
    let (down, up) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.transfer_leader(1, leader).await;
    cluster.kill(down).await;

    let consensus = &cluster.node(leader).consensus;
    let outcome = consensus.remove_node(cluster.specs[up].id, Accept).await;
    let Err(ChangeError::Refused { reason, .. }) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(reason.contains("would have no majority"), "{reason}");
    assert_eq!(votes(consensus), [[1, 2, 3], [1, 2, 3]]);
    cluster.propose(0, "after").await;
    cluster.applied(0, 1).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_stays_while_the_others_lack_retained_events() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let leader = cluster.lasting_leader(0).await;
    let (other, leaving) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.transfer_leader(1, leader).await;
    let consensus = cluster.node(leader).consensus.clone();
    let id = cluster.specs[leaving].id;

    *cluster.node(other).states[1].lacks_entries.lock() = true;
    check_removal(&consensus, id).await.unwrap();

    *cluster.node(leader).states[0].lacks_entries.lock() = true;
    let outcome = consensus.remove_node(id, Accept).await;
    let Err(ChangeError::Refused { reason, .. }) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(reason.contains("have all retained events"), "{reason}");
    assert_eq!(votes(&consensus), [[1, 2, 3], [1, 2, 3]]);

    // A voter that is down cannot supply the events.
    let was_running = Instant::now();
    cluster.propose(0, "before").await;
    cluster.applied(0, 1).await;
    cluster.kill(leaving).await;
    let removal = async {
        let is_silent = |error: ChangeError| error.to_string().contains("--accept-missing-events");
        while !is_silent(consensus.remove_node(id, Reject).await.unwrap_err()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LIMIT, removal).await.unwrap();
    let waited = was_running.elapsed();
    assert!(waited > VOTER_SILENT_AFTER / 2, "down after {waited:?}");
    assert_eq!(votes(&consensus), [[1, 2, 3], [1, 2, 3]]);

    // One complete voter suffices. Without one, the operator must accept the loss.
    *cluster.node(other).states[1].lacks_entries.lock() = false;
    check_removal(&consensus, id).await.unwrap();
    *cluster.node(other).states[1].lacks_entries.lock() = true;
    consensus.remove_node(id, Accept).await.unwrap();
    assert!(votes(&consensus).iter().all(|it| !it.contains(&id)));
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_makes_a_complete_node_incomplete_at_once() {
    let mut cluster = Cluster::running(1).await;
    let node = cluster.node(0);
    node.consensus.set_complete(true);
    assert!(can_become_voter(&node.consensus));
    *node.states[1].lacks_entries.lock() = true;
    assert!(!can_become_voter(&node.consensus));
    cluster.kill_all().await;
}
