//! `bench [SUITE]` measures real node processes. `ROOMCAST_BIN` names their binary, and `TMPDIR`
//! holds their data, which should be on a real disk. All options are environment variables.
//!
//! The results go to standard output: Markdown tables of medians with their ranges, or with
//! `JSON=1`, the values of every run. Progress goes to standard error. Server CPU is the user and
//! system time of all server processes.
//!
//! Without a suite, the program runs the workloads in the module `workloads`. The header of each
//! suite's module lists its options.
//!
//! - `customers`: the suites `cells`, `split`, `neighbours` and `flood`.
//! - `load`: the loads that the suites share, and the other servers.
//! - `meter`: the CPU time of a measurement, and the reasons to doubt it.
//! - `options`: reads the environment.
//! - `overload`: the suite `overload`.
//! - `report`: the results, and their two formats.
//! - `restarts`: the suite `restarts`.
//! - `search`: the suite `search`, which prints its own results.
//! - `workloads`: the costs of single operations, such as a delivery or a connect.

mod customers;
mod load;
mod meter;
mod options;
mod overload;
mod report;
mod restarts;
mod search;
mod workloads;

use std::io;
use std::process::{Command, ExitCode};
use std::sync::LazyLock;
use std::time::Duration;

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::process::roomcast_binary;
use tokio::runtime::Builder;

use crate::customers::{bounded, cells, neighbours, split};
use crate::meter::Meter;
use crate::report::Report;

/// The warm-up before each measurement.
const WARM_UP: Duration = Duration::from_secs(2);
/// Time for allocators and logs to settle.
const REST: Duration = Duration::from_secs(3);

/// Whether the measured program is a release without `roomcast apply`.
static PREDATES_APPLY: LazyLock<bool> = LazyLock::new(|| {
    let help = roomcast_binary().and_then(|it| Command::new(it).args(["apply", "-h"]).output());
    help.is_ok_and(|output| !output.status.success())
});

/// A cluster whose nodes exit with this program, however it ends.
fn spec_of(count: usize) -> ClusterSpec {
    ClusterSpec {
        is_bound: true,
        predates_apply: *PREDATES_APPLY,
        ..ClusterSpec::new(count)
    }
}

fn run(arguments: &[&str], report: &mut Report) -> io::Result<()> {
    // One thread leaves the other core to the server. A rolling restart also runs proxies and
    // checks every delivery, which would add to its latencies.
    let mut runtime = match arguments {
        ["restarts"] => Builder::new_multi_thread(),
        _ => Builder::new_current_thread(),
    };
    runtime.enable_all().build()?.block_on(async {
        match arguments {
            [] => workloads::run(report).await,
            ["overload"] => overload::run(report).await,
            ["restarts"] => restarts::run(report).await,
            ["search"] => search::run().await,
            ["cells"] => bounded(cells::run(report)).await,
            ["split"] => bounded(split::run(report)).await,
            ["neighbours"] => bounded(neighbours::run(report)).await,
            ["flood"] => bounded(neighbours::flood(report)).await,
            _ => Err(io::Error::other(format!(
                "got `{}`; expected no argument, or one of: overload, restarts, search, cells, \
                 split, neighbours, flood",
                arguments.join(" ")
            ))),
        }
    })
}

/// After an error, the finished results are still printed.
fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let mut report = Report::default();
    let ended = run(&arguments, &mut report);
    if options::is_on("JSON") {
        report.print_json();
    } else {
        report.print_tables();
    }
    if let Err(error) = ended {
        eprintln!("bench: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
