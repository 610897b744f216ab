//! Tests the document of a single node, and the errors for settings in the wrong place.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;
use roomcast_testkit::wait::until_blocking;

use super::command_line::{roomcast, stderr};
use super::serve::{Node, SINGLE_NODE};

const TOKEN: &str = "0123456789abcdef";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Replaces a file in one step, as an editor does.
pub(super) fn replace(path: &Path, text: &str) {
    let part = path.with_extension("part");
    fs::write(&part, text).unwrap();
    fs::rename(part, path).unwrap();
}

fn setting(node: &Node, key: &str) -> String {
    let status = node.status();
    let mut all = status["settings"].as_array().unwrap().iter();
    let found = all.find(|it| it["key"] == key).unwrap();
    found["value"].as_str().unwrap().to_owned()
}

#[test]
fn a_moved_setting_is_an_error_that_names_the_document() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    let config = format!("--config {}", file.display());
    let identity = SINGLE_NODE.replace("data ", &format!("{}/data ", dir.path().display()));
    for command in [
        format!("serve {identity}"),
        format!("config check {identity}"),
        "dev".into(),
    ] {
        for (flags, variables, text) in [
            ("--retention 1h", &[][..], ""),
            ("--policy-file policy.toml", &[], ""),
            ("", &[("ROOMCAST_JWT_AUDIENCE", "app")], ""),
            (&config, &[], "api_token_file = 'tokens'"),
            (&config, &[], "[cluster]\nlease = '5s'"),
            (&config, &[], "[engine]\ncors_origins = '*'"),
        ] {
            fs::write(&file, text).unwrap();
            let output = roomcast(&words(&format!("{command} {flags}")), variables);
            let said = stderr(&output);
            assert_eq!(output.status.code(), Some(2), "{command} {flags}: {said}");
            assert!(said.contains("document"), "{command} {flags}: {said}");
        }
    }
    assert!(!dir.path().join("data").exists(), "nothing was opened");
}

#[test]
fn a_check_of_a_document_names_the_line_of_each_error() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.toml");
    let check = |text: &str| {
        fs::write(&file, text).unwrap();
        roomcast(&["apply", "--check", file.to_str().unwrap()], &[])
    };
    assert!(check("retention = '1h'\n").status.success());
    for (text, line, subject) in [
        ("# Comment\nretention = 'soon'\n", 2, "retention"),
        ("\n\nretension = '1h'\n", 3, "retention"),
        ("lease = '5s'\njwt_key_file = 'absent'\n", 2, "absent"),
        ("lease = '5s'\nretention = \n", 2, "TOML"),
        ("['/']\n\n'lobby' = 'join pubish'\n", 3, "pubish"),
        (
            "['/']\n['/'.guests]\n['/a']\nretention = '1h'\n",
            4,
            "retention",
        ),
        ("\nclient_addr = '127.0.0.1:1'\n", 2, "client_addr"),
    ] {
        let output = check(text);
        let said = stderr(&output);
        assert_eq!(output.status.code(), Some(2), "{text}: {said}");
        for expected in ["cluster.toml", &format!("line {line}"), subject] {
            assert!(said.contains(expected), "{expected} in {said}");
        }
    }
    let line = format!("config check {SINGLE_NODE} --document {}", file.display());
    let output = roomcast(&words(&line), &[]);
    assert!(!output.status.success() && stderr(&output).contains("line 2"));
}

#[test]
fn an_empty_disk_waits_and_a_relative_directory_is_found_from_anywhere() {
    let dir = tempfile::tempdir().unwrap();
    let [conf, other] = ["conf", "other"].map(|name| dir.path().join(name));
    for folder in [&conf, &other] {
        fs::create_dir(folder).unwrap();
    }
    let text = "node_id = 1\ndata_dir = 'data'\ndocument = 'cluster.toml'\n";
    fs::write(conf.join("node.toml"), text).unwrap();
    fs::write(conf.join("cluster.toml"), "retention = '1h'").unwrap();
    let line = |more: &str| format!("roomcast serve --initial-cluster 1=127.0.0.1:5000 {more}");

    let node = Node::spawn(dir.path(), &line("--config conf/node.toml"), &[]);
    until_blocking("the status names the remedy", || {
        node.run("status")
            .1
            .contains("or `--create` for a single node")
    });
    assert_eq!(node.run("status --check").0, 1);
    assert!(!node.serves("/readyz") && node.status()["cluster_id"] == "");
    drop(node);

    let creating = line("--config conf/node.toml --create");
    let node = Node::start(dir.path(), &creating);
    let cluster = node.status()["cluster_id"].clone();
    assert!(!node.run("status").1.contains("NOTICE"));
    drop(node);

    let node = Node::start(&other, &line("--config ../conf/node.toml"));
    assert_eq!(node.status()["cluster_id"], cluster);
    assert!(!other.join("data").exists() && !dir.path().join("data").exists());
    drop(node);

    let said = Node::start(dir.path(), &creating).run("status").1;
    let notice = "NOTICE   configuration warning on node 1: create is set although";
    assert!(said.contains(notice), "{said}");
}

