//! Writes the node's systemd unit, restarts it, and follows its start.

use std::path::Path;
use std::time::{Duration, Instant};

use super::machine::{execute, replace};

const UNIT: &str = "roomcast.service";
const UNIT_FILE: &str = "/etc/systemd/system/roomcast.service";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A node that cannot start, for example because a port is taken, exits well within this time.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The unit's `TimeoutStopSec`, and a margin. The old process has ended after this time.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
const SEE_LOG: &str = "`journalctl -u roomcast` shows its log";

/// Writes and enables the unit. A gateway has no data directory.
pub(super) fn install(binary: &Path, data_dir: Option<&Path>) -> Result<(), String> {
    let text = unit(binary, data_dir);
    replace(Path::new(UNIT_FILE), text.as_bytes(), 0o644, 0)?;
    // This also reloads the units.
    execute("systemctl", &["enable", UNIT]).map(drop)
}

fn unit(binary: &Path, data_dir: Option<&Path>) -> String {
    let lines = include_str!("roomcast.service").split_inclusive('\n');
    let lines = lines.filter(|line| data_dir.is_some() || !line.contains("@DATA_DIR@"));
    let data_dir = data_dir.map(Path::to_string_lossy).unwrap_or_default();
    String::from_iter(lines)
        .replace("@BINARY@", &binary.to_string_lossy())
        .replace("@DATA_DIR@", &data_dir)
}

/// Restarts the node. With a `timeout`, it must become ready. Otherwise it must only keep running.
pub(super) fn restart(
    before: &ServiceState,
    timeout: Option<Duration>,
) -> Result<ServiceState, String> {
    // systemd counts these starts too, and would reject the sixth within ten seconds.
    execute("systemctl", &["reset-failed", UNIT]).ok();
    execute("systemctl", &["restart", "--no-block", UNIT])?;
    let is_new = |state: &ServiceState| state.get("InvocationID") != before.get("InvocationID");
    let is_started = |state: &ServiceState| is_new(state) && !state.get("InvocationID").is_empty();
    if !is_started(&poll(STOP_TIMEOUT, is_started)?) {
        return Err(format!(
            "systemd has not started the node; see `systemctl status {UNIT}`"
        ));
    }
    let is_decided = |state: &ServiceState| state.is_ready() || !state.is_starting();
    let state = poll(timeout.unwrap_or(SETTLE_TIME), is_decided)?;
    if state.is_ready() || (state.is_starting() && timeout.is_none()) {
        return Ok(state);
    }
    Err(match state.is_starting() {
        true => format!(
            "the node is installed and running, but is still {}; restart no other node, and run \
             `roomcast status`; {SEE_LOG}",
            state.describe()
        ),
        false => format!("the node is installed, but has exited; {SEE_LOG}"),
    })
}

/// Returns the first state that is wanted, or the state after `timeout`.
fn poll(
    timeout: Duration,
    is_wanted: impl Fn(&ServiceState) -> bool,
) -> Result<ServiceState, String> {
    let started = Instant::now();
    loop {
        let state = ServiceState::read()?;
        if is_wanted(&state) || started.elapsed() >= timeout {
            return Ok(state);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The unit's properties, as lines `NAME=VALUE`.
pub(super) struct ServiceState(String);

impl ServiceState {
    pub(super) fn read() -> Result<Self, String> {
        let properties = "--property=InvocationID,SubState,StatusText";
        execute("systemctl", &["show", properties, UNIT]).map(Self)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.get("SubState") == "running"
    }

    fn is_starting(&self) -> bool {
        self.get("SubState").starts_with("start")
    }

    /// Continues "the node is".
    pub(super) fn describe(&self) -> &str {
        match self.get("StatusText") {
            "" => "starting",
            text => text,
        }
    }

    fn get(&self, name: &str) -> &str {
        let mut pairs = self.0.lines().filter_map(|line| line.split_once('='));
        pairs.find(|pair| pair.0 == name).map_or("", |pair| pair.1)
    }
}
