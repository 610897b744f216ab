//! Tests of several nodes in one process.

mod divergence;
mod losses;
mod settings;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use roomcast_platform::edge;
use roomcast_proto::command::{DeleteEvent, Offset, Publish, op::Kind};
use roomcast_raft::{Config, PeerAddress, Timings};
use roomcast_state::FEATURE_LEVEL;
use roomcast_testkit::wait::until;
use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Cluster;
use super::startup::Startup;
use crate::propose::completion::Completion;
use crate::tasks::erasure::Erasures;
use crate::tasks::retention;

async fn start_nodes(root: &Path, count: u64) -> Vec<Arc<Cluster>> {
    start_groups(root, count, 1).await
}

async fn start_groups(root: &Path, count: u64, groups: u32) -> Vec<Arc<Cluster>> {
    let (mut members, mut listeners) = (Vec::new(), Vec::new());
    for id in 1..=count {
        let listener = edge::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        members.push(PeerAddress { id, address });
        listeners.push(listener);
    }
    let starts = members.iter().zip(listeners).map(|(member, listener)| {
        let dir = root.join(member.id.to_string());
        Cluster::join(Startup {
            consensus: Config {
                groups,
                ..Config::small(member.id, &dir, members.clone())
            },
            ..Startup::single_node(&dir, listener)
        })
    });
    let started = timeout(Duration::from_secs(30), try_join_all(starts)).await;
    started.expect("the nodes start in time").unwrap()
}

fn renews_own_lease(node: &Cluster) -> bool {
    let group = &node.groups()[0];
    let capacity = node.consensus().peers().memory.state_bytes() as u64;
    group.renew_as_leader(group.pending.incarnation(), FEATURE_LEVEL, capacity)
}

#[tokio::test(flavor = "current_thread")]
async fn a_leader_renews_no_lease_after_a_pause_until_a_quorum_responds() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_nodes(root.path(), 3).await;
    let renews = || nodes.iter().any(|node| renews_own_lease(node));
    until("the leader renews its lease", renews).await;

    // This blocks the runtime's only thread, so no task runs before the assertions.
    std::thread::sleep(Timings::regional().election_max * 2);
    let leads = nodes.iter().any(|node| node.consensus().status(0).leading);
    assert!(leads, "the status is outdated");
    assert!(!renews(), "no quorum has responded since the pause");

    until("a leader renews its lease again", renews).await;
    join_all(nodes.iter().map(|node| node.consensus().shutdown())).await;
}

async fn submit(node: &Cluster, kind: Kind) {
    let (reply, outcome) = oneshot::channel();
    let completion = Completion::Call(Box::new(move |outcome, _| {
        reply.send(outcome).ok();
    }));
    node.groups()[0].submit(kind, completion);
    outcome.await.unwrap().unwrap();
}

/// Counts the occurrences of a text in all files below a path.
fn copies(path: &Path, text: &str) -> usize {
    let Ok(files) = std::fs::read_dir(path) else {
        let bytes = std::fs::read(path).unwrap_or_default();
        return String::from_utf8_lossy(&bytes).matches(text).count();
    };
    files.flatten().map(|file| copies(&file.path(), text)).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_event_and_its_duplicate_leave_all_disks_of_a_quiet_cluster() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_nodes(root.path(), 3).await;
    let replica = |node: &Cluster| node.groups()[0].replica.whole().unwrap();
    let serve = || nodes.iter().all(|node| node.local.serves().is_ok());
    until("all nodes serve", serve).await;
    for key in ["secret", "public", "secret"] {
        let publish = Publish {
            namespace: "/".to_owned(),
            event: format!("[\"{key} text\"]").into(),
            key: Some(key.to_owned()),
            ..Publish::default()
        };
        submit(&nodes[0], Kind::Publish(publish)).await;
    }
    let view = replica(&nodes[0]).view();
    let secret = view.payloads(0..=u64::MAX)[0].position;
    let offset = Some(Offset {
        epoch: view.epoch().unwrap(),
        index: secret.index,
        op: secret.op,
    });
    let namespace = "/".to_owned();
    submit(
        &nodes[0],
        Kind::DeleteEvent(DeleteEvent { namespace, offset }),
    )
    .await;
    let count = |text| copies(root.path(), text);
    until("all disks have both copies", || count("secret text") >= 6).await;

    for node in &nodes {
        let erasures = Erasures::new(Duration::from_secs(1), Duration::ZERO);
        let (consensus, replicas) = (node.consensus().clone(), vec![replica(node)]);
        edge::spawn(retention::run(
            consensus,
            replicas,
            Arc::default(),
            u64::MAX,
            erasures,
        ));
    }
    let is_erased = || (count("secret text"), count("public text")) == (0, 3);
    until("only the other event is stored", is_erased).await;
    join_all(nodes.iter().map(|node| node.consensus().shutdown())).await;
}

#[tokio::test]
async fn event_streams_leave_connections_for_the_clients_of_a_quiet_customer() {
    let root = tempfile::tempdir().unwrap();
    let node = start_nodes(root.path(), 1).await.remove(0);
    node.set_memory_limit(128 << 20);
    let pool = &node.memory().connections;
    let _clients = pool.charge("/busy", pool.capacity() / 5 * 4);
    let follow = |namespace: String| {
        let slot = node.reserve_stream_slot(&namespace)?;
        let bytes = limits::API_CONNECTION_BYTES + limits::TLS_CONNECTION_BYTES;
        Some((slot, pool.charge("API connections", bytes)))
    };
    let busy = Vec::from_iter((0..300).map_while(|_| follow("/busy".to_owned())));
    let others = Vec::from_iter((0..300).map_while(|number| follow(format!("/{number}"))));
    assert!(busy.len() > 20 && others.len() > 20);
    assert!(pool.free() >= pool.capacity() / 16);
    node.consensus().shutdown().await;
}
