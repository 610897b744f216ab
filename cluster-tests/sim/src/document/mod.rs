//! Creates the cluster, applies its document, and checks what the document promises.
//!
//! - `contents`: what the operators put into the document.
//! - `edits`: operators who change it during faults, compete and retry.
//! - `history`: which contents each version may have.
//! - `nodes`: checks statuses, disks and a cluster without a document.
//! - `visitors`: clients and API callers who lose and regain their rights.
//!
//! # Where each invariant is checked
//!
//! 1. A version has one content, and a retry commits nothing more (`edits`).
//! 2. Only an operator changes the settings (`nodes`).
//! 3. A ready node never returns to an older version (`nodes`).
//! 4. After `apply`, no node grants a withdrawn right, and no later event reaches a session through
//!    it (`visitors`). If a clock has jumped, a node that `apply` has given up gets one more lease.
//! 5. A restored or copied cluster admits nobody before the next `apply` (`nodes`).
//! 6. Every group gets the last version ([`finish`]).
//! 7. A lower limit waits for its confirmation (`edits`, `nodes`). Room rules that are removed and
//!    put back lose no event (`backend`).
//! 8. Empty disks create no cluster without an operator, and two operators create one ([`begin`]).
//! 9. `apply` succeeds after the faults have ended (`edits`).
//! 10. No disk, backup or log line has a secret in clear text (`nodes`).
//!
//! A lone node in development mode creates its cluster and applies an empty document, so 5 and 8
//! exempt it. The checks of 1 to 4 end with a restore, which can undo versions.

mod contents;
pub(crate) mod edits;
mod history;
mod nodes;
pub(crate) mod visitors;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use roomcast::internal::Operator;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::contents::Contents;
use self::history::History;
pub(crate) use self::nodes::{check_no_secret, check_status};
use crate::api;
use crate::backend::Rules;
use crate::cluster::{Node, secret};
use crate::plan::Who;
use crate::run::Run;
use crate::world::{fail, note, one_in, pick, reached};

const APPLIES: &str = "apply succeeds";
const IN_EFFECT: &str = "a document is in effect";
/// The `--timeout` of one command. It covers an election and the end of a lost node's lease.
const APPLY_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Documents {
    /// What the operators' file has now.
    checkout: Cell<Contents>,
    history: RefCell<History>,
    /// Whether `history` has every commit since the start of the clients.
    has_history: Cell<bool>,
    /// The version with which each node was last ready, by name.
    served: RefCell<BTreeMap<String, u64>>,
    /// The version that follows the faults, and grants every right.
    last_version: Cell<Option<u64>>,
}

impl Documents {
    pub(crate) fn new() -> Self {
        let first = Contents {
            serial: 1,
            ..Contents::default()
        };
        Self {
            checkout: Cell::new(first),
            history: RefCell::default(),
            has_history: Cell::default(),
            served: RefCell::default(),
            last_version: Cell::default(),
        }
    }

    /// The newest version that `apply` has reported as in effect everywhere.
    pub(crate) fn in_effect(&self) -> u64 {
        self.history.borrow().in_effect
    }

    fn edit(&self, change: impl FnOnce(&mut Contents)) -> Contents {
        let mut contents = self.checkout.get();
        contents.serial += 1;
        change(&mut contents);
        self.checkout.set(contents);
        contents
    }
}

/// Whether the history describes the cluster.
fn is_recorded(run: &Run) -> bool {
    run.documents.has_history.get() && run.cluster.restored_at.get().is_none()
}

fn connect<'a>(seeds: impl IntoIterator<Item = &'a Node>) -> Operator {
    let seeds = seeds.into_iter().map(Node::peer_address);
    Operator::new(seeds.collect(), Some(&secret()))
}

