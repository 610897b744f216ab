//! Tests the binary's error messages and exit codes for invalid input.

// `allow-unwrap-in-tests` covers test functions, but not their helpers.

use std::process::{Command, Output};

pub(super) fn roomcast(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    command(variables).args(arguments).output().unwrap()
}

/// The binary, with no other `ROOMCAST_` variables than these.
pub(super) fn command(variables: &[(&str, &str)]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_roomcast"));
    let own = std::env::vars().filter(|(name, _)| name.starts_with("ROOMCAST_"));
    for (name, _) in own {
        command.env_remove(name);
    }
    command.envs(variables.iter().copied());
    command
}

pub(super) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn an_invalid_configuration_is_rejected_with_all_its_errors() {
    let output = roomcast(
        &["serve", "--drain-timeout", "soon"],
        &[("ROOMCAST_CLIENT_ADDR", "everywhere")],
    );
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(
        text.contains("invalid configuration (5 errors); nothing was started or changed"),
        "{text}"
    );
    for line in [
        "  node_id is missing; expected: --node-id 1,",
        "  engine.drain_timeout (flag --drain-timeout) `soon` is not a valid duration; expected:",
        "  client_addr (variable ROOMCAST_CLIENT_ADDR) `everywhere` is not a valid listen address;",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
}

#[test]
fn an_invalid_log_filter_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let flags = [
        "serve",
        "--node-id",
        "1",
        "--initial-cluster",
        "1=127.0.0.1:1",
        "--data-dir",
    ];
    let flags = [&flags[..], &[data_dir.to_str().unwrap()]].concat();
    let output = roomcast(&flags, &[("ROOMCAST_LOG", "roomcast=loud")]);
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("ROOMCAST_LOG `roomcast=loud` is not a valid log filter"));
    assert!(!data_dir.exists(), "nothing was opened");
}

#[test]
fn add_node_rejects_an_invalid_id_or_address() {
    for (node, wrong) in [
        ("one=a:1", "`one` is not a valid node ID"),
        ("a", "`a` is not a valid address"),
    ] {
        let output = roomcast(&["add-node", "--api", "127.0.0.1:1", node], &[]);
        assert_eq!(output.status.code(), Some(1));
        let text = stderr(&output);
        assert!(
            text.contains(wrong) && text.contains("ID=HOST:PORT"),
            "{text}"
        );
    }
}

#[test]
fn restore_and_recover_report_their_missing_inputs() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("data");
    let place = place.to_str().unwrap();
    let output = roomcast(&["restore", "--from", "monday.backup"], &[]);
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(text.contains("invalid configuration (3 errors)"), "{text}");
    let flags = ["restore", "--data-dir", place, "--from", "monday.backup"];
    let node = ["--node-id", "1", "--initial-cluster", "1=127.0.0.1:1"];
    let restore = [&flags[..], &node].concat();
    let short = [&restore[..], &["--new-cluster", "one"]].concat();
    let text = stderr(&roomcast(&short, &[]));
    assert!(
        text.contains("--new-cluster is too short; expected"),
        "{text}"
    );
    let text = stderr(&roomcast(&restore, &[]));
    assert!(text.contains("monday.backup: No such file"), "{text}");
    let text = stderr(&roomcast(&["recover", "--data-dir", place], &[]));
    assert!(
        text.contains("is not the data directory of a cluster member"),
        "{text}"
    );
    assert!(!dir.path().join("data").exists(), "nothing was opened");
}

#[test]
fn commands_report_an_unreachable_or_invalid_api_address() {
    let unused = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let output = roomcast(&["status", "--api", &format!("http://{unused}/")], &[]);
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(
        text.starts_with(&format!("roomcast: cannot connect to {unused}: ")),
        "{text}"
    );
    let output = roomcast(&["drain", "--api", "4000"], &[]);
    assert!(stderr(&output).contains("flag --api `4000` is not a valid address; expected"));
}

#[test]
fn a_port_in_use_is_reported_once() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = listener.local_addr().unwrap().to_string();
    let dir = tempfile::tempdir().unwrap();
    let flags = ["serve", "--node-id", "1", "--client-addr", &taken];
    let rest = ["--api-addr", "127.0.0.1:0", "--peer-addr", "127.0.0.1:0"];
    let place = dir.path().to_str().unwrap();
    let cluster = ["--initial-cluster", "1=127.0.0.1:1", "--data-dir", place];
    let mode = [("ROOMCAST_MODE", "development")];
    let output = roomcast(&[&flags[..], &rest, &cluster].concat(), &mode);
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert_eq!(text.matches("Address already in use").count(), 1, "{text}");
}
