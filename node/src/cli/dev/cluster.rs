//! Starts a development cluster and reports its events to the user.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_platform::edge;
use roomcast_platform::process::EndSignals;
use roomcast_platform::request::{self, ApiRequest};
use roomcast_platform::tls::ClusterSecret;
use roomcast_types::ids::NodeId;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::balancer::{Backend, Balancer};
use super::document::{self, WatcherState};
use super::files::Files;
use super::login;
use super::plan::{NodePlan, Plan, url};
use super::supervisor::{ChildEvent, Stop, Supervisor};
use crate::config::{ApiTokens, DevSettings, Scope, parse};

/// How often each node's `/readyz` is probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The probe timeout. It is below the interval, so that a paused node delays no other probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// The capacity of the channel for child events.
const EVENTS_MAX: usize = 64;

/// Why a development cluster failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DevError {
    /// Some of the cluster's ports are in use.
    #[error(
        "these ports are in use; free them or choose another --port:\n  {}", .0.join("\n  ")
    )]
    PortsTaken(Vec<String>),
    /// The data directory holds a cluster with a different number of nodes.
    #[error(
        "{} holds a cluster of {count} nodes; use --nodes {count} or another --data-dir",
        .data_dir.display()
    )]
    OtherSize {
        /// The directory.
        data_dir: PathBuf,
        /// The number of nodes in the directory.
        count: String,
    },
    /// The data directory cannot be created or read.
    #[error("the data directory {} cannot be used", .data_dir.display())]
    DataDir {
        /// The directory.
        data_dir: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Another system call failed.
    #[error("{what}")]
    System {
        /// What failed.
        what: &'static str,
        /// The I/O error.
        source: io::Error,
    },
    /// No node stayed up.
    #[error("all nodes failed to start; see their logs in the data directory")]
    AllDown,
}

/// Runs a prepared development cluster until SIGINT or SIGTERM.
pub(super) async fn run_cluster(
    config: DevSettings,
    plan: Plan,
    secret: ClusterSecret,
) -> Result<(), DevError> {
    let system = |what| move |source| DevError::System { what, source };
    let program =
        std::env::current_exe().map_err(system("cannot determine the path of this executable"))?;
    let mut signals = EndSignals::take().map_err(system("cannot install the signal handlers"))?;
    let listener = edge::TcpListener::bind(plan.balancer).await;
    let listener = listener.map_err(system("cannot open the load balancer's port"))?;

    let stop = Stop::default();
    let (events, mut received) = mpsc::channel(EVENTS_MAX);
    let supervisors = start(&plan, &config, &program, &stop, &events);
    drop(events);
    let backends: Arc<[Backend]> = plan
        .nodes
        .iter()
        .map(|node| Backend::new(node.client))
        .collect();
    let balancer = Balancer::new(Arc::clone(&backends));
    let logins = logins(&plan, &config, &stop).await?;
    let mut console = Console::new(&plan, &config, program);
    let watcher = document::watcher(&config, &plan, &secret);
    let state = watcher.state();

    let reporting = async {
        while let Some((id, event)) = received.recv().await {
            console.report(id, &event);
        }
    };
    let work = async {
        let balancing = balancer.run(listener, stop.graceful.clone());
        let supervising = wait_for_nodes(supervisors, &config, &stop);
        let probing = probe(&backends, &plan, state, &stop);
        let applying = stop.graceful.run_until_cancelled(document::follow(watcher));
        tokio::join!(supervising, balancing, probing, applying, reporting, logins).0
    };
    tokio::select! {
        outcome = work => outcome,
        never = end(&mut signals, &stop) => match never {},
    }
}

/// Opens the login server's port in production mode, and returns the future that serves it.
async fn logins(
    plan: &Plan,
    config: &DevSettings,
    stop: &Stop,
) -> Result<impl Future<Output = ()>, DevError> {
    let listener = match plan.login {
        Some(address) => Some(TcpListener::bind(address).await.map_err(|source| {
            let what = "cannot open the login server's port";
            DevError::System { what, source }
        })?),
        None => None,
    };
    let (cluster, bundle_dir) = (plan.balancer, config.client_bundle_dir.clone());
    let (files, stop) = (Files::in_dir(&config.data_dir), stop.graceful.clone());
    Ok(async move {
        let Some(listener) = listener else { return };
        if let Err(error) = login::serve(listener, cluster, files, bundle_dir, stop).await {
            print_line(&format!("the login server failed: {error}"));
        }
    })
}

fn start(
    plan: &Plan,
    config: &DevSettings,
    program: &Path,
    stop: &Stop,
    events: &mpsc::Sender<(NodeId, ChildEvent)>,
) -> JoinSet<()> {
    let mut supervisors = JoinSet::new();
    for node in plan.nodes.clone() {
        let supervisor = Supervisor {
            program: program.to_owned(),
            plan: node,
            restart: config.restart,
            events: events.clone(),
            stop: stop.clone(),
        };
        supervisors.spawn(supervisor.run());
    }
    supervisors
}

