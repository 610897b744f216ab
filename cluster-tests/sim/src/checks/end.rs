//! What must hold after all faults have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::payload;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::api;
use crate::backend::Backend;
use crate::clients::jumps;
use crate::clients::{Order, Phase, ROOMS};
use crate::cluster::Node;
use crate::plan::Retention;
use crate::run::Run;
use crate::world::{clock, fail, pick};

/// A node can lose its lease or a peer connection this long after a fault has ended. The keepalive
/// of a half-open data connection fails after eight seconds.
const AFTERMATH: Duration = Duration::from_secs(9);

pub(crate) async fn check(
    run: &'static Run,
    backend: JoinHandle<Option<Backend>>,
    access: JoinHandle<()>,
    visitors: JoinHandle<()>,
) {
    run.clients.phase.set(Phase::Finishing);
    if run.cluster.setup.scarcity.is_some() && has_lagged(run).await {
        sleep(AFTERMATH).await;
    }
    sleep((run.cluster.last_fault.get() + AFTERMATH).saturating_sub(clock::now())).await;
    for node in run.cluster.nodes() {
        run.until_ready(&node).await;
    }
    // The end of a detour is the last effect of a fault: it closes the connections on it.
    let are_direct = async || super::links::are_direct(run).await;
    run.until("liveness", are_direct).await;
    run.until("liveness", async || clients_are_idle(run)).await;
    let all_delivered = async || {
        let missing = run
            .clients
            .books
            .borrow()
            .iter()
            .find_map(|book| book.missing());
        missing.map_or(Ok(()), Err)
    };
    run.until("P4", all_delivered).await;
    let has_all_events = async || {
        let missing = "a user with a token does not receive the last event";
        access.is_finished().then_some(()).ok_or(missing.to_owned())
    };
    run.until("liveness", has_all_events).await;
    super::overload::finish(run);
    // Without a fault, no connection may break, whichever nodes its requests reach.
    run.is_calm.set(true);
    run.clients.order(Order::Probe);
    run.until("liveness", async || clients_are_idle(run)).await;
    run.until("P4", all_delivered).await;
    for node in run.cluster.nodes() {
        run.until("P8", async || presence_is_exact(run, &node).await)
            .await;
        let book_count = run.clients.books.borrow().len();
        for book in 0..book_count {
            check_history(run, &node, book).await;
        }
    }
    let has_finished = async || {
        backend
            .is_finished()
            .then_some(())
            .ok_or("the backend's write fails".to_owned())
    };
    run.until("liveness", has_finished).await;
    let backend = backend.await.expect("the backend does not panic");
    crate::document::finish(run, visitors).await;
    if let Some(backend) = &backend {
        backend.check_rooms().await;
    }
    run.clients.phase.set(Phase::Leaving);
    sleep(Duration::from_millis(500)).await;
    run.until("equal replicas", async || replicas_agree(run).await)
        .await;
    super::resources::check(run).await;
    if let Some(backend) = backend.filter(|_| run.cluster.setup.rests) {
        super::rest::check(run, &backend).await;
    }
}

/// Waits until the slower nodes have caught up. Returns whether that took long.
async fn has_lagged(run: &Run) -> bool {
    let applied = async || {
        let statuses = join_all(run.cluster.nodes().iter().map(|it| api::status(it))).await;
        let groups = statuses.iter().flatten().flat_map(|it| &it.groups);
        Vec::from_iter(groups.map(|it| (it.group, it.applied)))
    };
    let (began, due) = (clock::now(), applied().await);
    let is_behind =
        |own: &(u32, u64), all: &[(u32, u64)]| all.iter().any(|it| it.0 == own.0 && it.1 > own.1);
    // After a rollback of all disks, no node may reach a gateway's earlier position.
    let caught_up = async || {
        let current = applied().await;
        let lags = |own| is_behind(own, &due) && is_behind(own, &current);
        match current.iter().any(lags) {
            true => Err("a node does not catch up".to_owned()),
            false => Ok(()),
        }
    };
    run.until("liveness", caught_up).await;
    clock::now() - began > Duration::from_secs(1)
}

fn clients_are_idle(run: &Run) -> Result<(), String> {
    let seats = run.clients.seats.borrow();
    match seats
        .iter()
        .find(|seat| !seat.has_vanished.get() && seat.idle_as.borrow().is_none())
    {
        Some(seat) => Err(format!(
            "{} is not served; its last error: {}",
            seat.name,
            seat.last_error.borrow()
        )),
        None => Ok(()),
    }
}

async fn get(node: &Node, path: &str) -> Result<Value, String> {
    api::get(node, path)
        .await
        .map_err(|error| format!("{path} at {}: {error}", node.name))
}

