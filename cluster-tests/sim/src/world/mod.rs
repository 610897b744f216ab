//! The machines on which the nodes run. turmoil schedules them and carries their packets.
//!
//! A process runs one simulation on one thread, so the world's state is thread-local.
//!
//! - `bandwidth`: the speed of the links between nodes.
//! - `clock`: monotonic and wall-clock time.
//! - `disk`: which data is durable, and disk faults.
//! - `edge`: the node's interface to this world.
//! - `files`: the file system calls of libc.
//! - `heap`: the memory that each process holds.
//! - `heap_profile`: which code holds that memory.
//! - `network`: TCP connections, partitions and backpressure.
//! - `observe`: the nodes' logs, metrics and panics.
//! - `process`: one run of a node.
//! - `system`: the clocks and the randomness of libc.
//! - `threads`: blocking code as coroutines.
//!
//! The *trace* of a run is a hash of every byte that was sent or written, with its time. `make
//! sim-check` verifies that one build gives the same trace for a seed in every process. Any change
//! of the code can change what a seed does. So can a kernel that lists directories in another
//! order.
//!
//! Log segments, the log cache and snapshot chunks are smaller than real ones, so that short runs
//! fill them. While a task is blocked on a thread, as in a cancelled start, all syncs of its node
//! end at once. A real node would wait for the disk.

pub(crate) mod bandwidth;
pub(crate) mod clock;
pub(crate) mod disk;
mod edge;
mod files;
mod heap;
mod heap_profile;
pub(crate) mod network;
mod observe;
pub(crate) mod process;
mod system;
mod threads;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::thread::LocalKey;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use xxhash_rust::xxh3::Xxh3;

use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;

/// A change of the network or a host. turmoil accepts these only between two ticks.
type Command = Box<dyn FnOnce(&mut turmoil::Sim<'_>)>;

thread_local! {
    static IS_ACTIVE: Cell<bool> = const { Cell::new(false) };
    static RNG: RefCell<StdRng> = RefCell::new(StdRng::seed_from_u64(0));
    static TRACE: RefCell<Xxh3> = const { RefCell::new(Xxh3::new()) };
    static OUTCOME: RefCell<Outcome> = RefCell::default();
    static LAST_REACHED: RefCell<BTreeMap<String, (Duration, IpAddr)>> = RefCell::default();
    static COMMANDS: RefCell<Vec<Command>> = const { RefCell::new(Vec::new()) };
    static PLAN: Cell<Option<&'static Plan>> = const { Cell::new(None) };
}

/// Makes this thread's clocks, randomness and files simulated. The thread must be new, because the
/// standard library seeds its hash maps once per thread.
pub(crate) fn enter(plan: &'static Plan) {
    PLAN.set(Some(plan));
    RNG.set(StdRng::seed_from_u64(plan.seed));
    IS_ACTIVE.set(true);
    system::skip_calibration();
    clock::start();
    observe::install();
    roomcast_platform::edge::install(&edge::Edge);
}

/// Returns what has happened, and gives the thread its real clocks and files back.
pub(crate) fn leave() -> Outcome {
    process::all()
        .iter()
        .for_each(|it| observe::count_metrics(it));
    IS_ACTIVE.set(false);
    Outcome {
        trace: format!("{:016x}", TRACE.with_borrow(Xxh3::digest)),
        simulated_ms: clock::now().as_millis() as u64,
        ..OUTCOME.take()
    }
}

fn is_active() -> bool {
    IS_ACTIVE.get()
}

/// Runs `work` while a flag is false.
fn switched_off<T>(flag: &'static LocalKey<Cell<bool>>, work: impl FnOnce() -> T) -> T {
    let before = flag.replace(false);
    let result = work();
    flag.set(before);
    result
}

pub(crate) fn plan() -> &'static Plan {
    PLAN.get().expect("the simulation has started")
}

pub(crate) fn random(range: Range<u64>) -> u64 {
    RNG.with_borrow_mut(|rng| rng.random_range(range))
}

/// True once in `times` on average.
pub(crate) fn one_in(times: u64) -> bool {
    random(0..times) == 0
}

pub(crate) fn pick<T: Clone>(items: &[T]) -> Option<T> {
    (!items.is_empty()).then(|| items[random(0..items.len() as u64) as usize].clone())
}

pub(crate) fn random_ms(range: Range<u64>) -> Duration {
    Duration::from_millis(random(range))
}

/// Adds bytes to the hash of all that happened.
fn trace(bytes: &[u8]) {
    TRACE.with_borrow_mut(|trace| {
        trace.update(&clock::now().as_millis().to_le_bytes());
        trace.update(bytes);
    });
}

/// Adds a line to the timeline.
pub(crate) fn note(text: impl AsRef<str>) {
    let line = format!("{:8.3} s  {}", clock::now().as_secs_f64(), text.as_ref());
    trace(line.as_bytes());
    if observe::is_verbose() {
        eprintln!("{line}");
    }
    OUTCOME.with_borrow_mut(|outcome| outcome.timeline.push(line));
}

/// Reports a broken promise. The run ends after the current tick.
pub(crate) fn fail(promise: &str, detail: impl Into<String>) {
    if !has_failed() {
        let (promise, detail) = (promise.to_owned(), detail.into());
        note(format!("{promise} is broken"));
        OUTCOME.with_borrow_mut(|outcome| outcome.violation = Some(Violation { promise, detail }));
    }
}

pub(crate) fn has_failed() -> bool {
    OUTCOME.with_borrow(|outcome| outcome.violation.is_some())
}

/// Counts a fault or an operator's action that took effect.
pub(crate) fn fired(kind: &str) {
    OUTCOME.with_borrow_mut(|outcome| increment(&mut outcome.faults, kind));
}

/// Counts a rare situation.
pub(crate) fn reached(probe: &str) {
    assert!(crate::probes::exists(probe), "unknown probe: {probe}");
    OUTCOME.with_borrow_mut(|outcome| increment(&mut outcome.probes, probe));
    if let Some(process) = process::current().filter(|_| !process::has_ended()) {
        LAST_REACHED
            .with_borrow_mut(|all| all.insert(probe.to_owned(), (clock::now(), process.host)));
    }
}

/// Counts a situation that the simulator causes at a node.
pub(crate) fn reached_at(probe: &str, host: IpAddr) {
    reached(probe);
    LAST_REACHED.with_borrow_mut(|all| all.insert(probe.to_owned(), (clock::now(), host)));
}

/// When a node last reached a probe, and the node's host.
pub(crate) fn last_reached(probe: &str) -> Option<(Duration, IpAddr)> {
    LAST_REACHED.with_borrow(|all| all.get(probe).copied())
}

pub(crate) fn has_reached(probe: &str) -> bool {
    OUTCOME.with_borrow(|outcome| outcome.probes.contains_key(probe))
}

fn increment(counts: &mut BTreeMap<String, u64>, name: &str) {
    *counts.entry(name.to_owned()).or_default() += 1;
}

/// Runs `command` after the current tick.
pub(crate) fn command(command: impl FnOnce(&mut turmoil::Sim<'_>) + 'static) {
    COMMANDS.with_borrow_mut(|commands| commands.push(Box::new(command)));
}

/// Runs every host for one tick.
pub(crate) fn step(sim: &mut turmoil::Sim<'_>) -> turmoil::Result<bool> {
    let is_finished = sim.step()?;
    clock::set(sim.elapsed());
    bandwidth::after_tick();
    process::after_tick(sim);
    COMMANDS.take().into_iter().for_each(|command| command(sim));
    Ok(is_finished)
}