#[test]
fn a_single_node_follows_its_document_and_restarts_without_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let [document, tokens] = ["cluster.toml", "tokens"].map(|name| dir.path().join(name));
    fs::write(&document, "retention = '1h'").unwrap();
    let line = format!("roomcast serve {SINGLE_NODE} --document cluster.toml");
    let node = Node::start(dir.path(), &format!("{line} --create"));
    assert_eq!(setting(&node, "retention"), "1h");
    assert!(
        node.run("status")
            .1
            .contains("\ndocument: version 1, applied ")
    );

    replace(&document, "retention = 'soon'");
    until_blocking("the error is logged", || node.log().contains("`soon`"));
    assert!(node.serves("/readyz") && setting(&node, "retention") == "1h");
    replace(&document, "retention = '2h'");
    until_blocking("the change is in effect", || {
        setting(&node, "retention") == "2h"
    });
    until_blocking("each version's access is logged", || {
        node.log().matches("port access").count() == 6
    });
    drop(node);

    fs::write(&tokens, format!("ops all {TOKEN}\n")).unwrap();
    replace(&document, "retention = '2h'\napi_token_file = 'tokens'");
    let node = Node::start(dir.path(), &line);
    let with_token = format!("status --check --token-file {}", tokens.display());
    assert_eq!(node.run(&with_token).0, 0);
    assert!(node.run("status").1.contains("--token-file"));
    fs::write(dir.path().join("old"), TOKEN).unwrap();
    replace(&tokens, &format!("ops all new-{TOKEN}\n"));
    let with_old = format!("status --token-file {}/old", dir.path().display());
    until_blocking("the old token is rejected", || node.run(&with_old).0 == 1);
    assert_eq!(node.run(&with_token).0, 0);
}

#[test]
fn a_lowered_limit_is_a_problem_until_it_is_confirmed() {
    let dir = tempfile::tempdir().unwrap();
    let document = dir.path().join("cluster.toml");
    fs::write(&document, "retention_count = 1000").unwrap();
    let line = format!("roomcast serve --mode development {SINGLE_NODE} --document cluster.toml");
    let node = Node::start(dir.path(), &line);
    let url = format!("--url=http://127.0.0.1:{}", node.port);
    let published = roomcast(&["check", &url], &[]);
    assert!(published.status.success(), "{}", stderr(&published));

    replace(&document, "retention_count = 100");
    until_blocking("the limit is pending", || node.run("status --check").0 == 3);
    let said = node.run("status").1;
    for expected in [
        "count is still 1000 instead of 100",
        "`roomcast config confirm`",
    ] {
        assert!(said.contains(expected), "{said}");
    }
    assert!(!said.contains("all is well"), "{said}");
    assert_eq!(setting(&node, "retention-count"), "1000");

    let said = node.run("config confirm").1;
    assert!(said.contains("count is now 100, not 1000"), "{said}");
    assert_eq!(setting(&node, "retention-count"), "100");
    assert_eq!(node.run("status --check").0, 0);
    let said = node.run("config confirm").1;
    assert!(said.starts_with("no lowered limit is pending"), "{said}");
}

#[test]
fn changed_local_settings_are_named_until_a_restart_and_sighup_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    let secret = "01234567".repeat(4);
    let base = "mode = 'development'\nnode_id = 1\ndata_dir = 'data'\n";
    fs::write(&file, format!("{base}zone = 'a'\n")).unwrap();
    let line = "roomcast serve --config node.toml --initial-cluster 1=127.0.0.1:5000";
    let node = Node::start(dir.path(), line);
    let check = |node: &Node| {
        let members = format!("--initial-cluster 1=127.0.0.1:{}", node.port + 2);
        node.run(&format!(
            "config check --config {} {members}",
            file.display()
        ))
        .1
    };
    assert!(
        check(&node).contains("node 1 runs with these settings"),
        "{}",
        check(&node)
    );

    replace(&file, &format!("{base}zone = 'b'\nsecret = ['{secret}']\n"));
    until_blocking("the status warns", || node.run("status --check").0 == 3);
    let texts = [node.run("status").1, node.log(), check(&node)];
    for text in &texts {
        let names_both = |line: &str| line.contains("secret") && line.contains("zone");
        assert!(text.lines().any(names_both), "{text}");
        assert!(
            text.contains("restart") && !text.contains(&secret),
            "{text}"
        );
    }
    assert!(!texts[0].contains("all is well"), "{}", texts[0]);
    assert_eq!(
        node.status()["awaiting_restart"].as_array().unwrap().len(),
        2
    );

    node.signal(Signal::SIGHUP);
    until_blocking("the signal is logged", || node.log().contains("SIGHUP"));
    assert!(node.serves("/readyz") && node.status()["zone"] == "a");

    replace(&file, &format!("{base}secret = ['{secret}'"));
    until_blocking("the invalid file is reported", || {
        node.run("status").1.contains("file for config is invalid")
    });
    assert!(node.log().contains("has become invalid") && !node.log().contains(&secret));
    replace(&file, &format!("{base}zone = 'b'\n"));
    drop(node);
    let node = Node::start(dir.path(), line);
    assert_eq!(node.status()["zone"], "b");
    assert_eq!(node.run("status --check").0, 0);
}
