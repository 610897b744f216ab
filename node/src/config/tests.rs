//! Tests the precedence of sources and the text of every configuration error.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;

use roomcast_proto::command::RetentionOverride;
use roomcast_proto::socketio::Parser;

use super::*;

mod application;
mod paths;
mod replicated;
mod tls;
mod typed;
mod typos;
mod values;
mod warnings;

use values::INVALID_VALUES;

const NODE: [(&str, &str); 3] = [
    ("node-id", "1"),
    ("data-dir", "roomcast-test-data"),
    ("initial-cluster", "1=127.0.0.1:5001"),
];

type Pairs<'a> = &'a [(&'static str, &'a str)];

fn check(flags: Pairs<'_>, variables: Pairs<'_>, file: &str) -> Result<ServeConfig, ConfigErrors> {
    let dir = tempfile::tempdir().unwrap();
    let mut flags: Vec<_> = flags.iter().map(|(k, v)| (*k, (*v).to_owned())).collect();
    if !file.is_empty() {
        let path = dir.path().join("r.toml");
        std::fs::write(&path, file).unwrap();
        flags.push(("config", path.to_str().unwrap().to_owned()));
    }
    let variables: BTreeMap<_, _> = variables.iter().copied().collect();
    let lookup = |name: &str| variables.get(name).map(|text| OsString::from(*text));
    // Equal values from different sources compare equal.
    let config = ServeConfig::check(Sources::collect(&flags, &lookup));
    let sources = Sources::default();
    config
        .map(|config| ServeConfig { sources, ..config })
        .map_err(|ConfigErrors(errors)| {
            let own = format!("{}", dir.path().join("r.toml").display());
            let anonymous = |text: String| text.replace(&own, "r.toml");
            let rename = |mut error: ConfigError| {
                error.wrong = anonymous(error.wrong);
                if let Some(Origin::File(path)) = &mut error.origin {
                    *path = "r.toml".into();
                }
                if let Some(Origin::Flag("config")) = &error.origin {
                    error.origin = None;
                }
                error
            };
            ConfigErrors(errors.into_iter().map(rename).collect())
        })
}

fn with<'a>(more: Pairs<'a>) -> Vec<(&'static str, &'a str)> {
    let other = |(key, _): &&(&str, &str)| more.iter().all(|(given, _)| given != key);
    NODE.iter()
        .filter(other)
        .copied()
        .chain(more.iter().copied())
        .collect()
}

/// Checks a production document. Its paths are relative to the crate's folder.
fn document_text(text: &str) -> Result<Document, ConfigErrors> {
    Document::check_unless_empty(&DocumentSource::Text(text.to_owned()).read(Mode::Production)?)
}

/// Checks a document with a line for each key.
pub(super) fn document(keys: &[(&str, &str)]) -> Result<Document, ConfigErrors> {
    let line = |(key, text): &(&str, &str)| format!("{} = {text:?}\n", key.replace('-', "_"));
    document_text(&keys.iter().map(line).collect::<String>())
}

/// Returns the message of the only error. The keys are all of a node, or all of the document.
fn only_error(flags: Pairs<'_>, variables: Pairs<'_>, file: &str) -> String {
    let key = flags.first().and_then(|(flag, _)| Key::find(flag));
    let ConfigErrors(errors) = match key.is_some_and(|key| key.section == Section::Document) {
        true => document(flags).unwrap_err(),
        false => check(&with(flags), variables, file).unwrap_err(),
    };
    assert_eq!(errors.len(), 1, "{errors:?}");
    errors[0].to_string()
}

#[test]
fn flags_win_over_variables_over_the_file_over_defaults() {
    let file = "groups = 7\nzone = \"file\"\n[engine]\ndrain_timeout = \"3m\"\ndrain_pace = 5\n";
    let variables = [
        ("ROOMCAST_ZONE", "variable"),
        ("ROOMCAST_DRAIN_TIMEOUT", "4m"),
        ("ROOMCAST_DRAIN_PACE", ""),
    ];
    let config = check(&with(&[("drain-timeout", "5m")]), &variables, file).unwrap();
    assert_eq!(config.raft.groups, 7, "file over default");
    assert_eq!(
        config.zone.as_deref(),
        Some("variable"),
        "variable over file"
    );
    assert_eq!(
        config.engine.drain_timeout,
        Duration::from_secs(300),
        "flag over all"
    );
    assert_eq!(config.engine.drain_pace, 5, "an empty variable is unset");
    assert_eq!(
        config.engine.ping_interval,
        Duration::from_secs(25),
        "default"
    );
}

