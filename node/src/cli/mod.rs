//! Parses the command line and runs the chosen command.
//!
//! Each command is a module with an `Args` type, which holds its flags and help, and a `run`
//! function:
//!
//! - `init`, `install`: write the files of a new cluster, and set up a node under systemd.
//! - `apply`: change the cluster's document.
//! - `ca`: print the CA certificates that are derived from the cluster secret.
//! - `serve`, `dev`: run a node, or a development cluster.
//! - `config`: check a configuration, and confirm a change.
//! - `status`, `explain`, `check`, `alerts`: diagnose a cluster.
//! - `client`: print and publish events.
//! - `add_node`, `remove_node`: change the membership.
//! - `drain`, `pre_stop`, `transfer_leader`, `snapshot`: maintain a node.
//! - `backup`, `restore`, `recover`: save data, and bootstrap a cluster from it.
//! - `revocations`: save the revocations before a restore.
//! - `namespace`, `split`: manage namespaces, and move them to a new cell.
//! - `token`, `policy`: sign client tokens and inspect permissions.
//! - `completions`: print a completion script for a shell.
//!
//! The commands share these modules:
//!
//! - `api_client`: the HTTP client for the API port.
//! - `error`: the error of the commands that call the API port.
//! - `fences`: reads and changes a cell's fences.
//! - `known_cluster`: finds the cluster's addresses and secret in a node's configuration.
//! - `retry`: repeats a request while the network does not carry it.
//! - `serving`: finds out whether a cluster serves at an address.
//! - `signer`: signs client tokens with the key that the document names.
//! - `settings`: the flags that are generated from the configuration keys.
//! - `text`: formatting helpers.
//!
//! The tests also generate the manual's reference of commands and settings.
//!
//! The exit code is 0 for success and 1 for a failure. It is 2 for invalid usage or configuration,
//! and 3 if `status --check` found only warnings, `client` may have missed events, or a limit that
//! `apply` lowered waits for its confirmation.

mod add_node;
mod alerts;
pub(crate) mod api_client;
mod apply;
mod backup;
mod ca;
pub(crate) mod check;
mod client;
mod completions;
mod config;
pub(crate) mod dev;
mod drain;
mod error;
mod explain;
mod fences;
mod init;
mod install;
mod known_cluster;
mod namespace;
mod policy;
mod pre_stop;
mod recover;
mod remove_node;
mod restore;
mod retry;
mod revocations;
mod runtime;
mod serve;
mod serving;
mod settings;
mod signer;
mod snapshot;
mod split;
mod status;
mod text;
mod token;
mod transfer_leader;

use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;

use clap::{FromArgMatches, Subcommand};
use roomcast_platform::logging::{LogError, flush_log, with_causes};
use roomcast_platform::printable;
use runtime::{block_on, run_service};
pub use serve::serve_config;

use crate::config::ConfigErrors;

/// Runs `roomcast restore` or `roomcast recover` in this process, and returns the text to print.
/// The simulation needs that, because its disks exist only there.
///
/// # Errors
/// The line is another command, or the command failed.
pub fn run_offline(line: impl IntoIterator<Item = String>) -> Result<String, Failure> {
    match Command::from_arg_matches(&command().try_get_matches_from(line)?)? {
        Command::Restore(args) => restore::run(&args),
        Command::Recover(args) => recover::run(&args),
        _ => Err("the command needs a running node".into()),
    }
}

/// The error of any command.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The exit code for an invalid configuration. clap uses the same code for invalid usage.
const EXIT_INVALID: u8 = 2;

/// All commands, in the order of `--help`.
#[derive(Debug, Subcommand)]
enum Command {
    Init(init::Args),
    Install(install::Args),
    Apply(apply::Args),
    Status(status::Args),
    Check(check::Args),
    Token(token::Args),
    Serve(serve::Args),
    Dev(dev::Args),
    Config(config::Args),
    Explain(explain::Args),
    Drain(drain::Args),
    TransferLeader(transfer_leader::Args),
    Snapshot(snapshot::Args),
    PreStop(pre_stop::Args),
    Client(client::Args),
    Backup(backup::Args),
    Restore(restore::Args),
    Recover(recover::Args),
    Revocations(revocations::Args),
    Namespace(namespace::Args),
    Split(split::Args),
    Policy(policy::Args),
    Ca(ca::Args),
    Alerts(alerts::Args),
    AddNode(add_node::Args),
    RemoveNode(remove_node::Args),
    Completions(completions::Args),
}

