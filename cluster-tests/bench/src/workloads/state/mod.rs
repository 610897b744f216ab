//! Measures the memory of the replicated state, and compares it with the sizing formula.
//! The figure is the resident memory after a snapshot and a restart, less that of an empty node.
//!
//! - `inboxes`: the operations on millions of rule-retained events.
//! - `node`: the measured node.
//! - `workload`: the events that fill it.

mod inboxes;
mod node;
mod workload;

use std::io;
use std::time::Duration;

use tokio::time::timeout;

use self::node::Node;
use self::workload::Workload;
use super::Settings;
use crate::report::Report;

/// The deadline for all measurements of one workload.
const WITHIN: Duration = Duration::from_secs(30 * 60);
const POLL: Duration = Duration::from_millis(100);
/// A node updates its gauges within this time.
const SAMPLED_WITHIN: Duration = Duration::from_millis(5_500);

pub(super) async fn run(settings: &Settings, report: &mut Report) -> io::Result<()> {
    if !settings.measures("state") && !settings.measures("inboxes") {
        return Ok(());
    }
    let empty = resident(Workload::plain(0, 0, 0)).await?;
    report.add_figure("empty node: MB of memory", 1, empty / 1e6);
    if settings.measures("state") {
        units(empty, report).await?;
    }
    if settings.measures("inboxes") {
        for events in settings.events.split(',') {
            let invalid =
                |_| io::Error::other(format!("EVENTS has `{events}`; expected: a number"));
            let count = events.parse::<usize>().map_err(invalid)?;
            timeout(WITHIN, inboxes::measure(count, empty, report)).await??;
        }
    }
    Ok(())
}

/// Adds the memory per unit. Each figure includes the unit's share of events and rooms.
async fn units(empty: f64, report: &mut Report) -> io::Result<()> {
    let (events, rooms, namespaces) = (500_000, 100_000, 20_000);
    let small_rooms = Workload::plain(4 * rooms, rooms, 1);
    let small_namespaces = Workload::plain(namespaces, namespaces, namespaces);
    let rows = [
        ("retained event", events, Workload::plain(events, 100, 1)),
        ("rule-retained event", events, Workload::inboxes(events)),
        ("room and its four events", rooms, small_rooms),
        ("namespace and its one event", namespaces, small_namespaces),
    ];
    for (unit, count, workload) in rows {
        let measured = (resident(workload).await? - empty) / count as f64;
        let predicted = workload.predicted_bytes() / count as f64;
        report.add_figure(&format!("{unit}: bytes"), 1, measured);
        report.add_figure(&format!("{unit}: bytes predicted"), 1, predicted);
    }
    Ok(())
}

/// The resident bytes of a new node after a fill, a snapshot and a restart.
async fn resident(workload: Workload) -> io::Result<f64> {
    let mut node = Node::start().await?;
    timeout(WITHIN, node.fill(workload)).await??;
    timeout(WITHIN, node.restart(workload.events)).await?
}
