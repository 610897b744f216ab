//! Performs the phases of a plan on a thread of its own, and measures what each phase costs.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::{LocalSet, spawn_local, yield_now};
use tokio::time::sleep;

use super::callers::Callers;
use super::cost::Cost;
use super::plan::{Plan, Step, Times};
use super::scene::Scene;
use super::site::Site;
use super::sizes::Dimension as D;
use super::summary::Outcomes;

/// How long a step starts requests.
const STEP_MAX: Duration = Duration::from_secs(3);
/// The same for a step that fills the state.
const FILLING_MAX: Duration = Duration::from_secs(15);
/// The same for a step that concerns every connection. Only a slow machine needs this long.
const LONG_STEP_MAX: Duration = Duration::from_secs(15);
/// How long a step then waits for its responses.
const RESPONSES_WITHIN: Duration = Duration::from_secs(4);
/// How long the nodes may stay busy after the last response of a phase.
const SETTLED_WITHIN: Duration = Duration::from_secs(3);
/// The nodes have settled if they use at most twice their idle CPU time, plus 5%, for this long.
const SETTLED_FOR: Duration = Duration::from_millis(150);
const IDLE_MEASURED_FOR: Duration = Duration::from_millis(800);
/// How long slow clients and a full state last at least, so that the bystanders meet them.
const HELD_FOR: Duration = Duration::from_millis(1_500);
/// A step for every connection has at least this concurrency, so that retries do not prolong it.
const EACH_CONCURRENCY_MIN: u64 = 128;
/// The concurrency that fills the state. With more, a busy node would reject requests first.
const FILLING_CONCURRENCY: u64 = 32;
/// The state is full for one size of request after this many rejections in a row.
const REJECTIONS_IN_A_ROW: u64 = 150;
/// The greatest divisor of those sizes, which makes each of them 1.
const DIVISOR_MAX: u64 = 1_000;

/// What a load has measured. The phases that did not end have no cost.
#[derive(Default)]
pub(super) struct Measured {
    pub(super) costs: Vec<Cost>,
    pub(super) outcomes: Outcomes,
    /// Whether a step has seen the state reject even the smallest requests.
    pub(super) has_filled: bool,
    /// Whether a step for every connection, or one that fills the state, ran out of time.
    pub(super) is_incomplete: bool,
}

/// A running load. Its connections stay open until it is stopped.
pub(super) struct Load {
    pub(super) done: oneshot::Receiver<()>,
    stop: oneshot::Sender<()>,
    thread: thread::JoinHandle<Measured>,
}

impl Load {
    pub(super) fn start(site: &Arc<Site>, plan: &Plan) -> io::Result<Self> {
        let ((stop, stopped), (finish, done)) = (oneshot::channel(), oneshot::channel());
        let (site, plan) = (Arc::clone(site), plan.clone());
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread = thread::spawn(move || {
            let driver = Rc::new(Driver {
                callers: Callers::new(site, Scene::new(plan)),
                measured: RefCell::default(),
            });
            let run = async {
                driver.run().await;
                let _may_be_unawaited = finish.send(());
                std::future::pending::<()>().await;
            };
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    () = run => {}
                    _ = stopped => {}
                }
            });
            driver.measured.take()
        });
        Ok(Self { done, stop, thread })
    }

    pub(super) fn stop(self) -> io::Result<Measured> {
        drop(self.stop);
        (self.thread.join()).map_err(|_| io::Error::other("the load generator panicked"))
    }
}

struct Driver {
    callers: Callers,
    measured: RefCell<Measured>,
}

/// The progress of a step that fills the state.
struct Filling {
    rejections: Cell<u64>,
    divisor: Cell<u64>,
}

impl Filling {
    fn note(&self, is_rejected: bool) {
        let rejections = if is_rejected {
            self.rejections.get() + 1
        } else {
            0
        };
        self.rejections.set(rejections % REJECTIONS_IN_A_ROW);
        if rejections == REJECTIONS_IN_A_ROW {
            self.divisor.set(self.divisor.get().saturating_mul(10));
        }
    }

    fn is_done(&self) -> bool {
        self.divisor.get() > DIVISOR_MAX
    }
}

