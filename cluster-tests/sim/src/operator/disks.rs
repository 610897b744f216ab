//! Lost disks, copies and replacements (docs/guides/disks.md).

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::RwLockWriteGuard;
use tokio::time::sleep;

use super::members::{start_new, try_remove};
use super::{Claim, PATIENCE, copies, members, stop};
use crate::api;
use crate::checks::durability;
use crate::cluster::{DiskCopy, Node};
use crate::plan::Step;
use crate::run::Run;
use crate::world::disk::Disk;
use crate::world::process::End;
use crate::world::{clock, fail, note, one_in, pick, reached};

/// No replacement begins later in a run. Each one copies all events, so a long series multiplies
/// the length of the run, until the list of log files alone fills a simulated segment of 8 KiB.
const LAST_REPLACEMENT: Duration = Duration::from_secs(120);

/// Returns at an instant at which the manual promises that the cluster survives a lost disk: every
/// member has been ready, no removal is under way, and `status` shows three voters. Returns the
/// voters.
pub(super) async fn until_redundant(run: &Run) -> Option<BTreeSet<u64>> {
    let deadline = clock::now() + PATIENCE;
    while clock::now() < deadline && run.cluster.members().len() >= 3 {
        let status = api::status(&*pick(&run.cluster.members())?).await;
        let members = run.cluster.members();
        let ids: BTreeSet<u64> = members.iter().map(|member| member.id.get()).collect();
        let listed = status.map(|status| status.nodes).unwrap_or_default();
        let voters = listed.iter().filter(|node| node.votes).map(|node| node.id);
        let voters: BTreeSet<u64> = voters.filter(|id| ids.contains(id)).collect();
        if voters.len() >= 3
            && ids.iter().all(|id| listed.iter().any(|it| it.id == *id))
            && members.iter().all(|member| member.is_settled.get())
            && !run.operator.is_removing()
        {
            return Some(voters);
        }
        sleep(Duration::from_millis(100)).await;
    }
    None
}

/// Waits until no fault is active and all nodes are ready. No fault begins until the result is
/// dropped.
async fn until_calm(run: &Run) -> RwLockWriteGuard<'_, ()> {
    let calm = run.cluster.faults.write().await;
    let are_ready = async || {
        for member in run.cluster.members() {
            api::ready(&member).await?;
        }
        Ok(())
    };
    run.until("liveness", are_ready).await;
    calm
}

/// Whether this node would bootstrap a cluster alone if it met no other node.
fn is_sole_founder(run: &Run, node: &Node) -> bool {
    match run.cluster.setup.uses_seeds {
        true => *run.cluster.founders.borrow() == [node.host.get()],
        false => node.knows_no_peers.get(),
    }
}

pub(super) async fn replace(run: &Run, step: &Step, removes_wrong_node: bool) -> Option<()> {
    let _only_loss = run.operator.lost_disk.lock().await;
    (clock::now() < LAST_REPLACEMENT).then_some(())?;
    let old = Claim::one(run, step.who, run.cluster.members()).await?;
    let calm = match is_sole_founder(run, &old) {
        true => Some(until_calm(run).await),
        false => None,
    };
    let voters = until_redundant(run).await?;
    let mut others = run.cluster.members();
    others.retain(|member| member.name != old.name);
    let had_vote = voters.contains(&old.id.get());
    lose_disk(run, step, old, (had_vote, removes_wrong_node)).await?;
    drop(calm);
    // The manual says that `/readyz` of the new node tells when the next node can be stopped.
    let is_as_before = run.cluster.members().len() == 3
        && others.len() == 2
        && others.iter().all(|other| run.cluster.contains(other));
    if is_as_before
        && clock::now() < LAST_REPLACEMENT
        && !run.operator.is_removing()
        && let Some(next) = pick(&others).filter(|next| !is_sole_founder(run, next) && one_in(2))
        && let Some(next) = Claim::new(next)
    {
        reached("disk lost right after a replacement");
        lose_disk(run, step, next, (true, false)).await;
    }
    Some(())
}

