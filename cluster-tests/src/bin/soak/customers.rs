//! The customers and their users. Every user has short-lived tokens and metadata.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use roomcast_cluster_tests::chaos::INDEXES;
use roomcast_cluster_tests::churn::{Churn, ChurnSpec};
use roomcast_cluster_tests::consumer::{ConsumerSpec, StreamConsumer};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::oracle::{Oracle, Target};
use roomcast_cluster_tests::payload::Body;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::reference::{NODES, Reference, User, namespace};
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber};
use roomcast_testkit::proxy::Route;

/// Each customer with its number of subscribers of each client kind.
pub(crate) const CUSTOMERS: [(&str, usize); 2] = [("acme", 5), ("globex", 1)];
/// A token is renewed after about half of this time, so even a short run renews each several times.
pub(crate) const TOKEN_LIFETIME: Duration = Duration::from_secs(40);
const ROOMS: usize = 6;
/// One in this many subscribers connects through HAProxy. The faults choose the others' nodes.
const BEHIND_HAPROXY: usize = 3;
/// The users of each customer that only publish. Faults do not cut their connections.
const SPEAKERS: usize = 3;
/// The stream consumer moves to the next node after this time, unless a fault moves it earlier.
const FOLLOWER_STAY: Duration = Duration::from_secs(5);
/// Clients publish this many times less often in a long run, which leaves CPU time for other jobs.
const LONG_RUN_SLOWDOWN: u64 = 5;

/// What the users connect to.
pub(crate) struct Site<'a> {
    pub(crate) reference: &'a Reference,
    pub(crate) haproxy: SocketAddr,
    pub(crate) is_long: bool,
}

/// The participants in one namespace, except the subscribers, which are in the fixture.
pub(crate) struct Customer {
    pub(crate) namespace: String,
    pub(crate) oracle: Oracle,
    pub(crate) speakers: Vec<Subscriber>,
    publishers: Vec<Publisher>,
    churn: Vec<Churn>,
    _follower: StreamConsumer,
}

impl Customer {
    /// Starts the lifecycle's consumer, subscribers of every client kind, publishers and churn.
    pub(crate) async fn start(
        (org, subscribers_per_kind): (&str, usize),
        site: &Site<'_>,
        fixture: &mut Fixture,
        rng: &mut StdRng,
    ) -> io::Result<Self> {
        let (oracle, nodes) = (Oracle::new(), fixture.cluster.clients());
        oracle.lifecycle.expect_own_rooms("own:");
        let follow = ConsumerSpec {
            nodes: fixture.cluster.apis(),
            credentials: fixture.cluster.credentials.clone(),
            namespace: namespace(org),
            stay: FOLLOWER_STAY,
        };
        let follower = StreamConsumer::start(follow, &oracle.lifecycle).await;
        let user = |name: String, watches| User {
            reference: site.reference.clone(),
            org: org.to_owned(),
            name: format!("{org}-{name}"),
            token_lifetime: TOKEN_LIFETIME,
            watches,
        };
        let over_websocket = [fixture.official(), ClientKind::Sdk, ClientKind::Raw];
        let mut kinds = over_websocket.to_vec();
        kinds.push(fixture.official_over(&["polling"]));
        let mut publishing = Vec::new();
        for number in 0..subscribers_per_kind * kinds.len() {
            let (round, kind) = (number / kinds.len(), kinds[number % kinds.len()].clone());
            let user = user(format!("subscriber-{number}"), Some(room(number % ROOMS)));
            let upstreams = match number.is_multiple_of(BEHIND_HAPROXY) {
                true => vec![site.haproxy; INDEXES],
                false => nodes.clone(),
            };
            let way = (upstreams, Route::Only((number + round) % NODES));
            let rooms = rooms().choose_multiple(rng, 3).cloned().collect();
            let subscriber = Subscriber::sign_in(&user, kind, way, rooms, &oracle).await?;
            // In a customer with several subscribers of each kind, one of each also publishes.
            publishing.extend((round == 1).then(|| subscriber.client.clone()));
            fixture.subscribers.push(subscriber);
        }
        let mut speakers = Vec::new();
        for number in 0..SPEAKERS {
            let user = user(format!("speaker-{number}"), None);
            let way = (nodes.clone(), Route::Only(number));
            let speaker =
                Subscriber::sign_in(&user, ClientKind::Raw, way, Vec::new(), &oracle).await?;
            speaker.proxy.route(Route::RoundRobin);
            publishing.push(speaker.client.clone());
            speakers.push(speaker);
        }
        let churn = over_websocket.map(|client_kind| {
            let spec = ChurnSpec {
                client_kind,
                user: user("visitor".to_owned(), None),
                rooms: rooms(),
                upstreams: nodes.clone(),
                seed: rng.random(),
            };
            Churn::start(spec, &oracle.lifecycle)
        });
        let publish = |client| Publisher::start(client, &oracle, publish_spec(rng, site.is_long));
        Ok(Self {
            namespace: namespace(org),
            publishers: publishing.into_iter().map(publish).collect(),
            oracle,
            speakers,
            churn: churn.into(),
            _follower: follower,
        })
    }

    /// Ends the churn and the publishes.
    pub(crate) async fn stop(&mut self) {
        for churn in self.churn.drain(..) {
            churn.finish().await;
        }
        for publisher in self.publishers.drain(..) {
            publisher.finish().await;
        }
    }
}

pub(crate) fn rooms() -> Vec<String> {
    (0..ROOMS).map(room).collect()
}

fn room(number: usize) -> String {
    format!("chat:{number}")
}

/// Single rooms, pairs of rooms, and one target with an excluded room.
fn targets(rng: &mut StdRng) -> Vec<Target> {
    let mut targets: Vec<Target> = (0..ROOMS)
        .map(|number| Target::room(&room(number)))
        .collect();
    for _ in 0..3 {
        let mut pick = || room(rng.random_range(0..ROOMS));
        targets.push(Target {
            rooms: vec![pick(), pick()],
            except: Vec::new(),
        });
        targets.push(Target {
            rooms: vec![pick()],
            except: vec![pick()],
        });
    }
    targets
}

fn publish_spec(rng: &mut StdRng, is_long: bool) -> PublishSpec {
    let slowdown = if is_long { LONG_RUN_SLOWDOWN } else { 1 };
    PublishSpec {
        targets: targets(rng),
        bodies: vec![
            Body::Text(20),
            Body::Text(200),
            Body::Text(6_000),
            Body::Binary(700),
        ],
        pace: Some(Duration::from_millis(
            rng.random_range(15..60_u64) * slowdown,
        )),
        in_flight: rng.random_range(1..12),
        seed: rng.random(),
    }
}