impl Driver {
    async fn run(self: &Rc<Self>) {
        let (site, plan) = (&self.callers.site, &self.callers.scene.plan);
        // The first wait lets the bystanders log in.
        self.cores_during(IDLE_MEASURED_FOR / 2).await;
        let idle_cores = self.cores_during(IDLE_MEASURED_FOR).await;
        let last = plan.set_up.len() + plan.phases.len() - 1;
        for (index, phase) in plan.set_up.iter().chain(&plan.phases).enumerate() {
            if index == plan.set_up.len() {
                self.callers.dialer.slow_down();
            }
            if index == last && (plan.habits.slow > 0 || site.may_be_full()) {
                site.clock.sleep(HELD_FOR).await;
            }
            *site.activity.lock() = format!("in phase {}", index + 1);
            let (start, cpu, bytes) =
                (Instant::now(), site.cpu_time(), self.callers.dialer.bytes());
            join_all(phase.iter().map(|step| self.step(step))).await;
            let busy = 2.0 * idle_cores + 0.05;
            let settle = async { while self.cores_during(SETTLED_FOR).await > busy {} };
            site.clock.within(SETTLED_WITHIN, settle).await;
            self.measured.borrow_mut().costs.push(Cost {
                total: site.cpu_time().saturating_sub(cpu).as_secs_f64(),
                idle: idle_cores * start.elapsed().as_secs_f64(),
                bytes: self.callers.dialer.bytes() - bytes,
            });
        }
        "after the load".clone_into(&mut site.activity.lock());
    }

    /// The cores that the nodes use during a wait. A disturbed machine lengthens the wait.
    async fn cores_during(&self, wait: Duration) -> f64 {
        let site = &self.callers.site;
        let (start, before) = (Instant::now(), site.cpu_time());
        tokio::join!(sleep(wait), site.clock.sleep(wait / 2));
        let used = site.cpu_time().saturating_sub(before);
        used.div_duration_f64(start.elapsed())
    }

    async fn step(self: &Rc<Self>, step: &Step) {
        let (clock, sizes) = (&self.callers.site.clock, &self.callers.scene.plan.sizes);
        let long = sizes[D::Concurrency].max(EACH_CONCURRENCY_MIN);
        let (count, limit, concurrency) = match step.times {
            Times::Count(count) => (count, STEP_MAX, sizes[D::Concurrency]),
            Times::Each(dimension) => (sizes[dimension], LONG_STEP_MAX, long),
            Times::UntilFull => (u64::MAX, FILLING_MAX, FILLING_CONCURRENCY),
        };
        let filling = Filling {
            rejections: Cell::new(0),
            divisor: Cell::new(1),
        };
        let deadline = clock.now() + limit;
        let numbers = (0..count).take_while(|_| clock.now() < deadline && !filling.is_done());
        let turns = stream::iter(numbers).for_each_concurrent(concurrency as usize, |number| {
            self.turn(step, number, &filling)
        });
        clock.within(limit + RESPONSES_WITHIN, turns).await;
        let has_filled = filling.is_done() && self.callers.site.may_be_full();
        let mut measured = self.measured.borrow_mut();
        measured.has_filled |= has_filled;
        measured.is_incomplete |= limit > STEP_MAX && clock.now() >= deadline;
    }

    async fn turn(self: &Rc<Self>, step: &Step, number: u64, filling: &Filling) {
        let operation = step.operation;
        let turn = self.callers.scene.turn(step, number, filling.divisor.get());
        let caller = self.callers.caller(&turn, operation.is_for_clients());
        if caller.is_slow && turn.is_filling {
            return yield_now().await;
        }
        let (driver, requests) = (Rc::clone(self), (operation.generate)(&turn));
        self.measured.borrow_mut().outcomes.start(operation);
        let performed = async move {
            let outcome = driver.callers.perform(caller, requests).await;
            let is_rejected = outcome.is_err();
            driver
                .measured
                .borrow_mut()
                .outcomes
                .end(operation, outcome);
            is_rejected
        };
        // A task of its own lets the request outlive its step.
        let task = spawn_local(performed);
        if caller.is_slow {
            yield_now().await;
        } else if let Ok(is_rejected) = task.await
            && turn.is_filling
        {
            filling.note(is_rejected);
        }
    }
}
