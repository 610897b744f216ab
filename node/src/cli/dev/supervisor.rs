//! Supervises one node as a child process: starts it, restarts it and stops it.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roomcast_platform::files::private;
use roomcast_platform::process::PARENT_VARIABLE;
use roomcast_types::ids::NodeId;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::plan::NodePlan;
use crate::config::{FILE_KEY, KEYS};

/// How long a child may take to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// A child that exits on its own within this time has failed to start.
const STARTUP_WINDOW: Duration = Duration::from_secs(10);
/// After this many consecutive failed starts, the child is not restarted.
const FAILED_STARTS_MAX: u32 = 3;
/// The bytes that are read from the end of a log.
const TAIL_BYTES: u64 = 4 << 10;
/// The lines that are shown from the end of a log.
const TAIL_LINES: usize = 5;

/// A change in a child process, to be reported to the user.
#[derive(Debug)]
pub(crate) enum ChildEvent {
    /// The process was started, with this process ID.
    Started(u32),
    /// The process could not be spawned.
    NotStarted(io::Error),
    /// The process exited unexpectedly.
    Exited {
        pid: u32,
        /// The exit status, as text.
        how: String,
        /// The last lines of the log. Empty if a signal killed the process.
        tail: String,
        /// The delay before the restart, if there will be one.
        restart_in: Option<Duration>,
    },
}

/// The two stages of shutdown.
#[derive(Debug, Clone, Default)]
pub(crate) struct Stop {
    /// Children get SIGTERM and time to drain.
    pub(crate) graceful: CancellationToken,
    /// Children are killed.
    pub(crate) now: CancellationToken,
}

/// Keeps one node running.
#[derive(Debug)]
pub(crate) struct Supervisor {
    /// The path of this executable.
    pub(crate) program: PathBuf,
    pub(crate) plan: NodePlan,
    /// The delay before a restart. `None` disables restarts.
    pub(crate) restart: Option<Duration>,
    /// Reports events. If the channel is full, the sender waits.
    pub(crate) events: mpsc::Sender<(NodeId, ChildEvent)>,
    pub(crate) stop: Stop,
}

impl Supervisor {
    /// Runs the node until shutdown, or until it is no longer restarted.
    pub(crate) async fn run(self) {
        let mut failed_starts = 0;
        while !self.stop.graceful.is_cancelled() {
            let started = Instant::now();
            let mut child = match self.start() {
                Ok(child) => child,
                Err(error) => return self.notify(ChildEvent::NotStarted(error)).await,
            };
            let pid = child.id().expect("the child has not been waited for");
            // `wait` would close the pipe, and the child would conclude that its parent had exited.
            let _pipe = child.stdin.take();
            self.notify(ChildEvent::Started(pid)).await;
            let status = tokio::select! {
                biased;
                status = child.wait() => status,
                () = self.stop.graceful.cancelled() => return self.end(child, pid).await,
            };
            let (how, is_own_exit) = describe_exit(&status);
            let is_failed_start = is_own_exit && started.elapsed() < STARTUP_WINDOW;
            failed_starts = if is_failed_start {
                failed_starts + 1
            } else {
                0
            };
            let restart_in = self.restart.filter(|_| failed_starts < FAILED_STARTS_MAX);
            let tail = if is_own_exit {
                tail(&self.plan.log)
            } else {
                String::new()
            };
            self.notify(ChildEvent::Exited {
                pid,
                how,
                tail,
                restart_in,
            })
            .await;
            let Some(pause) = restart_in else { return };
            tokio::select! {
                biased;
                () = self.stop.graceful.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Spawns the process. Its standard input is a pipe that closes when this process exits. It
    /// gets its own process group, so that Ctrl-C reaches it only through this process.
    fn start(&self) -> io::Result<Child> {
        let log = private::options()
            .create(true)
            .append(true)
            .open(&self.plan.log)?;
        let mut command = Command::new(&self.program);
        for key in KEYS.iter().chain([&*FILE_KEY]) {
            command.env_remove(key.variable());
        }
        command
            .args(&self.plan.arguments)
            .env(PARENT_VARIABLE, "1")
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
    }

    async fn end(&self, mut child: Child, pid: u32) {
        signal(pid, Signal::SIGTERM);
        tokio::select! {
            biased;
            status = child.wait() => return log_exit(self.plan.id, &status),
            () = self.stop.now.cancelled() => {}
            () = tokio::time::sleep(STOP_TIMEOUT) => {
                tracing::warn!(node = self.plan.id, pid,
                    "the node did not stop in time; killing it");
            }
        }
        signal(pid, Signal::SIGKILL);
        log_exit(self.plan.id, &child.wait().await);
    }

    async fn notify(&self, event: ChildEvent) {
        if self.events.send((self.plan.id, event)).await.is_err() {
            tracing::debug!(
                node = self.plan.id,
                "dropped a node event: the receiver is closed"
            );
        }
    }
}

fn signal(pid: u32, signal: Signal) {
    let raw = i32::try_from(pid).expect("a process ID fits in 31 bits");
    if let Err(error) = kill(Pid::from_raw(raw), signal) {
        tracing::debug!(%error, pid, %signal, "cannot send a signal to a node");
    }
}

fn log_exit(node: NodeId, status: &io::Result<ExitStatus>) {
    let (how, _) = describe_exit(status);
    tracing::debug!(node, how, "a node exited");
}

/// Describes an exit status. The flag is false if a signal killed the process.
fn describe_exit(status: &io::Result<ExitStatus>) -> (String, bool) {
    match status {
        Ok(status) => match status.signal() {
            Some(number) => {
                let name = Signal::try_from(number).map_or("unknown", Signal::as_str);
                (format!("killed by signal {number} ({name})"), false)
            }
            None => (format!("exit code {}", status.code().unwrap_or(-1)), true),
        },
        Err(error) => (format!("exit status unknown: {error}"), true),
    }
}

/// The last lines of a log; empty when there are none.
fn tail(path: &Path) -> String {
    let read = || {
        let mut file = File::open(path)?;
        let size = file.metadata()?.len();
        file.seek(SeekFrom::Start(size.saturating_sub(TAIL_BYTES)))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
        io::Result::Ok(bytes)
    };
    let bytes = read().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}
