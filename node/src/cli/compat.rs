//! Entry points that released versions made public.
//!
//! Most functions take the matches of one subcommand of [`command`](super::command), convert them
//! to the command's `Args` and run it. The binary does not use these functions.

use clap::{ArgMatches, Args as _, FromArgMatches};

pub use super::backup::BackupCommandError;
pub use super::error::OperatorError;
use crate::config::{ConfigErrors, ServeConfig};
pub use crate::kubernetes::pod::PodError;

fn args<T: FromArgMatches>(matches: &ArgMatches) -> T {
    T::from_arg_matches(matches).expect("the matches belong to this command")
}

/// Reads the configuration of an application that embeds a node.
///
/// The application accepts the same flags, variables and file as `roomcast serve`. An unknown flag
/// or `--help` exits the process.
///
/// # Errors
/// Returns all configuration errors at once.
pub fn serve_config() -> Result<ServeConfig, ConfigErrors> {
    let matches = super::serve::Args::augment_args(clap::Command::new("serve")).get_matches();
    ServeConfig::check(super::settings::sources(&matches))
}

/// Returns the output of `roomcast alerts`.
#[must_use]
pub fn alerts() -> String {
    super::alerts::run()
}

/// Runs `roomcast backup`. Returns the text to print, or `None` if the backup went to standard
/// output.
///
/// # Errors
/// The backup failed. No partial file is left under the destination name.
pub async fn backup(matches: &ArgMatches) -> Result<Option<String>, BackupCommandError> {
    let outcome = super::backup::run(&args(matches)).await;
    // Only `--keep` and the subcommands have other errors.
    outcome.map_err(|error| match error.downcast() {
        Ok(error) => *error,
        Err(other) => BackupCommandError::File(std::io::Error::other(other).into()),
    })
}

/// Runs `roomcast check` and returns the text to print.
///
/// # Errors
/// A flag is invalid, or the check found a problem.
pub async fn check(matches: &ArgMatches) -> Result<String, super::Unwell> {
    super::check::run(&args(matches)).await
}

/// Runs `roomcast policy` and returns the text to print.
///
/// # Errors
/// The policy file or the token is invalid.
pub fn policy(matches: &ArgMatches) -> Result<String, super::PolicyError> {
    super::policy::run(&args(matches))
}

/// Runs `roomcast recover` and returns the text to print.
///
/// # Errors
/// The configuration or the disk is invalid. The directory is left unchanged.
pub fn recover(matches: &ArgMatches) -> Result<String, super::Failure> {
    super::recover::run(&args(matches))
}

/// Runs `roomcast restore` and returns the text to print.
///
/// # Errors
/// The configuration, the backup or the directory is invalid. The directory is left unchanged.
pub fn restore(matches: &ArgMatches) -> Result<String, super::Failure> {
    super::restore::run(&args(matches))
}

/// Runs `roomcast token` and returns the signed token.
///
/// # Errors
/// A flag or the secret file is invalid.
pub fn token(matches: &ArgMatches) -> Result<String, super::TokenError> {
    super::token::run(&args(matches))
}

/// Runs the operator command `name` and returns the text to print.
///
/// # Errors
/// The node is unreachable or rejected the request. An unknown `name` fails with status 404.
pub async fn run(name: &str, matches: &ArgMatches) -> Result<String, OperatorError> {
    match name {
        "status" => Ok(super::status::run(&args(matches)).await?.text),
        "explain" => super::explain::run(&args(matches)).await,
        "add-node" => super::add_node::run(&args(matches)).await,
        "remove-node" => super::remove_node::run(&args(matches)).await,
        "drain" => super::drain::run(&args(matches)).await,
        "pre-stop" => super::pre_stop::run(&args(matches)).await,
        "transfer-leader" => super::transfer_leader::run(&args(matches)).await,
        "snapshot" => super::snapshot::run(&args(matches)).await,
        _ => Err(OperatorError::Refused {
            status: 404,
            message: format!("`{name}` is not an operator command"),
        }),
    }
}
