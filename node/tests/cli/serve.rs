//! Tests the first start of `roomcast serve`.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Child;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roomcast_testkit::wait::until_blocking;

use super::command_line::{command, roomcast, stderr};
use super::dev::free_base;

/// The flags of a node that is alone. [`Node`] replaces the port.
pub(super) const SINGLE_NODE: &str =
    "--node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000";

/// A running node, killed when dropped.
pub(super) struct Node {
    process: Child,
    /// The client port. The API port and the peer port follow it.
    pub(super) port: u16,
    log: PathBuf,
}

impl Node {
    /// Runs a command line in `dir`, and waits until the node is ready. The default ports may be in
    /// use, so free ports replace them.
    pub(super) fn start(dir: &Path, line: &str) -> Self {
        Self::start_with(dir, line, &[])
    }

    /// Like [`Self::start`], with further environment variables.
    pub(super) fn start_with(dir: &Path, line: &str, variables: &[(&str, &str)]) -> Self {
        let mut node = Self::spawn(dir, line, variables);
        until_blocking("the node is ready", || {
            assert!(node.process.try_wait().unwrap().is_none(), "{}", node.log());
            node.serves("/readyz")
        });
        node
    }

    /// Like [`Self::start_with`], but does not wait.
    pub(super) fn spawn(dir: &Path, line: &str, variables: &[(&str, &str)]) -> Self {
        let port = free_base();
        let address = |offset: u16| format!("127.0.0.1:{}", port + offset);
        let line = line.replace("127.0.0.1:5000", &address(2));
        let log = dir.join("node.log");
        let process = command(variables)
            .args(line.split_whitespace().skip(1))
            .current_dir(dir)
            .env("ROOMCAST_CLIENT_ADDR", address(0))
            .env("ROOMCAST_API_ADDR", address(1))
            .env("ROOMCAST_PEER_ADDR", address(2))
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Self { process, port, log }
    }

    /// Runs a command against the API port, and returns its exit code and all its output.
    pub(super) fn run(&self, line: &str) -> (i32, String) {
        let line = format!("{line} --api 127.0.0.1:{}", self.port + 1);
        let output = roomcast(&Vec::from_iter(line.split_whitespace()), &[]);
        let text = String::from_utf8_lossy(&output.stdout).into_owned() + &stderr(&output);
        (output.status.code().unwrap(), text)
    }

    pub(super) fn status(&self) -> serde_json::Value {
        let (_, text) = self.run("status --json");
        serde_json::from_str(&text).expect(&text)
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().try_into().unwrap()), signal).unwrap();
    }

    pub(super) fn serves(&self, path: &str) -> bool {
        let get = || {
            let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
            write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
            let mut status = [0; 12];
            stream.read_exact(&mut status).map(|()| status)
        };
        get().is_ok_and(|status| status.ends_with(b" 200"))
    }

    pub(super) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
fn serve_without_settings_prints_a_command_that_starts_a_node() {
    // The container image sets this variable for every command.
    let output = roomcast(&["serve"], &[("ROOMCAST_BIND", "0.0.0.0")]);
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(text.contains("`roomcast dev`"), "{text}");
    let mut lines = text.lines();
    let line = lines.find(|line| line.starts_with("  roomcast serve "));

    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), line.expect(&text));
    assert!(node.serves("/"), "the demo page is served");

    let text = stderr(&roomcast(&["serve", "--node-id", "2"], &[]));
    assert!(!text.contains("roomcast dev"), "{text}");
}

#[test]
fn a_node_that_names_other_nodes_needs_a_secret_and_changes_nothing_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let secret = "01234567".repeat(4);
    for identity in [
        "--node-id 1 --initial-cluster 1=127.0.0.1:5000,2=127.0.0.1:5002 --data-dir DATA",
        "--seeds 127.0.0.1:5002 --data-dir DATA",
        "--seeds 127.0.0.1:5000 --role gateway",
    ] {
        let run = |command: &str, variables: &[(&str, &str)]| {
            let line = format!("{command} {identity}").replace("DATA", data.to_str().unwrap());
            roomcast(&Vec::from_iter(line.split_whitespace()), variables)
        };
        for command in ["config check", "serve"] {
            let output = run(command, &[]);
            let text = stderr(&output);
            assert!(!output.status.success() && !data.exists(), "{text}");
            assert!(text.contains("openssl rand -hex 32"), "{text}");
        }
        let output = run("config check", &[("ROOMCAST_SECRET", &secret)]);
        assert!(output.status.success(), "{}", stderr(&output));
        let output = run(&format!("config check --secret {secret}"), &[]);
        assert!(!output.status.success() && !stderr(&output).contains(&secret));
    }
}
