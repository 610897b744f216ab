//! Tests the conversion between `NodeConfig` and the released `ServeConfig`.

use roomcast_platform::tls::testing::{Authority, port_files};
use tempfile::TempDir;

use super::values::VALID_VALUES;
use super::*;

const SECRET: &str = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
/// Two sets of keys that cannot be combined.
const CONFLICTS: [[&str; 3]; 2] = [
    ["seeds", "bootstrap-expect", "parser"],
    ["node-id", "initial-cluster", "allow-eio3"],
];

/// Creates the files that [`VALID_VALUES`] names.
fn files() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    let copy = |name, from| write(name, &std::fs::read_to_string(from).unwrap());
    let tls = port_files(dir.path(), &Authority::new());
    copy("certificate", tls.own.certificate);
    copy("private", tls.own.key);
    copy("authority", tls.ca);
    write("secret", SECRET);
    write("tokens", "ops all 0123456789abcdef");
    write("policy", "[\"/\"]\nlobby = \"join\"\n");
    CLIENT_BUNDLE_FILES.iter().for_each(|name| write(name, ""));
    dir
}

/// The key's value in [`VALID_VALUES`], or else its default plus one.
fn other_value(key: &keys::Key) -> Option<String> {
    let mut listed = VALID_VALUES.lines().filter_map(|line| line.split_once(' '));
    if let Some((_, value)) = listed.find(|(flag, _)| *flag == key.flag) {
        return Some(value.to_owned());
    }
    let unit = key.default?.trim_start_matches(char::is_numeric);
    let number: u64 = key.default?.strip_suffix(unit)?.parse().ok()?;
    Some(format!("{}{unit}", number + 1))
}

fn serve_keys(except: &[&str]) -> Vec<&'static keys::Key> {
    let keys = keys::KEYS.iter().filter(|key| !except.contains(&key.flag));
    keys.filter(|key| key.section != keys::Section::Dev)
        .collect()
}

/// A configuration in which only the keys in `except` have their defaults.
fn changed(files: &TempDir, except: &[&str]) -> Result<NodeConfig, ConfigErrors> {
    let flags = serve_keys(except).into_iter().map(|key| {
        let value = other_value(key).unwrap_or_else(|| panic!("VALID_VALUES lacks {}", key.flag));
        (key.flag, value.replace('@', files.path().to_str().unwrap()))
    });
    NodeConfig::check(Sources::collect(&flags.collect::<Vec<_>>(), &|_| None))
}

#[test]
fn every_setting_survives_the_conversion_to_serve_config_and_back() {
    let files = files();
    for except in CONFLICTS {
        let config = changed(&files, &except).unwrap();
        for key in serve_keys(&except) {
            let without = changed(&files, &[&except[..], &[key.flag]].concat());
            assert_ne!(without.as_ref(), Ok(&config), "{} has no effect", key.flag);
        }
        let released = ServeConfig::from(config.clone());
        assert!(!format!("{released:?}").contains(SECRET));
        assert_eq!(released.cluster.to_proto(), config.cluster.to_proto());
        assert_eq!(NodeConfig::from(released), config);
    }
}

#[test]
fn every_replaced_field_takes_effect() {
    let full = ServeConfig::from(changed(&files(), &CONFLICTS[0]).unwrap());
    let plain = ServeConfig::single_node("data");
    for (fields, carriers) in [(&full, &plain), (&plain, &full)] {
        let mut mixed = fields.clone();
        mixed.initial_cluster = carriers.initial_cluster.clone();
        mixed.cluster.retention_by_namespace = carriers.cluster.retention_by_namespace.clone();
        let config = NodeConfig::from(mixed.clone());
        assert_eq!(config.listen.client, fields.client_addr);
        assert_eq!(config.listen.api, fields.api_addr);
        assert_eq!(config.raft.disk_reserve_bytes, fields.disk_reserve_bytes);
        assert_eq!(
            config.raft.snapshot_every_entries,
            fields.snapshot_every_entries
        );
        assert_eq!(config.jwt.issuers, fields.jwt.issuers);
        assert_eq!(config.cluster.lease, fields.cluster.lease);
        assert_eq!(config.wire.allow_eio3, *carriers == full);
        assert_eq!(ServeConfig::from(config), mixed);
    }
}

#[test]
fn room_rules_stay_with_the_cluster_settings() {
    let flags = [("retention-by-room", "/#a=1h"), ("allow-eio3", "on")];
    let mut released = check(&with(&flags), &[], "").unwrap();
    released.initial_cluster = InitialCluster::default();
    let config = NodeConfig::from(released);
    assert_eq!(config.cluster.retention_by_room.len(), 1);
    assert!(!config.wire.allow_eio3);
}

#[test]
fn a_changed_field_compares_equal_to_the_same_flag() {
    let read = |zone| check(&with(&[("zone", zone), ("allow-eio3", "on")]), &[], "").unwrap();
    let mut config = read("east");
    config.zone = Some("west".to_owned());
    assert_eq!(config, read("west"));

    let gateway = check(&[("role", "gateway"), ("seeds", "a.example:1")], &[], "");
    assert_eq!(gateway.unwrap().initial_cluster, InitialCluster::default());
}

#[test]
fn dev_config_ignores_bind() {
    let sources = Sources::collect(&[("bind", "nowhere".to_owned())], &|_| None);
    assert!(DevConfig::check(sources).is_ok());
}
