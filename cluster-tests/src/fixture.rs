//! The fixture that most tests share: a cluster, the official client's process, an oracle,
//! subscribers and publishers, and the final audit.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use roomcast_testkit::proxy::Route;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep};

use crate::client::{Client, Tap};
use crate::cluster::{Cluster, ClusterSpec};
use crate::external::ExternalDriver;
use crate::mesh::Mesh;
use crate::oracle::lifecycle::{Lifecycle, LifecycleReport};
use crate::oracle::{Oracle, Report};
use crate::publisher::{PublishSpec, Publisher};
use crate::raw::{RawClient, RawSpec};
use crate::subscriber::{ClientKind, Subscriber, SubscriberSpec};

/// At the end of a test, the missing events count as lost if none of them arrives for this long.
const CALM_WITHIN: Duration = Duration::from_secs(25);
/// Publishes that reveal which group's log grows. They far outnumber the ticks in that time.
const PROBES: u64 = 30;
/// How long to wait for surplus deliveries after everything has arrived.
const EXTRA_CALM: Duration = Duration::from_millis(500);

/// A running fixture for one namespace.
#[derive(Debug)]
pub struct Fixture {
    /// The nodes.
    pub cluster: Cluster,
    /// The official client's process.
    pub driver: Arc<ExternalDriver>,
    /// The oracle of the run.
    pub oracle: Oracle,
    /// The namespace, with its leading slash.
    pub namespace: String,
    /// Subscribers, in the order they were added.
    pub subscribers: Vec<Subscriber>,
    /// Publishers, in the order they were started.
    pub publishers: Vec<Publisher>,
}

impl Fixture {
    /// Starts the nodes and the client process.
    ///
    /// # Errors
    /// When one of them does not start.
    pub async fn open(spec: &ClusterSpec) -> io::Result<Self> {
        Self::on(Cluster::start(spec).await?)
    }

    /// Like [`Fixture::open`], with a network between the nodes that can be partitioned.
    ///
    /// # Errors
    /// When something does not start.
    pub async fn meshed(spec: &ClusterSpec) -> io::Result<(Self, Mesh)> {
        let (cluster, mesh) = Mesh::start(spec).await?;
        Ok((Self::on(cluster)?, mesh))
    }

    /// Creates a fixture on a running cluster.
    ///
    /// # Errors
    /// When the client process does not start.
    pub fn on(cluster: Cluster) -> io::Result<Self> {
        Ok(Self {
            cluster,
            driver: ExternalDriver::start()?,
            oracle: Oracle::new(),
            namespace: "/".to_owned(),
            subscribers: Vec::new(),
            publishers: Vec::new(),
        })
    }

