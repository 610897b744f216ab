//! Runs a node as a child process that can be killed, paused, drained and restarted. Its output
//! goes to a file, which is printed when the test fails.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;
use roomcast_platform::os::is_running;

/// Lines of a node's output that a failed test prints.
const TAIL_LINES: usize = 60;
/// The polling interval of the wait for an exit.
const EXIT_POLL: Duration = Duration::from_millis(10);
/// A node that is still running this long after its standard input closed is killed.
const EXIT_WITHIN: Duration = Duration::from_secs(10);
/// A thread that waits for a hung disk cannot stop, so a pause does not wait longer than this.
const PAUSE_WITHIN: Duration = Duration::from_secs(1);
/// Makes a node exit when its standard input closes.
const PARENT_VARIABLE: &str = "ROOMCAST_PARENT_PIPE";

/// Whether any thread of a process is not stopped.
fn has_active_thread(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten();
    threads
        .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("stat")).ok())
        .any(|stat| !stat.contains(") T "))
}

/// The parameters of every start of a process.
#[derive(Debug, Clone)]
pub struct Launch {
    /// Shown in failures.
    pub name: String,
    /// The program.
    pub binary: PathBuf,
    /// Its arguments.
    pub args: Vec<String>,
    /// Added to the environment.
    pub env: Vec<(String, String)>,
    /// The file to which the output of every start is appended.
    pub log: PathBuf,
}

impl Launch {
    /// Makes the kernel end the process when the thread that started it ends, for any reason. Do
    /// not use this in a multi-threaded runtime.
    #[must_use]
    pub fn bound(mut self) -> Self {
        let binary = self.binary.display().to_string();
        let within = ["--pdeathsig", "KILL", "--"].map(str::to_owned);
        self.args.splice(..0, within.into_iter().chain([binary]));
        self.binary = PathBuf::from("setpriv");
        self
    }

    /// Makes a node exit on its own when its parent is gone, so that a coverage build can write its
    /// counters.
    #[must_use]
    pub fn bound_node(mut self) -> Self {
        self.env.push((PARENT_VARIABLE.to_owned(), "1".to_owned()));
        self
    }

    fn input(&self) -> Stdio {
        match self.env.iter().any(|(name, _)| name == PARENT_VARIABLE) {
            true => Stdio::piped(),
            false => Stdio::null(),
        }
    }
}

/// A child process. Dropping the value ends the process.
#[derive(Debug)]
pub struct NodeProcess {
    /// Kept for restarts.
    launch: Launch,
    /// None while it is down.
    child: Option<Child>,
}

/// The `roomcast` program under test: `ROOMCAST_BIN`, or the one that `cargo build` put next to the
/// test program.
///
/// # Errors
/// When the program does not exist.
pub fn roomcast_binary() -> io::Result<PathBuf> {
    let path = match std::env::var_os("ROOMCAST_BIN") {
        Some(path) => PathBuf::from(path),
        None => built_beside(&std::env::current_exe()?, "roomcast"),
    };
    if path.is_file() {
        return Ok(path);
    }
    let hint = format!(
        "{} is missing: `cargo build -p roomcast`, or set ROOMCAST_BIN",
        path.display()
    );
    Err(io::Error::new(io::ErrorKind::NotFound, hint))
}

/// The path of a program that Cargo has built together with the test program `own`.
/// Test programs live in `target/<profile>/deps`, programs in `target/<profile>`.
#[must_use]
pub fn built_beside(own: &Path, name: &str) -> PathBuf {
    let mut folder = own.parent().unwrap_or(Path::new("."));
    if folder.ends_with("deps") {
        folder = folder.parent().unwrap_or(folder);
    }
    folder.join(name)
}

