//! One run of a node on a turmoil host: its start, its end, its signals and its clock.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use roomcast_platform::metrics::Metrics;
use tokio::runtime::{Handle, Id};
use tokio::signal::unix::SignalKind;
use tokio::sync::Notify;

use super::disk::Disk;
use super::{clock, files, heap, network, observe, threads};
use crate::checks::durability::DurableLog;
use crate::plan::Machine;

/// Why a process has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// It shut down gracefully.
    Stopped,
    /// It did not start, for this reason.
    Refused(String),
    /// It exited with this code.
    Exited(i32),
    Killed,
    PowerLost,
}

/// The steps of a pause, which is like `SIGSTOP`.
///
/// turmoil cannot pause a host. It runs a host until a timer for the end of the tick fires. A
/// paused host's timers are first moved past that point, and its clock is then set back. Each
/// further tick therefore ends before any task runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pause {
    No,
    Requested,
    /// `at` is the host's time, and `since` is the true time.
    Frozen {
        at: Duration,
        since: Duration,
    },
    Waking,
}

pub(crate) type Main = Pin<Box<dyn Future<Output = End> + Send>>;

pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) host: IpAddr,
    pub(crate) machine: Machine,
    pub(crate) disk: Option<Rc<Disk>>,
    pub(crate) feature_level: u64,
    pub(crate) started_at: Duration,
    pub(crate) wall_offset_ms: Cell<i64>,
    /// The last error in the node's log.
    pub(crate) last_error: RefCell<String>,
    /// Whether a call to the disk has failed in this run.
    pub(crate) had_disk_error: Cell<bool>,
    /// Whether its files were damaged after it started.
    pub(crate) was_damaged: Cell<bool>,
    pub(crate) durable_log: RefCell<DurableLog>,
    /// Replaces the runtime's clock during a pause.
    pub(super) manual_clock: Cell<Option<Duration>>,
    pub(super) recorder: Box<dyn metrics::Recorder>,
    pub(crate) metrics: Metrics,
    pub(super) heap: heap::Account,
    main: RefCell<Option<Main>>,
    runtime: OnceCell<Handle>,
    signals: RefCell<BTreeMap<i32, Arc<Notify>>>,
    pause: Cell<Pause>,
    clock_jump: Cell<Duration>,
    clock_changed: Notify,
    end: RefCell<Option<End>>,
    is_gone: Cell<bool>,
}

thread_local! {
    static PROCESSES: RefCell<Vec<Rc<Process>>> = const { RefCell::new(Vec::new()) };
    /// True while the tasks of an ended process are dropped.
    static IS_REAPING: Cell<bool> = const { Cell::new(false) };
}

/// The processes that have not been reaped.
pub(crate) fn all() -> Vec<Rc<Process>> {
    PROCESSES.with_borrow(Clone::clone)
}

/// The process that calls this function. Clients and the operator have none.
pub(crate) fn current() -> Option<Rc<Process>> {
    let runtime = Some(Handle::try_current().ok()?.id());
    PROCESSES.with_borrow(|all| all.iter().find(|it| it.runtime_id() == runtime).cloned())
}

/// Whether the caller's process has ended. Its tasks run until the end of the tick, but nothing
/// that they do has an effect.
pub(super) fn has_ended() -> bool {
    IS_REAPING.get() || current().is_some_and(|process| process.end.borrow().is_some())
}

impl Process {
    /// Starts `main` on a host after the current tick. The host must have no other process.
    pub(crate) fn start(
        (name, host): (String, IpAddr),
        disk: Option<Rc<Disk>>,
        feature_level: u64,
        main: Main,
    ) -> Rc<Self> {
        let (recorder, metrics) = roomcast_platform::metrics::recorder();
        let process = Rc::new(Self {
            name,
            host,
            machine: machine_of(host),
            disk,
            feature_level,
            started_at: clock::now(),
            wall_offset_ms: Cell::default(),
            last_error: RefCell::default(),
            had_disk_error: Cell::default(),
            was_damaged: Cell::default(),
            durable_log: RefCell::default(),
            manual_clock: Cell::default(),
            recorder: Box::new(recorder),
            metrics,
            heap: Box::leak(Box::default()),
            main: RefCell::new(Some(main)),
            runtime: OnceCell::new(),
            signals: RefCell::default(),
            pause: Cell::new(Pause::No),
            clock_jump: Cell::default(),
            clock_changed: Notify::new(),
            end: RefCell::default(),
            is_gone: Cell::default(),
        });
        let started = Rc::clone(&process);
        super::command(move |sim| {
            PROCESSES.with_borrow_mut(|all| all.push(started));
            match network::add_host(host) {
                true => sim.host(host, move || run_host(host)),
                false => sim.bounce(host),
            }
        });
        process
    }

    /// Ends the process at this instant, unless it has already ended.
    pub(crate) fn end(&self, end: End) {
        self.end.borrow_mut().get_or_insert(end);
    }

    /// Why the process ended, after its files and connections have been closed.
    pub(crate) fn ended(&self) -> Option<End> {
        self.end.borrow().clone().filter(|_| self.is_gone.get())
    }