/// Waits until every node is down permanently, then stops the other tasks. With restarts off it
/// waits for a signal, because nodes that are started manually still need the load balancer.
async fn wait_for_nodes(
    mut supervisors: JoinSet<()>,
    config: &DevSettings,
    stop: &Stop,
) -> Result<(), DevError> {
    while let Some(ended) = supervisors.join_next().await {
        if let Err(error) = ended {
            tracing::error!(%error, "the task that supervises a node failed");
        }
    }
    if config.restart.is_none() {
        stop.graceful.cancelled().await;
    }
    let is_requested = stop.graceful.is_cancelled();
    stop.graceful.cancel();
    if is_requested {
        Ok(())
    } else {
        Err(DevError::AllDown)
    }
}

/// The first signal starts a graceful shutdown, and the second kills the nodes.
async fn end(signals: &mut EndSignals, stop: &Stop) -> Infallible {
    let name = signals.next().await;
    print_line(&format!(
        "{name}: draining and stopping the nodes; send the signal again to kill them"
    ));
    stop.graceful.cancel();
    signals.next().await;
    stop.now.cancel();
    std::future::pending().await
}

/// Checks the ports, writes the data directory's files and rotates the logs of the previous run.
pub(super) fn prepare(config: &DevSettings) -> Result<(Plan, ClusterSecret), DevError> {
    // Without this check, a foreign address would be reported as a port that is in use.
    std::net::TcpListener::bind((config.bind, 0)).map_err(|source| DevError::System {
        what: "--bind is not an IP address of this machine",
        source,
    })?;
    let plan = Plan::new(config);
    let taken = plan.taken_ports();
    if !taken.is_empty() {
        return Err(DevError::PortsTaken(taken));
    }
    let data_dir = &config.data_dir;
    let unusable = |source| DevError::DataDir {
        data_dir: data_dir.clone(),
        source,
    };
    if let Err(count) = plan.claim(data_dir).map_err(unusable)? {
        return Err(DevError::OtherSize {
            data_dir: data_dir.clone(),
            count,
        });
    }
    let files = Files::in_dir(data_dir);
    let secret = files.write_node(&plan.node_settings(config.mode));
    let secret = secret.map_err(unusable)?;
    if plan.login.is_some() {
        files.make_credentials().map_err(unusable)?;
    }
    document::generate(config, &plan).map_err(unusable)?;
    for node in plan.nodes.iter().filter(|node| node.log.exists()) {
        std::fs::rename(&node.log, node.log.with_extension("log.old")).map_err(unusable)?;
    }
    Ok((plan, secret))
}

