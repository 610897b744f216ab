//! The entry point to the diagnostics, and the task that samples the metrics.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roomcast_cluster::{ApiRequestHandler, Cluster};
use roomcast_platform::clock::unix_ms;
use roomcast_platform::late::Late;
use roomcast_platform::metrics::Metrics;
use roomcast_platform::process;
use roomcast_types::ids::{NodeId, SocketId};
use roomcast_types::limits;
use serde::Deserialize;

use super::backups::{self, BackupWatch};
use super::causes;
use super::configuration::LocalSettings;
use super::details::Evidence;
use super::explain;
use super::explanation::{ExplainQuery, Explanation};
use super::gateways::{GatewayWatch, Responder};
use super::hidden_events;
use super::hosts::{NodeHost, NodeName};
use super::local_sockets::{self, SocketProgress};
use super::namespaces::{self, NamespaceList, NamespaceQuery};
use super::problems::{self, Problems, RuleMatch};
use super::profiles::{self, Profile};
use super::reading::Reading;
use super::remote::{self, QueryError};
use super::round_trips::RoundTrip;
use super::series::{Series, SeriesReport};
use super::totals::Totals;
use crate::config::{ServeConfig, SettingDigests};
use crate::document::Documents;
use crate::socketio::Refusal;

/// The number of readings retained for the rules: five minutes' worth, plus one.
const READINGS_MAX: usize = 31;
/// How often a member fetches the profiles, so that it still knows the host of a node that fails.
const PROFILES_EVERY: Duration = Duration::from_secs(60);

/// Answers diagnostic queries. Until the node has joined its cluster, it reports on this node only.
#[derive(Debug)]
pub(crate) struct Diagnostics {
    /// The configured node id.
    node: NodeId,
    metrics: Metrics,
    cluster: Late<Arc<Cluster>>,
    documents: Late<Arc<Documents>>,
    local: Mutex<LocalSettings>,
    refresh: Late<Box<dyn Fn() + Send + Sync>>,
    history: Mutex<History>,
    gateways: Arc<GatewayWatch>,
    backups: Arc<BackupWatch>,
    profile: Arc<Mutex<Profile>>,
    /// The last known profiles of the other nodes.
    others: Mutex<BTreeMap<NodeId, Profile>>,
    started: Instant,
}

/// The fields of another node's `GET /v1/series` response that are used here.
#[derive(Deserialize)]
struct NodeTotals {
    node: NodeId,
    totals: Totals,
}

#[derive(Debug, Default)]
struct History {
    /// Oldest first.
    readings: VecDeque<Reading>,
    series: Series,
}

impl Diagnostics {
    /// Creates the diagnostics of a node. `node` is 0 if the node has no id yet.
    #[must_use]
    pub(crate) fn new(node: NodeId, metrics: Metrics) -> Self {
        Self {
            node,
            metrics,
            cluster: Late::new(),
            documents: Late::new(),
            local: Mutex::default(),
            refresh: Late::new(),
            history: Mutex::default(),
            gateways: Arc::default(),
            backups: Arc::default(),
            profile: Arc::new(Mutex::new(Profile {
                node,
                host: process::host_name(),
                ..Profile::default()
            })),
            others: Mutex::default(),
            started: Instant::now(),
        }
    }

    /// Gives access to the cluster. `refresh` updates the metrics that describe this node's status.
    pub(crate) fn unlock(
        &self,
        cluster: &Arc<Cluster>,
        refresh: impl Fn() + Send + Sync + 'static,
    ) {
        self.refresh.set(Box::new(refresh));
        self.cluster.set(Arc::clone(cluster));
        let mut profile = self.profile.lock();
        profile.node = cluster.consensus().node_id();
        profile.gateway = cluster.consensus().is_gateway();
    }

    /// The cluster, or the reason why this node has none yet.
    pub(crate) fn cluster(&self) -> Result<&Arc<Cluster>, String> {
        let waiting = || "this node is waiting for its cluster".to_owned();
        self.cluster.get().ok_or_else(waiting)
    }

    /// Replaces the warnings about this node's configuration.
    pub(crate) fn set_config_warnings(&self, warnings: Vec<String>) {
        self.profile.lock().warnings = warnings;
    }

    /// Gives access to the node's configuration and to its document.
    pub(crate) fn describe(&self, config: &ServeConfig, documents: &Arc<Documents>) {
        self.local.lock().digests = config.digests();
        self.documents.set(Arc::clone(documents));
    }

