//! Supervises one node as a child process: starts it, restarts it and stops it.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::plan::NodePlan;
use crate::config::keys::{FILE_KEY, KEYS};
use roomcast_base::process::PARENT_VARIABLE;
use roomcast_core::ids::NodeId;

/// How long a child may take to exit after SIGTERM.
const END_TIMEOUT: Duration = Duration::from_secs(10);
/// A child that exits on its own within this time has failed to start.
const QUICK: Duration = Duration::from_secs(10);
/// After this many consecutive failed starts, the child is not restarted.
const QUICK_ENDS_MAX: u32 = 3;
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
    Ended {
        pid: u32,
        /// The exit status, as text.
        how: String,
        /// The last lines of the log. Empty if a signal killed the process.
        tail: String,
        /// The delay before the restart, if there will be one.
        again: Option<Duration>,
    },
}

/// The two stages of shutdown.
#[derive(Debug, Clone, Default)]
pub(crate) struct Stop {
    /// Children get SIGTERM and time to drain.
    pub(crate) gently: CancellationToken,
    /// Children are killed.
    pub(crate) now: CancellationToken,
}

/// Keeps one node running.
#[derive(Debug)]
pub(crate) struct Keeper {
    /// The path of this executable.
    pub(crate) program: PathBuf,
    pub(crate) plan: NodePlan,
    /// The delay before a restart. `None` disables restarts.
    pub(crate) restart: Option<Duration>,
    /// Reports events. If the channel is full, the sender waits.
    pub(crate) events: mpsc::Sender<(NodeId, ChildEvent)>,
    pub(crate) stop: Stop,
}

impl Keeper {
    /// Runs the node until shutdown, or until it is no longer restarted.
    pub(crate) async fn keep(self) {
        let mut quick_ends = 0;
        while !self.stop.gently.is_cancelled() {
            let started = Instant::now();
            let mut child = match self.start() {
                Ok(child) => child,
                Err(error) => return self.tell(ChildEvent::NotStarted(error)).await,
            };
            let pid = child.id().expect("the child has not been waited for");
            // `wait` would close the pipe, and the child would conclude that its parent had exited.
            let _pipe = child.stdin.take();
            self.tell(ChildEvent::Started(pid)).await;
            let status = tokio::select! {
                biased;
                status = child.wait() => status,
                () = self.stop.gently.cancelled() => return self.end(child, pid).await,
            };
            let (how, by_itself) = words(&status);
            let quick = by_itself && started.elapsed() < QUICK;
            quick_ends = if quick { quick_ends + 1 } else { 0 };
            let again = self.restart.filter(|_| quick_ends < QUICK_ENDS_MAX);
            let tail = if by_itself {
                tail(&self.plan.log)
            } else {
                String::new()
            };
            self.tell(ChildEvent::Ended {
                pid,
                how,
                tail,
                again,
            })
            .await;
            let Some(pause) = again else { return };
            tokio::select! {
                biased;
                () = self.stop.gently.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Spawns the process. Its standard input is a pipe that closes when this process exits. It
    /// gets its own process group, so that Ctrl-C reaches it only through this process.
    fn start(&self) -> io::Result<Child> {
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.plan.log)?;
        let mut command = Command::new(&self.program);
        for key in KEYS.iter().chain([&FILE_KEY]) {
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
            status = child.wait() => return report(self.plan.id, &status),
            () = self.stop.now.cancelled() => {}
            () = tokio::time::sleep(END_TIMEOUT) => {
                tracing::warn!(node = self.plan.id, pid,
                    "the node did not stop in time; killing it");
            }
        }
        signal(pid, Signal::SIGKILL);
        report(self.plan.id, &child.wait().await);
    }

    async fn tell(&self, event: ChildEvent) {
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

fn report(node: NodeId, status: &io::Result<ExitStatus>) {
    let (how, _) = words(status);
    tracing::debug!(node, how, "a node exited");
}

/// Describes an exit status. The flag is false if a signal killed the process.
fn words(status: &io::Result<ExitStatus>) -> (String, bool) {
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
