//! The replicated settings match the keys of the document.

use roomcast_cluster::SETTINGS;
use roomcast_proto::command::Settings;

use crate::config::Key;

fn settings(keys: &[(&str, &str)]) -> Settings {
    super::document(keys).unwrap().cluster.to_proto()
}

#[test]
fn every_replicated_setting_is_a_key_with_the_same_default() {
    let defaults = settings(&[]);
    for setting in SETTINGS
        .iter()
        .filter(|it| it.flag != "room-name-bytes-max")
    {
        let default = Key::known(setting.flag).default.clone();
        assert_eq!(setting.text(&defaults), default.unwrap_or_default());
    }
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