    /// The documents, or the reason why this node has none yet.
    pub(crate) fn documents(&self) -> Result<&Arc<Documents>, String> {
        let starting = || "this node is starting".to_owned();
        self.documents.get().ok_or_else(starting)
    }

    /// The digests of the settings with which this node started.
    pub(crate) fn setting_digests(&self) -> SettingDigests {
        self.local.lock().digests.clone()
    }

    /// Replaces the keys that have changed in this node's configuration file since its start.
    pub(crate) fn set_awaiting_restart(&self, keys: Vec<String>) {
        self.local.lock().awaiting_restart = keys;
    }

    /// The keys that have changed in this node's configuration file since its start.
    pub(crate) fn awaiting_restart(&self) -> Vec<String> {
        self.local.lock().awaiting_restart.clone()
    }

    /// Wraps the handler of requests from other nodes, to handle those of the diagnostics.
    pub(crate) fn responder(&self, next: impl ApiRequestHandler) -> Arc<dyn ApiRequestHandler> {
        let own = Arc::clone(&self.profile);
        let next = profiles::Responder { own, next };
        let watch = Arc::clone(&self.backups);
        let next = backups::Responder { watch, next };
        let watch = Arc::clone(&self.gateways);
        Arc::new(Responder { watch, next })
    }

    /// The time of the last good backup.
    pub(crate) fn backups(&self) -> &BackupWatch {
        &self.backups
    }

    /// Watches the gateways, the backups and all nodes' profiles until the node stops.
    pub(crate) async fn watch_cluster(
        self: Arc<Self>,
        cluster: Arc<Cluster>,
        backup_age_max: Option<Duration>,
    ) {
        tokio::join!(
            self.gateways.run(&cluster),
            self.backups.run(&cluster, backup_age_max),
            self.follow_profiles(&cluster)
        );
    }

    /// Only members ask, so that the requests grow linearly with the number of gateways.
    async fn follow_profiles(&self, cluster: &Cluster) {
        if cluster.consensus().is_gateway() {
            return;
        }
        loop {
            tokio::time::sleep(PROFILES_EVERY).await;
            self.profiles().await;
        }
    }

    /// The known host names, ordered by id. It contacts no other node.
    pub(crate) fn hosts(&self) -> Vec<NodeHost> {
        let entry = |it: &Profile| Some((it.node, it.node_host()?));
        let mut all: BTreeMap<_, _> = self.others.lock().values().filter_map(entry).collect();
        let own = self.profile.lock().node_host();
        let more = self.gateways.hosts().into_iter().chain(own);
        all.extend(more.map(|it| (it.node, it)));
        all.into_values().collect()
    }

    /// The profiles of all nodes, ordered by id. A node that does not respond keeps its last one.
    async fn profiles(&self) -> Vec<Profile> {
        let mut all: Vec<Profile> = Vec::new();
        if let Some(cluster) = self.cluster.get() {
            let (fresh, unreached) = remote::query_all::<Profile>(cluster, profiles::PATH).await;
            let mut nodes = cluster.other_nodes();
            for missing in &unreached {
                // A node that was rolled back would otherwise keep an outdated profile forever.
                if missing.lacks_path() || self.gateways.has_departed(missing.node) {
                    nodes.retain(|id| *id != missing.node);
                }
            }
            let mut others = self.others.lock();
            others.extend(fresh.into_iter().map(|it| (it.node, it)));
            others.retain(|id, _| nodes.contains(id));
            all.extend(others.values().cloned());
        }
        all.push(self.profile.lock().clone());
        all.sort_by_key(|profile| profile.node);
        all
    }

