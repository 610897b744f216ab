//! Tests the definition of the command line.

mod generated_pages;

use super::*;
use crate::config::{KEYS, Key, Section};

#[test]
fn the_command_line_is_consistent_and_names_every_key() {
    let mut command = command();
    command.build();
    command.clone().debug_assert();
    let serve = command
        .find_subcommand_mut("serve")
        .unwrap()
        .render_help()
        .to_string();
    assert!(!serve.contains("--test-") && !serve.contains("ROOMCAST_TEST_"));
    assert!(serve.contains("[range: 1 to 256] [default: 4]"));
    let is_shown = |key: &&Key| {
        !matches!(
            key.section,
            Section::Dev | Section::Test | Section::Document
        )
    };
    for key in KEYS.iter().filter(is_shown) {
        let flag = match key.value {
            "on|off" => format!("--{} [<on|off>]", key.flag),
            value => format!("--{} <{value}>", key.flag),
        };
        assert_eq!(
            serve.contains(&flag),
            key.flag != "secret",
            "{flag} in\n{serve}"
        );
        assert!(serve.contains(&key.variable()) && serve.contains(&key.path()));
    }
    let dev = command
        .find_subcommand_mut("dev")
        .unwrap()
        .render_help()
        .to_string();
    for flag in [
        "--nodes",
        "--port",
        "--bind",
        "--data-dir",
        "--client-bundle-dir",
        "--no-restart",
        "--document",
    ] {
        assert!(dev.contains(flag), "{flag}");
    }
    assert!(!dev.contains("--node-id"));
}

#[test]
fn flags_reach_the_configuration() {
    let line = [
        "roomcast",
        "dev",
        "--nodes",
        "2",
        "--groups=2",
        "--no-restart",
    ];
    let matches = command().try_get_matches_from(line).unwrap();
    let (_, matches) = matches.subcommand().unwrap();
    let config =
        crate::config::DevSettings::check(settings::SettingFlags::new(matches).sources()).unwrap();
    assert_eq!(
        (config.node_count, config.port, config.restart),
        (2, 3000, None)
    );
    assert_eq!(config.passed, [("groups", "2".to_owned())]);
}

#[test]
fn every_command_parses_into_its_typed_arguments() {
    let lines = [
        "init chat 10.0.0.1",
        "install",
        "apply a.toml --create --seeds a:1",
        "ca",
        "serve --node-id 1 --create --document a",
        "dev --no-restart",
        "config check --api a:1 --api-addr b:1 --token-file a",
        "status --json --check",
        "explain --socket a",
        "drain",
        "transfer-leader --group 0 --to 2",
        "snapshot",
        "pre-stop --read-statefulset",
        "check --for 1s",
        "client lobby --follow --transport polling",
        "backup --to -",
        "restore --from -",
        "recover --accept-missing-events --to a",
        "revocations --api a:1",
        "namespace open --force /a b*",
        "split finish --to a:1 --to-token-file b",
        "token --secret-file a --sub b --claim c=d",
        "policy check --policy a",
        "alerts",
        "add-node 4=a:1",
        "remove-node 4",
        "completions zsh",
    ];
    assert_eq!(lines.len(), command().get_subcommands().count());
    for line in lines {
        let words = ["roomcast"].into_iter().chain(line.split(' '));
        let matches = command().try_get_matches_from(words).unwrap();
        Command::from_arg_matches(&matches).unwrap();
    }
    for subcommand in command().get_subcommands() {
        assert!(subcommand.get_about().is_some(), "{subcommand}");
    }
}

#[test]
fn a_removed_flag_names_what_applies_instead() {
    let message = |flag| {
        let error = command().try_get_matches_from(["roomcast", "serve", flag]);
        settings::removed_flag(&error.unwrap_err()).map(|error| error.to_string())
    };
    for flag in ["--peer-tls-cert-file", "--peer-tls-cert-file=peer.pem"] {
        let message = message(flag).unwrap();
        let words = "--peer-tls-cert-file was removed: the nodes authenticate each other";
        assert!(message.contains(words), "{message}");
    }
    assert!(
        message("--retention")
            .unwrap()
            .contains("has moved to the cluster's document")
    );
    assert_eq!(message("--retension"), None);
}