#[test]
fn the_defaults_match_the_design() {
    let config = check(&with(&[]), &[], "").unwrap();
    assert_eq!(config.mode, Mode::Production);
    assert_eq!(config.raft.groups, 4);
    assert_eq!(config.engine.parser, Parser::Json);
    assert_eq!(config.identity.address, "127.0.0.1:5001", "its own entry");
    assert!(!config.may_create(), "an empty disk waits");
    assert!(
        config.listen.client.ip().is_loopback(),
        "nothing is open until it is allowed"
    );
    let settings = document(&[]).unwrap().cluster.to_proto();
    assert_eq!(settings.retention_ms, 600_000);
    assert_eq!(settings.retention_bytes, 256 << 20);
    assert_eq!(settings.resume_window_ms, 120_000);
    assert_eq!(
        (settings.key_window_ms, settings.keys_max),
        (300_000, 100_000)
    );
    assert_eq!(
        (settings.event_bytes_max, settings.lease_ms),
        (1_000_000, 5_000)
    );
}

#[test]
fn a_long_round_trip_extends_the_lease_unless_a_lease_is_given() {
    let lease_ms = |keys: Pairs<'_>, round_trip_ms| {
        let round_trip = Duration::from_millis(round_trip_ms);
        document(keys).unwrap().settings(round_trip).lease_ms
    };
    assert_eq!(lease_ms(&[], 1), 5000);
    assert_eq!(lease_ms(&[], 300) / 1000, 7);
    assert_eq!(lease_ms(&[("lease", "4s")], 300), 4000);
    let of_new_cluster = Document::default_settings(Duration::from_millis(300));
    assert_eq!(of_new_cluster.lease_ms, lease_ms(&[], 300));
}

#[test]
fn every_key_can_come_from_each_source() {
    let file = r#"
        node_id = 2
        data_dir = "/d"
        disk_reserve_bytes = "1GiB"
        transfer_bytes_per_second = "8MiB"
        client_addr = "0.0.0.0:1"
        api_addr = "0.0.0.0:2"
        peer_addr = "[::]:3"
        initial_cluster = ["2=b.example:5001", "1=a.example:5001"]
        role = "all"
        advertise_peer = "c.example:7"
        mode = "development"
        [engine]
        bytes_per_connection = 4096000
        drain_timeout = "1h"
        parser = "msgpack"
        ping_interval_ms = 300
        [dev]
        nodes = 5
    "#;
    let from_file = check(&[], &[], file).unwrap();
    let members = from_file.identity.initial_cluster.iter();
    let addresses: Vec<_> = members.map(|member| &member.address).collect();
    assert_eq!(addresses, ["a.example:5001", "b.example:5001"]);
    assert_eq!(from_file.identity.address, "c.example:7");
    assert_eq!(from_file.engine.drain_timeout.as_secs(), 3600);
    assert_eq!(from_file.engine.parser, Parser::Msgpack);
    let texts = [
        ("node-id", "ROOMCAST_NODE_ID", "2"),
        ("data-dir", "ROOMCAST_DATA_DIR", "/d"),
        ("disk-reserve-bytes", "ROOMCAST_DISK_RESERVE_BYTES", "1GiB"),
        (
            "transfer-bytes-per-second",
            "ROOMCAST_TRANSFER_BYTES_PER_SECOND",
            "8MiB",
        ),
        ("client-addr", "ROOMCAST_CLIENT_ADDR", "0.0.0.0:1"),
        ("api-addr", "ROOMCAST_API_ADDR", "0.0.0.0:2"),
        ("peer-addr", "ROOMCAST_PEER_ADDR", "[::]:3"),
        (
            "initial-cluster",
            "ROOMCAST_INITIAL_CLUSTER",
            "1=a.example:5001,2=b.example:5001",
        ),
        ("role", "ROOMCAST_ROLE", "all"),
        ("advertise-peer", "ROOMCAST_ADVERTISE_PEER", "c.example:7"),
        ("mode", "ROOMCAST_MODE", "development"),
        (
            "bytes-per-connection",
            "ROOMCAST_BYTES_PER_CONNECTION",
            "4096000",
        ),
        ("drain-timeout", "ROOMCAST_DRAIN_TIMEOUT", "60m"),
        ("parser", "ROOMCAST_PARSER", "msgpack"),
        ("ping-interval-ms", "ROOMCAST_PING_INTERVAL_MS", "300"),
    ];
    let flags: Vec<_> = texts.iter().map(|(flag, _, text)| (*flag, *text)).collect();
    let variables: Vec<_> = texts.iter().map(|(_, name, text)| (*name, *text)).collect();
    assert_eq!(check(&flags, &[], "").unwrap(), from_file);
    assert_eq!(check(&[], &variables, "").unwrap(), from_file);
}

