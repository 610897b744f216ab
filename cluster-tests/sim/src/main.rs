//! Deterministic simulation of Roomcast clusters (docs/internals/testing.md).
//!
//! - `access`: users who gain and lose permissions, and the checks of what they receive.
//! - `api`: HTTP requests to a node.
//! - `backend`: publishes, deletes and reads events in rooms with retention rules.
//! - `checks`: the checks that look at nodes.
//! - `clients`: the clients, and the checks of what they receive.
//! - `cluster`: the nodes, their configuration and their supervisor.
//! - `commands`: the commands of this program.
//! - `connect_handler`: an embedded connect handler, and the check of its recovered sessions.
//! - `customer`: the traffic of a namespace that is fenced, and its checks.
//! - `damage`: damages stored data, and checks its repair.
//! - `document`: creates the cluster, applies and edits its document, and checks the effects.
//! - `faults`: injects faults.
//! - `load`: offers more work than the cluster has resources for.
//! - `migration`: starts a cluster on the data of a release, and crashes it at each step.
//! - `moments`: waits for the moments at which steps are aimed.
//! - `operator`: operators who follow the manual.
//! - `outcome`: the result of a run.
//! - `plan`: what a run does.
//! - `planted`: the bugs that can be planted.
//! - `probes`: the rare situations that a search should reach.
//! - `report`: explains failures and sums up searches.
//! - `run`: runs one plan.
//! - `runner`: runs plans in child processes.
//! - `world`: the simulated machines.

mod access;
mod api;
mod backend;
mod checks;
mod clients;
mod cluster;
mod commands;
mod connect_handler;
mod customer;
mod damage;
mod document;
mod faults;
mod load;
mod migration;
mod moments;
mod operator;
mod outcome;
mod plan;
mod planted;
mod probes;
mod report;
mod run;
mod runner;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use clap::builder::PossibleValuesParser;

/// Deterministic simulation of Roomcast clusters
#[derive(Debug, Parser)]
enum Command {
    /// Run one seed or one saved plan, or search many seeds
    Run(RunArgs),
    /// Plant each bug, and count the seeds that the search needs to find it
    Planted {
        /// Give up on a bug after this many seeds
        #[arg(long, default_value_t = 3_000)]
        seeds: u64,
        /// The bugs to plant; all by default
        #[arg(value_parser = PossibleValuesParser::new(planted::BUGS))]
        bugs: Vec<String>,
    },
    /// Run the regression scenarios, fixed seeds, a check of determinism and some planted bugs
    Check {
        /// The directory with the regression scenarios
        scenarios: PathBuf,
    },
    #[command(hide = true)]
    Child,
}

#[derive(Debug, clap::Args)]
struct RunArgs {
    /// The seed, or the first seed of a search; random by default
    #[arg(long)]
    seed: Option<u64>,
    /// The number of seeds to search
    #[arg(long)]
    seeds: Option<u64>,
    /// Run the steps in this file instead of generated ones
    #[arg(long)]
    plan: Option<PathBuf>,
    /// Plant this bug
    #[arg(long, value_parser = PossibleValuesParser::new(planted::BUGS))]
    bug: Option<String>,
    /// Start every cluster with this many gateways
    #[arg(long)]
    gateways: Option<usize>,
    /// Give every seed scarce resources and a load
    #[arg(long, conflicts_with = "plan")]
    scarce: bool,
    /// Give every seed damaged files
    #[arg(long, conflicts_with_all = ["plan", "scarce"])]
    damage: bool,
    /// Start every cluster on the data of a release
    #[arg(long, conflicts_with_all = ["plan", "scarce", "damage"])]
    migration: bool,
    /// Give every seed edits of the document
    #[arg(long, conflicts_with_all = ["plan", "scarce", "damage", "migration"])]
    edits: bool,
    /// List all failing seeds instead of explaining the first one
    #[arg(long)]
    keep_going: bool,
}

fn main() -> ExitCode {
    let passed = match Command::parse() {
        Command::Run(args) => commands::run(&args),
        Command::Planted { seeds, bugs } => Ok(commands::planted(&bugs, seeds)),
        Command::Check { scenarios } => commands::check(&scenarios),
        Command::Child => runner::child().map(|()| true),
    };
    match passed {
        Ok(passed) => ExitCode::from(u8::from(!passed)),
        Err(error) => {
            eprintln!("sim: {error}");
            ExitCode::from(2)
        }
    }
}
