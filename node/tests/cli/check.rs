//! Tests `roomcast check` against a node with a permission policy.

use std::process::Output;

use tempfile::TempDir;

use super::command_line::{roomcast, stderr};
use super::serve::Node;

/// The namespace `/` has the policy of README.md.
const DOCUMENT: &str = r#"
jwt_secret_file = "secret"
jwt_audience = "app"
["/"]
"lobby" = "join publish members history"
"user:{sub}" = "joined history"
["/read-only"]
"*" = "join"
"lobby" = "join publish"
["/no-lobby"]
"probe" = "join publish"
"#;
const FALLBACK: &str = "so the check uses the room `lobby`";
const WATCH: [&str; 2] = ["--for=1s", "--clients=2"];

/// A node in production mode, and a client token for it.
struct Production {
    node: Node,
    dir: TempDir,
}

impl Production {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let secret = dir.path().join("secret");
        std::fs::write(&secret, "0123456789abcdef0123456789abcdef\n").unwrap();
        std::fs::write(dir.path().join("cluster.toml"), DOCUMENT).unwrap();
        let flags = [
            "token",
            "--sub=ada",
            "--aud=app",
            "--secret-file",
            secret.to_str().unwrap(),
        ];
        std::fs::write(dir.path().join("token"), roomcast(&flags, &[]).stdout).unwrap();
        let line = "roomcast serve --node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000 \
            --document cluster.toml --create";
        let node = Node::start(dir.path(), line);
        Self { node, dir }
    }

    fn check(&self, flags: &[&str]) -> Output {
        let url = format!("--url=http://127.0.0.1:{}", self.node.port);
        let token = self.dir.path().join("token");
        let token = format!("--client-token-file={}", token.display());
        roomcast(&[&["check", &url, &token], flags].concat(), &[])
    }

    /// Runs a check that must succeed, and returns its output.
    fn passes(&self, flags: &[&str]) -> String {
        let output = self.check(flags);
        assert!(output.status.success(), "{flags:?}: {}", stderr(&output));
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn a_check_uses_the_lobby_if_the_policy_forbids_a_random_room() {
    let production = Production::start();
    for namespace in ["--namespace=/", "--namespace=/read-only"] {
        let text = production.passes(&[namespace]);
        assert!(
            text.contains(FALLBACK) && text.contains("is healthy"),
            "{text}"
        );
        let text = production.passes(&[namespace, WATCH[0], WATCH[1]]);
        assert!(
            text.contains(FALLBACK) && text.contains(" 0 lost"),
            "{text}"
        );
    }
}

#[test]
fn a_check_without_an_allowed_room_names_the_flag() {
    let production = Production::start();
    for mode in [&[][..], &WATCH] {
        for (flag, expected) in [
            (
                "--namespace=/no-lobby",
                "flag --room is missing, and the policy also forbids",
            ),
            (
                "--room=staff",
                "flag --room `staff` is forbidden by the policy",
            ),
        ] {
            let output = production.check(&[&[flag], mode].concat());
            assert_eq!(output.status.code(), Some(1));
            assert!(stderr(&output).contains(expected), "{}", stderr(&output));
        }
    }
    let text = production.passes(&["--namespace=/no-lobby", "--room=probe"]);
    assert!(!text.contains(FALLBACK), "{text}");
}

#[test]
fn checks_with_one_token_in_one_room_ignore_each_other() {
    let production = Production::start();
    let watch = || production.passes(&["--room=lobby", "--for=2s", "--clients=2"]);
    std::thread::scope(|scope| {
        scope.spawn(watch);
        scope.spawn(watch);
        production.passes(&["--room=lobby"]);
    });
    // The server still remembers the idempotency keys of the earlier checks.
    watch();
}
