//! Offers more work than the cluster has resources for, in namespaces of its own.
//!
//! - `flood`: fast publishers and slow readers.
//! - `ledger`: publishes events, and records their outcomes.
//! - `resumes`: many clients that resume at once.
//! - `socket`: a minimal Socket.IO client.

mod flood;
mod ledger;
mod resumes;
pub(crate) mod socket;

use std::time::Duration;

use tokio::time::sleep;

use crate::plan::{Load, Step};
use crate::run::Run;
use crate::world::{clock, fired, note};

pub(crate) async fn offer(run: &'static Run, load: Load, step: &Step) {
    let (name, time) = (step.action.name(), Duration::from_millis(step.for_ms));
    let traffic = || step.traffic.expect("this load needs `traffic`");
    note(
        step.traffic
            .map_or(name.clone(), |it| format!("{name}: {it:?}")),
    );
    fired(&name);
    match load {
        Load::ApiFlood | Load::SocketFlood => flood::run(run, load, traffic(), time).await,
        Load::MassResume => resumes::run(run, traffic()).await,
        Load::DiskPause => pause_disks(run, time).await,
    }
    // The bounds for liveness count from here.
    run.cluster.last_fault.set(clock::now());
}

async fn pause_disks(run: &Run, time: Duration) {
    let _allowed = run.cluster.faults.read().await;
    let disks: Vec<_> = run
        .cluster
        .nodes()
        .iter()
        .filter_map(|it| it.disk())
        .collect();
    run.disk_pause.set((clock::now(), clock::now() + time));
    disks
        .iter()
        .for_each(|it| it.hangs.update(|count| count + 1));
    sleep(time).await;
    disks
        .iter()
        .for_each(|it| it.hangs.update(|count| count - 1));
}