#[test]
fn every_error_names_the_key_source_problem_and_expected_value() {
    let table = INVALID_VALUES.lines().map(|line| {
        let cells: Vec<&str> = line.splitn(3, " | ").collect();
        let (problem, expected) = cells[2].split_once(" =>").unwrap();
        (
            cells[0],
            cells[1],
            format!("{problem}; expected:{expected}"),
        )
    });
    let table: Vec<_> = table.collect();
    for (flag, text, words) in &table {
        let key = Key::find(flag).unwrap();
        let message = only_error(&[(key.flag, *text)], &[], "");
        let origin = match key.section {
            Section::Document => "the document, line 1".to_owned(),
            _ => format!("flag --{flag}"),
        };
        let start = format!("{} ({origin}) {words}", key.path());
        assert!(message.starts_with(&start), "{flag} {text}: {message}");
    }
    let of_serve = KEYS
        .iter()
        .filter(|key| !matches!(key.section, Section::Dev | Section::Test));
    // The node reads this file when it starts.
    for key in of_serve.filter(|key| key.flag != "document") {
        assert!(
            table.iter().any(|(flag, ..)| *flag == key.flag),
            "no refusal of {}",
            key.flag
        );
    }
}

#[test]
fn errors_name_the_variable_or_file_that_set_the_value() {
    let message = only_error(&[], &[("ROOMCAST_DRAIN_TIMEOUT", "5")], "");
    assert!(
        message.starts_with("engine.drain_timeout (variable ROOMCAST_DRAIN_TIMEOUT) `5` is"),
        "{message}"
    );
    let message = only_error(&[], &[], "[engine]\ndrain_timeout = 5\n");
    assert!(
        message.starts_with("engine.drain_timeout (file r.toml) `5` is"),
        "{message}"
    );
}

#[test]
fn the_error_for_a_missing_key_explains_how_to_set_it() {
    let ConfigErrors(errors) = check(&[], &[], "").unwrap_err();
    let words: Vec<_> = errors.iter().map(ToString::to_string).collect();
    assert_eq!(
        words,
        [
            "node_id is missing; expected: --node-id 1, the variable ROOMCAST_NODE_ID or node_id \
             in the configuration file",
            "data_dir is missing; expected: --data-dir DIR, the variable ROOMCAST_DATA_DIR or \
             data_dir in the configuration file",
            "initial_cluster is missing; expected: --initial-cluster 1=127.0.0.1:5000, the \
             variable ROOMCAST_INITIAL_CLUSTER or initial_cluster in the configuration file",
        ]
    );
}

#[test]
fn all_errors_are_reported_together() {
    let flags = with(&[("parser", "x"), ("mode", "y"), ("client-addr", "z")]);
    let errors = check(&flags, &[("ROOMCAST_ZONE", " ")], "foo = 1\n").unwrap_err();
    let text = errors.to_string();
    assert!(
        text.starts_with("invalid configuration (5 errors); nothing was started or changed\n"),
        "{text}"
    );
    let ConfigErrors(errors) = errors;
    let keys: Vec<_> = errors.iter().map(|error| error.key.as_str()).collect();
    let in_order = ["foo", "mode", "zone", "client_addr", "engine.parser"];
    assert_eq!(keys, in_order, "{text}");
}

#[test]
fn duplicate_ports_are_rejected_except_for_port_zero() {
    let message = only_error(&[("api-addr", "127.0.0.1:3000")], &[], "");
    assert!(
        message.contains("`127.0.0.1:3000` is already used by client_addr; expected"),
        "{message}"
    );
    let free = [("api-addr", "127.0.0.1:0"), ("client-addr", "127.0.0.1:0")];
    assert!(check(&with(&free), &[], "").is_ok());
}

