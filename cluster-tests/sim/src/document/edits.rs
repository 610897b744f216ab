//! Operators who change the document, and the checks of the responses that they get.

use std::rc::Rc;
use std::time::Duration;

use roomcast::internal::{DocumentError, InEffect};
use tokio::time::sleep;

use super::contents::Contents;
use super::{APPLIES, connect, is_recorded};
use crate::checks::minority::LEASE_MAX;
use crate::cluster::Node;
use crate::plan::{Action, Edit, Step, Who};
use crate::run::Run;
use crate::world::{clock, fail, fired, note, one_in, random, random_ms, reached, reached_at};

const ONE_CONTENT: &str = "one content per version";
pub(super) const HOLDS_LIMITS: &str = "a lower limit waits";

pub(crate) async fn perform(run: &Run, edit: Edit, step: &Step) {
    let _turn = run.operator.cluster.read().await;
    let end = clock::now() + Duration::from_millis(step.for_ms);
    let series = async || loop {
        let withholds = [(); 3].map(|()| one_in(2));
        let contents = run.documents.edit(|it| it.withholds = withholds);
        apply(run, step.who, contents, one_in(3)).await;
        if clock::now() >= end {
            break;
        }
        sleep(random_ms(100..2_000)).await;
    };
    match edit {
        Edit::ChangeAccess => series().await,
        Edit::TwoWriters => drop(tokio::join!(series(), series())),
        Edit::MistakenLimit => {
            let contents = Contents {
                has_mistaken_limit: true,
                ..run.documents.edit(|_| {})
            };
            let applied = apply(run, step.who, contents, false).await;
            check_pending(&applied, "retention_count");
        }
    }
    fired(&Action::Edit(edit).name());
}

/// Changes the lease, a limit and the backend's room rules.
pub(crate) async fn change_settings(run: &Run, step: &Step) -> Option<()> {
    let rules = run.cluster.rules.get().edited();
    run.cluster.rules.set(rules);
    let values = Some((random(3..7), random(10..1_000)));
    let contents = (run.documents).edit(|it| (it.lease_and_rooms, it.rules) = (values, rules));
    apply(run, step.who, contents, false).await;
    Some(())
}

pub(super) fn check_pending(applied: &InEffect, key: &str) {
    let mut pending = applied.pending.iter();
    match pending.any(|it| it.key.replace('-', "_") == key) {
        true => reached("lower limit held"),
        false => fail(HOLDS_LIMITS, format!("{key} is not pending in {applied:?}")),
    }
}

/// Repeats the preview and the commit, each time at another member, until they succeed.
pub(super) async fn apply(run: &Run, who: Who, contents: Contents, confirms: bool) -> InEffect {
    note(format!("the operator applies {contents:?}"));
    let mut who = Some(who);
    let attempt = async || {
        let mut members = run.cluster.members();
        members.retain(|it| it.is_settled.get());
        let chosen = run.choose(who.take().unwrap_or(Who::Any), members).await;
        let node = Rc::clone(chosen.last().ok_or("no member was chosen")?);
        let request = Request {
            run,
            node: &node,
            contents,
            confirms,
        };
        let applied = request.preview_and_commit().await;
        applied.map_err(|error| format!("apply at {}: {error}", node.name))
    };
    run.until(APPLIES, attempt).await
}

#[derive(Clone, Copy)]
struct Request<'a> {
    run: &'a Run,
    node: &'a Node,
    contents: Contents,
    confirms: bool,
}

impl Request<'_> {
    async fn preview_and_commit(self) -> Result<InEffect, DocumentError> {
        let bundle = self.contents.bundle(self.run.cluster.setup);
        let preview = connect([self.node]).preview(&bundle).await?;
        // Another writer can commit while this one reads the preview.
        sleep(random_ms(0..100)).await;
        let applied = self.commit(preview.version).await?;
        if preview.is_unchanged {
            reached("repeated apply found its document");
            if applied.version != preview.version && !self.confirms {
                let (old, new) = (preview.version, applied.version);
                fail(ONE_CONTENT, format!("version {new} repeats version {old}"));
            }
        } else if one_in(3) {
            self.commit_late(preview.version).await;
        }
        Ok(applied)
    }

    /// Sends a commit whose version has been replaced: a duplicate, or that of a slower writer.
    async fn commit_late(mut self, replaces: u64) {
        if one_in(2) {
            self.contents.serial = self.run.documents.edit(|_| {}).serial;
            self.contents.withholds = self.contents.withholds.map(|it| !it);
        }
        self.commit(replaces).await.ok();
    }

    async fn commit(self, replaces: u64) -> Result<InEffect, DocumentError> {
        let (run, contents, name) = (self.run, self.contents, &self.node.name);
        let (history, bundle) = (&run.documents.history, contents.bundle(run.cluster.setup));
        let number = (history.borrow_mut()).begin(contents, replaces, self.confirms);
        reached_at("commit of a document sent", self.node.host.get());
        let operator = connect([self.node]);
        let outcome = operator.commit(&bundle, replaces, self.confirms).await;
        let serial = contents.serial;
        note(format!(
            "edit {serial} of version {replaces} at {name}: {outcome:?}"
        ));
        match &outcome {
            Ok(applied) => {
                self.has_version(applied.version);
                history.borrow_mut().has_no_effect(number);
                self.is_in_effect(applied).await;
            }
            Err(DocumentError::Unconfirmed { version, .. }) => {
                reached("document committed, but not confirmed");
                self.has_version(*version);
            }
            Err(DocumentError::Conflict(_)) => {
                reached("commit of a document rejected as outdated");
                history.borrow_mut().has_no_effect(number);
            }
            Err(DocumentError::Invalid(error)) => fail(APPLIES, format!("{name} says: {error}")),
            Err(DocumentError::Unavailable(_)) => {
                reached("commit of a document without an outcome")
            }
        }
        outcome
    }

    fn has_version(self, version: u64) {
        let mut history = self.run.documents.history.borrow_mut();
        if is_recorded(self.run)
            && let Err(error) = history.observe(version, self.contents.subscribers_max())
        {
            fail(ONE_CONTENT, format!("{} says: {error}", self.node.name));
        }
    }

    /// From now on, no node may decide by an earlier version.
    async fn is_in_effect(self, applied: &InEffect) {
        let confirmed = applied.members + applied.gateways;
        if confirmed < self.run.cluster.nodes().len() {
            reached("document in effect without a node");
            // A leader whose clock jumps ends a lease before its holder does.
            if clock::last_jump().is_some_and(|at| clock::now() < at + LEASE_MAX) {
                sleep(LEASE_MAX).await;
            }
        }
        let mut history = self.run.documents.history.borrow_mut();
        history.in_effect = history.in_effect.max(applied.version);
    }
}