/// The connected members of each namespace's main room are exactly its clients.
async fn presence_is_exact(run: &Run, node: &Node) -> Result<(), String> {
    for (book, namespace) in run.clients.namespaces().iter().enumerate() {
        let page = get(
            node,
            &format!("/v1/members?namespace={namespace}&room={}", ROOMS[0]),
        )
        .await?;
        let members = page["members"].as_array().into_iter().flatten();
        let listed: BTreeSet<_> = members
            .filter_map(|it| Some(it["id"].as_str()?.to_owned()))
            .collect();
        let seats = run.clients.seats.borrow();
        let present = seats
            .iter()
            .filter(|seat| seat.book == book && !seat.has_vanished.get());
        let present: BTreeSet<_> = present
            .filter_map(|seat| seat.idle_as.borrow().clone())
            .collect();
        if listed != present {
            return Err(format!(
                "{} lists {page} in {namespace}, but connected are {present:?}",
                node.name
            ));
        }
    }
    Ok(())
}

/// A node's history has every acknowledged event that the cluster retains, at its position.
async fn check_history(run: &Run, node: &Node, book: usize) {
    let (mut events, mut complete_after) = (BTreeMap::new(), BTreeMap::new());
    for room in ROOMS {
        let (listed, is_complete) = history(run, node, (book, room), None).await;
        let position =
            |event: &Value| run.clients.books.borrow_mut()[book].position(event["offset"].as_str());
        for event in &listed {
            let arguments = event["args"].as_array();
            events.insert(position(event), arguments.and_then(|it| payload::check(it)));
        }
        // Retention leaves gaps, so an incomplete history is read again from one of its events.
        if is_complete {
            complete_after.insert(room, Offset::default());
        } else if let Some(start) = pick(&listed)
            && let (later, true) = history(run, node, (book, room), Some(&start)).await
            && listed.ends_with(&later)
        {
            complete_after.insert(room, position(&start));
        }
    }
    let book = &mut run.clients.books.borrow_mut()[book];
    let is_complete = |room: &&str| complete_after.get(room) == Some(&Offset::default());
    let keeps_all = run.cluster.setup.retention == Retention::Everything && book.is_exact;
    if keeps_all && !ROOMS.iter().all(is_complete) {
        let (namespace, name) = (&book.namespace, &node.name);
        fail(
            "P6",
            format!("the history of {namespace} at {name} is incomplete"),
        );
    }
    book.check_history(&node.name, &complete_after, events);
}

/// Reads the events of a room after an event, and whether the node says that none is missing.
async fn history(
    run: &Run,
    node: &Node,
    (book, room): (usize, &str),
    after: Option<&Value>,
) -> (Vec<Value>, bool) {
    let namespace = &run.clients.namespaces()[book];
    let group = run.clients.group_of(book);
    let newest = run.clients.newest_acknowledged()[group];
    let start = |at: &Value| format!("&after={}", at["offset"].as_str().unwrap_or_default());
    let (mut events, mut is_complete) = (Vec::new(), true);
    let mut after = after.map(start).unwrap_or_default();
    loop {
        let query = format!("/v1/history?namespace={namespace}&room={room}&limit=500{after}");
        let read = async || {
            let status = api::status(node).await.ok_or("no status")?;
            let is_current = status
                .groups
                .get(group)
                .is_some_and(|it| jumps::number(group, it.applied) >= newest);
            is_current.then_some(()).ok_or("the node lags")?;
            get(node, &query).await
        };
        let page = run.until("P1", read).await;
        is_complete &= page["complete"] == true;
        events.extend(page["events"].as_array().into_iter().flatten().cloned());
        if page["more"] != true {
            return (events, is_complete);
        }
        after = start(&page);
    }
}

/// All nodes reach the same entry, and those with a replica have the same state there.
async fn replicas_agree(run: &Run) -> Result<(), String> {
    let nodes = run.cluster.nodes();
    let statuses = nodes
        .iter()
        .map(|node| api::status_at(node, "/v1/status?hash=true"));
    let statuses = futures_util::future::join_all(statuses).await;
    let (mut positions, mut hashes) = (BTreeSet::new(), BTreeSet::new());
    for (node, status) in nodes.iter().zip(statuses) {
        let groups = status.ok_or("a node does not respond")?.groups;
        let counted = groups.iter().map(|it| (it.applied, it.connected, it.away));
        positions.insert(Vec::from_iter(counted));
        // A gateway has no hash.
        if node.is_member() || groups.iter().all(|it| !it.hash.is_empty()) {
            hashes.insert(Vec::from_iter(groups.into_iter().map(|it| it.hash)));
        }
    }
    (positions.len() == 1 && hashes.len() == 1)
        .then_some(())
        .ok_or(format!(
            "the nodes have the states {positions:?} {hashes:?}"
        ))
}