#[test]
fn files_with_unknown_keys_or_broken_syntax_are_rejected() {
    for (file, words) in [
        (
            "retension = 1",
            "retension (file r.toml) is not a known setting; expected: \
            `retention` at the top of the cluster's document",
        ),
        (
            "[engine]\nnode_id = 1",
            "engine.node_id (file r.toml) is not a known setting; expected: `node_id` at the top \
             of the file",
        ),
        (
            "[engine]\nfast = 1",
            "engine.fast (file r.toml) is not a known setting; expected: one of parser, \
             ping_interval_ms, ",
        ),
        (
            "[servers]\na = 1",
            "servers (file r.toml) is not a known setting; expected: one \
            of mode, ",
        ),
        (
            "zone = true",
            "zone (file r.toml) has a value of an unsupported type; expected: a string",
        ),
        (
            "config = \"x\"",
            "config (file r.toml) is not a known setting",
        ),
        (
            "cluster = 3",
            "cluster (file r.toml) is not a known setting",
        ),
        ("a = 1\nb = ", "config is not valid TOML: r.toml: line 2: "),
    ] {
        let message = only_error(&[], &[], file);
        assert!(message.starts_with(words), "{file:?}: {message}");
    }
    let message = only_error(&[("config", "nowhere.toml")], &[], "");
    assert!(
        message.starts_with("config `nowhere.toml` cannot be read: "),
        "{message}"
    );
}

#[test]
fn a_removed_setting_is_an_error_in_the_file_and_as_a_variable() {
    for (name, instead) in removed::REMOVED {
        assert!(Key::find(&name.replace('_', "-")).is_none(), "{name}");
        let variable = &*format!("ROOMCAST_{}", name.to_uppercase()).leak();
        let (top, nested) = (format!("{name} = 1"), format!("[engine]\n{name} = 1"));
        for message in [
            only_error(&[], &[(variable, "1")], ""),
            only_error(&[], &[], &top),
            only_error(&[], &[], &nested),
        ] {
            let words = format!(") was removed: {instead}");
            assert!(message.contains(&words), "{message}");
        }
        assert!(variables::unknown_variables([variable.to_owned()].into_iter()).is_empty());
    }
}

#[test]
fn a_key_of_the_document_is_an_error_that_names_its_new_place() {
    for key in KEYS.iter().filter(|key| key.section == Section::Document) {
        let line = format!("{} = 1", key.name());
        let by_application = ServeConfig::single_node("data").with([(key.flag, 1)]);
        for message in [
            only_error(&[], &[(key.variable().leak(), "1")], ""),
            only_error(&[], &[], &line),
            only_error(&[], &[], &format!("[cluster]\n{line}")),
            only_error(&[], &[], &format!("[engine]\n{line}")),
            by_application.unwrap_err().to_string(),
        ] {
            let words = format!("the cluster's document: write `{} = ", key.name());
            assert!(message.contains(&words), "{message}");
        }
    }
}

#[test]
fn only_a_single_node_has_its_own_document_or_creates_a_cluster() {
    let several = ("initial-cluster", "1=a.example:1,2=b.example:1");
    for flag in [("document", "cluster.toml"), ("create", "on")] {
        assert!(check(&with(&[flag]), &[], "").is_ok());
        let message = only_error(&[flag, several], &[], "");
        assert!(message.contains("is only for a single node"), "{message}");
    }
    let may_create = |flags| check(&with(flags), &[], "").unwrap().may_create();
    assert!(may_create(&[("mode", "development")]));
    let development = [("mode", "development"), several];
    assert!(!may_create(&development));
    let config = check(&with(&[several]), &[], "").unwrap();
    assert!(ServeConfig::with_document(config, "").is_err());
}

#[test]
fn the_file_cannot_set_a_limit_of_the_tests() {
    let message = only_error(&[], &[], "test_backend_wait = '1s'");
    assert!(message.contains("is not a known setting"), "{message}");
    let config = check(&NODE, &[("ROOMCAST_TEST_BACKEND_WAIT", "1s")], "").unwrap();
    assert_eq!(config.backends.wait, Duration::from_secs(1));
}

#[test]
fn rate_limits_are_off_in_development_unless_they_are_set() {
    let limit = |flags| {
        check(&with(flags), &[], "")
            .unwrap()
            .rates
            .sessions_per_address
    };
    assert_eq!(limit(&[]), Some(10_000));
    assert_eq!(limit(&[("sessions-per-address", "off")]), None);
    assert_eq!(limit(&[("mode", "development")]), None);
    let set = [("mode", "development"), ("sessions-per-address", "7")];
    assert_eq!(limit(&set), Some(7));
}

