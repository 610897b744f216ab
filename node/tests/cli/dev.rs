//! Tests the output of `roomcast dev`, and that it never leaves a node running.

// `allow-unwrap-in-tests` covers test functions, but not their helpers.

use std::io::{BufRead, BufReader};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use roomcast_testkit::wait::until_blocking;

use super::command_line::{roomcast, stderr};
use super::document::replace;

const PATIENCE: Duration = Duration::from_secs(30);

/// A running `roomcast dev`, killed when dropped.
struct Dev {
    process: Child,
    /// The lines of its standard output.
    lines: Receiver<String>,
    port: u16,
}

impl Dev {
    fn start(data_dir: &Path, more: &[&str]) -> Self {
        Self::start_at(data_dir, free_base(), more)
    }

    fn start_at(data_dir: &Path, port: u16, more: &[&str]) -> Self {
        let mut process = command(data_dir, port, more)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (tell, lines) = sync_channel(1_000);
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if tell.send(line).is_err() {
                    return;
                }
            }
        });
        Self {
            process,
            lines,
            port,
        }
    }

    /// Waits for a line that contains `words`.
    fn line(&self, words: &str) -> String {
        let until = Instant::now() + PATIENCE;
        let mut seen = Vec::new();
        loop {
            let left = until.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(left) {
                Ok(line) if line.contains(words) => return line,
                Ok(line) => seen.push(line),
                Err(error) => panic!("no line with {words:?}: {error}; seen: {seen:#?}"),
            }
        }
    }

    /// Reads a node's process ID from the next line that contains `words`.
    fn pid(&self, words: &str) -> Pid {
        let line = self.line(words);
        let pid = line
            .split("pid ")
            .nth(1)
            .and_then(|rest| rest.split_whitespace().next());
        Pid::from_raw(pid.unwrap().parse().unwrap())
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        self.process
            .kill()
            .expect("a child that was not waited for can be signalled");
        self.process.wait().expect("it is our child");
    }
}

fn command(data_dir: &Path, port: u16, more: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_roomcast"));
    command
        .args(["dev", "--port", &port.to_string(), "--data-dir"])
        .arg(data_dir)
        .args(more);
    command
}

/// A port P such that all ports of a three-node cluster are free. No other test of this process
/// gets one of them, even before the cluster has bound them.
pub(super) fn free_base() -> u16 {
    static GIVEN: Mutex<Vec<u16>> = Mutex::new(Vec::new());
    let mut given = GIVEN.lock();
    for _ in 0..1_000 {
        let free = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let base = 10_000 + free % 20_000;
        let offsets = (0..4).flat_map(|i| [i, 1_000 + i, 2_000 + i]).chain([10]);
        let ports: Vec<u16> = offsets.map(|offset| base + offset).collect();
        let is_free =
            |port: &u16| !given.contains(port) && TcpListener::bind(("127.0.0.1", *port)).is_ok();
        if ports.iter().all(is_free) {
            given.extend(ports);
            return base;
        }
    }
    panic!("no free range of ports");
}

/// Whether the process is running. A zombie is not.
fn runs(pid: Pid) -> bool {
    roomcast_platform::os::is_running(pid.as_raw().cast_unsigned())
}

fn three_nodes(dev: &Dev) -> [Pid; 3] {
    [1, 2, 3].map(|id| {
        let pid = dev.pid(&format!("node {id}    http://127.0.0.1:{}/", dev.port + id));
        assert!(runs(pid));
        pid
    })
}

#[test]
fn nodes_end_when_their_parent_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(dir.path(), &[]);
    let pids = three_nodes(&dev);
    dev.process.kill().unwrap();
    dev.process.wait().unwrap();
    until_blocking("the nodes have ended", || {
        pids.iter().all(|pid| !runs(*pid))
    });
}

#[test]
fn nodes_stop_gracefully_on_sigterm() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(dir.path(), &[]);
    let pids = three_nodes(&dev);
    dev.line("Press Ctrl-C to stop");
    // The nodes install their signal handlers within this time. Earlier, the signal kills them.
    std::thread::sleep(Duration::from_millis(300));
    kill(
        Pid::from_raw(dev.process.id().try_into().unwrap()),
        Signal::SIGTERM,
    )
    .unwrap();
    dev.line("SIGTERM: draining and stopping the nodes");
    assert!(dev.process.wait().unwrap().success());
    assert!(pids.iter().all(|pid| !runs(*pid)), "it waited for them");
}

#[test]
fn production_mode_prints_the_token_that_its_api_needs() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::start(dir.path(), &["--nodes", "1", "--mode", "production"]);
    let (line, file) = (dev.line("  token  "), dir.path().join("printed"));
    std::fs::write(&file, line.split_whitespace().nth(1).unwrap()).unwrap();
    dev.line("ready: open");
    let api = format!("--api=127.0.0.1:{}", dev.port + 1_001);
    assert!(stderr(&roomcast(&["status", &api], &[])).contains("--token-file"));
    let token = format!("--token-file={}", file.display());
    let output = roomcast(&["status", &api, &token], &[]);
    assert!(output.status.success(), "{}", stderr(&output));
}

