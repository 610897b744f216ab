//! `roomcast-bench`: a load test for a running cluster (docs/guides/sizing.md).
//!
//! - `client`: a connection that receives the events of one room.
//! - `connection`: connects to the namespace, and retries.
//! - `options`: the command line.
//! - `progress`: the lines on stderr, and the generator's own load.
//! - `publisher`: a connection that publishes its share of the events.
//! - `report`: the result and the exit code.
//! - `run`: the phases of a run, and the state that its connections share.
//! - `target`: a URL and its transport.

mod client;
mod connection;
mod options;
mod progress;
mod publisher;
mod report;
mod run;
mod target;

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;

use crate::options::Options;
use crate::progress::note;
use crate::report::Verdict;

/// The exit code if there is no report. Clap uses it too.
const NO_REPORT: u8 = 2;

async fn test(options: Options) -> io::Result<Verdict> {
    let is_json = options.json;
    let Some(report) = run::run(options).await? else {
        return Ok(Verdict::Interrupted);
    };
    match is_json {
        true => writeln!(io::stdout(), "{}", serde_json::to_string_pretty(&report)?)?,
        false => write!(io::stdout(), "{report}")?,
    }
    if let Some(warning) = report.warning() {
        note(warning);
    }
    Ok(report.result)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match test(Options::parse()).await {
        Ok(verdict) => ExitCode::from(verdict as u8),
        Err(error) => {
            note(&format!("error: {error}"));
            ExitCode::from(NO_REPORT)
        }
    }
}