    pub(crate) fn signal(&self, kind: SignalKind) {
        self.signal_handler(kind).notify_one();
    }

    pub(super) fn signal_handler(&self, kind: SignalKind) -> Arc<Notify> {
        Arc::clone(
            self.signals
                .borrow_mut()
                .entry(kind.as_raw_value())
                .or_default(),
        )
    }

    pub(crate) fn task_count(&self) -> usize {
        self.runtime
            .get()
            .map_or(0, |it| it.metrics().num_alive_tasks())
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.heap.held.load(Relaxed)
    }

    pub(crate) fn peak_heap_bytes(&self) -> usize {
        self.heap.peak.load(Relaxed)
    }

    /// The value of a counter, given with its labels.
    pub(crate) fn counter(&self, series: &str) -> u64 {
        let value = |line: &str| line.strip_prefix(series)?.trim().parse().ok();
        self.metrics.render().lines().find_map(value).unwrap_or(0)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.pause.get() != Pause::No
    }

    pub(super) fn is_frozen(&self) -> bool {
        matches!(self.pause.get(), Pause::Frozen { since, .. } if since < clock::now())
    }

    pub(crate) fn pause(&self) {
        if !self.is_paused() {
            self.pause.set(Pause::Requested);
            self.clock_changed.notify_one();
        }
    }

    pub(crate) fn wake(&self) {
        let Pause::Frozen { at, since } = self.pause.get() else {
            return self.pause.update(|it| {
                if it == Pause::Requested {
                    Pause::No
                } else {
                    it
                }
            });
        };
        let paused = (clock::now() - since).max(3 * clock::tick());
        self.manual_clock.set(Some(at + paused));
        self.pause.set(Pause::Waking);
        self.clock_changed.notify_one();
    }

    /// Moves the monotonic clock forward.
    pub(crate) fn jump_clock(&self, by: Duration) {
        self.clock_jump.update(|jump| jump + by);
        self.clock_changed.notify_one();
    }

    fn runtime_id(&self) -> Option<Id> {
        self.runtime.get().map(Handle::id)
    }

    /// Changes the runtime's clock, which only a task of that runtime can do.
    async fn control_clock(&self) {
        loop {
            self.clock_changed.notified().await;
            match self.pause.get() {
                Pause::Requested => {
                    let (at, since) = (clock::local(), clock::now());
                    self.manual_clock.set(Some(at));
                    tokio::time::resume();
                    self.manual_clock.set(Some(at + 2 * clock::tick()));
                    self.pause.set(Pause::Frozen { at, since });
                }
                Pause::Waking => {
                    tokio::time::pause();
                    self.manual_clock.set(None);
                    self.pause.set(Pause::No);
                }
                // The first tick of the jump only brings the end of this tick closer.
                Pause::No if !self.clock_jump.get().is_zero() => {
                    let jump = self.clock_jump.take() + clock::tick();
                    clock::jumped(jump);
                    tokio::time::advance(jump).await;
                }
                Pause::No | Pause::Frozen { .. } => {}
            }
        }
    }

    /// Drops the tasks, and closes the files and connections.
    fn reap(self: &Rc<Self>, sim: &mut turmoil::Sim<'_>, end: &End) {
        observe::count_metrics(self);
        IS_REAPING.set(true);
        self.main.take();
        match end {
            End::PowerLost => network::power_off(sim, self.host),
            _ => sim.bounce(self.host),
        }
        IS_REAPING.set(false);
        PROCESSES.with_borrow_mut(|all| all.retain(|other| !Rc::ptr_eq(other, self)));
        self.runtime_id().into_iter().for_each(threads::abandon);
        if let Some(disk) = &self.disk {
            files::close_all(disk);
            disk.disarm();
            match *end {
                End::PowerLost => disk.lose_power(),
                End::Killed | End::Exited(_) => disk.has_crashed.set(true),
                End::Stopped | End::Refused(_) => {}
            }
        }
        self.is_gone.set(true);
    }
}

fn machine_of(host: IpAddr) -> Machine {
    match (&super::plan().setup.scarcity, host) {
        (Some(it), IpAddr::V4(host)) => {
            it.machines[usize::from(host.octets()[3] - 1) % it.machines.len()]
        }
        _ => Machine::AMPLE,
    }
}

/// The software of a host. Without a process, the host rejects connections.
async fn run_host(host: IpAddr) -> turmoil::Result {
    let new = all().into_iter().find(|it| it.host == host);
    if let Some(process) = new
        && let Some(main) = process.main.take()
    {
        process.runtime.get_or_init(Handle::current);
        tokio::spawn(async {
            let end = main.await;
            current().expect("this task is the process").end(end);
        });
        process.control_clock().await;
    }
    std::future::pending().await
}

pub(super) fn after_tick(sim: &mut turmoil::Sim<'_>) {
    for process in all() {
        crate::checks::overload::check_memory(&process);
        let end = process.end.borrow().clone();
        if let Some(end) = end {
            process.reap(sim, &end);
        } else if let Pause::Frozen { at, .. } = process.pause.get() {
            process.manual_clock.set(Some(at));
        }
    }
}