    /// Samples the metrics until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut every = tokio::time::interval(limits::SAMPLE_EVERY);
        every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            every.tick().await;
            let now = self.read();
            let at_ms = unix_ms();
            let History { readings, series } = &mut *self.history.lock();
            if let Some(before) = readings.back() {
                series.add(before, &now, at_ms);
            }
            if readings.len() >= READINGS_MAX {
                readings.pop_front();
            }
            readings.push_back(now);
        }
    }

    fn read(&self) -> Reading {
        if let Some(refresh) = self.refresh.get() {
            refresh();
        }
        if let Some(cluster) = self.cluster.get() {
            self.gateways.observe(cluster);
            self.backups.sample(cluster);
        }
        Reading::of(&self.metrics.render(), Instant::now())
    }

    fn node(&self) -> NodeId {
        let cluster = self.cluster.get();
        cluster.map_or(self.node, |cluster| cluster.consensus().node_id())
    }

    /// This node's time series of the last hour, limited to the `last` most recent samples.
    pub(crate) fn series(&self, last: usize) -> SeriesReport {
        let now = self.read();
        let totals = Totals::of(&now, self.started.elapsed().as_secs_f64());
        let series = &self.history.lock().series;
        series.report(self.node(), last, &now, totals)
    }

    /// The totals of each node. Nodes that do not respond are omitted.
    pub(crate) async fn totals(&self) -> Vec<(NodeId, Totals)> {
        let own = Totals::of(&self.read(), self.started.elapsed().as_secs_f64());
        let mut all = vec![(self.node(), own)];
        if let Some(cluster) = self.cluster.get() {
            let (others, _) = remote::query_all::<NodeTotals>(cluster, "/v1/series?last=0").await;
            all.extend(others.into_iter().map(|of| (of.node, of.totals)));
        }
        all
    }

    /// The problems that this node detects, and the round trips that it has measured.
    pub(crate) fn own_problems(&self) -> Problems {
        if let Some(cluster) = self.cluster.get() {
            hidden_events::sample(cluster);
        }
        let now = self.read();
        let host = self.profile.lock().node_host();
        let node = NodeName::of(self.node(), host.as_slice());
        let matches = problems::detect(&self.history.lock().readings, &now);
        let document = self.documents.get().map(|it| it.status());
        let awaiting_restart = self.awaiting_restart();
        let details = |found: &RuleMatch<'_>| match self.cluster.get() {
            Some(cluster) => (found.rule.details)(&Evidence {
                node,
                labels: found.labels,
                now: &now,
                cluster,
                gateways: &self.gateways,
                document: document.as_ref(),
                awaiting_restart: &awaiting_restart,
            }),
            None => Vec::new(),
        };
        Problems {
            round_trips: RoundTrip::all(node.id, &now),
            ..Problems::of(node, &matches, details)
        }
    }

    /// What is wrong anywhere in the cluster: each root cause, followed by its consequences.
    pub(crate) async fn problems(&self) -> Problems {
        let members = self
            .cluster
            .get()
            .map(|cluster| cluster.consensus().members());
        let ((mut all, unreached), profiles) =
            tokio::join!(self.reported_problems(), self.profiles());
        // After the profiles, which add to the known hosts.
        let hosts = self.hosts();
        let reporter = NodeName::of(self.node(), &hosts);
        for missing in &unreached {
            let is_gateway = members
                .iter()
                .flatten()
                .all(|member| member.id != missing.node);
            all.add_unreached(reporter, missing, &hosts, is_gateway);
        }
        all.config_warnings = profiles::warnings(&profiles);
        all.hosts = hosts;
        all.problems = causes::arrange(all.problems);
        all
    }

    /// Merges the problems that each node detects. Also returns the nodes that did not respond.
    async fn reported_problems(&self) -> (Problems, Vec<QueryError>) {
        let (mut others, mut unreached) = (Vec::new(), Vec::new());
        if let Some(cluster) = self.cluster.get() {
            let path = "/v1/problems?own=true";
            (others, unreached) = remote::query_all::<Problems>(cluster, path).await;
        }
        let mut all = self.own_problems();
        let responding = 1 + others.len();
        for other in others {
            all.add(other.problems);
            all.round_trips.extend(other.round_trips);
        }
        all.require_agreement(responding);
        unreached.retain(|missing| !self.gateways.has_departed(missing.node));
        all.round_trips.sort_by_key(|trip| (trip.from, trip.to));
        (all, unreached)
    }

    /// This node's slow sockets. With `only`, that one socket, whether it is slow or not.
    pub(crate) async fn slow(&self, only: Option<SocketId>) -> Vec<SocketProgress> {
        let Some(cluster) = self.cluster.get() else {
            return Vec::new();
        };
        match only {
            Some(id) => Vec::from_iter(local_sockets::socket(cluster, id).await),
            // Listing the sockets costs the fan-outs time, so skip it if none is slow.
            None if self.read().sum("roomcast_catching_up_sockets") == Some(0.0) => Vec::new(),
            None => local_sockets::slow(cluster).await,
        }
    }

    /// One page of the cluster's namespaces, with their usage.
    pub(crate) async fn namespaces(
        &self,
        query: &NamespaceQuery,
    ) -> Result<NamespaceList, Refusal> {
        namespaces::list(self.cluster.get().map(|it| &**it), query).await
    }

    /// Explains a socket or an event, or returns the reason why that is not possible now.
    pub(crate) async fn explain(&self, query: ExplainQuery) -> Result<Explanation, String> {
        explain::explain(self.cluster()?, query).await
    }
}
