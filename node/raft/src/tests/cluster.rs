//! A running cluster: ordering, commit latency and leader changes.

use std::time::Duration;

use bytes::Bytes;
use roomcast_proto::peer as pb;
use tokio::time::Instant;

use super::{Cluster, GROUPS, until};
use crate::convert::{log_id_to_wire, vote_to_wire};
use crate::peers::RaftHandler;
use crate::peers::{MemberTls, connect_lazily, peer_client};
use crate::types::Vote;
use crate::{ENTRY_BYTES_MAX, ProposeError, ReadError};

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_apply_a_leaders_proposals_in_their_order() {
    let mut cluster = Cluster::running(3).await;
    let leader = cluster.lasting_leader(0).await;
    let texts: Vec<Bytes> = (0..300).map(|i| Bytes::from(format!("c{i}"))).collect();
    for text in &texts {
        cluster.propose(0, std::str::from_utf8(text).unwrap()).await;
    }
    cluster.applied(0, texts.len()).await;
    cluster.assert_equal(0);
    assert_eq!(cluster.node(0).states[0].texts(), texts);
    assert_eq!(cluster.node(0).states[1].count(), 0, "groups are apart");

    let follower = (leader + 1) % 3;
    let consensus = &cluster.node(follower).consensus;
    let refused = consensus
        .propose(0, Bytes::from_static(b"x"))
        .await
        .unwrap_err();
    let leader_id = cluster.specs[leader].id;
    assert_eq!(refused, ProposeError::NotLeader(Some(leader_id)));

    let indexes: Vec<u64> = cluster.node(0).states[0]
        .commands
        .lock()
        .iter()
        .map(|(index, _)| *index)
        .collect();
    // The group's applied index advances a moment after its state.
    until("it is applied", || {
        consensus.status(0).applied >= indexes[299]
    })
    .await;
    let read = consensus.read(0, &[indexes[7], indexes[3]]).await.unwrap();
    assert_eq!(
        read,
        [
            (indexes[7], texts[7].clone()),
            (indexes[3], texts[3].clone())
        ]
    );
    let later = consensus.read(0, &[indexes[299] + 1]).await.unwrap_err();
    assert!(matches!(later, ReadError::NotACommand { .. }));
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_of_the_disk_waits_for_a_thread_and_frees_it_without_being_polled() {
    let mut cluster = Cluster::running(1).await;
    let consensus = cluster.node(0).consensus.clone();
    consensus.set_log_cache_bytes(0);
    // An append evicts only the entries that are already written.
    for count in 1..=2 {
        cluster.propose(0, "event").await;
        cluster.applied(0, count).await;
    }
    let first = cluster.node(0).states[0].commands.lock()[0].clone();
    let threads = &consensus.peers().memory.disk_reads;
    let others = threads.charge("other reads", threads.capacity());
    let indexes = [first.0];
    let mut read = Box::pin(consensus.read(0, &indexes));
    let early = tokio::time::timeout(Duration::from_millis(100), &mut read).await;
    assert!(early.is_err());
    drop(others);
    until("the thread is free", || threads.used() == 0).await;
    assert_eq!(read.await.unwrap(), [first]);
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_of_the_largest_size_is_replicated() {
    let mut cluster = Cluster::running(3).await;
    let leader = cluster.lasting_leader(0).await;
    let consensus = &cluster.node(leader).consensus;
    let largest = "7".repeat(ENTRY_BYTES_MAX);
    cluster.propose(0, &largest).await;
    cluster.propose(0, &largest).await;
    let larger = Bytes::from(vec![7; ENTRY_BYTES_MAX + 1]);
    assert_eq!(
        consensus.propose(0, larger).await,
        Err(ProposeError::TooLarge)
    );
    cluster.applied(0, 2).await;
    cluster.assert_equal(0);
    cluster.kill_all().await;
}

/// The test stops the heartbeats, so a follower that waited for one would never apply.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_reaches_idle_followers_at_once() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    cluster.lasting_leader(0).await;
    for node in cluster.running_nodes() {
        let timers = node.consensus.group(0).unwrap().raft.runtime_config();
        timers.elect(false);
        timers.heartbeat(false);
    }
    for round in 0..15 {
        tokio::time::sleep(Duration::from_millis(70)).await;
        cluster.propose(0, &format!("c{round}")).await;
        cluster.applied(0, round + 1).await;
    }
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_node_leads_soon_after_the_leader_is_gone() {
    let mut cluster = Cluster::running(3).await;
    for i in 0..20 {
        cluster.propose(0, &format!("before{i}")).await;
    }
    cluster.applied(0, 20).await;
    let old = cluster.leader(0).await;
    cluster.kill(old).await;
    let gone = Instant::now();
    let new = cluster.leader(0).await;
    println!("failover took {:?}", gone.elapsed());
    assert_ne!(new, old);
    for i in 0..20 {
        cluster.propose(0, &format!("after{i}")).await;
    }
    cluster.start_one(old).await.unwrap();
    cluster.applied(0, 40).await;
    cluster.assert_equal(0);
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_on_request() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let old = cluster.leader(1).await;
    let new = (old + 1) % 3;
    let mut watched = cluster.node(new).consensus.watch(1);
    let consensus = &cluster.node(old).consensus;
    cluster.transfer_leader(1, new).await;
    until("the new leader leads", || {
        watched.borrow_and_update().leading
    })
    .await;
    until("the old one leads no more", || !consensus.status(1).leading).await;
    cluster.kill_all().await;
}

/// A leader accepts no proposals during a transfer.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_only_to_a_node_that_can_take_it() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let leader = cluster.lasting_leader(0).await;
    let ids = cluster.specs.iter().map(|spec| spec.id);
    let ids: Vec<_> = ids.collect();
    let (gone, alive) = ((leader + 1) % 3, (leader + 2) % 3);
    let consensus = cluster.node(leader).consensus.clone();
    // Otherwise, the node would count as missed until its first response arrives.
    until("both respond", || consensus.successors(0).len() == 2).await;
    cluster.kill(gone).await;
    until("it is missed", || {
        let obstacle = consensus.transfer_obstacle(0, ids[gone]);
        obstacle.is_some_and(|it| it.contains("respond")) && consensus.successors(0) == [ids[alive]]
    })
    .await;
    for (to, why) in [
        (ids[leader], "leads"),
        (ids[gone], "respond"),
        (9, "not a voter"),
    ] {
        let reason = consensus.transfer_obstacle(0, to).unwrap();
        assert!(reason.contains(why), "{reason}");
        consensus.transfer_leader(0, to).await.unwrap();
        assert_eq!(consensus.propose(0, "taken".into()).await, Ok(()));
    }
    cluster.applied(0, 3).await;
    assert!(consensus.status(0).leading);
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_is_a_whole_cluster() {
    let mut cluster = Cluster::running(1).await;
    for group in 0..GROUPS {
        cluster.propose(group, "alone").await;
        cluster.applied(group, 1).await;
    }
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_with_a_wrong_header_are_rejected() {
    let mut cluster = Cluster::running(3).await;
    let consensus = &cluster.node(0).consensus;
    let mut client =
        peer_client(connect_lazily(&cluster.specs[1].address, &MemberTls::default()).unwrap());
    let right = consensus.peers().header(2);
    let mut renew = async |header: pb::Header| {
        let request = pb::RenewRequest {
            header: Some(header),
            ..pb::RenewRequest::default()
        };
        client
            .renew(request)
            .await
            .map(|response| response.into_inner().renewed[0].incarnation)
    };
    assert_eq!(
        renew(right.clone()).await.unwrap(),
        1,
        "the handler is told who asks"
    );
    let other = pb::Header {
        cluster_id: "other".to_owned(),
        ..right.clone()
    };
    let elsewhere = pb::Header { to: 3, ..right };
    for wrong in [other, elsewhere] {
        let refused = renew(wrong.clone()).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
        let append = pb::AppendRequest {
            header: Some(wrong),
            ..pb::AppendRequest::default()
        };
        let mut client = consensus
            .peers()
            .client(2, crate::peers::Class::Traffic)
            .unwrap();
        let refused = client
            .append(futures_util::stream::iter([append]))
            .await
            .unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
    }
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_successor_of_the_current_leader_overrides_its_lease() {
    let mut cluster = Cluster::running(3).await;
    let leader = cluster.lasting_leader(0).await;
    let [voter, candidate] = [1, 2].map(|step| (leader + step) % 3);
    cluster.kill_all().await;
    // The leader's lease outlasts the test.
    cluster.timings.election_max = Duration::from_secs(600);
    cluster.start_one(voter).await.unwrap();
    let local = &cluster.node(voter).consensus.member_state().unwrap().local;
    let (group, from) = (local.group(0).unwrap(), cluster.specs[candidate].id);
    let term = group.term() + 1;
    let leader = Vote::new_committed(term, cluster.specs[leader].id);
    assert_eq!(group.commit(leader, None).await, Ok(Some(leader)));
    let is_granted = async |term, leadership_transfer| {
        let request = pb::VoteRequest {
            vote: Some(vote_to_wire(&Vote::new(term, from))),
            last_log_id: group.last().as_ref().map(log_id_to_wire),
            leadership_transfer,
            ..pb::VoteRequest::default()
        };
        local.on_vote(from, request).await.unwrap().granted
    };
    assert!(!is_granted(term + 1, false).await, "an ordinary election");
    assert!(
        !is_granted(term + 2, true).await,
        "another leader's successor"
    );
    assert!(is_granted(term + 1, true).await);
    cluster.kill_all().await;
}