impl NodeProcess {
    /// Starts the process.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(launch: Launch) -> io::Result<Self> {
        let mut process = Self {
            launch,
            child: None,
        };
        process.restart()?;
        Ok(process)
    }

    /// Restarts the process with the same arguments.
    ///
    /// # Errors
    /// When it cannot be started.
    ///
    /// # Panics
    /// When the process is still running.
    pub fn restart(&mut self) -> io::Result<()> {
        assert!(self.child.is_none(), "{} already runs", self.launch.name);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.launch.log)?;
        let child = Command::new(&self.launch.binary)
            .args(&self.launch.args)
            .envs(self.launch.env.iter().map(|(key, value)| (key, value)))
            .stdin(self.launch.input())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.child = Some(child);
        Ok(())
    }

    /// The arguments for later starts.
    pub fn args_mut(&mut self) -> &mut Vec<String> {
        &mut self.launch.args
    }

    /// Process id while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Whether it was started and has not been waited for.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.child.is_some()
    }

    /// Whether the process was started and has exited on its own.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.pid().is_some_and(|pid| !is_running(pid))
    }

    /// Sends SIGKILL and waits for the exit, so that the process's ports and files are free.
    ///
    /// # Errors
    /// When the signal or the wait fails.
    pub fn kill9(&mut self) -> io::Result<()> {
        let Some(mut child) = self.child.take() else {
            return Ok(());
        };
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Sends SIGSTOP. The process stops, and its sockets stay open.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn pause(&self) -> io::Result<()> {
        self.signal(Signal::SIGSTOP)?;
        // The other threads continue until one thread has handled the signal.
        let deadline = Instant::now() + PAUSE_WITHIN;
        while self.pid().is_some_and(has_active_thread) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// SIGCONT.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn wake(&self) -> io::Result<()> {
        self.signal(Signal::SIGCONT)
    }

    /// Sends SIGTERM, which makes a node drain and exit.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn terminate(&self) -> io::Result<()> {
        self.signal(Signal::SIGTERM)
    }

    /// Sends SIGHUP, which a node ignores.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn hang_up(&self) -> io::Result<()> {
        self.signal(Signal::SIGHUP)
    }

    /// Waits for the exit for at most `within`. Returns `None` if the process is still running.
    ///
    /// # Errors
    /// When the wait fails.
    pub async fn wait_exit(&mut self, within: Duration) -> io::Result<Option<ExitStatus>> {
        let deadline = Instant::now() + within;
        let Some(child) = self.child.as_mut() else {
            return Ok(None);
        };
        loop {
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(Some(status));
            }
            if Instant::now() >= deadline {
                return Ok(None);
            }
            tokio::time::sleep(EXIT_POLL).await;
        }
    }

    /// All output so far.
    #[must_use]
    pub fn output(&self) -> String {
        fs::read(&self.launch.log)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    /// The last lines of the output.
    #[must_use]
    pub fn tail(&self) -> String {
        let output = self.output();
        let lines: Vec<&str> = output.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(pid) = self.pid() else {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the process is down",
            ));
        };
        let pid = i32::try_from(pid).map_err(io::Error::other)?;
        signal::kill(Pid::from_raw(pid), signal).map_err(io::Error::from)
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if let Some(input) = self.child.as_mut().and_then(|child| child.stdin.take()) {
            drop(input);
            let deadline = Instant::now() + EXIT_WITHIN;
            while !self.has_ended() && Instant::now() < deadline {
                std::thread::sleep(EXIT_POLL);
            }
        }
        if let Err(error) = self.kill9() {
            eprintln!("{}: cannot be killed: {error}", self.launch.name);
        }
        if std::thread::panicking() {
            eprintln!(
                "--- {}: the last lines of its output\n{}",
                self.launch.name,
                self.tail()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, folder: &Path) -> Launch {
        Launch {
            name: "shell".to_owned(),
            binary: PathBuf::from("/bin/sh"),
            args: vec!["-c".to_owned(), script.to_owned()],
            env: vec![("WORD".to_owned(), "hello".to_owned())],
            log: folder.join("shell.log"),
        }
    }

    #[tokio::test]
    async fn output_of_every_start_is_kept_and_the_exit_is_seen() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = NodeProcess::start(shell("echo $WORD; exit 3", folder.path())).unwrap();
        let status = process
            .wait_exit(Duration::from_secs(5))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(status.code(), Some(3));
        process.restart().unwrap();
        process
            .wait_exit(Duration::from_secs(5))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(process.output(), "hello\nhello\n");
        process.restart().unwrap();
        while !process.has_ended() {
            tokio::time::sleep(EXIT_POLL).await;
        }
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: setpriv")]
    fn a_bound_process_ends_with_the_thread_that_started_it() {
        let folder = tempfile::tempdir().unwrap();
        let launch = shell("echo up; exec sleep 60", folder.path()).bound();
        let start = || {
            let process = NodeProcess::start(launch).unwrap();
            while process.output().is_empty() {
                std::thread::sleep(EXIT_POLL);
            }
            process
        };
        let process = std::thread::scope(|scope| scope.spawn(start).join().unwrap());
        let started = Instant::now();
        while !process.has_ended() {
            assert!(started.elapsed() < Duration::from_secs(30), "it lives on");
            std::thread::sleep(EXIT_POLL);
        }
    }

    #[tokio::test]
    async fn a_paused_process_does_not_run_but_can_be_killed() {
        let folder = tempfile::tempdir().unwrap();
        let script = "trap 'exit 7' TERM; echo up; while :; do sleep 0.02; done";
        let mut process = NodeProcess::start(shell(script, folder.path())).unwrap();
        while process.output().is_empty() {
            tokio::time::sleep(EXIT_POLL).await;
        }
        process.pause().unwrap();
        process.terminate().unwrap();
        assert!(
            process
                .wait_exit(Duration::from_millis(200))
                .await
                .unwrap()
                .is_none()
        );
        process.wake().unwrap();
        let status = process
            .wait_exit(Duration::from_secs(5))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(status.code(), Some(7));
        process.restart().unwrap();
        process.pause().unwrap();
        process.kill9().unwrap();
        assert!(!process.is_up());
    }
}