#[test]
fn the_generated_files_serve_the_commands_and_survive_a_change_of_the_mode() {
    let dir = tempfile::tempdir().unwrap();
    let [config, document] = ["node.toml", "cluster.toml"].map(|it| dir.path().join(it));
    let [config, document] = [&config, &document].map(|it| it.to_str().unwrap());
    let port = free_base();
    for (mode, version) in [("development", 1), ("production", 2), ("production", 2)] {
        let mut dev = Dev::start_at(dir.path(), port, &["--mode", mode]);
        dev.line("ready: open");
        until_blocking("the status lists all nodes", || {
            let status = roomcast(&["status", "--config", config], &[]).stdout;
            String::from_utf8_lossy(&status).contains("on all 3 nodes")
        });
        let output = roomcast(&["apply", document], &[]);
        let text = String::from_utf8_lossy(&output.stdout);
        let expected = format!("version {version} is unchanged");
        assert!(text.contains(&expected), "{text}{}", stderr(&output));
        let pid = Pid::from_raw(dev.process.id().try_into().unwrap());
        kill(pid, Signal::SIGTERM).unwrap();
        assert!(dev.process.wait().unwrap().success());
    }
}

#[test]
fn an_own_document_is_checked_first_and_applied_when_it_changes() {
    let dir = tempfile::tempdir().unwrap();
    let (data, file) = (dir.path().join("data"), dir.path().join("own.toml"));
    let flags = ["--nodes", "1", "--document", file.to_str().unwrap()];
    replace(&file, "\nretention = 'soon'");
    let output = command(&data, free_base(), &flags).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("line 2"), "{}", stderr(&output));

    replace(&file, "retention_count = 500");
    let dev = Dev::start(&data, &flags);
    let api = format!("--api=127.0.0.1:{}", dev.port + 1_001);
    let has = |value: &str| {
        let status = roomcast(&["status", "--json", &api], &[]).stdout;
        let status: serde_json::Value = serde_json::from_slice(&status).unwrap();
        let expected = serde_json::json!({ "key": "retention-count", "value": value });
        status["settings"].as_array().unwrap().contains(&expected)
    };
    dev.line("ready: open");
    assert!(has("500") && !data.join("cluster.toml").exists());
    replace(&file, "retention_count = 'few'");
    dev.line("the document is not applied: ");
    replace(&file, "retention_count = 50");
    dev.line("of the document is in effect");
    assert!(has("50"));
}

#[test]
fn a_killed_node_is_started_again() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::start(dir.path(), &["--restart", "100ms"]);
    let [_, second, third] = three_nodes(&dev);
    kill(second, Signal::SIGKILL).unwrap();
    dev.line(&format!(
        "node 2 (pid {second}) exited: killed by signal 9 (SIGKILL)"
    ));
    dev.line("restarting it in 100ms with this command:");
    dev.line("serve --mode development --node-id 2 ");
    let again = dev.pid("node 2 restarted: ");
    assert!(again != second && runs(again) && runs(third));
}

#[test]
fn a_killed_node_stays_down_if_restarts_are_disabled() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(dir.path(), &["--no-restart"]);
    for pid in three_nodes(&dev) {
        kill(pid, Signal::SIGKILL).unwrap();
        dev.line("it will not be restarted; to start it manually:");
    }
    assert!(
        dev.process.try_wait().unwrap().is_none(),
        "nodes started by hand still have it"
    );
}

#[test]
fn dev_exits_and_prints_the_node_error_if_nodes_keep_crashing() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(
        dir.path().join("node-1"),
        "a file where the node's directory belongs",
    )
    .unwrap();
    let mut dev = Dev::start(dir.path(), &["--nodes", "1", "--restart", "10ms"]);
    dev.line("node 1 (pid ");
    dev.line("data_dir (flag --data-dir) `");
    dev.line("it will not be restarted; to start it manually:");
    assert_eq!(dev.process.wait().unwrap().code(), Some(1));
}

#[test]
fn ports_in_use_and_a_changed_cluster_size_are_rejected_before_startup() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_base();
    let _taken = TcpListener::bind(("127.0.0.1", port + 2_002)).unwrap();
    let output = command(dir.path(), port, &[]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    let words = format!("127.0.0.1:{} for the peer port of node 2: ", port + 2_002);
    assert!(text.contains(&words), "{text}");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);

    std::fs::write(dir.path().join("nodes"), "5\n").unwrap();
    let output = command(dir.path(), free_base(), &[]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        text.contains("holds a cluster of 5 nodes; use --nodes 5 or another"),
        "{text}"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: 127.0.0.2")]
fn bind_opens_only_the_load_balancer_and_prints_a_usable_url() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::start(dir.path(), &["--nodes", "1", "--bind", "0.0.0.0"]);
    let port = dev.port;
    dev.line(&format!("balancer  http://127.0.0.1:{port}/"));
    dev.line(&format!(
        "on 0.0.0.0:{port} and is reachable from the network"
    ));
    dev.line(&format!("roomcast drain --api 127.0.0.1:{}", port + 1_001));
    dev.line(&format!("ready: open http://127.0.0.1:{port}/"));
    // This address reaches a listener on 0.0.0.0, but not a listener on 127.0.0.1.
    let is_open = |offset: u16| TcpStream::connect(("127.0.0.2", port + offset)).is_ok();
    assert_eq!(
        [0, 1, 1_001, 2_001].map(is_open),
        [true, false, false, false]
    );
}

#[test]
fn a_bind_address_of_another_machine_is_rejected() {
    assert!(
        TcpListener::bind("192.0.2.1:0").is_err(),
        "UNSUPPORTED: this kernel binds every address (ip_nonlocal_bind)"
    );
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--bind", "192.0.2.1"];
    let output = command(dir.path(), free_base(), &flags).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        text.contains("--bind is not an IP address of this machine"),
        "{text}"
    );
}
