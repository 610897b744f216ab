//! Tests network partitions of every shape. No event is lost, duplicated or reordered. Nodes that
//! reach a majority keep serving. After the partition heals, all nodes are ready and have the same
//! state.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::mesh::Mesh;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_cluster_tests::subscriber::Subscriber;
use roomcast_cluster_tests::{http, replicas};
use roomcast_testkit::proxy::Route;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::Value;
use tokio::time::sleep;

const LATER: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);
/// An isolated node notices the partition within this time. Shorter than the default.
const LEASE: Duration = Duration::from_secs(3);
/// More publishes than a publisher has in flight, so the last one was sent after the cut.
const NEW: usize = 6;
/// How often a flapping network breaks. `FLAP` is the period.
const FLAPS: u32 = 3;
const FLAP: Duration = Duration::from_secs(1);

/// A partition of a cluster whose leader is node 0: its name, the nodes that cannot serve, and the
/// pairs of caller and callee that are cut.
type Shape<'a> = (&'a str, &'a [usize], &'a [(usize, usize)]);

const OF_THREE: [Shape; 5] = [
    ("the leader alone", &[0], &[(0, 1), (0, 2), (1, 0), (2, 0)]),
    ("a leader that cannot call", &[0], &[(0, 1), (0, 2)]),
    ("a leader that cannot be called", &[0], &[(1, 0), (2, 0)]),
    ("a follower that cannot call", &[1], &[(1, 0), (1, 2)]),
    ("a follower that cannot be called", &[1], &[(0, 1), (2, 1)]),
];

/// Single links, whose failure costs no node.
const LINKS: [Shape; 4] = [
    ("a follower without its leader", &[], &[(0, 1), (1, 0)]),
    ("a leader that cannot call one follower", &[], &[(0, 1)]),
    ("a follower that cannot call its leader", &[], &[(1, 0)]),
    ("followers without each other", &[], &[(1, 2), (2, 1)]),
];

/// Clients and publishers on every node, and the network between the nodes.
struct Parted {
    fixture: Fixture,
    mesh: Mesh,
    /// The group of the clients' namespace.
    group: u32,
}

impl Parted {
    async fn open(nodes: usize) -> Self {
        let lease = format!("{}s", LEASE.as_secs());
        let spec = ClusterSpec::new(nodes).setting("lease", &lease);
        let (mut fixture, mesh) = Fixture::meshed(&spec).await.unwrap();
        let group = fixture.group_of_namespace().await.unwrap();
        fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
        // This client's requests rotate over the nodes, which may be unable to reach the owner.
        let polling = fixture.official_over(&["polling"]);
        let polling = fixture.subscribe(polling, 0, &["lobby"]).await.unwrap();
        fixture.subscribers[polling].proxy.route(Route::RoundRobin);
        Self {
            fixture,
            mesh,
            group,
        }
    }

    /// Moves every client to its home node, and waits until all publishers make progress.
    async fn settle(&mut self) {
        for (subscriber, home) in self.homes() {
            subscriber.proxy.route(Route::Only(home));
            if subscriber.proxy.upstream() != Some(home) {
                subscriber.proxy.cut();
            }
        }
        for publisher in self.fixture.publishers.drain(..) {
            publisher.finish().await;
        }
        for (subscriber, _) in self.homes() {
            subscriber.wait_ready().await;
        }
        self.fixture.publish_everywhere(&PublishSpec::new("lobby"));
        self.wait_published(&[]).await;
    }

    /// The node indexes, starting with the leader.
    async fn leader_first(&self) -> Vec<usize> {
        let leader = self.fixture.cluster.leader(self.group).await.unwrap();
        let count = self.fixture.cluster.nodes.len();
        (leader..leader + count).map(|node| node % count).collect()
    }

    /// The subscribers that have a home node, each with that node.
    fn homes(&self) -> impl Iterator<Item = (&Subscriber, usize)> {
        let count = 2 * self.fixture.cluster.nodes.len();
        let subscribers = self.fixture.subscribers[..count].iter().enumerate();
        subscribers.map(|(index, subscriber)| (subscriber, index / 2))
    }

