//! Tests HAProxy and nginx as round-robin load balancers, configured as in the operations manual.
//! Unmodified clients behind them miss nothing while nodes are drained, restarted and killed.

use std::time::Duration;

use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::load_balancer::{LoadBalancer, Program};
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber, SubscriberSpec};
use roomcast_testkit::proxy::Route;
use serde_json::Map;

const LATER: Duration = Duration::from_secs(40);
const PROGRAMS: [Program; 2] = [Program::Haproxy, Program::Nginx];
/// With the last list, most upgrades reach a node that does not own the session.
const TRANSPORTS: [&[&str]; 3] = [&["websocket"], &["polling"], &["polling", "websocket"]];

/// Adds an unmodified client that subscribes and publishes through a load balancer.
async fn subscriber(
    fixture: &mut Fixture,
    name: String,
    client_kind: ClientKind,
    balancer: &LoadBalancer,
) {
    let spec = SubscriberSpec {
        name,
        client_kind,
        namespace: fixture.namespace.clone(),
        rooms: vec!["lobby".to_owned()],
        auth: Map::new(),
        upstreams: vec![balancer.addr],
        route: Route::Only(0),
        witness: None,
    };
    let subscriber = Subscriber::connect(spec, &fixture.oracle).await.unwrap();
    let spec = PublishSpec {
        seed: subscriber.number as u64,
        ..PublishSpec::new("lobby")
    };
    let publisher = Publisher::start(subscriber.client.clone(), &fixture.oracle, spec);
    fixture.publishers.push(publisher);
    fixture.subscribers.push(subscriber);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages and a load balancer"]
async fn clients_behind_load_balancers_miss_nothing_while_nodes_restart_and_die() {
    let mut fixture = Fixture::three().await.unwrap();
    let (nodes, mut balancers) = (fixture.cluster.clients(), Vec::new());
    for program in PROGRAMS {
        let balancer = LoadBalancer::start(program, &nodes).await.unwrap();
        for transports in TRANSPORTS {
            let name = format!("{program:?}, {transports:?}");
            let client_kind = fixture.official_over(transports);
            subscriber(&mut fixture, name, client_kind, &balancer).await;
        }
        balancers.push(balancer);
    }
    fixture.wait_acked(100, LATER).await;
    let foreign = (
        "roomcast_forwarded_requests_total",
        &["result=\"done\""][..],
    );
    let are_spread = |requests: &[f64]| requests.iter().filter(|count| **count > 0.0).count() > 1;
    let spread = fixture.cluster.wait_metric(foreign, are_spread).await;
    println!(
        "requests for sessions of other nodes: {:?}",
        spread.unwrap()
    );
    for node in 0..3 {
        fixture.cluster.nodes[node].terminate().unwrap();
        let status = fixture.cluster.nodes[node].wait_exit(LATER).await.unwrap();
        assert!(status.expect("a drained node ends").success());
        fixture.cluster.restart(node).await.unwrap();
        fixture.wait_acked(30, LATER).await;
    }
    fixture.cluster.nodes[0].kill9().unwrap();
    fixture.wait_acked(100, LATER).await;
    fixture.cluster.restart(0).await.unwrap();
    fixture.wait_acked(100, LATER).await;
    for subscriber in &fixture.subscribers {
        println!(
            "{}: {} connects",
            subscriber.name,
            subscriber.client.state().connects
        );
    }
    fixture.finish("balancers").await;
}
