//! Tests HAProxy and nginx as round-robin load balancers, configured as in the operations manual.
//! Unmodified clients behind them miss nothing while nodes are drained, restarted and killed.

use std::time::Duration;

use roomcast_cluster_tests::balancer::{Balancer, Program};
use roomcast_cluster_tests::link::Route;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::seat::{Make, Seat, SeatSpec};
use roomcast_cluster_tests::stage::Stage;
use serde_json::Map;

const LATER: Duration = Duration::from_secs(40);
const PROGRAMS: [Program; 2] = [Program::Haproxy, Program::Nginx];
/// With the last list, most upgrades reach a node that does not own the session.
const TRANSPORTS: [&[&str]; 3] = [&["websocket"], &["polling"], &["polling", "websocket"]];

/// Adds an unmodified client that subscribes and publishes through a load balancer.
async fn seat(stage: &mut Stage, name: String, make: Make, balancer: &Balancer) {
    let spec = SeatSpec {
        name,
        make,
        namespace: stage.namespace.clone(),
        rooms: vec!["lobby".to_owned()],
        auth: Map::new(),
        upstreams: vec![balancer.addr],
        route: Route::Only(0),
        witness: None,
    };
    let seat = Seat::take(spec, &stage.oracle).await.unwrap();
    let spec = PublishSpec {
        seed: seat.number as u64,
        ..PublishSpec::new("lobby")
    };
    let publisher = Publisher::start(seat.client.clone(), &stage.oracle, spec);
    stage.publishers.push(publisher);
    stage.seats.push(seat);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages and a load balancer"]
async fn clients_behind_load_balancers_miss_nothing_while_nodes_restart_and_die() {
    let mut stage = Stage::three().await.unwrap();
    let (nodes, mut balancers) = (stage.cluster.clients(), Vec::new());
    for program in PROGRAMS {
        let balancer = Balancer::start(program, &nodes).await.unwrap();
        for transports in TRANSPORTS {
            let name = format!("{program:?}, {transports:?}");
            let make = stage.stock_over(transports);
            seat(&mut stage, name, make, &balancer).await;
        }
        balancers.push(balancer);
    }
    stage.wait_acked(100, LATER).await;
    let foreign = (
        "roomcast_forwarded_requests_total",
        &["result=\"done\""][..],
    );
    let are_spread = |requests: &[f64]| requests.iter().filter(|count| **count > 0.0).count() > 1;
    let spread = stage.cluster.wait_metric(foreign, are_spread).await;
    println!(
        "requests for sessions of other nodes: {:?}",
        spread.unwrap()
    );
    for node in 0..3 {
        stage.cluster.nodes[node].terminate().unwrap();
        let status = stage.cluster.nodes[node].wait_exit(LATER).await.unwrap();
        assert!(status.expect("a drained node ends").success());
        stage.cluster.restart(node).await.unwrap();
        stage.wait_acked(30, LATER).await;
    }
    stage.cluster.nodes[0].kill9().unwrap();
    stage.wait_acked(100, LATER).await;
    stage.cluster.restart(0).await.unwrap();
    stage.wait_acked(100, LATER).await;
    for seat in &stage.seats {
        println!("{}: {} connects", seat.name, seat.client.state().connects);
    }
    stage.finish("balancers").await;
}
