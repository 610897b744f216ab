//! Gateways receive every command in order, whichever replica fails.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::{Cluster, GROUPS, HigherLayers, LIMIT, Memory, config, until};
use crate::{Config, Consensus, Outside, ProposeError, ReadError, StateMachine, Timings};

/// Starts a gateway, and returns it with its state of group 0.
pub(crate) async fn gateway(cluster: &Cluster) -> (Consensus, Arc<Memory>) {
    let seeds = cluster.specs.iter().map(|spec| spec.address.clone());
    gateway_at(seeds.collect(), cluster.timings, Outside::default()).await
}

async fn gateway_at(
    seeds: Vec<String>,
    timings: Timings,
    outside: Outside,
) -> (Consensus, Arc<Memory>) {
    let config = Config {
        is_gateway: true,
        seeds,
        ..config(900, "nowhere".into(), Vec::new(), timings)
    };
    let made: Arc<Mutex<Vec<Arc<Memory>>>> = Arc::default();
    let states = Arc::clone(&made);
    let machine = move |_| -> Arc<dyn StateMachine> {
        let state = Arc::<Memory>::default();
        made.lock().push(Arc::clone(&state));
        state
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let memory = roomcast_platform::memory::Memory::of_machine();
    let started = Consensus::start(
        memory,
        config,
        outside,
        listener,
        &machine,
        Arc::new(HigherLayers::default()),
    );
    let consensus = started.await.unwrap();
    let first = Arc::clone(&states.lock()[0]);
    (consensus, first)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_gets_every_command_in_order_when_any_replica_dies() {
    let mut cluster = Cluster::running(3).await;
    for number in 0..20 {
        cluster.propose(0, &format!("before {number}")).await;
    }
    // Any replica that the gateway follows then has all commands, and sends them in one page.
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
        "a page fills no cache"
    );
    let read = gateway.read_anywhere(0, &[first]).await.unwrap();
    assert_eq!(read, [(first, "before 0".into())]);
    assert!(gateway.read(0, &[first]).await.is_ok(), "it is remembered");
    gateway.shutdown().await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_rejects_a_gateway_that_is_ahead_of_it() {
    let mut cluster = Cluster::running(1).await;
    cluster.propose(0, "command").await;
    cluster.applied(0, 1).await;
    let consensus = &cluster.node(0).consensus;
    let applied = consensus.status(0).applied;
    assert!(consensus.status_reports(0, applied, false).await.is_ok());
    let ahead = consensus.status_reports(0, applied + 100, false).await;
    assert_eq!(ahead.unwrap_err().code(), tonic::Code::OutOfRange);
    cluster.kill_all().await;
}

/// Starts a sole voter, and moves it. The membership keeps the old address.
async fn moved_sole_voter(command: &str, bulk_rate: u64) -> Cluster {
    let mut cluster = Cluster::running(1).await;
    cluster.propose(0, command).await;
    cluster.kill(0).await;
    cluster.specs[0].move_away().await;
    cluster.specs[0].bulk_rate = bulk_rate;
    cluster.start_one(0).await.unwrap();
    cluster.applied(0, 1).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_does_not_become_the_address_of_a_node() {
    let mut cluster = moved_sole_voter("command", 1 << 30).await;
    let advertised = cluster.specs[0].address.clone();
    // Another spelling stands in for a load balancer, whose connections may reach any node.
    let seeds = vec![advertised.replace(':', ":0")];
    let (gateway, _) = gateway_at(seeds, cluster.timings, Outside::default()).await;
    until("the gateway uses the advertised address", || {
        gateway.contacts()[0].address == advertised
    })
    .await;
    gateway.shutdown().await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_finds_a_moved_node_while_it_catches_up() {
    let mut cluster = moved_sole_voter(&"x".repeat(3 << 20), 1_000).await;
    let (seeds, outside) = (vec![cluster.specs[0].address.clone()], Outside::default());
    let waits = outside.waits.clone();
    let started = gateway_at(seeds, cluster.timings, outside);
    let interrupt = async {
        until("the gateway awaits its first page", || {
            let what = waits.what();
            what.contains("group 0 to catch up: entry 0 of") && !what.ends_with(" of 0")
        })
        .await;
        cluster.kill(0).await;
        cluster.specs[0].bulk_rate = 1 << 30;
        cluster.start_one(0).await.unwrap();
    };
    let both = timeout(LIMIT, async { tokio::join!(started, interrupt) });
    let ((gateway, state), ()) = both.await.expect("the gateway starts");
    until("it has caught up", || state.count() == 1).await;
    gateway.shutdown().await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_finds_the_members_after_the_only_node_that_it_knows_has_died() {
    let mut cluster = Cluster::running(3).await;
    cluster.propose(0, "command").await;
    cluster.applied(0, 1).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let seeds = vec![
        proxy.local_addr().unwrap().to_string(),
        cluster.specs[1].address.clone(),
    ];
    let started = gateway_at(seeds, cluster.timings, Outside::default());
    let die_after_first_response = async {
        let (mut gateway, _) = proxy.accept().await.unwrap();
        let mut node = TcpStream::connect(&cluster.specs[0].address).await.unwrap();
        // The gateway opens its second connection after it has the response.
        let unanswered = tokio::select! {
            Err(error) = copy_bidirectional(&mut gateway, &mut node) => Err(error),
            second = proxy.accept() => second,
        };
        cluster.kill(0).await;
        drop((unanswered, proxy));
    };
    let both = async { tokio::join!(started, die_after_first_response) };
    let ((gateway, state), ()) = timeout(LIMIT, both).await.expect("the gateway starts");
    until("it has caught up", || state.count() == 1).await;
    gateway.shutdown().await;
    cluster.kill_all().await;
}