/// Destroys a node's disk, and returns after its replacement is ready.
async fn lose_disk(
    run: &Run,
    step: &Step,
    old: Claim,
    (had_vote, removes_wrong_node): (bool, bool),
) -> Option<()> {
    let is_sole_founder = is_sole_founder(run, &old);
    note(format!("{} loses its disk", old.name));
    old.is_settled.set(false);
    let hold = stop(
        run,
        &old,
        if one_in(2) {
            End::Killed
        } else {
            End::PowerLost
        },
    )
    .await;
    if !run.cluster.setup.uses_seeds && (is_sole_founder || one_in(2)) {
        note(format!(
            "the operator starts {} with its old ID and an empty disk",
            old.name
        ));
        old.disk.replace(Some(Disk::new()));
        old.disk()?.was_put_back.set(true);
        old.may_end.set(true);
        old.last_end.take();
        drop(hold);
        let members = run.cluster.members().len();
        let has_joined = !is_refused(run, &old).await;
        let is_unchanged = run.cluster.members().len() == members && !run.operator.is_removing();
        if has_joined && had_vote && is_unchanged {
            let detail = format!("{} is ready with the ID of a voter", old.name);
            fail("a lost disk is rejected", detail);
        }
    }
    let _hold = stop(run, &old, End::Killed).await;
    run.cluster.retire(&old);
    sleep(Duration::from_millis(step.for_ms / 8)).await;
    let wrong_removal = async {
        if removes_wrong_node {
            members::remove(run, crate::plan::Who::Any).await;
        }
    };
    let replacement = async {
        sleep(Duration::from_millis(step.for_ms / 4)).await;
        start_replacement(run, old.id.get(), old.host.get()).await;
    };
    tokio::join!(wrong_removal, replacement);
    Some(())
}

/// An empty node under a used ID must refuse to start. If the ID had no vote, it may join instead.
async fn is_refused(run: &Run, node: &Node) -> bool {
    let has_decided = async || {
        let has_refused = matches!(*node.last_end.borrow(), Some(End::Refused(_)));
        match has_refused {
            true => Ok(true),
            false => api::ready(node).await.map(|()| false),
        }
    };
    run.until("a lost disk is rejected", has_decided).await
}

async fn start_replacement(run: &Run, old_id: u64, host: IpAddr) {
    if !run.cluster.setup.uses_seeds {
        run.until("liveness", async || try_remove(run, old_id).await)
            .await;
    }
    let new = start_new(run, host).await;
    run.until_ready(&new).await;
    note(format!("{} is ready", new.name));
}

pub(super) async fn copy(run: &Run, step: &Step) -> Option<()> {
    let node = Claim::one(run, step.who, run.cluster.members()).await?;
    let status = api::status(&node).await;
    let is_of_running_node = one_in(2);
    let hold = if is_of_running_node {
        note(format!(
            "the operator takes a snapshot of the volume of {}",
            node.name
        ));
        None
    } else {
        note(format!(
            "the operator stops {} and copies its disk",
            node.name
        ));
        Some(stop(run, &node, End::Stopped).await)
    };
    node.copy.replace(Some(DiskCopy {
        image: node.disk()?.image(),
        is_of_sole_voter: status.is_none_or(|status| api::voter_count(&status) < 2)
            || run.operator.is_removing(),
        is_of_running_node,
    }));
    drop(hold);
    run.until_ready(&node).await;
    Some(())
}

