//! `roomcast dev`: runs a whole cluster on this machine, behind a round-robin load balancer.
//!
//! - `cluster`: starts the cluster and reports its events.
//! - `plan`: the ports, directories and command lines of the nodes.
//! - `supervisor`: starts, restarts and stops one node.
//! - `balancer`: the load balancer.
//! - `files`: the node configuration, the document and the credentials in the data directory.
//! - `document`: generates the document, and applies it when it changes.
//! - `login`: the mock login server for production mode.
//!
//! Each node is a child process, so that the user can kill it. A child exits when its pipe from
//! this process closes, however this process ended.
//!
//! The nodes always listen on loopback, because their API needs no token in development mode.
//! `--bind` applies only to the load balancer and the login server.

mod balancer;
mod cluster;
mod document;
mod files;
mod login;
mod plan;
mod supervisor;

use clap::{Arg, ArgAction};
use roomcast_platform::logging::start_log;
use roomcast_platform::process;

use super::settings::{self, NO_RESTART, SOURCES_HELP, SettingFlags};
use super::{Failure, run_service};
use crate::config::{
    Bundle, DEV_DATA_DIR, DevSettings, Document, FILE_KEY, KEYS, Key, Section, Warning, is_passed,
};

/// Run a development cluster and a load balancer on this machine
#[derive(Debug, clap::Args)]
#[command(args = flags(), after_help = SOURCES_HELP)]
pub(super) struct Args {
    #[command(flatten)]
    settings: SettingFlags,
}

fn flags() -> Vec<Arg> {
    let heading = Section::Dev.heading();
    let data_dir = Key {
        default: Some(DEV_DATA_DIR.to_owned()),
        ..Key::known("data-dir").clone()
    };
    let mode = Key {
        default: Some("development".to_owned()),
        help: "Access mode of the nodes: development allows everything; production requires \
            tokens, which the demo page gets from a mock login server",
        ..Key::known("mode").clone()
    };
    let document = Key {
        help: "Document to apply at the start and whenever it changes [default: a generated \
            cluster.toml in the data directory]",
        ..Key::known("document").clone()
    };
    let own = [&data_dir, &mode, &document];
    let shared = KEYS
        .iter()
        .filter(|key| key.section == Section::Dev || is_passed(key.flag));
    let no_restart = Arg::new(NO_RESTART)
        .long(NO_RESTART)
        .action(ArgAction::SetTrue)
        .conflicts_with("restart")
        .help_heading(heading)
        .help("Do not restart nodes that exit; equivalent to --restart off");

    let mut flags = vec![settings::flag(&FILE_KEY)];
    flags.extend(own.map(|key| settings::flag(key).help_heading(heading)));
    flags.extend(shared.map(settings::flag));
    flags.push(no_restart);
    flags
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let config = DevSettings::check(args.settings.sources())?;
    start_log()?;
    config.warnings.iter().for_each(Warning::log);
    process::end_with_parent()?;
    // This is for the load balancer. Each node raises its own limit.
    let open_files_max = process::raise_open_files();
    tracing::debug!(open_files_max, "raised the open-file limit");
    let (plan, secret) = cluster::prepare(&config)?;
    Document::check(&Bundle::read(&document::path(&config), config.mode)?)?;
    run_service(None, cluster::run_cluster(config, plan, secret))
}
