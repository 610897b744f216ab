//! Tests of entries that have disappeared from the logs of running nodes.

use std::ops::RangeInclusive;

use bytes::Bytes;
use roomcast_proto::command::{Publish, op::Kind};
use roomcast_raft::{Part, RetainedHistory, StateMachine as _};
use roomcast_state::{HistoryFrom, HistoryPage};
use roomcast_testkit::wait::{ensure, eventually, until_within};
use roomcast_types::ids::Position;

use super::*;
use crate::{Completion, Wait, WholeReplica};

const LIMIT: Duration = Duration::from_secs(90);

/// Retains every entry except these.
struct Without(Vec<u64>);

impl RetainedHistory for Without {
    fn first(&self, _: u32) -> u64 {
        0
    }

    fn retained(&self, _: u32, indexes: RangeInclusive<u64>) -> Option<Vec<Part>> {
        // The small size makes every segment worth rewriting.
        let (number, bytes) = (0, 1);
        let others = indexes.filter(|index| !self.0.contains(index));
        Some(
            others
                .map(|index| Part {
                    index,
                    number,
                    bytes,
                })
                .collect(),
        )
    }

    fn trim(&self, _: &Bytes, _: &[u32]) -> Option<Bytes> {
        None
    }
}

fn replica(node: &Cluster) -> WholeReplica {
    node.groups()[0].replica.whole().unwrap()
}

fn history(node: &Cluster) -> HistoryPage {
    replica(node).read(|state| state.room_events("/", "inbox", HistoryFrom::Oldest, 100))
}

/// Fills several log files with one event per entry.
async fn publish(node: &Cluster) -> Vec<Position> {
    for number in 0..30 {
        let publish = Kind::Publish(Publish {
            namespace: "/".to_owned(),
            rooms: vec!["inbox".to_owned()],
            event: vec![b'x'; 100_000].into(),
            key: Some(number.to_string()),
            ..Publish::default()
        });
        let attempt = || async {
            let (sender, result) = tokio::sync::oneshot::channel();
            let done = Completion::Call(Box::new(|result, _| sender.send(result).unwrap()));
            node.groups()[0].submit(publish.clone(), done);
            result.await.unwrap().map_err(|error| error.to_string())
        };
        eventually(LIMIT, Duration::from_millis(100), attempt).await;
    }
    history(node).positions
}

/// Rewrites a node's files without the entries of these events, as a repair does.
async fn remove(node: &Cluster, events: &[Position]) {
    let (consensus, entries) = (
        node.consensus(),
        Vec::from_iter(events.iter().map(|at| at.index)),
    );
    let attempt = || async {
        let snapshot = consensus.snapshot(0).await.unwrap();
        consensus.purge(0, snapshot).await.unwrap();
        consensus.reclaim(Without(entries.clone())).await.unwrap();
        let lacking = consensus.lacking(0, entries.clone()).await.unwrap();
        ensure(
            lacking == entries && consensus.status(0).first > entries[0],
            "an entry remains",
        )
    };
    eventually(LIMIT, Duration::from_millis(100), attempt).await;
}

/// Removes two events from all nodes, and a third one from all but the first node.
async fn only_the_events_without_a_copy_are_lost(node_count: u64) {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_nodes(root.path(), node_count).await;
    let mut events = publish(&nodes[0]).await;
    remove(&nodes[0], &events[2..4]).await;
    for node in &nodes[1..] {
        remove(node, &events[2..5]).await;
    }
    nodes
        .iter()
        .for_each(|node| replica(node).recheck_entries());
    let is_complete = || nodes.iter().all(|node| !replica(node).lacks_entries());
    until_within(LIMIT, "no node lacks an entry", is_complete).await;

    let [first, last] = [2, 3].map(|at| replica(&nodes[0]).numbering().offset(events[at]));
    let report = format!(r#"namespace "/", room "inbox": 2 events from offset {first} to {last}"#);
    events.drain(2..4);
    for node in &nodes {
        let page = history(node);
        assert_eq!((&page.positions, page.complete), (&events, false));
        let read = node.groups()[0]
            .history
            .page("/", &events[1..3], Wait::Unlimited);
        assert_eq!(read.await.unwrap().len(), 2);
        let is_reported = || replica(node).recent_losses() == [report.as_str()];
        until("the loss is reported once", is_reported).await;
    }
    join_all(nodes.iter().map(|node| node.consensus().shutdown())).await;
}

#[tokio::test]
async fn an_event_becomes_a_gap_only_if_no_member_has_it() {
    only_the_events_without_a_copy_are_lost(3).await;
}

#[tokio::test]
async fn a_single_node_reports_a_gap_for_the_events_that_it_lacks() {
    only_the_events_without_a_copy_are_lost(1).await;
}