pub(super) async fn put_back(run: &Run, step: &Step, keeps_inodes: bool) -> Option<()> {
    let _only_loss = run.operator.lost_disk.lock().await;
    let mut copied = run.cluster.members();
    copied.retain(|member| member.copy.borrow().is_some());
    let node = Claim::one(run, step.who, copied).await?;
    let DiskCopy {
        image,
        is_of_sole_voter,
        is_of_running_node,
    } = node.copy.borrow().clone()?;
    // Such a copy waits for every address in its configuration.
    (!is_of_sole_voter || !has_dead_seed(run)).then_some(())?;
    // The manual demands that the other nodes run. They alone can tell this node its age.
    let needs_all = keeps_inodes || is_of_sole_voter;
    let _alone_and_calm = match needs_all {
        true => Some((claim_other_members(run)?, until_calm(run).await)),
        false => None,
    };
    until_redundant(run).await?;
    node.is_settled.set(false);
    let hold = stop(run, &node, End::Killed).await;
    let disk = node.disk()?;
    disk.was_put_back.set(true);
    note(format!(
        "the operator {} the disk of {}",
        if keeps_inodes {
            "rolls back"
        } else {
            "puts back a copy of"
        },
        node.name
    ));
    disk.write_image(if keeps_inodes { image } else { image.copied() });
    // The peers may not detect this rollback, so the manual requires the marker. An omitted marker
    // must be harmless if every other member has all committed entries.
    if keeps_inodes && is_of_running_node {
        if others_have_equal_logs(run, &node) {
            reached("snapshot of a running node rolled back");
        } else {
            note("the operator marks the disk as rolled back");
            run.until("recovery", async || copies::mark(&disk).await)
                .await;
        }
    }
    drop(hold);
    run.until_ready(&node).await;
    Some(())
}

fn others_have_equal_logs(run: &Run, node: &Node) -> bool {
    let mut others = run.cluster.members();
    others.retain(|member| member.name != node.name);
    let log_ends = |member: &Rc<Node>| Some(durability::log_ends(&*member.process()?));
    BTreeSet::from_iter(others.iter().map(log_ends)).len() == 1
}

/// Whether a seed is the address of no member.
pub(super) fn has_dead_seed(run: &Run) -> bool {
    let is_vacant = |host: &IpAddr| {
        run.cluster
            .members()
            .iter()
            .all(|it| it.host.get() != *host)
    };

    run.cluster.setup.uses_seeds && run.cluster.founders.borrow().iter().any(is_vacant)
}

/// Claims all members but the one that the caller has. Fails if another operator has one.
fn claim_other_members(run: &Run) -> Option<Vec<Claim>> {
    let members = run.cluster.members();
    let count = members.len();
    let claims: Vec<Claim> = members.into_iter().filter_map(Claim::new).collect();
    (claims.len() + 1 == count).then_some(claims)
}

/// The manual admits that this creates a second cluster. It promises that the younger cluster
/// stops serving after the two have met, and that both report the problem.
pub(super) async fn bootstrap_twice(run: &Run) -> Option<()> {
    let members = run.cluster.members();
    let founder: Rc<Node> = members
        .iter()
        .find(|node| is_sole_founder(run, node))?
        .clone();
    let _calm = until_calm(run).await;
    until_redundant(run).await?;
    note(format!(
        "the operator stops all nodes, and starts {} on an empty disk",
        founder.name
    ));
    let mut holds = Vec::new();
    for node in run.cluster.nodes() {
        holds.push((Rc::clone(&node), stop(run, &node, End::Killed).await));
    }
    let old_id = founder.id.get();
    founder.is_hidden.set(true);
    founder.disk.replace(Some(Disk::new()));
    holds.retain(|(node, _)| !Rc::ptr_eq(node, &founder));
    crate::document::apply_until_ready(run, std::slice::from_ref(&founder), true).await;
    note("the operator starts the other members");
    holds.retain(|(node, _)| !node.is_member());
    let has_yielded = async || match api::ready(&founder).await {
        Ok(()) => Err("the younger cluster still serves".to_owned()),
        Err(_) => Ok(()),
    };
    run.until("one cluster", has_yielded).await;
    if api::problems(&founder)
        .await
        .is_none_or(|problems| problems.is_empty())
    {
        fail(
            "honest status",
            "the younger of two clusters reports no problem",
        );
    }
    let older = members.iter().find(|it| !Rc::ptr_eq(it, &founder))?;
    let says_so = async || match api::problems(older).await {
        Some(problems) if !problems.is_empty() => Ok(()),
        _ => Err("the older of two clusters reports no problem".to_owned()),
    };
    run.until("honest status", says_so).await;
    let _hold = stop(run, &founder, End::Killed).await;
    run.cluster.retire(&founder);
    start_replacement(run, old_id, founder.host.get()).await;
    Some(())
}
