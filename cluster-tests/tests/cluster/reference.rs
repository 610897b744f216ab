//! Tests the main job on the deployment of the production guide. The users of two customers have
//! tokens, metadata and presence. Some poll, and some connect to the gateway.

use std::net::SocketAddr;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::fixture::{Fixture, calm};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::oracle::Oracle;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::reference::{Additions, GATEWAY, NODES, Reference, User, namespace};
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber};
use roomcast_testkit::proxy::Route;
use roomcast_testkit::wait::{ensure, eventually};

const SOON: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(50);
const ROOM: &str = "chat:general";
/// The pace of each user. Unoptimised nodes keep up with it beside other tests.
const PUBLISH_EVERY: Duration = Duration::from_millis(400);
/// Acknowledged publishes of each customer between two steps.
const STEP: usize = 15;

/// One customer's users. Each receives, publishes and watches the presence of the same room.
struct Customer {
    oracle: Oracle,
    users: Vec<Subscriber>,
    publishers: Vec<Publisher>,
}

/// Two customers, each with a user of every client kind.
struct Chat {
    fixture: Fixture,
    customers: Vec<Customer>,
}

impl Chat {
    /// Each of four upstreams gets a different kind of client from each customer.
    async fn open(
        cluster: Cluster,
        reference: &Reference,
        upstreams: Vec<SocketAddr>,
        token_lifetime: Duration,
    ) -> Self {
        let (fixture, mut customers) = (Fixture::on(cluster).unwrap(), Vec::new());
        let polling = fixture.official_over(&["polling"]);
        let kinds = [
            fixture.official(),
            ClientKind::Sdk,
            ClientKind::Raw,
            polling,
        ];
        for (first, org) in ["acme", "globex"].into_iter().enumerate() {
            let (oracle, mut users, mut publishers) = (Oracle::new(), Vec::new(), Vec::new());
            for (number, kind) in kinds.iter().enumerate() {
                let user = User {
                    reference: reference.clone(),
                    org: org.to_owned(),
                    name: format!("{org}-{number}"),
                    token_lifetime,
                    watches: Some(ROOM.to_owned()),
                };
                let way = (upstreams.clone(), Route::Only((first + number) % NODES));
                let rooms = vec![ROOM.to_owned()];
                let user = Subscriber::sign_in(&user, kind.clone(), way, rooms, &oracle).await;
                let user = user.unwrap();
                user.proxy.route(Route::RoundRobin);
                users.push(user);
            }
            for user in &users {
                let spec = PublishSpec {
                    pace: Some(PUBLISH_EVERY),
                    ..PublishSpec::new(ROOM)
                };
                publishers.push(Publisher::start(user.client.clone(), &oracle, spec));
            }
            customers.push(Customer {
                oracle,
                users,
                publishers,
            });
        }
        Self { fixture, customers }
    }

    fn users(&self) -> impl Iterator<Item = &Subscriber> {
        self.customers.iter().flat_map(|customer| &customer.users)
    }

    async fn wait_acked(&self) {
        let counts = || {
            self.customers
                .iter()
                .map(|customer| customer.oracle.acked_count())
        };
        let before = Vec::from_iter(counts());
        eventually(SOON, LOOK_EVERY, || async {
            let has_grown = counts()
                .zip(&before)
                .all(|(now, before)| now >= before + STEP);
            ensure(has_grown, "publishes are not acknowledged")
        })
        .await;
    }

    /// Kills a node between two steps of publishes.
    async fn kill(&mut self, index: usize) {
        self.wait_acked().await;
        self.fixture.cluster.nodes[index].kill9().unwrap();
        self.wait_acked().await;
    }

    /// The member that leads the first customer's namespace.
    async fn leader(&self) -> usize {
        self.fixture
            .cluster
            .leader_of(&namespace("acme"))
            .await
            .unwrap()
    }

    /// An event of the other customer would be a phantom or a duplicate for an oracle.
    async fn finish(self) {
        let cluster = &self.fixture.cluster;
        let api = cluster.api(cluster.running()[0]);
        for mut customer in self.customers {
            for publisher in customer.publishers {
                publisher.finish().await;
            }
            calm(&customer.oracle)
                .await
                .assert_clean("the reference deployment");
            for user in &customer.users {
                user.wait_resumed(0, SOON).await;
            }
            // Every watcher needs a diff to follow this change.
            let last = customer.users.pop().unwrap();
            assert!(last.leave(ROOM).await);
            for user in customer.users.iter().chain([&last]) {
                let login = user.login.as_ref().unwrap();
                login.check(&api).await.unwrap();
                assert_eq!(
                    login.observed().presence.is_away.len(),
                    customer.users.len()
                );
            }
        }
    }
}

async fn start(configure: impl Fn(ClusterSpec) -> ClusterSpec) -> (Reference, Cluster) {
    let reference = Reference::create(&Additions::default()).unwrap();
    let cluster = Cluster::start(&configure(reference.spec())).await.unwrap();
    (reference, cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages"]
async fn customers_miss_nothing_when_a_leader_and_the_gateway_are_killed() {
    let (reference, cluster) = start(|spec| spec).await;
    let (nodes, api) = (cluster.clients(), cluster.addrs[0].api);
    assert!(
        http::get(api, "/v1/status").await.is_err(),
        "the API port has no TLS"
    );
    let stranger = ("authorization", "Bearer stranger");
    let status = http::get_with_header(cluster.api(0), "/v1/status", stranger).await;
    assert_eq!(status.unwrap().status, 401);

    let mut chat = Chat::open(cluster, &reference, nodes, Duration::from_secs(3_600)).await;
    let leader = chat.leader().await;
    chat.kill(leader).await;
    chat.kill(GATEWAY).await;
    // Each of the two nodes had one user of each customer.
    eventually(SOON, LOOK_EVERY, || async {
        let resumed = chat
            .users()
            .filter(|user| user.client.state().recovered > 0);
        ensure(
            resumed.count() >= 4,
            "the killed nodes' users do not resume",
        )
    })
    .await;
    chat.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages and a load balancer"]
async fn customers_behind_haproxy_renew_tokens_and_miss_nothing_when_nodes_are_killed() {
    let (reference, cluster) = start(|spec| spec).await;
    let haproxy = reference.haproxy(&cluster).await.unwrap();
    let (front, lifetime) = (vec![haproxy.addr; NODES], Duration::from_secs(15));
    let mut chat = Chat::open(cluster, &reference, front, lifetime).await;
    let served = ("roomcast_connects_total", &[][..]);
    let is_spread = |sums: &[f64]| sums.iter().filter(|sum| **sum > 0.0).count() > 1;
    chat.fixture
        .cluster
        .wait_metric(served, is_spread)
        .await
        .unwrap();
    for index in [chat.leader().await, GATEWAY] {
        chat.kill(index).await;
        chat.fixture.cluster.restart(index).await.unwrap();
    }
    eventually(SOON, LOOK_EVERY, || async {
        let mut logins = chat.users().filter_map(|user| user.login.as_ref());
        ensure(
            logins.all(|login| login.observed().renewals > 0),
            "a token was never renewed",
        )
    })
    .await;
    chat.finish().await;
}
