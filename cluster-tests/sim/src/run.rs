//! Runs one plan: starts the cluster and its clients, performs the steps, and checks the result.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::clients::Clients;
use crate::cluster::{CLIENTS, Cluster, Node, OPERATOR};
use crate::document::{self, Documents};
use crate::operator::Operator;
use crate::outcome::Outcome;
use crate::plan::{Action, Pace, Plan, Step, Who};
use crate::world::{self, clock, fail, network, note};
use crate::{api, checks, faults, migration, moments};

/// How long anything may take while no fault is active.
pub(crate) const LIVENESS_BOUND: Duration = Duration::from_secs(60);
/// A bound for the whole run, in case a wait has none.
const RUN_BOUND: Duration = Duration::from_secs(1_800);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const STACK_BYTES: usize = 64 << 20;

/// Everything that the faults, the operator and the checks share.
pub(crate) struct Run {
    pub(crate) cluster: Cluster,
    /// The second cluster of a split.
    pub(crate) new_cell: RefCell<Option<Rc<Cluster>>>,
    pub(crate) clients: Clients,
    pub(crate) operator: Operator,
    pub(crate) documents: Documents,
    /// Whether all steps are over, and all nodes were ready after them.
    pub(crate) is_calm: Cell<bool>,
    /// Whether a run with scarce resources has had nothing but load so far.
    pub(crate) has_only_load: Cell<bool>,
    /// The nodes that have fallen behind because of a slower disk or link, by name.
    pub(crate) outpaced: RefCell<BTreeSet<String>>,
    /// The start and the end of the last pause of all disks.
    pub(crate) disk_pause: Cell<(Duration, Duration)>,
    pub(crate) steps_begun: Cell<u32>,
    pub(crate) steps_under_way: Cell<u32>,
    /// The host of the moment that has last released a step.
    involved: Cell<Option<IpAddr>>,
}

/// Runs a plan on a new thread, and sends the outcome. A process can do this only once.
pub(crate) fn start(plan: Plan, outcome: SyncSender<Outcome>) -> io::Result<()> {
    let simulate = move || {
        let plan = Box::leak(Box::new(plan));
        world::enter(plan);
        // The panic hook has recorded the failure.
        std::panic::catch_unwind(|| simulate(plan)).ok();
        outcome.send(world::leave()).ok();
        // The destructors of the nodes must not run outside the simulation.
        loop {
            std::thread::park();
        }
    };
    std::thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(simulate)
        .map(drop)
}

fn simulate(plan: &'static Plan) {
    let setup = &plan.setup;
    let mut builder = turmoil::Builder::new();
    builder
        .rng_seed(plan.seed)
        .simulation_duration(RUN_BOUND)
        .tick_duration(Duration::from_millis(setup.tick_ms))
        .max_message_latency(Duration::from_millis(setup.latency_ms))
        .tcp_capacity(1 << 20)
        .ephemeral_ports(10_000..=65_535)
        .enable_random_order();
    // The hosts are never dropped, because the process ends with the run.
    let sim = Box::leak(Box::new(builder.build()));
    let run: &'static Run = Box::leak(Box::new(Run {
        cluster: Cluster::new(setup),
        new_cell: RefCell::default(),
        clients: Clients::default(),
        operator: Operator::default(),
        documents: Documents::new(),
        is_calm: Cell::new(false),
        has_only_load: Cell::new(false),
        outpaced: RefCell::default(),
        disk_pause: Cell::default(),
        steps_begun: Cell::new(0),
        steps_under_way: Cell::new(0),
        involved: Cell::default(),
    }));
    if setup.release.is_some() {
        migration::prepare(run);
    }
    network::add_host(CLIENTS);
    sim.host(CLIENTS, move || async move {
        crate::clients::run_all(run).await;
        std::future::pending().await
    });
    network::add_host(OPERATOR);
    sim.client(OPERATOR, async move {
        perform(run, &plan.steps).await;
        Ok(())
    });
    while !world::has_failed() {
        run.cluster.supervise();
        run.new_cell.borrow().iter().for_each(|it| it.supervise());
        match world::step(sim) {
            Ok(false) => {}
            Ok(true) => return,
            Err(error) => fail("the simulator", error.to_string()),
        }
    }
}

