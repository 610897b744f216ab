//! `roomcast serve`: runs one node.

use clap::{Arg, Args as _};
use roomcast_base::process;

use super::settings::{self, SOURCES_HELP, SettingFlags};
use super::{Failure, run_service};
use crate::app::Server;
use crate::app::logging::start_log;
use crate::config::keys::{FILE_KEY, KEYS, Section};
use crate::config::{ConfigErrors, ServeConfig};

const STATEFULSET_HELP: &str = "In a Kubernetes StatefulSet, ROOMCAST_LEAVE_TIMEOUT makes the \
    nodes remove members whose pods were scaled away. Its value, for example 30s, is the time that \
    a stopping node may spend on that.";

/// Run a node
#[derive(Debug, clap::Args)]
#[command(args = flags(), after_help = format!("{SOURCES_HELP}\n\n{STATEFULSET_HELP}"))]
pub(super) struct Args {
    #[command(flatten)]
    settings: SettingFlags,
}

fn flags() -> impl Iterator<Item = Arg> {
    let keys = KEYS.iter().filter(|key| key.section != Section::Dev);
    [&FILE_KEY].into_iter().chain(keys).map(settings::flag)
}

pub(super) fn run(args: Args) -> Result<(), Failure> {
    let load = move || ServeConfig::check(args.settings.sources());
    let config = load()?;
    start_log()?;
    process::end_with_parent()?;
    run_service(Server::builder(config).reload(load).run())
}

/// Reads the configuration of an application that embeds a node.
///
/// The application accepts the same flags, variables and file as `roomcast serve`. An unknown flag
/// or `--help` exits the process.
///
/// # Errors
/// Returns all configuration errors at once.
pub fn serve_config() -> Result<ServeConfig, ConfigErrors> {
    let matches = Args::augment_args(clap::Command::new("serve")).get_matches();
    ServeConfig::check(settings::sources(&matches))
}