    /// Waits for new acknowledgements at every publisher, except those that started at `lost`
    /// nodes.
    async fn wait_published(&self, lost: &[usize]) {
        let acked = || {
            let publishers = self.fixture.publishers.iter();
            publishers.map(|publisher| publisher.acked.load(Ordering::Relaxed))
        };
        let (before, began) = (Vec::from_iter(acked()), Instant::now());
        let is_done =
            |(node, now): (usize, usize)| lost.contains(&node) || now >= before[node] + NEW;
        while !acked().enumerate().all(is_done) {
            let now = Vec::from_iter(acked());
            let is_late = began.elapsed() > LATER;
            assert!(!is_late, "publishes do not go on: {before:?}, {now:?}");
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Partitions the network, then heals it. In between, the nodes that can serve must continue
    /// and take over the clients of the others.
    async fn survive(&mut self, (title, lost, cut): Shape<'_>) {
        self.settle().await;
        let nodes = self.leader_first().await;
        let lost: Vec<usize> = lost.iter().map(|place| nodes[*place]).collect();
        let refuge = nodes.iter().copied().find(|node| !lost.contains(node));
        for (subscriber, _) in self.homes() {
            subscriber.proxy.route(Route::Only(refuge.unwrap()));
        }
        let began = Instant::now();
        for (from, to) in cut {
            self.mesh.cut(nodes[*from], nodes[*to]);
        }
        self.wait_published(&lost).await;
        let published = began.elapsed();
        for (subscriber, _) in self.homes().filter(|(_, home)| lost.contains(home)) {
            while subscriber.proxy.upstream() != refuge {
                let state = subscriber.client.state();
                assert!(
                    began.elapsed() < LATER,
                    "{} stays: {state:?}",
                    subscriber.name
                );
                sleep(Duration::from_millis(20)).await;
            }
            subscriber.wait_ready().await;
        }
        self.wait_published(&lost).await;
        let served = began.elapsed();
        self.mesh.heal();
        self.fixture.cluster.wait_all_ready().await.unwrap();
        self.wait_published(&[]).await;
        let whole = began.elapsed() - served;
        println!(
            "{title}: publishes go on after {published:.1?}, all subscribers are served after \
             {served:.1?}; whole {whole:.1?} after the heal"
        );
    }

    /// Breaks one link, then repairs it. In between, every node must serve its own clients, and
    /// must blame the link instead of a node.
    async fn bypass(&mut self, (title, _, cut): Shape<'_>) {
        self.settle().await;
        let nodes = self.leader_first().await;
        let cut = Vec::from_iter(cut.iter().map(|(from, to)| (nodes[*from], nodes[*to])));
        for (from, to) in &cut {
            self.mesh.cut(*from, *to);
        }
        self.wait_reported(title, &cut).await;
        self.fixture.cluster.wait_all_ready().await.unwrap();
        self.settle().await;
        self.mesh.heal();
        self.wait_reported(title, &[]).await;
    }

    /// Waits until every node reports exactly these links as broken, and no node as down.
    async fn wait_reported(&self, title: &str, links: &[(usize, usize)]) {
        let cluster = &self.fixture.cluster;
        for node in 0..cluster.nodes.len() {
            eventually(LATER, POLL, || async {
                let response = http::get(cluster.addrs[node].api, "/v1/problems").await;
                let text = response.map_err(|error| error.to_string())?.body;
                let report: Value = serde_json::from_str(&text).unwrap();
                let mut problems = report["problems"].as_array().unwrap().iter();
                let is_named = |(from, to): &(usize, usize)| {
                    text.contains(&format!(
                        "node {} cannot connect to node {}",
                        from + 1,
                        to + 1
                    ))
                };
                let is_truthful = links.iter().all(is_named)
                    && text.matches("cannot connect to node").count() == links.len()
                    && !problems.any(|problem| problem["name"] == "PeerDown");
                ensure(is_truthful, format!("{title}: {text}"))
            })
            .await;
        }
    }

    /// Partitions and heals the network repeatedly, too fast for the cluster to settle.
    async fn flap(&mut self, (title, _, cut): Shape<'_>) {
        self.settle().await;
        for (subscriber, _) in self.homes() {
            subscriber.proxy.route(Route::RoundRobin);
        }
        let began = Instant::now();
        for _ in 0..FLAPS {
            let nodes = self.leader_first().await;
            for (from, to) in cut {
                self.mesh.cut(nodes[*from], nodes[*to]);
            }
            sleep(FLAP / 2).await;
            self.mesh.heal();
            sleep(FLAP / 2).await;
        }
        self.fixture.cluster.wait_all_ready().await.unwrap();
        self.wait_published(&[]).await;
        let whole = began.elapsed() - FLAP * FLAPS;
        println!("{title}, {FLAPS} times: whole {whole:.1?} after that");
    }

    async fn finish(mut self, title: &str) {
        self.fixture.calm().await;
        replicas::assert_equal(&self.fixture.cluster, 1).await;
        self.fixture.finish(title).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages"]
async fn three_nodes_recover_quickly_from_every_partition_and_lose_no_event() {
    let mut parted = Parted::open(3).await;
    for shape in OF_THREE {
        parted.survive(shape).await;
    }
    parted.flap(OF_THREE[0]).await;
    parted.finish("three nodes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages"]
async fn clients_move_to_the_majority_when_two_of_five_nodes_are_partitioned() {
    let mut parted = Parted::open(5).await;
    let pairs = [0, 1]
        .into_iter()
        .flat_map(|one| [2, 3, 4].map(|other| (one, other)));
    let cut: Vec<_> = pairs
        .flat_map(|(one, other)| [(one, other), (other, one)])
        .collect();
    parted.survive(("two of five", &[0, 1], &cut)).await;
    parted.finish("two of five").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages"]
async fn every_node_serves_while_one_link_is_broken() {
    for (nodes, links) in [(3, &LINKS[..]), (5, &LINKS[..1])] {
        let mut parted = Parted::open(nodes).await;
        for link in links {
            parted.bypass(*link).await;
        }
        parted.finish("one broken link").await;
    }
}
