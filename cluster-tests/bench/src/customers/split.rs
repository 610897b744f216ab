//! Moves every second customer to a new cell under traffic, with the operator's commands.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::split::{OldCell, restore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::setup::{Setup, namespace_of};
use super::traffic::{Tally, Traffic};
use super::{CONCURRENCY, interval, period, require};
use crate::options::number;
use crate::report::{NO_REMARKS, Report};

const STEPS: &str = "the steps of a split";
const RESUMED_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

pub(crate) async fn run(report: &mut Report) -> io::Result<()> {
    let (setup, customers) = (Setup::new()?, number("CUSTOMERS", 1_000)?);
    let (period, interval) = (period()?, interval(customers)?);
    let old = setup.start().await?;
    let (staying, moved) = (Traffic::new(&old, interval), Traffic::new(&old, interval));
    let connects = (1..=customers).map(|customer| {
        let traffic = Arc::clone([&staying, &moved][customer % 2]);
        async move {
            let client = traffic.connect(customer).await;
            client.map(|client| traffic.run(customer, client))
        }
    });
    let mut connects = stream::iter(connects).buffer_unordered(CONCURRENCY);
    let mut tasks = JoinSet::new();
    while let Some(task) = connects.next().await {
        tasks.spawn(task.map_err(io::Error::other)?);
    }
    sleep(period).await;

    let names: Vec<String> = (1..=customers).step_by(2).map(namespace_of).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    eprintln!("{} of {customers} customers move", names.len());
    let _new = split(&setup, &old, &names, &moved, report).await?;
    sleep(period).await;
    staying.stop();
    moved.stop();
    tasks.join_all().await;
    let (staying, moved) = (staying.tally.lock(), moved.tally.lock());
    judge(&staying, &moved, names.len(), report)
}

/// Reports the time of each step, and returns the new cell.
async fn split(
    setup: &Setup,
    cluster: &Cluster,
    names: &[&str],
    moved: &Traffic,
    report: &mut Report,
) -> io::Result<Cluster> {
    let token_file = Some(setup.token_file.as_str());
    let old = OldCell {
        cluster,
        token_file,
    };
    let began = Instant::now();
    let mut previous = began;
    let mut done = |step: &str| {
        report.add(
            STEPS,
            step,
            &[("seconds", previous.elapsed().as_secs_f64())],
            NO_REMARKS,
        );
        previous = Instant::now();
    };
    old.begin(names).await?;
    done("`split begin`");
    let backup = old.back_up().await?;
    let megabytes = backup.metadata()?.len() as f64 / 1e6;
    done("`backup`");
    let mut new = restore(&setup.spec, &backup).await?;
    done("`restore --split`");
    new.run(&setup.spec).await?;
    done("the new cell starts");
    old.finish(&new).await?;
    done("`split finish`");
    moved.route_to(&new);
    let deadline = Instant::now() + RESUMED_WITHIN;
    let reconnects = || moved.tally.lock().reconnects;
    while reconnects() < names.len() && Instant::now() < deadline {
        sleep(POLL).await;
    }
    done("the clients resume");
    let pause = began.elapsed().as_secs_f64();
    old.purge(names).await?;
    done("`namespace purge`, after the pause");
    let figures = [("seconds", pause), ("backup MB", megabytes)];
    report.add(STEPS, "the whole pause", &figures, NO_REMARKS);
    Ok(new)
}

fn judge(
    staying: &Tally,
    moved: &Tally,
    moved_count: usize,
    report: &mut Report,
) -> io::Result<()> {
    for (row, tally) in [("staying", staying), ("moved", moved)] {
        let events = [
            ("lost", tally.lost as f64),
            ("repeated", tally.repeated as f64),
            ("reordered", tally.reordered as f64),
            ("failed resumes", tally.failed_resumes as f64),
            ("disconnects", tally.disconnects as f64),
            ("longest absence s", tally.longest_absence.as_secs_f64()),
        ];
        let figures = [&tally.requests.figures()[..], &events].concat();
        report.add(
            "publishes and events during a split",
            row,
            &figures,
            tally.requests.remarks(),
        );
    }
    require(
        staying.is_exact() && moved.is_exact(),
        "every resume succeeds, and every event is acknowledged and arrives once and in order",
    )?;
    let is_back = moved.reconnects >= moved_count.max(moved.disconnects);
    require(is_back, "every moved client reconnects")?;
    let disturbances = staying.requests.failed() + staying.disconnects;
    require(
        disturbances == 0,
        "no staying customer has a failed request or a disconnect",
    )
}
