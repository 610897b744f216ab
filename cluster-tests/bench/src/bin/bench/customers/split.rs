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
use super::traffic::{Report, Traffic};
use super::{CONCURRENCY, interval, option, period, print_header, require};

const RESUMED_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

pub(crate) async fn run() -> io::Result<()> {
    let (setup, customers) = (Setup::new()?, option("CUSTOMERS", 1_000)?);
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
    println!("{} of {customers} customers move", names.len());
    let _new = split(&setup, &old, &names, &moved).await?;
    sleep(period).await;
    staying.stop();
    moved.stop();
    tasks.join_all().await;
    let (staying, moved) = (staying.report.lock(), moved.report.lock());
    judge(&staying, &moved, names.len())
}

/// Prints the time of each step, and returns the new cell.
async fn split(
    setup: &Setup,
    cluster: &Cluster,
    names: &[&str],
    moved: &Traffic,
) -> io::Result<Cluster> {
    let token_file = Some(setup.token_file.as_str());
    let old = OldCell {
        cluster,
        token_file,
    };
    print_header("step | seconds");
    let began = Instant::now();
    let mut previous = began;
    let mut done = |step: &str| {
        println!("| {step} | {:.1} |", previous.elapsed().as_secs_f64());
        previous = Instant::now();
    };
    old.begin(names).await?;
    done("`split begin`");
    let backup = old.back_up().await?;
    let megabytes = backup.metadata()?.len() as f64 / 1e6;
    done(&format!("`backup` ({megabytes:.1} MB)"));
    let mut new = restore(&setup.spec, &backup).await?;
    done("`restore --split`");
    new.run(&setup.spec).await?;
    done("the new cell starts");
    old.finish(&new).await?;
    done("`split finish`");
    moved.route_to(&new);
    let deadline = Instant::now() + RESUMED_WITHIN;
    let reconnects = || moved.report.lock().reconnects;
    while reconnects() < names.len() && Instant::now() < deadline {
        sleep(POLL).await;
    }
    done("the clients resume");
    println!(
        "| **the whole pause** | {:.1} |",
        began.elapsed().as_secs_f64()
    );
    old.purge(names).await?;
    done("`namespace purge`, after the pause");
    Ok(new)
}

fn judge(staying: &Report, moved: &Report, moved_count: usize) -> io::Result<()> {
    print_header(
        "customers | events | lost | repeated | reordered | failed resumes | disconnects | \
         longest absence | publishes: p50, p99, longest | failed attempts",
    );
    for (name, report) in [("staying", staying), ("moved", moved)] {
        println!(
            "| {name} | {} | {} | {} | {} | {} | {} | {:.1} s | {} | {} |",
            report.requests.succeeded(),
            report.lost,
            report.repeated,
            report.reordered,
            report.failed_resumes,
            report.disconnects,
            report.longest_absence.as_secs_f64(),
            report.requests.show_latencies(),
            report.requests.show_failures(),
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
