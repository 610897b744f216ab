//! Kills a leader of the reference deployment repeatedly: publishes must resume, and no event may
//! be lost. The test prints how long publishers waited, but does not judge that time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::reference::{Additions, MEMBERS, NODES, Reference, User, namespace};
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber};
use roomcast_testkit::proxy::Route;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

const ROOM: &str = "chat:lobby";
/// How often the leader is killed.
const KILLS: usize = 7;
/// The interval between probes after a kill.
const PROBE_EVERY: Duration = Duration::from_millis(20);
/// The timeout of a probe.
const PROBE_WAIT: Duration = Duration::from_secs(6);

/// Time from `killed` until the first publish sent after it is acknowledged.
async fn first_ack(clients: &[Client], killed: Instant) -> Duration {
    let mut probes = JoinSet::new();
    let mut pace = interval(PROBE_EVERY);
    let probing = async {
        for number in 0usize.. {
            tokio::select! {
                _ = pace.tick() => {
                    let client = clients[number % clients.len()].clone();
                    let args = vec![json!("chat:nobody"), json!("probe"), json!(number)];
                    probes.spawn(async move { client.ask("publish", args, PROBE_WAIT).await });
                }
                Some(answer) = probes.join_next() => {
                    if answer.unwrap().is_ok() {
                        return;
                    }
                }
            }
        }
    };
    timeout(Duration::from_secs(30), probing)
        .await
        .expect("no publish is acknowledged again");
    killed.elapsed()
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_first_publish_after_a_leaders_death_is_acknowledged_soon() {
    let reference = Reference::create(&Additions::default()).unwrap();
    let mut fixture = Fixture::on(Cluster::start(&reference.spec()).await.unwrap()).unwrap();
    let nodes = fixture.cluster.clients();
    let user = |name: String| User {
        reference: reference.clone(),
        org: "acme".to_owned(),
        name,
        token_lifetime: Duration::from_secs(3_600),
        watches: None,
    };
    for node in 0..NODES {
        let own = if node == 1 {
            ClientKind::Sdk
        } else {
            ClientKind::Raw
        };
        for kind in [fixture.official(), own] {
            let user = user(format!("user-{}", fixture.subscribers.len()));
            let (way, rooms) = ((nodes.clone(), Route::Only(node)), vec![ROOM.to_owned()]);
            let subscriber = Subscriber::sign_in(&user, kind, way, rooms, &fixture.oracle).await;
            fixture.subscribers.push(subscriber.unwrap());
        }
    }
    // The official clients wait for their nodes to return. The others move, and publish.
    for subscriber in fixture.subscribers.iter().skip(1).step_by(2) {
        subscriber.proxy.route(Route::RoundRobin);
        let (client, spec) = (subscriber.client.clone(), PublishSpec::new(ROOM));
        fixture
            .publishers
            .push(Publisher::start(client, &fixture.oracle, spec));
    }
    let mut gaps = Vec::new();
    for kill in 0..KILLS {
        fixture.wait_acked(30, Duration::from_secs(30)).await;
        let leader = fixture.cluster.leader_of(&namespace("acme")).await.unwrap();
        let (mut survivors, mut logins) = (Vec::new(), Vec::new());
        for node in (0..MEMBERS).filter(|node| *node != leader) {
            let prober = user(format!("prober-{node}"));
            let opened = prober
                .open(ClientKind::Raw, nodes[node], Arc::new(|_| ()))
                .await;
            let (client, login) = opened.unwrap();
            survivors.push(client);
            logins.push(login);
        }
        for client in &survivors {
            client
                .wait_for("connected", Duration::from_secs(30), |state| {
                    state.connected
                })
                .await;
        }
        let killed = Instant::now();
        fixture.cluster.nodes[leader].kill9().unwrap();
        let gap = first_ack(&survivors, killed).await;
        println!(
            "kill {kill}: node {} was the leader: {} ms",
            leader + 1,
            gap.as_millis()
        );
        gaps.push(gap);
        for client in &survivors {
            client.close().await;
        }
        fixture.cluster.restart(leader).await.unwrap();
        sleep(Duration::from_millis(300)).await;
    }
    print_summary(gaps);
    fixture.finish("failover").await;
}

fn print_summary(mut gaps: Vec<Duration>) {
    gaps.sort_unstable();
    let (median, worst) = (gaps[KILLS / 2], gaps[KILLS - 1]);
    println!(
        "first publish acknowledged after kill -9 of the leader, {KILLS} kills: \
         median {} ms, worst {} ms",
        median.as_millis(),
        worst.as_millis()
    );
}