/// Runs `roomcast apply --confirm` once, and returns the version.
async fn apply_once(run: &Run, members: &[Rc<Node>], creates: bool) -> Result<u64, String> {
    let bundle = run.documents.checkout.get().bundle(run.cluster.setup);
    let operator = connect(members.iter().map(|it| &**it));
    let applied = operator.apply(&bundle, creates, true, APPLY_TIMEOUT).await;
    applied.map(|it| it.version).map_err(|it| it.to_string())
}

/// Gives a cluster its document, and returns the version after all `members` are ready. A crash
/// can begin another epoch, which clears the document again, so the operator repeats the command.
pub(crate) async fn apply_until_ready(run: &Run, members: &[Rc<Node>], creates: bool) -> u64 {
    let attempt = async || {
        let version = apply_once(run, members, creates).await?;
        for member in members {
            api::ready(member).await?;
        }
        Ok(version)
    };
    let version = run.until(APPLIES, attempt).await;
    note(format!("the operator has applied version {version}"));
    version
}

/// Does what `roomcast apply --watch` does, until the future is dropped.
pub(crate) async fn keep_applying(run: &Run) {
    loop {
        apply_once(run, &run.cluster.members(), false).await.ok();
        sleep(Duration::from_millis(500)).await;
    }
}

/// Creates the cluster unless it has the data of a release, and applies the first document.
pub(crate) async fn begin(run: &Run) {
    let (members, creates) = (run.cluster.members(), run.cluster.setup.release.is_none());
    if creates && !run.cluster.has_lone_member() && one_in(4) {
        nodes::check_wait_for_creation(run).await;
    }
    let rival = async {
        if creates && one_in(4) {
            let reversed = Vec::from_iter(members.iter().rev().cloned());
            apply_until_ready(run, &reversed, true).await;
            reached("two operators created a cluster");
        }
    };
    let (version, ()) = tokio::join!(apply_until_ready(run, &members, creates), rival);
    let mut ids = BTreeSet::new();
    for member in &members {
        ids.extend(api::status(member).await.map(|it| it.cluster_id));
    }
    if ids.len() > 1 {
        fail("one cluster", format!("the founders are in {ids:?}"));
    }
    let documents = &run.documents;
    (documents.history).replace(History::starting_with(version, documents.checkout.get()));
    documents.has_history.set(true);
}

/// Follows the start of members that were restored, or whose disks are all copies.
pub(crate) async fn apply_again(run: &Run) {
    if !run.cluster.has_lone_member() {
        nodes::check_closed(run).await;
    }
    apply_until_ready(run, &run.cluster.members(), false).await;
}

/// Undoes all edits after the faults, and checks that every node and group follows.
pub(crate) async fn finish(run: &Run, visitors: JoinHandle<()>) {
    const CONVERGES: &str = "every group gets the document";
    // The next commit would repair a group that has stayed behind.
    let have_converged = async || nodes::have_converged(run, None).await;
    run.until(CONVERGES, have_converged).await;
    if crate::world::plan().has_edits() {
        if run.cluster.rules.take().may_hide() && run.cluster.setup.has_backend {
            reached("room rules removed and put back");
        }
        let undo = |it: &mut Contents| (it.withholds, it.rules) = ([false; 3], Rules::Initial);
        let contents = run.documents.edit(undo);
        let applied = edits::apply(run, Who::Any, contents, false).await;
        edits::check_pending(&applied, "lifecycle_records");
        run.documents.last_version.set(Some(applied.version));
        visitors.await.expect("the visitors do not panic");
        run.documents.has_history.set(false);
        run.until(CONVERGES, have_converged).await;
        run.until(APPLIES, async || confirm(run).await).await;
        let has_limit = async || nodes::have_converged(run, Some(contents)).await;
        run.until(CONVERGES, has_limit).await;
    }
    nodes::check_disks(run);
}

/// Runs `roomcast config confirm`.
async fn confirm(run: &Run) -> Result<(), String> {
    let node = pick(&run.cluster.running()).ok_or("no node is running")?;
    let confirmed = api::post(&node, "/v1/confirm-settings", json!({})).await;
    confirmed.map(drop).map_err(|error| error.to_string())
}
