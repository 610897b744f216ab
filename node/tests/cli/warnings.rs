//! Tests that the server log, `config check` and `status` show the same warnings.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use roomcast_platform::tls::testing::{Authority, port_files};
use roomcast_testkit::wait::until_blocking;

use super::command_line::{roomcast, stderr};
use super::serve::Node;

const SINGLE_NODE: &str = "--node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000";
const SECRET: &str = "0123456789abcdef0123456789abcdef";
/// The public key of RFC 8037, and a key that cannot verify tokens.
const KEY_SET: &str = r#"{"keys": [
    {"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"},
    {"kty": "unknown"}]}"#;

fn printed(line: &str, variables: &[(&str, &str)]) -> String {
    let output = roomcast(&Vec::from_iter(line.split_whitespace()), variables);
    assert!(output.status.success(), "{}", stderr(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn status(node: &Node) -> String {
    printed(&format!("status --api 127.0.0.1:{}", node.port + 1), &[])
}

#[test]
fn mistakes_in_variables_and_files_are_shown_everywhere_and_stop_no_strict_node() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name)
    };
    let tls = port_files(dir.path(), &Authority::new());
    fs::set_permissions(&tls.own.key, Permissions::from_mode(0o644)).unwrap();
    let ca = fs::read_to_string(&tls.ca).unwrap();
    fs::write(&tls.ca, ca.replace("CERTIFICATE", "PKCS7") + &ca).unwrap();
    let mut flags = format!("{SINGLE_NODE} --strict on --jwt-audience app");
    for (flag, path) in [
        ("jwt-secret-file", write("secret", &format!("KEY={SECRET}"))),
        ("jwt-key-file", write("keys", KEY_SET)),
        ("api-token-file", write("tokens", &format!("'{SECRET}'"))),
        ("client-tls-cert-file", tls.own.certificate),
        ("client-tls-key-file", tls.own.key.clone()),
        ("outgoing-ca-file", tls.ca),
    ] {
        flags += &format!(" --{flag} {}", path.display());
    }
    let variables = [("ROOMCAST_RETENSION", "1h")];
    let checked = printed(&format!("config check {flags}"), &variables);
    let node = Node::start_with(dir.path(), &format!("roomcast serve {flags}"), &variables);
    let (port, ca) = (node.port + 1, write("trusted", &ca));
    let line = format!(
        "status --api https://localhost:{port} --ca-file {}",
        ca.display()
    );
    for text in [checked, node.log(), printed(&line, &[])] {
        for warning in [
            "ROOMCAST_RETENSION is an unknown variable, and is ignored; did you mean \
             ROOMCAST_RETENTION?",
            "jwt_secret_file line 1 has a variable name",
            "jwt_key_file key 2 is skipped",
            "api_token_file line 1 has a pair of quotes",
            "client_tls_key_file is readable by all users",
            "outgoing_ca_file has the block PKCS7 in line 1",
        ] {
            assert_eq!(text.matches(warning).count(), 1, "{warning}:\n{text}");
        }
        assert!(!text.contains(SECRET), "{text}");
    }

    fs::set_permissions(&tls.own.key, Permissions::from_mode(0o600)).unwrap();
    write("tokens", SECRET);
    write("secret", &format!("'{SECRET}'"));
    until_blocking("the warnings follow the changed files", || {
        let text = status(&node);
        text.contains("jwt_secret_file line 1 has a pair of quotes")
            && !text.contains("client_tls_key_file")
            && !text.contains("api_token_file")
    });
}

#[test]
fn a_shortened_list_of_warnings_says_how_many_it_omits() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = Vec::from_iter((0..30).map(|number| format!("'{SECRET}{number}'")));
    fs::write(dir.path().join("tokens"), tokens.join("\n")).unwrap();
    let line = format!("roomcast serve {SINGLE_NODE} --api-token-file tokens");
    let node = Node::start(dir.path(), &line);
    for text in [node.log(), status(&node)] {
        assert_eq!(text.matches("a pair of quotes").count(), 20, "{text}");
        assert!(text.contains("only 20 of 30 warnings are shown"), "{text}");
    }
}

#[test]
fn a_failed_command_names_the_unknown_variable_that_may_be_its_cause() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let serve = format!("serve {SINGLE_NODE} --client-addr {address}");
    for line in ["config check", &serve] {
        let arguments = Vec::from_iter(line.split_whitespace());
        let output = roomcast(&arguments, &[("ROOMCAST_NODEID", "1")]);
        let text = stderr(&output);
        assert!(!output.status.success(), "{text}");
        assert!(text.contains("did you mean ROOMCAST_NODE_ID?"), "{text}");
    }
}
