//! What must hold after all faults have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roomcast_cluster_tests::payload;
use serde_json::Value;
use tokio::time::sleep;

use crate::api;
use crate::clients::{Order, Phase, ROOMS};
use crate::cluster::{CLIENTS, Node};
use crate::plan::Retention;
use crate::run::Run;
use crate::world::{fail, network};

pub(crate) async fn check(run: &Run) {
    for node in run.cluster.nodes() {
        run.until_ready(&node).await;
    }
    run.clients.phase.set(Phase::Finishing);
    run.until("liveness", async || clients_are_idle(run)).await;
    // Without a fault, no connection may break, whichever nodes its requests reach.
    run.is_calm.set(true);
    run.clients.order(Order::Probe);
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
    for node in run.cluster.nodes() {
        run.until("P8", async || presence_is_exact(run, &node).await)
            .await;
        let book_count = run.clients.books.borrow().len();
        for book in 0..book_count {
            check_history(run, &node, book).await;
        }
    }
    run.clients.phase.set(Phase::Leaving);
    sleep(Duration::from_millis(500)).await;
    run.until("equal replicas", async || replicas_agree(run).await)
        .await;
    run.until("P11", async || is_at_baseline(run)).await;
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
    let namespaces: Vec<_> = run
        .clients
        .books
        .borrow()
        .iter()
        .map(|it| it.namespace.clone())
        .collect();
    for (book, namespace) in namespaces.iter().enumerate() {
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
    let (namespace, newest) = {
        let book = &run.clients.books.borrow()[book];
        (book.namespace.clone(), book.newest_acknowledged)
    };
    let mut events = BTreeMap::new();
    let mut is_complete = true;
    for room in ROOMS {
        let mut query = format!("/v1/history?namespace={namespace}&room={room}&limit=500");
        let first_page = query.clone();
        loop {
            let read = async || {
                let status = api::status(node).await.ok_or("no status")?;
                let group = run.clients.group_of(book);
                (status
                    .groups
                    .get(group)
                    .is_some_and(|it| it.applied >= newest))
                .then_some(())
                .ok_or("the node lags")?;
                get(node, &query).await
            };
            let page = run.until("P1", read).await;
            is_complete &= page["complete"] == true;
            for event in page["events"].as_array().into_iter().flatten() {
                let at = run.clients.books.borrow_mut()[book].position(event["offset"].as_str());
                events.insert(
                    at,
                    event["args"]
                        .as_array()
                        .and_then(|args| payload::check(args)),
                );
            }
            if page["more"] != true {
                break;
            }
            query = format!(
                "{first_page}&after={}",
                page["offset"].as_str().unwrap_or_default()
            );
        }
    }
    let book = &mut run.clients.books.borrow_mut()[book];
    if !is_complete && run.cluster.setup.retention == Retention::Everything && book.is_exact {
        fail(
            "P6",
            format!("the history of {namespace} at {} is incomplete", node.name),
        );
    }
    book.check_history(&node.name, is_complete, events);
}

/// All nodes reach the same state.
async fn replicas_agree(run: &Run) -> Result<(), String> {
    let nodes = run.cluster.nodes();
    let statuses = nodes
        .iter()
        .map(|node| api::status_at(node, "/v1/status?hash=true"));
    let mut states = BTreeSet::new();
    for status in futures_util::future::join_all(statuses).await {
        let groups = status.ok_or("a node does not respond")?.groups;
        states.insert(Vec::from_iter(
            groups.into_iter().map(|it| (it.applied, it.hash)),
        ));
    }
    (states.len() == 1)
        .then_some(())
        .ok_or(format!("the nodes have the states {states:?}"))
}

/// After its clients have left, a node has only the tasks that its groups and peers need.
fn is_at_baseline(run: &Run) -> Result<(), String> {
    let (groups, nodes) = (run.cluster.setup.groups as usize, run.cluster.nodes());
    let tasks_max = 35 + 12 * groups + (nodes.len() - 1) * (30 + 5 * groups);
    for node in &nodes {
        let connections = network::connection_count(node.host.get(), CLIENTS);
        let tasks = node.process().map_or(0, |process| process.task_count());
        if connections > 0 || tasks > tasks_max {
            let name = &node.name;
            return Err(format!(
                "{name} has {connections} client connections and {tasks} tasks; \
                 expected: none and at most {tasks_max}"
            ));
        }
    }
    Ok(())
}