impl Command {
    fn run(self) -> Result<ExitCode, Failure> {
        match self {
            Self::Init(args) => print(&init::run(&args)?)?,
            Self::Install(args) => print(&install::run(&args)?)?,
            Self::Apply(args) => return apply::run(&args),
            Self::Serve(args) => serve::run(args)?,
            Self::Dev(args) => dev::run(&args)?,
            Self::Config(args) => block_on(config::run(&args))?,
            Self::Status(args) => {
                let output = block_on(status::run(&args))?;
                print(&output.text)?;
                return Ok(ExitCode::from(output.exit_code));
            }
            Self::Explain(args) => print(&block_on(explain::run(&args))?)?,
            Self::Drain(args) => print(&block_on(drain::run(&args))?)?,
            Self::TransferLeader(args) => print(&block_on(transfer_leader::run(&args))?)?,
            Self::Snapshot(args) => print(&block_on(snapshot::run(&args))?)?,
            Self::PreStop(args) => print(block_on(pre_stop::run(&args))?)?,
            Self::Check(args) => print(&block_on(check::run(&args))?)?,
            Self::Client(args) => return run_service(None, client::run(&args)),
            Self::Backup(args) => {
                if let Some(report) = block_on(backup::run(&args))? {
                    print(&report)?;
                }
            }
            Self::Restore(args) => print(&restore::run(&args)?)?,
            Self::Recover(args) => print(&recover::run(&args)?)?,
            Self::Revocations(args) => print(&block_on(revocations::run(&args))?)?,
            Self::Namespace(args) => print(&block_on(namespace::run(&args))?)?,
            Self::Split(args) => print(&block_on(split::run(&args))?)?,
            Self::Token(args) => print(&token::run(&args)?)?,
            Self::Policy(args) => print(&policy::run(&args)?)?,
            Self::Ca(args) => print(&ca::run(&args)?)?,
            Self::Alerts(_) => print(&alerts::run())?,
            Self::AddNode(args) => print(&block_on(add_node::run(&args))?)?,
            Self::RemoveNode(args) => print(&block_on(remove_node::run(&args))?)?,
            Self::Completions(args) => print(&completions::run(&args))?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// The definition of the whole command line.
pub(crate) fn command() -> clap::Command {
    Command::augment_subcommands(clap::Command::new("roomcast"))
        .version(env!("CARGO_PKG_VERSION"))
        .about("A clustered realtime server for unmodified Socket.IO clients")
        .subcommand_required(true)
        .arg_required_else_help(true)
}

/// The entry point of the `roomcast` binary.
#[must_use]
pub fn main() -> ExitCode {
    let parsed = Command::from_arg_matches(&settings::matches(command()));
    let command = parsed.unwrap_or_else(|error| error.exit());
    let outcome = command.run();
    flush_log();
    outcome.unwrap_or_else(|error| {
        let message = with_causes(error.as_ref());
        eprintln!("roomcast: {}", printable::lines(&message));
        let is_config = error.is::<ConfigErrors>() || error.is::<serve::Unconfigured>();
        match is_config || error.is::<config::Unusable>() || error.is::<LogError>() {
            true => ExitCode::from(EXIT_INVALID),
            false => ExitCode::FAILURE,
        }
    })
}

/// Prints a result. Control characters are escaped, because clients choose many of the names.
fn print(text: &str) -> io::Result<()> {
    match writeln!(io::stdout(), "{}", printable::lines(text)) {
        // The reader may exit early, as in `roomcast status | head -1`.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

#[cfg(test)]
mod tests;
