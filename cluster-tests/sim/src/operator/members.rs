//! Adding, removing and moving nodes (docs/guides/cluster.md).

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{Claim, PATIENCE, stop};
use crate::api;
use crate::cluster::Node;
use crate::plan::{Step, Who};
use crate::run::Run;
use crate::world::disk::Disk;
use crate::world::process::End;
use crate::world::{note, one_in, pick, reached};

const MEMBERS_MAX: usize = 6;

/// Sends a command to any member.
async fn command(run: &Run, path: &str, body: Value) -> Result<Value, String> {
    let mut members = run.cluster.running();
    members.retain(|node| node.is_member() && !node.is_hidden.get());
    let member = pick(&members).ok_or("no member is running")?;
    let response = api::post(&member, path, body.clone()).await;
    let response =
        response.map_err(|error| format!("{path} {body} at {}: {error}", member.name))?;
    serde_json::from_slice(&response).map_err(|error| error.to_string())
}

/// A new address, or one that another node has left.
pub(super) fn free_host(run: &Run) -> IpAddr {
    let mut vacant = run.cluster.vacant_hosts.borrow_mut();
    match vacant.pop_if(|_| !one_in(3)) {
        Some(host) => {
            reached("address reused");
            host
        }
        None => run.cluster.new_host(),
    }
}

/// Marks an address as free for other nodes.
pub(super) fn vacate(run: &Run, host: IpAddr) {
    // An empty node at the address of a sole founder could bootstrap a second cluster.
    if *run.cluster.founders.borrow() != [host] {
        run.cluster.vacant_hosts.borrow_mut().push(host);
    }
}

pub(super) async fn add(run: &Run) -> Option<()> {
    let has_room = || (run.cluster.members().len() < MEMBERS_MAX).then_some(());
    has_room()?;
    let host = free_host(run);
    if run.operator.moved_from.borrow().contains(&host) {
        timeout(PATIENCE, until_unlisted(run, host)).await.ok()?;
        has_room()?;
        reached("member added at the old address of a moved one");
    }
    let node = start_new(run, host).await;
    run.until_ready(&node).await;
    note(format!("{} is ready", node.name));
    Some(())
}

