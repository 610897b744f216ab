//! Operators who follow the manual. Several work at the same time, each on a different node.
//!
//! An operator knows only what the API reports. Before a step that destroys a disk, he checks what
//! the manual tells him to check, and no more.
//!
//! - `copies`: copies of all disks.
//! - `disks`: lost disks, copies and replacements.
//! - `fences`: closing, purging and moving namespaces.
//! - `members`: adding, removing and moving nodes.
//! - `restore`: backup, restore and recovery.
//! - `routine`: restarts, gateways and upgrades.
//!
//! Operators keep these rules, so the simulation does not cover what happens without them:
//!
//! - They lose one disk at a time, and put back one disk or all disks. They do neither during a
//!   removal.
//! - A restore, a recovery, copies of all disks and a second bootstrap exclude all other
//!   operations.
//! - No fault overlaps with a volume rollback, the return of a sole voter's copy, the replacement
//!   of a sole founder or a second bootstrap.
//! - They discard a disk's copy after a move or a restore, and a backup of the younger of two
//!   clusters.
//!
//! Two actions exceed what the manual guarantees: the loss of a majority, and the start of a sole
//! founder on an empty disk while all other nodes are down. The cluster must then stop serving, or
//! the younger cluster must yield, and `status` must report the problem.

mod copies;
mod disks;
pub(crate) mod fences;
mod members;
mod restore;
mod routine;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use tokio::signal::unix::SignalKind;
use tokio::sync::{Mutex, RwLock};

use crate::cluster::{Hold, Node};
use crate::plan::{Action, Operation, Step, Who};
use crate::run::Run;
use crate::world::process::End;
use crate::world::{fired, reached};

/// How long an operator waits for the condition that the manual sets for an operation.
const PATIENCE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(crate) struct Operator {
    /// Operations on the whole cluster hold the write lock, and all others a read lock.
    pub(crate) cluster: RwLock<()>,
    /// Held while a disk is lost or damaged. The cluster need not survive the loss of a second one.
    pub(crate) lost_disk: Mutex<()>,
    /// Held during a split. True if a request of an earlier split may still take effect.
    split: Mutex<bool>,
    /// The number of removals that have not finished. No disk is destroyed meanwhile.
    removals: Cell<u32>,
    /// The addresses that members have moved away from.
    moved_from: RefCell<BTreeSet<IpAddr>>,
    at_work: Cell<u32>,
}

impl Operator {
    pub(crate) fn is_removing(&self) -> bool {
        self.removals.get() > 0
    }
}

/// Performs an operation, unless the cluster has no node that it could apply to.
pub(crate) async fn perform(run: &Run, operation: Operation, step: &Step) {
    use Operation::{
        BackUpAndRestore, BootstrapTwice, LoseMajority, MoveAllDisks, RevertAllVolumes,
        RollBackAllDisks,
    };
    let operator = &run.operator;
    let _turn = match operation {
        // It takes the write lock after its backup.
        BackUpAndRestore => (None, None),
        LoseMajority | BootstrapTwice | MoveAllDisks | RollBackAllDisks | RevertAllVolumes => {
            (None, Some(operator.cluster.write().await))
        }
        _ => (Some(operator.cluster.read().await), None),
    };
    if operator.at_work.replace(operator.at_work.get() + 1) > 0 {
        reached("two operators at once");
    }
    let performed = match operation {
        Operation::AddNode => members::add(run).await,
        Operation::RemoveNode => members::remove(run, step.who).await,
        Operation::MoveNode => members::move_node(run, step).await,
        Operation::ReplaceDisk => disks::replace(run, step, false).await,
        Operation::RemoveWrongNode => disks::replace(run, step, true).await,
        Operation::CopyDisk => disks::copy(run, step).await,
        Operation::PutBackCopy => disks::put_back(run, step, false).await,
        Operation::RollBackDisk => disks::put_back(run, step, true).await,
        BootstrapTwice => disks::bootstrap_twice(run).await,
        Operation::StartGateway => routine::start_gateway(run).await,
        Operation::StopGateway => routine::stop_gateway(run).await,
        Operation::Drain => routine::drain(run, step).await,
        Operation::TransferLeader => routine::transfer_leader(run).await,
        Operation::Snapshot => routine::snapshot(run, step).await,
        Operation::ChangeSettings => crate::document::edits::change_settings(run, step).await,
        Operation::Upgrade => routine::upgrade(run).await,
        BackUpAndRestore => restore::back_up_and_restore(run, step).await,
        RollBackAllDisks => copies::roll_back(run, step).await,
        RevertAllVolumes => copies::revert(run, step).await,
        MoveAllDisks => copies::move_all(run).await,
        LoseMajority => restore::lose_majority(run, step).await,
    };
    operator.at_work.update(|count| count - 1);
    if performed.is_some() {
        fired(&Action::Operation(operation).name());
    }
}

/// A node that no other operator touches.
struct Claim(Rc<Node>);

impl Claim {
    fn new(node: Rc<Node>) -> Option<Self> {
        (!node.is_busy.replace(true)).then(|| Self(node))
    }

    /// Chooses one of `nodes` that is free.
    async fn one(run: &Run, who: Who, mut nodes: Vec<Rc<Node>>) -> Option<Self> {
        nodes.retain(|node| !node.is_busy.get());
        let node = run.choose(who, nodes).await.pop()?;
        run.cluster.contains(&node).then(|| Self::new(node))?
    }
}

impl Deref for Claim {
    type Target = Rc<Node>;

    fn deref(&self) -> &Rc<Node> {
        &self.0
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.is_busy.set(false);
        self.0.may_end.set(false);
    }
}

/// Stops a node in this way. The node stays down until the result is dropped.
async fn stop(run: &Run, node: &Rc<Node>, how: End) -> Hold {
    let hold = node.hold();
    let could_end = node.may_end.replace(true);
    match how {
        End::Stopped => node.signal(SignalKind::terminate()),
        how => node.end(how),
    }
    until_ended(run, node).await;
    node.may_end.set(could_end);
    hold
}

async fn until_ended(run: &Run, node: &Node) {
    let has_ended = async || match node.process() {
        Some(_) => Err(format!("{} has not shut down", node.name)),
        None => Ok(()),
    };
    run.until("liveness", has_ended).await;
}