    /// Opens a fixture of three nodes, with settings that allow for slow machines.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn three() -> io::Result<Self> {
        Self::open(&ClusterSpec::new(3)).await
    }

    /// The official client, as a client kind.
    #[must_use]
    pub fn official(&self) -> ClientKind {
        ClientKind::External(Arc::clone(&self.driver))
    }

    /// The official client with the given transports.
    #[must_use]
    pub fn official_over(&self, transports: &'static [&'static str]) -> ClientKind {
        self.official_with([("transports", json!(transports))])
    }

    /// The official client with options that override the driver's.
    #[must_use]
    pub fn official_with<const N: usize>(&self, options: [(&str, Value); N]) -> ClientKind {
        let options = options.map(|(name, value)| (name.to_owned(), value));
        ClientKind::ExternalWith(Arc::clone(&self.driver), Map::from_iter(options))
    }

    /// Adds a client that first connects to `node` and joins `rooms`. Returns the subscriber's
    /// index.
    ///
    /// # Errors
    /// When its proxy cannot listen.
    pub async fn subscribe(
        &mut self,
        client_kind: ClientKind,
        node: usize,
        rooms: &[&str],
    ) -> io::Result<usize> {
        self.subscribe_with_tap(client_kind, node, rooms, None)
            .await
    }

    /// Like [`Fixture::subscribe`], with a tap that also sees all of the client's signals.
    ///
    /// # Errors
    /// When its proxy cannot listen.
    pub async fn subscribe_with_tap(
        &mut self,
        client_kind: ClientKind,
        node: usize,
        rooms: &[&str],
        witness: Option<Tap>,
    ) -> io::Result<usize> {
        let kind = match &client_kind {
            ClientKind::External(driver) => driver.package().name().to_owned(),
            ClientKind::ExternalWith(driver, options) => {
                let options = serde_json::to_string(options).unwrap_or_default();
                format!("{} with {options}", driver.package().name())
            }
            ClientKind::Sdk => "sdk".to_owned(),
            ClientKind::Raw => "raw".to_owned(),
        };
        let spec = SubscriberSpec {
            name: format!("{kind}, subscriber {}", self.subscribers.len()),
            client_kind,
            namespace: self.namespace.clone(),
            rooms: rooms.iter().map(|room| (*room).to_owned()).collect(),
            auth: Map::new(),
            upstreams: self.cluster.clients(),
            route: Route::Only(node),
            witness,
        };
        self.subscribers
            .push(Subscriber::connect(spec, &self.oracle).await?);
        Ok(self.subscribers.len() - 1)
    }

    /// Adds two clients on each node: the official client, and the raw or the Rust client.
    ///
    /// # Errors
    /// When a proxy cannot listen.
    pub async fn subscribe_everywhere(&mut self, rooms: &[&str]) -> io::Result<()> {
        for node in 0..self.cluster.nodes.len() {
            let official = self.official();
            self.subscribe(official, node, rooms).await?;
            let own = if node == 1 {
                ClientKind::Sdk
            } else {
                ClientKind::Raw
            };
            self.subscribe(own, node, rooms).await?;
        }
        Ok(())
    }

    /// A raw client without a proxy, which starts at one node and fails over to the others.
    #[must_use]
    pub fn raw(&self, node: usize) -> Client {
        let spec = RawSpec {
            endpoints: self.cluster.clients_from(node),
            namespace: self.namespace.clone(),
            auth: Map::<String, Value>::new(),
        };
        Client::Raw(RawClient::start(spec, Arc::new(|_| ())))
    }

    /// Starts a publisher on each node.
    pub fn publish_everywhere(&mut self, spec: &PublishSpec) {
        for node in 0..self.cluster.nodes.len() {
            let spec = PublishSpec {
                seed: spec.seed + node as u64,
                ..spec.clone()
            };
            self.publishers
                .push(Publisher::start(self.raw(node), &self.oracle, spec));
        }
    }

    /// Waits until `count` more publishes have been acknowledged.
    ///
    /// # Panics
    /// When they are not in time.
    pub async fn wait_acked(&self, count: usize, within: Duration) {
        let deadline = Instant::now() + within;
        let goal = self.oracle.acked_count() + count;
        while self.oracle.acked_count() < goal {
            assert!(
                Instant::now() < deadline,
                "publishes are not acknowledged: {}",
                self.oracle.audit()
            );
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Group that the namespace lives in, see [`group_of`].
    ///
    /// # Errors
    /// When no group's log grows.
    pub async fn group_of_namespace(&self) -> io::Result<u32> {
        group_of(&self.cluster, &self.raw(0)).await
    }

    /// Stops the publishers and waits until all pending events have arrived.
    pub async fn calm(&mut self) -> Report {
        for publisher in self.publishers.drain(..) {
            publisher.finish().await;
        }
        calm(&self.oracle).await
    }

    /// Calls [`Fixture::calm`] and prints the counts. Asserts that there is no fault, that no
    /// client gave up, and that no requested recovery was rejected.
    ///
    /// # Panics
    /// When an assertion fails.
    pub async fn finish(mut self, title: &str) -> Report {
        let report = self.calm().await;
        if !report.is_clean() {
            for subscriber in &self.subscribers {
                let (count, node) = (
                    self.oracle.received_count(subscriber.number),
                    subscriber.proxy.upstream(),
                );
                println!(
                    "{}: {count} received, at {node:?}, {:?}",
                    subscriber.name,
                    subscriber.client.state()
                );
            }
        }
        for subscriber in &self.subscribers {
            let state = subscriber.client.state();
            assert_eq!(
                state.gave_up, None,
                "{title}: {} gave up: {state:?}",
                subscriber.name
            );
            assert!(
                state.fresh == 1 || !subscriber.resumes,
                "{title}: a resume of {} was refused: {state:?}",
                subscriber.name
            );
        }
        report.assert_clean(title);
        report
    }
}

/// Waits until all pending events have arrived or deliveries stall, and returns the audit.
pub async fn calm(oracle: &Oracle) -> Report {
    let (mut missing, mut progressed_at) = (oracle.audit().lost, Instant::now());
    while missing > 0 && progressed_at.elapsed() < CALM_WITHIN {
        sleep(Duration::from_millis(200)).await;
        let lost = oracle.audit().lost;
        if lost < missing {
            (missing, progressed_at) = (lost, Instant::now());
        }
    }
    sleep(EXTRA_CALM).await;
    oracle.audit()
}

/// Waits until all lifecycle events are reported or the deadline passes, and returns the audit.
pub async fn lifecycle_calm(lifecycle: &Lifecycle, within: Duration) -> LifecycleReport {
    let deadline = Instant::now() + within;
    while lifecycle.audit().lost > 0 && Instant::now() < deadline {
        sleep(Duration::from_millis(200)).await;
    }
    sleep(EXTRA_CALM).await;
    lifecycle.audit()
}

/// Finds the group of a client's namespace by watching which log grows while the client publishes.
/// Nothing else may publish meanwhile.
///
/// # Errors
/// When no group's log grows.
pub async fn group_of(cluster: &Cluster, client: &Client) -> io::Result<u32> {
    client
        .wait_for("connected", Duration::from_secs(10), |state| {
            state.connected
        })
        .await;
    let before = cluster.applied(0).await;
    for _ in 0..PROBES {
        let args = vec![Value::from("nobody"), Value::from("probe")];
        client
            .ask("publish", args, Duration::from_secs(6))
            .await
            .map_err(io::Error::other)?;
    }
    let after = cluster.applied(0).await;
    client.close().await;
    let growth = |(group, applied): (&u32, &u64)| {
        (
            applied.saturating_sub(before.get(group).copied().unwrap_or(0)),
            *group,
        )
    };
    let (grown, group) = after.iter().map(growth).max().unwrap_or_default();
    // Node 1 may not have applied the last publishes yet.
    if grown < PROBES / 2 {
        return Err(io::Error::other(format!(
            "no group's log grew: {before:?}, {after:?}"
        )));
    }
    Ok(group)
}