/// Waits until the `status` of no member lists a peer at an address. Before that, the cluster
/// cannot tell a new member at this address from a replacement.
async fn until_unlisted(run: &Run, host: IpAddr) {
    let address = format!("{host}:5000");
    for member in run.cluster.members() {
        while api::status(&member).await.is_none_or(|status| {
            let mut others = status.nodes.iter().filter(|it| it.id != status.node_id);
            status.groups.is_empty() || others.any(|it| it.address == address)
        }) {
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Starts a new member with an empty disk.
pub(super) async fn start_new(run: &Run, host: IpAddr) -> Claim {
    let mut id = 0;
    if !run.cluster.setup.uses_seeds {
        let body = json!({ "address": format!("{host}:5000") });
        let added = run.until("liveness", async || {
            command(run, "/v1/add-node", body.clone()).await
        });
        id = added.await["id"].as_u64().expect("the response has an ID");
    }
    let node = run.cluster.add(host, Some(Disk::new()), id);
    note(format!("the operator adds {} at {host}", node.name));
    Claim::new(node).expect("a new node is free")
}

/// Runs `remove-node` once. A member that does not know the ID may only lag, so the operator then
/// checks that no member lists it.
pub(super) async fn try_remove(run: &Run, id: u64) -> Result<(), String> {
    let remove = async |accepts: bool| {
        let body = json!({ "id": id, "accept_missing_events": accepts });
        command(run, "/v1/remove-node", body).await
    };
    let outcome = match remove(false).await {
        // The operator removes only nodes that do not return.
        Err(error) if error.contains("--accept-missing-events") => remove(true).await,
        outcome => outcome,
    };
    let Err(error) = outcome else {
        return Ok(());
    };
    if error.contains("would have no majority") {
        reached("removal rejected for lack of a quorum");
    }
    if !error.contains("there is no node") {
        return Err(error);
    }
    for member in run
        .cluster
        .members()
        .iter()
        .filter(|member| member.id.get() != id)
    {
        let status = api::status(member).await.ok_or_else(|| error.clone())?;
        if status.groups.is_empty() || status.nodes.iter().any(|node| node.id == id) {
            return Err(error);
        }
    }
    Ok(())
}

pub(super) async fn remove(run: &Run, who: Who) -> Option<()> {
    let node = Claim::one(run, who, run.cluster.members()).await?;
    // The last members that have the data stay.
    let staying = run.cluster.members().into_iter();
    let staying = staying.filter(|other| other.is_settled.get() && !other.is_busy.get());
    (staying.count() > 0).then_some(())?;
    note(format!("the operator removes {}", node.name));
    run.operator.removals.update(|count| count + 1);
    node.may_end.set(true);
    node.last_end.take();
    let disk = node.disk()?;
    disk.is_leaving.set(true);
    let mut removed = None;
    let is_gone = async || {
        if let Some(End::Stopped) = &*node.last_end.borrow()
            && node.process().is_none()
        {
            return Ok(true);
        }
        if let Some(End::Refused(reason)) = &*node.last_end.borrow()
            && reason.contains("removed")
        {
            return Ok(true);
        }
        // A removed node with seeds that restarts joins again under a new ID.
        let status = api::status(&node)
            .await
            .filter(|status| !status.groups.is_empty());
        node.id
            .set(status.map_or(node.id.get(), |status| status.node_id));
        if removed != Some(node.id.get()) {
            match try_remove(run, node.id.get()).await {
                // Of two members, only one has a vote.
                Err(error) if error.contains("the last voter") => return Ok(false),
                outcome => outcome?,
            }
            removed = Some(node.id.get());
        }
        Err(format!("{} was removed but has not shut down", node.name))
    };
    if !run.until("liveness", is_gone).await {
        note(format!("{} is the last voter and stays", node.name));
        disk.is_leaving.set(false);
        run.operator.removals.update(|count| count - 1);
        return None;
    }
    let _hold = stop(run, &node, End::Killed).await;
    run.cluster.retire(&node);
    remove_at(run, node.host.get()).await;
    run.operator.removals.update(|count| count - 1);
    note(format!("{} is removed", node.name));
    vacate(run, node.host.get());
    restart_stranded(run).await;
    Some(())
}

/// Removes every member that `status` still lists at an address.
async fn remove_at(run: &Run, host: IpAddr) {
    let address = format!("{host}:5000");
    let is_clean = async || {
        let member = pick(&run.cluster.members()).ok_or("there is no member")?;
        let status = api::status(&member).await.filter(|status| status.ready);
        let status = status.ok_or_else(|| format!("{} is not ready", member.name))?;
        match status.nodes.iter().find(|node| node.address == address) {
            Some(left) => try_remove(run, left.id)
                .await
                .and(Err(format!("{address} is listed"))),
            None => Ok(()),
        }
    };
    run.until("liveness", is_clean).await;
}

pub(super) async fn move_node(run: &Run, step: &Step) -> Option<()> {
    let node = Claim::one(run, step.who, run.cluster.members()).await?;
    note(format!("the operator stops {} to move it", node.name));
    let hold = stop(run, &node, End::Stopped).await;
    sleep(Duration::from_millis(step.for_ms / 4)).await;
    let old_host = node.host.replace(free_host(run));
    run.operator.moved_from.borrow_mut().insert(old_host);
    vacate(run, old_host);
    node.copy.take();
    node.knows_no_peers.set(false);
    note(format!("{} moves to {}", node.name, node.host.get()));
    drop(hold);
    run.until_ready(&node).await;
    restart_stranded(run).await;
    let is_known = async || {
        for other in run.cluster.running().iter().filter(|it| !it.is_member()) {
            let status = api::status(other).await.ok_or("a gateway has no status")?;
            let listed = status.nodes.iter().find(|it| it.id == node.id.get());
            if listed.is_some_and(|it| it.address != node.peer_address()) {
                return Err(format!(
                    "{} has an old address of {}",
                    other.name, node.name
                ));
            }
        }
        Ok(())
    };
    run.until("liveness", is_known).await;
    Some(())
}

/// Restarts the gateways and the joining members whose configuration names no member any more.
pub(super) async fn restart_stranded(run: &Run) {
    let is_stranded = |node: &Rc<Node>| {
        let is_joining = !node.is_settled.get() && !node.knows_no_peers.get();
        (!node.is_member() || is_joining) && !run.cluster.knows_a_member(node)
    };
    for node in run.cluster.running().into_iter().filter(is_stranded) {
        note(format!(
            "the operator restarts {} with new addresses",
            node.name
        ));
        stop(run, &node, End::Killed).await;
    }
}
