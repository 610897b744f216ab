//! Runs the admin commands of the command line against a node.

use std::process::{Command, Output, Stdio};

use roomcast::Namespace;
use serde_json::Value;

use crate::node::Node;

/// Runs the binary with the given standard output.
async fn roomcast(node: &Node, words: &str, stdout: Stdio) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_roomcast"));
    let api = node.server.api_addr().to_string();
    command.args(words.split(' ')).args(["--api", &api]);
    command.env_remove("ROOMCAST_API_TOKEN_FILE");
    command.stdout(stdout).stderr(Stdio::piped());
    let ran = tokio::task::spawn_blocking(move || command.spawn()?.wait_with_output());
    ran.await.expect("it runs").expect("it ends")
}

async fn status(node: &Node, words: &str) -> Value {
    let output = roomcast(node, words, Stdio::piped()).await;
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_status_hashes_only_when_asked_and_remembers_it() {
    let node = Node::serve(Namespace::new()).await;
    let plain = status(&node, "status --json").await;
    assert_eq!(plain["nodes"][0]["up"], true, "{plain}");
    assert_eq!(plain["groups"][0]["hash"], "", "{plain}");
    let hashed = status(&node, "status --json --hash").await;
    for group in hashed["groups"].as_array().expect("a list") {
        assert_eq!(group["hash"].as_str().map(str::len), Some(32), "{hashed}");
        assert_eq!(group["hash_at"], group["applied"], "{hashed}");
    }
    let later = status(&node, "status --json").await;
    assert_eq!(later["groups"][0]["hash"], hashed["groups"][0]["hash"]);
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_report_errors_but_ignore_a_closed_stdout() {
    let node = Node::serve(Namespace::new()).await;
    let refused = roomcast(&node, "snapshot --group 9", Stdio::piped()).await;
    let said = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{said}");
    assert!(said.contains("unknown group; expected: 0 to 3"), "{said}");

    // Like `roomcast status | head -1` when `head` exits first.
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let unread = roomcast(&node, "status", writer.into()).await;
    assert!(
        unread.status.success() && unread.stderr.is_empty(),
        "{unread:?}"
    );
    node.end().await;
}
