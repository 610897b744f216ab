//! `roomcast install`: sets up this machine's node under systemd, or updates and restarts it.
//!
//! - `local`: adds this machine's address and role to the cluster's configuration.
//! - `machine`: creates the user, and writes the files.
//! - `service`: writes the unit, and restarts the node.
//! - `roomcast.service`: the template of the unit.

mod local;
mod machine;
mod service;

use std::io::{self, IsTerminal, Read};
use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use roomcast_platform::files::text;

use self::local::Placement;
use self::service::ServiceState;
use super::Failure;
use crate::config::{Role, parse};

/// The installed configuration file.
pub(super) const CONFIG: &str = "/etc/roomcast/node.toml";
/// The limit of every configuration file.
const INPUT_BYTES_MAX: u64 = 1 << 20;

/// Install a node on this machine as a systemd service, or update and restart it. Needs root
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The node.toml of `roomcast init` [default: standard input]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// IP address of this machine, if it is not among the seeds [default: its address in the
    /// seeds, or that of the previous installation]
    #[arg(long, value_name = "IP", value_parser = super::init::machine)]
    address: Option<IpAddr>,
    /// Role of the node [default: all, or that of the previous installation]
    #[arg(long, value_name = "ROLE", value_parser = ["all", "core", "gateway"])]
    role: Option<String>,
    /// How long to wait for a restarted node to become ready. With 0s, the command only starts it
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = duration)]
    timeout: Duration,
}

fn duration(text: &str) -> Result<Duration, String> {
    parse::duration(text).ok_or_else(|| format!("expected: {}", parse::DURATION_FORM))
}

pub(super) fn run(args: &Args) -> Result<String, Failure> {
    let name = args.file.as_deref().unwrap_or(Path::new("standard input"));
    let input = read(args.file.as_deref());
    let input = input.map_err(|problem| format!("{} {problem}", name.display()))?;
    machine::require_root_and_systemd()?;
    let previous = text::read(Path::new(CONFIG)).ok();
    let placement = Placement {
        address: args.address,
        role: args.role.as_deref(),
        previous: previous.as_deref(),
        is_local: &|ip| UdpSocket::bind((ip, 0)).is_ok(),
    };
    let text = placement.apply(&input)?;
    let config = machine::validate(&text, name)?;
    let data_dir = (config.role != Role::Gateway).then_some(&*config.identity.data_dir);
    machine::require_kept_data(previous.as_deref(), data_dir)?;

    let user = machine::user()?;
    let has_data = data_dir.is_some_and(machine::has_data);
    if let Some(data_dir) = data_dir {
        machine::create_data_dir(data_dir, &user)?;
    }
    let binary = machine::install_binary()?;
    machine::install_config(&text, &user)?;
    service::install(&binary, data_dir)?;

    // A new node cannot be ready before `apply --create`. A gateway has no data that would tell.
    let before = ServiceState::read()?;
    let waits = (has_data || before.is_ready()) && !args.timeout.is_zero();
    let state = service::restart(&before, waits.then_some(args.timeout))?;
    Ok(format!(
        "the node at {} is installed, and is {}",
        config.listen.peer.ip(),
        state.describe()
    ))
}

fn read(file: Option<&Path>) -> Result<String, String> {
    if let Some(path) = file {
        return text::read(path);
    }
    let expected = "expected: the node.toml of `roomcast init`, as in `install < node.toml`";
    if io::stdin().is_terminal() {
        return Err(format!("is a terminal; {expected}"));
    }
    // `/dev/stdin` cannot be opened if it is a socket, as under some SSH servers.
    let mut bytes = Vec::new();
    let mut input = io::stdin().take(INPUT_BYTES_MAX + 1);
    match input.read_to_end(&mut bytes) {
        Err(error) => Err(format!("cannot be read: {error}")),
        Ok(0) => Err(format!("is empty; {expected}")),
        Ok(_) if input.limit() == 0 => Err(format!("is too long; {expected}")),
        Ok(_) => text::decode(&bytes),
    }
}
