//! Tests the files that `roomcast init` writes, and its errors.

use std::os::unix::fs::PermissionsExt;

use clap::FromArgMatches;
use serde_json::Value;

use super::*;
use crate::api::http::scope_of;
use crate::auth::jwt::{Keys, SignatureCheck, UnverifiedToken};
use crate::cli::known_cluster::KnownCluster;
use crate::cli::signer::TokenRules;
use crate::config::{Bundle, Document, Mode, Scope};

const THREE: &str = "10.0.0.11 10.0.0.12 10.0.0.13";

fn init(folder: &Path, words: &str) -> Result<String, String> {
    let line = ["roomcast", "init", folder.to_str().unwrap()].into_iter();
    let matches = crate::cli::command().try_get_matches_from(line.chain(words.split_whitespace()));
    let matches = matches.map_err(|error| error.to_string())?;
    let args = Args::from_arg_matches(matches.subcommand().unwrap().1).unwrap();
    run(&args).map_err(|error| error.to_string())
}

/// Runs the command, and returns the cluster's folder after its guard.
fn written(words: &str) -> (tempfile::TempDir, PathBuf) {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("chat");
    init(&folder, words).unwrap();
    (parent, folder)
}

fn read(folder: &Path, name: &str) -> String {
    fs::read_to_string(folder.join(name)).unwrap()
}

#[test]
fn the_document_is_valid_and_accepts_the_tokens_of_the_private_key() {
    for words in [THREE, "--kubernetes"] {
        let (_guard, folder) = written(words);
        let document = folder.join(DOCUMENT_FILE);
        Document::check(&Bundle::read(&document, Mode::Production).unwrap()).unwrap();
        let rules = TokenRules::find(Some(&document), None).unwrap();
        assert!(rules.lists(crate::cli::check::NAMESPACE));
        let mut claims = rules.claims("ada");
        assert_eq!(claims["aud"], "chat");
        claims.insert("exp".to_owned(), 1.into());
        let token = rules.signer().unwrap().unwrap().sign(claims);
        let keys = Keys::public(&read(&folder, "secrets/jwt.pub")).unwrap();
        let proof = UnverifiedToken::read(&token).unwrap();
        let proof = proof.verify_signature(&keys);
        assert!(matches!(proof, SignatureCheck::Valid(_)), "{proof:?}");
    }
}

#[test]
fn the_configuration_and_the_load_balancer_name_the_same_nodes_and_ca() {
    let (_guard, folder) = written("fd00::11 [fd00::12] 10.0.0.13 --proxy fd00::5");
    let cluster = KnownCluster::of(&read(&folder, NODE_FILE));
    assert_eq!(
        cluster.0.seeds.join(" "),
        "[fd00::11]:5000 [fd00::12]:5000 10.0.0.13:5000"
    );
    let ca = cluster.authorities().unwrap().pem();
    assert_eq!(ca, read(&folder, "ca.pem"));
    let haproxy = read(&folder, "haproxy.cfg");
    assert!(haproxy.contains("server node2 [fd00::12]:3000\n") && !haproxy.contains('@'));
}

#[test]
fn only_the_owner_can_read_the_secrets_and_kubernetes_gets_no_private_key() {
    let (_guard, folder) = written("--kubernetes");
    let mut names = Vec::new();
    for entry in fs::read_dir(folder.join("secrets")).unwrap() {
        let entry = entry.unwrap();
        assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o77, 0);
        names.push(entry.file_name().into_string().unwrap());
    }
    names.sort();
    assert_eq!(names, ["api-tokens", "app-token", "jwt.pub", "secret"]);
    assert_eq!(read(&folder, "secrets/secret").len(), 64);
}

#[test]
fn the_load_balancer_passes_exactly_the_operations_of_applications() {
    let haproxy = include_str!("haproxy.cfg").lines();
    let lists = haproxy.filter_map(|line| line.strip_prefix("  acl application path "));
    let mut passed = Vec::from_iter(lists.flat_map(str::split_whitespace));
    assert!(passed.iter().all(|path| scope_of(path) != Scope::Operate));
    passed.retain(|path| path.starts_with("/v1/"));
    passed.sort_unstable();

    let openapi: Value =
        serde_json::from_str(include_str!("../../api/http/json/openapi.json")).unwrap();
    let of_operators = "/metrics /v1/status /v1/problems /v1/series /v1/openapi.json";
    let paths = openapi["paths"].as_object().unwrap().keys();
    let paths = paths.filter(|path| scope_of(path) != Scope::Operate);
    let paths = paths.filter(|path| !of_operators.split(' ').any(|own| own == *path));
    assert_eq!(passed, Vec::from_iter(paths));
}

#[test]
fn invalid_arguments_write_nothing() {
    let parent = tempfile::tempdir().unwrap();
    for (name, words, expected) in [
        ("chat", "", "<ADDRESS>"),
        ("chat", "node1", "not a host name"),
        ("chat", "10.0.0.1:5000", "has a port"),
        ("chat", "[fd00::1]:5000", "expected: fd00::1"),
        ("chat", "0.0.0.0", "reach one machine"),
        ("chat", "fe80::1", "reach one machine"),
        ("chat", "10.0.0.1 10.0.0.2", "no more failures than 1"),
        ("chat", &format!("{THREE} 10.0.0.1"), "failures than 3"),
        ("chat", "10.0.0.1 10.0.0.2 ::ffff:10.0.0.1", "listed twice"),
        ("chat", "127.0.0.1 10.0.0.2 10.0.0.3", "cannot reach"),
        ("chat", "10.0.0.1 --proxy 10.0.0.0/8", "or a range"),
        ("chat", "10.0.0.1 --kubernetes", "cannot be used with"),
        ("10.0.0.1", "10.0.0.2 10.0.0.3", "not a valid name"),
        ("My Chat", THREE, "not a valid name"),
    ] {
        let error = init(&parent.path().join(name), words).unwrap_err();
        assert!(error.contains(expected), "{name} {words}: {error}");
    }
    assert_eq!(fs::read_dir(&parent).unwrap().count(), 0);
}

#[test]
fn a_second_run_changes_nothing() {
    let (_guard, folder) = written(THREE);
    let before = read(&folder, NODE_FILE);
    assert!(init(&folder, THREE).unwrap_err().contains("is not empty"));
    assert_eq!(read(&folder, NODE_FILE), before);
}
