//! `roomcast serve`: runs one node.

use clap::Arg;
use futures_util::TryFutureExt;
use roomcast_platform::logging::start_log;
use roomcast_platform::process;

use super::settings::{self, SOURCES_HELP, SettingFlags};
use super::{Failure, run_service};
use crate::app::logging::warn_about_unknown_variables;
use crate::app::{ServeError, Server};
use crate::config::{ConfigErrors, FILE_KEY, KEYS, Section, ServeConfig};

const STATEFULSET_HELP: &str = "In a Kubernetes StatefulSet, ROOMCAST_LEAVE_TIMEOUT makes the \
    nodes remove members whose pods were scaled away. Its value, for example 30s, is the time that \
    a stopping node may spend on that.";

const FIRST_STEPS: &str = "\
To start a single node for development, with the demo page at http://127.0.0.1:3000/, run:

  roomcast serve --mode development --node-id 1 --data-dir roomcast-data/single \
--initial-cluster 1=127.0.0.1:5000

To start three nodes behind a load balancer instead, run `roomcast dev`.
For production, see docs/guides/production.md and `roomcast serve --help`.";

/// Reads the configuration of an application that embeds a node.
///
/// The application accepts the same flags, variables and file as `roomcast serve`. An unknown flag
/// or `--help` exits the process.
///
/// # Errors
/// Returns all configuration errors at once.
pub fn serve_config() -> Result<ServeConfig, ConfigErrors> {
    let command = <Args as clap::Args>::augment_args(clap::Command::new("serve"));
    let matches = settings::matches(command);
    ServeConfig::check(SettingFlags::new(&matches).sources())
}

/// None of the required settings was given.
#[derive(Debug, thiserror::Error)]
#[error("{0}\n\n{FIRST_STEPS}")]
pub(super) struct Unconfigured(ConfigErrors);

/// Run a node
#[derive(Debug, clap::Args)]
#[command(args = flags(), after_help = format!("{SOURCES_HELP}\n\n{STATEFULSET_HELP}"))]
pub(super) struct Args {
    #[command(flatten)]
    settings: SettingFlags,
}

pub(super) fn flags() -> impl Iterator<Item = Arg> {
    let keys = KEYS.iter().filter(|key| key.section != Section::Dev);
    let keys = keys.filter(|key| key.has_flag());
    [&*FILE_KEY].into_iter().chain(keys).map(settings::flag)
}

pub(super) fn run(args: Args) -> Result<(), Failure> {
    let config = ServeConfig::check(args.settings.sources()).map_err(with_first_steps)?;
    config.require_secret()?;
    start_log()?;
    process::end_with_parent()?;
    let memory_limit = config.memory_limit;
    let server = Server::builder(config).alone_in_process();
    let running = server.run().map_err(|error| match error {
        // This type decides the exit code.
        ServeError::Document(errors) => Failure::from(errors),
        other => other.into(),
    });
    run_service(memory_limit, running).inspect_err(|_| warn_about_unknown_variables())
}

/// Adds advice for a new user if the only errors are that all required settings are missing.
fn with_first_steps(errors: ConfigErrors) -> Failure {
    let missing = ["node_id", "data_dir", "initial_cluster"].map(|key| (key, true));
    let found = errors
        .0
        .iter()
        .map(|error| (error.key.as_str(), error.origin.is_none()));
    match found.eq(missing) {
        true => Unconfigured(errors).into(),
        false => errors.into(),
    }
}