#[test]
fn events_stay_for_their_whole_retention_unless_a_minimum_is_set() {
    let minimum_ms =
        |flags: Pairs<'_>| document(flags).unwrap().cluster.to_proto().retention_min_ms;
    let year_ms = 365 * 86_400_000;
    assert!(minimum_ms(&[("retention", "365d")]) > year_ms);
    assert!(minimum_ms(&[("retention-min", "off")]) > year_ms);
    assert_eq!(minimum_ms(&[("retention-min", "2m")]), 120_000);
}

#[test]
fn retention_by_namespace_is_a_list_or_a_table() {
    let overrides = |config: &Document| {
        let settings = config.cluster.to_proto();
        let all = settings.retention_overrides.unwrap().overrides.into_iter();
        let times = |one: RetentionOverride| (one.retention_ms, one.retention_min_ms);
        all.map(|one| (one.namespaces.clone(), times(one)))
            .collect::<Vec<_>>()
    };
    let day = 86_400_000;
    let expected = [
        ("/audit".to_owned(), (7 * day, day)),
        ("/chat*".to_owned(), (5_000, 366 * day)),
    ];
    let list = [("retention-by-namespace", "/chat*=5s, /audit=7d/1d")];
    assert_eq!(overrides(&document(&list).unwrap()), expected);
    let table = "[retention_by_namespace]\n\"/audit\" = \"7d/1d\"\n\"/chat*\" = \"5s\"\n";
    let array = "retention_by_namespace = [\"/audit=7d/1d\", \"/chat*=5s\"]\n";
    for text in [table, array] {
        assert_eq!(overrides(&document_text(text).unwrap()), expected, "{text}");
    }
    let none = document(&[("retention-by-namespace", "")]).unwrap();
    assert_eq!(overrides(&none), []);
    assert_eq!(overrides(&document(&[]).unwrap()), []);
}

#[test]
fn an_invalid_namespace_retention_is_rejected_with_the_reason() {
    let form = "NAME=TIME or NAME=TIME/MIN, separated by commas, for example /chat*=10m,/a=7d/1h";
    let many: Vec<String> = (0..65).map(|number| format!("/{number}=1m")).collect();
    for (text, problem, expected) in [
        ("/a", "has `/a` without a duration", form),
        ("/a=1m;/b=2m", "has `/b=2m` without a comma before it", form),
        ("/a;/b=2m", "has `/a;/b`, which is not a single name", form),
        (
            "chat=1m",
            "has `chat`, which is not a valid namespace",
            form,
        ),
        (
            "/a*b=1m",
            "has `/a*b`, which is not a valid namespace",
            form,
        ),
        (
            "/a=soon",
            "has `soon` for /a, which is not a valid duration",
            form,
        ),
        (
            "/a=7d/",
            "has `` for /a, which is not a valid duration",
            form,
        ),
        ("/a=1m,/a=2m", "lists /a twice", form),
        ("/a=1ms", "for /a: `1ms` is out of range", "1s to 365d"),
        (
            &many.join(","),
            "lists 65 namespaces",
            "at most 64; use NAME* to match several namespaces",
        ),
    ] {
        let message = only_error(&[("retention-by-namespace", text)], &[], "");
        let key = "retention_by_namespace (the document, line 1)";
        assert_eq!(message, format!("{key} {problem}; expected: {expected}"));
    }
    let errors = document_text("[retention_by_namespace]\n\"/a\" = 5\n").unwrap_err();
    let message = errors.0[0].to_string();
    let words = "retention_by_namespace (the document, line 1) has a value of an unsupported type";
    let expected = "a quoted name and a quoted value in each line (NAME=TIME,…)";
    assert_eq!(message, format!("{words} for `/a`; expected: {expected}"));
}

#[test]
fn bind_is_an_ip_address_that_only_dev_reads() {
    let bind = |text: &str| {
        let sources = Sources::collect(&[("bind", text.to_owned())], &|_| None);
        DevSettings::check(sources).map(|config| config.bind.to_string())
    };
    assert_eq!(bind("::").unwrap(), "::");
    assert_eq!(bind("localhost").unwrap(), "127.0.0.1");
    let error = bind("0.0.0.0:3000").unwrap_err().to_string();
    assert!(error.contains("dev.bind (flag --bind) `0.0.0.0:3000` is not a valid IP address"));

    // The container image sets the variable for every command.
    let with_variable = check(&NODE, &[("ROOMCAST_BIND", "0.0.0.0")], "");
    assert_eq!(with_variable.unwrap(), check(&NODE, &[], "").unwrap());
    assert!(variables::unknown_variables(["ROOMCAST_BIND".to_owned()].into_iter()).is_empty());
}