async fn perform(run: &'static Run, steps: &[Step]) {
    tokio::task::spawn_local(checks::monitor::watch(run));
    if run.cluster.setup.release.is_some() {
        tokio::select! {
            biased;
            () = migration::check(run) => {}
            () = document::keep_applying(run) => {}
        }
    }
    document::begin(run).await;
    for node in run.cluster.nodes() {
        run.until_ready(&node).await;
    }
    note("the cluster is ready");
    run.clients.choose_namespaces(run).await;
    if run.cluster.setup.scarcity.is_some() {
        checks::overload::start(run).await;
    }
    run.clients.start.notify_one();
    let backend = tokio::task::spawn_local(crate::backend::work(run));
    let access = tokio::task::spawn_local(crate::access::work(run));
    let visitors = tokio::task::spawn_local(document::visitors::work(run));
    tokio::task::spawn_local(crate::connect_handler::work(run));
    join_all(steps.iter().map(|step| async move {
        sleep(Duration::from_millis(step.at_ms)).await;
        if let Some(moment) = step.after {
            let Some(host) = moments::next(moment).await else {
                return;
            };
            note(format!("the next step follows the moment {moment:?}"));
            run.involved.set(Some(host));
        }
        run.steps_begun.update(|count| count + 1);
        run.steps_under_way.update(|count| count + 1);
        if !matches!(step.action, Action::Load(_)) {
            run.has_only_load.set(false);
        }
        match step.action {
            Action::Load(load) => crate::load::offer(run, load, step).await,
            Action::Pace(Pace::Idle) => run.clients.idle(Duration::from_millis(step.for_ms)).await,
            Action::Damage(damage) => crate::damage::inject(run, damage, step).await,
            Action::Fence(fence) => crate::operator::fences::perform(run, fence, step).await,
            Action::Edit(edit) => document::edits::perform(run, edit, step).await,
            Action::Fault(fault) => faults::inject(run, fault, step).await,
            Action::Operation(operation) => crate::operator::perform(run, operation, step).await,
        }
        run.steps_under_way.update(|count| count - 1);
    }))
    .await;
    note("all faults have ended");
    checks::end::check(run, backend, access, visitors).await;
}

impl Run {
    /// Repeats `attempt` until it succeeds. Its error says what is still missing. The promise is
    /// broken if the attempts still fail long after the last fault.
    pub(crate) async fn until<T>(
        &self,
        promise: &str,
        attempt: impl AsyncFnMut() -> Result<T, String>,
    ) -> T {
        self.within(LIVENESS_BOUND, promise, attempt).await
    }

    pub(crate) async fn within<T>(
        &self,
        bound: Duration,
        promise: &str,
        mut attempt: impl AsyncFnMut() -> Result<T, String>,
    ) -> T {
        let began = clock::now();
        loop {
            let missing = match attempt().await {
                Ok(value) => return value,
                Err(missing) => missing,
            };
            let calm = clock::now() - began.max(self.cluster.last_fault.get());
            if self.cluster.active_faults.get() == 0 && calm > bound {
                fail(
                    promise,
                    format!("{} s after the last fault: {missing}", calm.as_secs()),
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for `/readyz`, as the manual tells an operator to do.
    pub(crate) async fn until_ready(&self, node: &Node) {
        let ready = async || {
            api::ready(node).await?;
            api::status(node)
                .await
                .ok_or(format!("{} has no status", node.name))
        };
        // A new member copies all events of the run so far, possibly over a very slow network.
        let bound = match node.is_member() && !node.is_settled.get() {
            true => LIVENESS_BOUND.max(clock::now()),
            false => LIVENESS_BOUND,
        };
        let status = self.within(bound, "liveness", ready).await;
        node.id.set(status.node_id);
        node.is_settled.set(true);
    }

    /// Chooses among `nodes`.
    pub(crate) async fn choose(&self, who: Who, nodes: Vec<Rc<Node>>) -> Vec<Rc<Node>> {
        let members = || nodes.iter().filter(|node| node.is_member()).cloned();
        let chosen = match who {
            Who::All => return nodes,
            Who::Some => return nodes.into_iter().filter(|_| world::one_in(2)).collect(),
            Who::Any => None,
            Who::First => members().next(),
            Who::Last => members().next_back(),
            Who::Involved => members().find(|node| Some(node.host.get()) == self.involved.get()),
            Who::Leader => {
                let leader = self.leader().await;
                members().find(|node| Some(node.id.get()) == leader)
            }
        };
        chosen.or_else(|| world::pick(&nodes)).into_iter().collect()
    }

    async fn leader(&self) -> Option<u64> {
        let status = api::status(&*world::pick(&self.cluster.running())?).await?;
        world::pick(&status.groups)?.leader
    }
}