/// Probes the nodes' readiness for the load balancer, and reports changes to the user.
async fn probe(backends: &[Backend], plan: &Plan, document: WatcherState, stop: &Stop) {
    let mut ticks = tokio::time::interval(PROBE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut all_ready = false;
    loop {
        tokio::select! {
            biased;
            () = stop.graceful.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let results = join_all(backends.iter().map(is_ready)).await;
        if stop.graceful.is_cancelled() {
            return;
        }
        for ((backend, ready), node) in backends.iter().zip(results).zip(&plan.nodes) {
            if backend.set_ready(ready) && all_ready {
                print_line(&format!(
                    "node {} is {}",
                    node.id,
                    if ready { "ready" } else { "not ready" }
                ));
            }
        }
        // Restarted nodes are ready with the previous run's document.
        if !all_ready && backends.iter().all(Backend::is_ready) && document.borrow().is_ok() {
            all_ready = true;
            let page = url(plan.login.unwrap_or(plan.balancer));
            print_line(&format!("ready: open {page}"));
        }
    }
}

async fn is_ready(backend: &Backend) -> bool {
    let address = backend.address.to_string();
    let response = request::request(&address, ApiRequest::get("/readyz"), PROBE_TIMEOUT).await;
    response.is_ok_and(|(status, _)| status.is_success())
}

/// Reports the cluster's events on standard output.
#[derive(Debug)]
struct Console<'a> {
    plan: &'a Plan,
    config: &'a DevSettings,
    program: PathBuf,
    /// Nodes whose first start has not been reported yet.
    starting: BTreeSet<NodeId>,
    /// The process IDs of the first starts. They are printed together after all nodes have started.
    started: BTreeMap<NodeId, u32>,
}

impl<'a> Console<'a> {
    fn new(plan: &'a Plan, config: &'a DevSettings, program: PathBuf) -> Self {
        let starting = plan.nodes.iter().map(|node| node.id).collect();
        Self {
            plan,
            config,
            program,
            starting,
            started: BTreeMap::new(),
        }
    }

    fn report(&mut self, id: NodeId, event: &ChildEvent) {
        let node = self
            .plan
            .nodes
            .iter()
            .find(|node| node.id == id)
            .expect("events come only from planned nodes");
        let first = self.starting.remove(&id);
        match event {
            ChildEvent::Started(pid) if first => {
                self.started.insert(id, *pid);
            }
            ChildEvent::Started(pid) => print_line(&format!("node {id} restarted: pid {pid}")),
            ChildEvent::NotStarted(error) => {
                print_line(&format!("node {id} cannot be started: {error}"))
            }
            ChildEvent::Exited {
                pid,
                how,
                tail,
                restart_in,
            } => {
                print_line(&format!("node {id} (pid {pid}) exited: {how}"));
                if !tail.is_empty() {
                    print_line(&format!("  {}", tail.replace('\n', "\n  ")));
                }
                match restart_in {
                    Some(pause) => {
                        let pause = parse::show_duration(*pause);
                        print_line(&format!("  restarting it in {pause} with this command:"));
                    }
                    None => print_line("  it will not be restarted; to start it manually:"),
                }
                print_line(&format!("  {}", node.command_line(&self.program)));
            }
        }
        if first && self.starting.is_empty() {
            self.print_overview();
        }
    }

    /// Prints the cluster's addresses after every node has been started.
    fn print_overview(&self) {
        let Plan {
            balancer,
            login,
            nodes,
        } = self.plan;
        print_line(&format!(
            "Roomcast development cluster with {} nodes",
            nodes.len()
        ));
        print_line(&format!("  data      {}", self.config.data_dir.display()));
        let what = login.map_or("", |_| "clients connect here; ");
        print_line(&format!(
            "  balancer  {}  ({what}round robin, no sticky sessions)",
            url(*balancer)
        ));
        self.print_files();
        for node in nodes {
            let NodePlan {
                id,
                client,
                api,
                log,
                ..
            } = node;
            let Some(pid) = self.started.get(id) else {
                continue;
            };
            let log = log.display();
            print_line(&format!(
                "  node {id}    http://{client}/  api http://{api}  pid {pid}  log {log}"
            ));
        }
        if let Some(node) = nodes.first() {
            print_line(&format!("  console   http://{}/console/", node.api));
        }
        if login.is_some() {
            self.print_api_token();
        }
        if self.plan.is_exposed() {
            self.print_exposure();
        }
        let restart = match self.config.restart {
            Some(pause) => format!("it restarts after {}", parse::show_duration(pause)),
            None => "it stays down".to_owned(),
        };
        print_line(&format!(
            "Kill a node with `kill -9 PID`: {restart}. Press Ctrl-C to stop the cluster."
        ));
    }

    fn print_files(&self) {
        let Files { node, secret, .. } = Files::in_dir(&self.config.data_dir);
        if let Some(login) = self.plan.login {
            print_line(&format!(
                "  page      {}  (issues a token for any user name)",
                url(login)
            ));
            print_line(&format!("  secret    {}", secret.display()));
        }
        print_line(&format!(
            "  document  {}  (applied when it changes)",
            document::path(self.config).display()
        ));
        print_line(&format!(
            "  commands  roomcast status --config {}",
            node.display()
        ));
    }

    /// Prints the generated token. The tokens of the user's own document stay secret.
    fn print_api_token(&self) {
        if self.config.document.is_some() {
            return;
        }
        let file = Files::in_dir(&self.config.data_dir).api_tokens;
        let file = file.display().to_string();
        // The check of the document reports an invalid file.
        if let Ok(token) = ApiTokens::read_for_caller(&file, Scope::Operate) {
            print_line(&format!(
                "  token     {token}  (for the console; commands take --token-file {file})"
            ));
        }
    }

    /// Warns that other machines can use the cluster, and says which addresses they cannot reach.
    fn print_exposure(&self) {
        let who = match self.plan.login {
            Some(_) => "Any client can get a token for any user name",
            None => "Any program can connect, read and publish",
        };
        print_line(&format!(
            "Warning: the load balancer listens on {} and is reachable from the network. {who}.",
            self.plan.balancer
        ));
        print_line(
            "The nodes' own ports and the console are reachable only from this machine, or from \
             inside this container.",
        );
        if let Some(NodePlan { api, .. }) = self.plan.nodes.first() {
            print_line(&format!(
                "A container has its own process IDs. There, stop a node with `docker exec \
                 CONTAINER roomcast drain --api {api}`."
            ));
        }
    }
}

/// Prints a line. A closed standard output does not stop the cluster.
pub(super) fn print_line(line: &str) {
    if let Err(error) = writeln!(io::stdout().lock(), "{line}") {
        tracing::debug!(%error, line, "standard output is closed");
    }
}
