//! `make load-search`: searches for loads that break the reference deployment.
//! docs/internals/testing.md, "The load search", has the checks.
//!
//! Environment:
//! - `SEED` (random) is the first of `SEEDS` (1) seeds. Seed 0 performs every operation.
//! - `KEEP_GOING=1` continues after a failure.
//! - `SHOW=1` prints the plans without running them.
//! - `TRACE=1` prints what the nodes report about their memory, to help explain a failure.
//! - `VERBOSE=1` adds each plan, the costs of its phases and the outcomes of its operations.
//!
//! Modules:
//! - `alerts`: the check of the critical alerts.
//! - `budget`: shrinks a plan to what one machine can generate.
//! - `bystanders`: the users that the load must not affect.
//! - `callers`: the clients and API callers of the load.
//! - `client`: their connections, which can be slow or stall.
//! - `clock`: deadlines that tolerate a busy machine.
//! - `cost`: the check of the CPU time.
//! - `driver`: performs the phases of a plan.
//! - `ledger`: the check of acknowledged events.
//! - `nodes`: the cluster, and the checks of its memory and its restart.
//! - `operations`: a generator for every client event and API route.
//! - `plan`: the load of a seed.
//! - `run`: one run with all checks.
//! - `scene`: the names and values of a plan.
//! - `shapes`: JSON values.
//! - `site`: what the threads of a run share.
//! - `sizes`: the dimensions of a load.
//! - `summary`: the outcomes of a search.

mod alerts;
mod budget;
mod bystanders;
mod callers;
mod client;
mod clock;
mod cost;
mod driver;
mod ledger;
mod nodes;
mod operations;
mod plan;
mod run;
mod scene;
mod shapes;
mod site;
mod sizes;
mod summary;
#[cfg(test)]
mod tests;

use std::io;
use std::time::Instant;

use roomcast_cluster_tests::process::roomcast_binary;
use tokio::signal::unix::{SignalKind, signal};

use self::plan::Plan;
use self::run::Run;
use self::site::Finding;
use self::summary::Summary;
use crate::options::{is_on, number, text};

/// Runs the selected seeds. After a signal, it still prints the summary.
pub(crate) async fn run() -> io::Result<()> {
    let invalid = |text| io::Error::other(format!("SEED is `{text}`; expected: 0 or more"));
    let first = match text("SEED") {
        Some(text) => text.parse().map_err(|_| invalid(text))?,
        None => rand::random_range(1..1_000_000_000_u64),
    };
    let seeds = (first..).take(number("SEEDS", 1)?);
    if is_on("SHOW") {
        seeds.for_each(|seed| println!("seed {seed}\n{}", Plan::of(seed)));
        return Ok(());
    }
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut summary = Summary::default();
    let search = async {
        for seed in seeds {
            if let Err(error) = examine(seed, &mut summary).await {
                println!("seed {seed} cannot run: {error}");
                summary.aborted.push(seed);
            }
            if !summary.has_passed() && !is_on("KEEP_GOING") {
                break;
            }
        }
        Ok(())
    };
    let ended = tokio::select! {
        ended = search => ended,
        _ = interrupt.recv() => Err(io::ErrorKind::Interrupted.into()),
        _ = terminate.recv() => Err(io::ErrorKind::Interrupted.into()),
    };
    summary.print();
    match summary.has_passed() {
        true => ended,
        false => ended.and(Err(io::Error::other("a seed has failed"))),
    }
}

async fn examine(seed: u64, summary: &mut Summary) -> io::Result<()> {
    let (plan, start) = (Plan::of(seed), Instant::now());
    let mut run = Run::of(&plan).await?;
    let mut unconfirmed = Vec::new();
    if !run.findings.is_empty() && run.findings.iter().all(|finding| finding.is_timing) {
        let again = Run::of(&plan).await?.findings;
        let is_repeated = |finding: &Finding| again.iter().any(|one| one.check == finding.check);
        (run.findings, unconfirmed) = run.findings.into_iter().partition(is_repeated);
        run.findings
            .extend(again.into_iter().filter(|finding| !finding.is_timing));
    }
    if let Some(remark) = run.cap_remark.as_ref().filter(|_| summary.seeds == 0) {
        println!("{remark}");
    }
    let verdict = if run.findings.is_empty() {
        "passed"
    } else {
        "FAILED"
    };
    println!(
        "seed {seed} {verdict} in {:.0?}: {}",
        start.elapsed(),
        figures(&run)
    );
    for finding in &unconfirmed {
        println!("  not confirmed by a second run: {finding}");
    }
    for finding in &run.findings {
        let doubt = finding.is_timing && run.disturbance.is_some();
        let doubt = if doubt {
            " (the run was disturbed)"
        } else {
            ""
        };
        println!("  {finding}{doubt}");
    }
    if is_on("VERBOSE") || !run.findings.is_empty() {
        println!("{plan}");
    }
    if is_on("VERBOSE") {
        print_details(&run);
    }
    if !run.findings.is_empty() {
        let binary = roomcast_binary()?;
        println!(
            "  repeat:  make load-search SEED={seed} TESTED={}",
            binary.display()
        );
        let checks = run.findings.iter().map(|finding| finding.check);
        summary.failed.push((seed, checks.collect()));
    }
    summary.seeds += 1;
    summary
        .unconfirmed
        .extend(unconfirmed.first().map(|_| seed));
    summary.disturbed += u64::from(run.disturbance.is_some());
    summary.filled += u64::from(run.measured.has_filled);
    summary.incomplete += u64::from(run.measured.is_incomplete);
    summary.compared += u64::from(run.tenth.is_some());
    summary.intact_events += run.intact_events;
    summary.has_gauge |= run.unaccounted_bytes.is_some();
    summary.outcomes.add(&run.measured.outcomes);
    Ok(())
}

/// How near a run came to breaking the checks.
fn figures(run: &Run) -> String {
    let mut parts = vec![format!(
        "peak {} of {} MiB",
        run.peak.bytes >> 20,
        run.peak.limit >> 20
    )];
    parts.extend((run.unaccounted_bytes).map(|bytes| format!("{} MiB unaccounted", bytes >> 20)));
    parts.push(format!(
        "bystanders waited {:.0}% of their limit",
        100.0 * run.worst_wait
    ));
    parts.extend(run.measured.has_filled.then(|| "state filled".to_owned()));
    parts.extend((run.disturbance).map(|percent| format!("disturbed ({percent}% of the time)")));
    let futile = run.measured.outcomes.futile();
    if !futile.is_empty() {
        parts.push(format!("no success of {}", futile.join(" or ")));
    }
    if run.measured.is_incomplete {
        parts.push("the load did not reach its size in time".to_owned());
    }
    parts.join(", ")
}

fn print_details(run: &Run) {
    for (index, cost) in run.measured.costs.iter().enumerate() {
        let tenth = run.tenth.as_ref().and_then(|tenth| tenth.costs.get(index));
        let costs = [Some(cost), tenth].into_iter().flatten();
        let costs = costs.map(|cost| format!("{:.2} s for {} kB", cost.net(), cost.bytes / 1_000));
        let costs = Vec::from_iter(costs).join(", and at a tenth ");
        println!("  CPU time of phase {}: {costs}", index + 1);
    }
    run.measured.outcomes.print();
}
