//! Gateways receive every command in order, whichever replica fails.

use std::sync::Arc;

use futures_util::StreamExt;
use parking_lot::Mutex;
use roomcast_proto::peer::follow_response::Step;
use tokio::net::TcpListener;

use super::{Cluster, Echo, GROUPS, Memory, config, until};
use crate::following::Feed;
use crate::{Config, Consensus, Outside, ProposeError, ReadError, StateMachine};

/// Starts a gateway, and returns it with its state of group 0.
async fn gateway(cluster: &Cluster) -> (Consensus, Arc<Memory>) {
    let seeds = cluster.specs.iter().map(|spec| spec.address.clone());
    let config = Config {
        is_gateway: true,
        seeds: seeds.collect(),
        ..config(900, "nowhere".into(), Vec::new(), cluster.timings)
    };
    let made: Arc<Mutex<Vec<Arc<Memory>>>> = Arc::default();
    let states = Arc::clone(&made);
    let machine = move |_| -> Arc<dyn StateMachine> {
        let state = Arc::<Memory>::default();
        made.lock().push(Arc::clone(&state));
        state
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let outside = Outside::default();
    let started = Consensus::start_seen(config, outside, listener, machine, Arc::new(Echo));
    let consensus = started.await.unwrap();
    let first = Arc::clone(&states.lock()[0]);
    (consensus, first)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_has_every_command_in_order_whoever_dies() {
    let mut cluster = Cluster::running(3).await;
    for number in 0..20 {
        cluster.propose(0, &format!("before {number}")).await;
    }
    // Any replica that the gateway follows then has all commands, and sends them as one snapshot.
    cluster.applied(0, 20).await;
    let (gateway, state) = gateway(&cluster).await;
    until("it has caught up", || state.count() == 20).await;
    assert_eq!(gateway.group_count(), GROUPS);
    for victim in 0..3 {
        cluster.kill(victim).await;
        for number in 0..20 {
            cluster
                .propose(0, &format!("without {victim}: {number}"))
                .await;
        }
        let count = 20 * (victim + 2);
        until("it goes on elsewhere", || state.count() == count).await;
        cluster.start_one(victim).await.unwrap();
        cluster.applied(0, count).await;
    }
    assert_eq!(
        *state.commands.lock(),
        *cluster.node(0).states[0].commands.lock()
    );
    assert_eq!(*state.restored.lock(), 1, "it went on where it was");

    let leader = cluster.specs[cluster.leader(0).await].id;
    until("it knows the leader", || {
        gateway.status(0).leader == Some(leader)
    })
    .await;
    let refused = gateway.propose(0, "x".into()).await;
    assert_eq!(refused, Err(ProposeError::NotLeader(Some(leader))));
    let (first, _) = state.commands.lock()[0];
    let read = gateway.read(0, &[first]).await;
    assert!(
        matches!(read, Err(ReadError::Hole { .. })),
        "it came with the state"
    );
    let read = gateway.read_anywhere(0, &[first]).await.unwrap();
    assert_eq!(read, [(first, "before 0".into())]);
    assert!(gateway.read(0, &[first]).await.is_ok(), "it is remembered");
    gateway.shutdown().await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whom_the_log_has_left_behind_gets_the_state_anew() {
    let mut cluster = Cluster::running(1).await;
    for number in 0..20 {
        cluster.propose(0, &format!("command {number}")).await;
    }
    cluster.applied(0, 20).await;
    let consensus = &cluster.node(0).consensus;
    let index = consensus.snapshot(0).await.unwrap();
    consensus.purge(0, index).await.unwrap();
    until("the log is purged", || consensus.status(0).first > index).await;
    let member_state = consensus.member_state().unwrap();
    let feed = Feed::begin(member_state.group(0), &member_state.local.peers, 900, 2).await;
    let mut steps = feed.unwrap().steps();
    let mut next = async || steps.next().await.unwrap().unwrap().step.unwrap();
    assert!(matches!(next().await, Step::Standing(_)), "first of all");
    match next().await {
        Step::State(piece) => assert_eq!(
            (piece.index, piece.data.len() as u64),
            (index, piece.length)
        ),
        other => panic!("{other:?}"),
    }
    cluster.propose(0, "the next one").await;
    loop {
        match next().await {
            Step::Standing(_) => {}
            Step::Entries(entries) => break assert_eq!(entries.entries.len(), 1),
            other => panic!("{other:?}"),
        }
    }
    let ahead = Feed::begin(
        member_state.group(0),
        &member_state.local.peers,
        900,
        index + 100,
    )
    .await;
    assert!(ahead.is_err(), "it has more than this node");
    drop(steps);
    cluster.kill_all().await;
}
