//! Tests of a node whose state differs from the majority's.

use roomcast_proto::command::{Configure, command::Body};
use roomcast_raft::StateMachine as _;
use roomcast_testkit::wait::{ensure, eventually};

use super::*;
use crate::propose::encode;

#[tokio::test(flavor = "current_thread")]
async fn a_node_that_has_diverged_serves_neither_clients_nor_peers() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_nodes(root.path(), 3).await;
    let serve = || nodes.iter().all(|node| node.local.serves().is_ok());
    until("all nodes serve", serve).await;
    let follows = |node: &&Arc<Cluster>| !node.consensus().status(0).leading;
    let mut followers = nodes.iter().filter(follows);
    let (diverged, healthy) = (followers.next().unwrap(), followers.next().unwrap());
    let (group, healthy_group) = (&diverged.groups()[0], &healthy.groups()[0]);

    let (index, earlier) = (
        group.history.applied(),
        group.replica.freeze().unwrap().encode(),
    );
    // The node applies an event, and then forgets it.
    submit(
        diverged,
        Kind::Publish(Publish {
            namespace: "/".to_owned(),
            event: "[\"lost\"]".into(),
            ..Publish::default()
        }),
    )
    .await;
    group
        .replica
        .restore_from(crate::testing::loaded(earlier))
        .await
        .unwrap();
    let hashed = (group.history.applied() + 16).next_power_of_two();
    until("the nodes have hashed their states again", || {
        healthy_group.propose_command(encode(Body::Configure(Configure::default())));
        let mut groups = nodes.iter().map(|node| &node.groups()[0]);
        groups.all(|group| group.history.applied() > hashed)
    })
    .await;
    // The nodes compare their hashes once a minute.
    eventually(Duration::from_secs(600), Duration::from_secs(1), || async {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(60)).await;
        tokio::time::resume();
        ensure(diverged.consensus().has_diverged(0), "nothing is detected")
    })
    .await;
    let serving = || {
        nodes
            .iter()
            .filter(|node| node.groups()[0].holds_lease())
            .count()
    };
    until("the others serve", || serving() >= 2).await;
    tokio::time::sleep(Duration::from_secs(2)).await;

    // Every route that reads or writes the group for a client or a caller needs the lease.
    assert!(!group.holds_lease());
    assert!(group.history.reaches_for_peer(index).await.is_err());
    assert!(healthy_group.history.reaches_for_peer(index).await.is_ok());
    join_all(nodes.iter().map(|node| node.consensus().shutdown())).await;
}
