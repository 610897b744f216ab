//! Tests that the server log, `config check` and `status` show the same warnings.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use roomcast_platform::tls::testing::{Authority, port_files};
use roomcast_testkit::wait::until_blocking;

use super::command_line::{roomcast, stderr};
use super::serve::{Node, SINGLE_NODE};

fn printed(line: &str, variables: &[(&str, &str)]) -> String {
    let output = roomcast(&Vec::from_iter(line.split_whitespace()), variables);
    assert!(output.status.success(), "{}", stderr(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn status(node: &Node) -> String {
    printed(&format!("status --api 127.0.0.1:{}", node.port + 1), &[])
}

#[test]
fn warnings_about_variables_and_files_are_shown_everywhere() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name)
    };
    let tls = port_files(dir.path(), &Authority::new());
    fs::set_permissions(&tls.own.key, Permissions::from_mode(0o644)).unwrap();
    let ca = fs::read_to_string(&tls.ca).unwrap();
    fs::write(&tls.ca, ca.replace("CERTIFICATE", "PKCS7") + &ca).unwrap();
    let mut flags = format!("{SINGLE_NODE} --mode development");
    for (flag, path) in [
        ("api-tls-cert-file", tls.own.certificate),
        ("api-tls-key-file", tls.own.key.clone()),
        ("outgoing-ca-file", tls.ca),
    ] {
        flags += &format!(" --{flag} {}", path.display());
    }
    let variables = [("ROOMCAST_COLOUR", "red")];
    let checked = printed(&format!("config check {flags}"), &variables);
    let node = Node::start_with(dir.path(), &format!("roomcast serve {flags}"), &variables);
    let (port, ca) = (node.port + 1, write("trusted", &ca));
    let line = format!(
        "status --api https://localhost:{port} --ca-file {}",
        ca.display()
    );
    for text in [checked, node.log(), printed(&line, &[])] {
        for warning in [
            "ROOMCAST_COLOUR is an unknown variable, and is ignored",
            "api_tls_key_file is readable by all users",
            "outgoing_ca_file has the block PKCS7 in line 1",
        ] {
            assert_eq!(text.matches(warning).count(), 1, "{warning}:\n{text}");
        }
    }

    fs::set_permissions(&tls.own.key, Permissions::from_mode(0o600)).unwrap();
    until_blocking("the warnings follow the changed files", || {
        !printed(&line, &[]).contains("api_tls_key_file")
    });
}

#[test]
fn a_shortened_list_of_warnings_says_how_many_it_omits() {
    let dir = tempfile::tempdir().unwrap();
    let names = Vec::from_iter((0..30).map(|number| format!("ROOMCAST_COLOUR_{number}")));
    let variables = Vec::from_iter(names.iter().map(|name| (name.as_str(), "red")));
    let line = format!("roomcast serve --mode development {SINGLE_NODE}");
    let node = Node::start_with(dir.path(), &line, &variables);
    for text in [node.log(), status(&node)] {
        assert_eq!(text.matches("unknown variable").count(), 20, "{text}");
        assert!(text.contains("only 20 of 30 warnings are shown"), "{text}");
    }
}

#[test]
fn a_failed_command_names_the_unknown_variable_that_may_be_its_cause() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let serve = format!("serve --mode development {SINGLE_NODE} --client-addr {address}");
    for line in ["config check", &serve] {
        let arguments = Vec::from_iter(line.split_whitespace());
        let output = roomcast(&arguments, &[("ROOMCAST_API_TOKEN", "1")]);
        let text = stderr(&output);
        assert!(!output.status.success(), "{text}");
        assert!(
            text.contains("did you mean ROOMCAST_API_TOKEN_FILE?"),
            "{text}"
        );
    }
}

#[test]
fn a_misspelled_variable_is_an_error() {
    let line = format!("config check {SINGLE_NODE}");
    let arguments = Vec::from_iter(line.split_whitespace());
    let output = roomcast(&arguments, &[("ROOMCAST_DRAIN_TIMOUT", "1s")]);
    let text = stderr(&output);
    assert!(!output.status.success(), "{text}");
    assert!(text.contains("expected: ROOMCAST_DRAIN_TIMEOUT"), "{text}");
}
