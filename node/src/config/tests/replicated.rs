//! The replicated settings match the keys of the `[cluster]` section.

use roomcast_cluster::SETTINGS;
use roomcast_proto::command::Settings;

use crate::config::{KEYS, Section, ServeConfig, Sources};

fn settings(flags: &[(&'static str, &str)]) -> Settings {
    let node = [
        ("node-id", "1"),
        ("data-dir", "d"),
        ("initial-cluster", "1=a:1"),
    ];
    let all = node.iter().chain(flags);
    let all: Vec<_> = all
        .map(|(flag, text)| (*flag, (*text).to_owned()))
        .collect();
    let config = ServeConfig::check(Sources::collect(&all, &|_| None)).unwrap();
    config.cluster.to_proto()
}

#[test]
fn every_cluster_key_is_a_replicated_setting_with_the_same_default() {
    let keys = KEYS.iter().filter(|key| key.section == Section::Cluster);
    let defaults = settings(&[]);
    let shown: Vec<_> = SETTINGS
        .iter()
        .filter(|setting| setting.flag != "room-name-bytes-max")
        .map(|setting| (setting.flag, setting.text(&defaults)))
        .collect();
    let expected: Vec<_> = keys
        .map(|key| (key.flag, key.default.clone().unwrap_or_default()))
        .collect();
    assert_eq!(shown, expected);
}

#[test]
fn copying_one_setting_leaves_the_others_unset() {
    let list = "/chat*=5m,/audit=7d/1d";
    let own = settings(&[("retention-by-namespace", list), ("lifecycle-records", "0")]);
    let find = |flag| {
        SETTINGS
            .iter()
            .find(|setting| setting.flag == flag)
            .unwrap()
    };
    let mut partial = Settings::default();
    find("retention-by-namespace").copy(&mut partial, &own);
    let text = find("retention-by-namespace").text(&partial);
    assert_eq!(text, "/audit=7d/1d,/chat*=5m");
    assert_eq!((partial.retention_ms, partial.lifecycle_records), (0, None));
    find("lifecycle-records").copy(&mut partial, &own);
    assert_eq!(partial.lifecycle_records, Some(0));
}
