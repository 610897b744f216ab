//! Describes what would change if a running node used another configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use roomcast_cluster::SETTINGS;
use roomcast_platform::printable;
use roomcast_proto::command::Settings;
use roomcast_types::units::show_duration;
use serde_json::json;

use super::conflicts;
use crate::api::http::settings::{PREVIEW_SETTINGS_PATH, PreviewSettings, SettingsPreview};
use crate::cli::api_client::ApiClient;
use crate::cli::error::OperatorError;
use crate::config::{Permissions, Role, ServeConfig};

const DELETED: &str = "deleted; this cannot be undone, because no grace period applies";
const EVICTED: &str =
    "evicted at once, by a lower limit or the end of a grace period; this cannot be undone";

pub(super) async fn describe(
    client: &ApiClient,
    config: &ServeConfig,
    policy: &Permissions,
) -> Result<String, OperatorError> {
    let running = preview(client, &Settings::default()).await?;
    let (proposed, mut lines) = proposal(config, &running);
    if proposed == Settings::default() {
        lines.push("no cluster setting would change".to_owned());
    } else {
        lines.extend(effects(&preview(client, &proposed).await?));
        if config.role == Role::Gateway {
            lines.push("a gateway proposes changes only on SIGHUP, not at startup".to_owned());
        }
    }
    lines.push(access(&config.access_digests(policy), &running.access));
    let conflicts = conflicts::find(config, &running);
    lines.extend(conflicts.iter().map(|text| format!("WARNING  {text}")));
    Ok(lines.join("\n"))
}

async fn preview(
    client: &ApiClient,
    settings: &Settings,
) -> Result<SettingsPreview, OperatorError> {
    let body = json!(PreviewSettings::new(settings));
    client.decode(client.post(PREVIEW_SETTINGS_PATH, &body).await?)
}

/// Returns the values that would change, and a line for each difference. A node proposes only the
/// keys that changed in its own configuration, and a removed key means its default.
fn proposal(config: &ServeConfig, running: &SettingsPreview) -> (Settings, Vec<String>) {
    let own = config.cluster.to_proto();
    let (mut proposed, mut lines) = (Settings::default(), Vec::new());
    // A gateway's configuration does not replace that of a member, nor the reverse.
    let replaces = (config.role == Role::Gateway) == running.gateway;
    for setting in SETTINGS {
        let flag = setting.flag;
        // The response's texts are escaped too.
        let new = printable::line(&setting.text(&own));
        let now = running.settings.iter().find(|it| it.key == flag);
        let Some(now) = now.filter(|now| now.value != new) else {
            continue;
        };
        let is_given = config.cluster_given.contains(&flag);
        let was_given = replaces && running.given.iter().any(|key| key == flag);
        let (from, to) = (or_none(&now.value), or_none(&new));
        if (is_given || was_given) && (!replaces || now.here.as_ref() != Some(&new)) {
            setting.copy(&mut proposed, &own);
            let why = if is_given {
                ""
            } else {
                ", because the key was removed"
            };
            lines.push(format!("{flag} would change from {from} to {to}{why}"));
        } else if is_given {
            lines.push(format!(
                "{flag} would stay {from}: the node's configuration already has {to}, and a node \
                 proposes only its own changes"
            ));
        }
    }
    (proposed, lines)
}

fn or_none(value: &str) -> &str {
    if value.is_empty() { "none" } else { value }
}

fn effects(preview: &SettingsPreview) -> Vec<String> {
    let expiry = match preview.grace_ms {
        0 => DELETED.to_owned(),
        ms => {
            let grace = show_duration(Duration::from_millis(ms));
            format!("hidden; to undo this, put the settings back within {grace}")
        }
    };
    let mut lines = Vec::new();
    for (count, fate) in [
        (preview.expired, expiry.as_str()),
        (preview.evicted, EVICTED),
        (preview.restored, "restored"),
    ] {
        match count {
            0 => {}
            1 => lines.push(format!("1 event would be {fate}")),
            _ => lines.push(format!("{count} events would be {fate}")),
        }
    }
    if lines.is_empty() {
        lines.push("no event would be hidden, evicted or restored now".to_owned());
    }
    lines
}

fn access(own: &BTreeMap<String, String>, running: &BTreeMap<String, String>) -> String {
    if own.is_empty() || running.is_empty() {
        return "the access settings were not compared: a core node serves no clients".to_owned();
    }
    let differing: Vec<&str> = own
        .iter()
        .filter(|(name, digest)| running.get(*name).is_some_and(|other| other != *digest))
        .map(|(name, _)| name.as_str())
        .collect();
    match differing.join(", ").as_str() {
        "" => "the access settings equal those of the running node".to_owned(),
        names => format!("these access settings differ from the running node's: {names}"),
    }
}

#[cfg(test)]
mod tests {
    use roomcast_cluster::SettingInForce;

    use super::*;

    #[test]
    fn only_a_change_of_the_nodes_own_configuration_is_proposed() {
        // One hour is in effect, and the default is ten minutes.
        for (before, minutes, proposed_minutes, line) in [
            (None, None, 0, ""),
            (None, Some(10), 10, "would change from 1h to 10m"),
            (Some("1h"), Some(5), 5, "would change from 1h to 5m"),
            (Some("1h"), None, 10, "the key was removed"),
            (Some("5m"), Some(5), 0, "would stay 1h"),
            (Some("5m"), Some(60), 0, ""),
            (Some("10m"), None, 0, ""),
        ] {
            let running = SettingsPreview {
                gateway: true,
                given: before.iter().map(|_| "retention".to_owned()).collect(),
                settings: vec![SettingInForce {
                    key: "retention".to_owned(),
                    value: "1h".to_owned(),
                    node: None,
                    since_ms: None,
                    here: before.filter(|it| *it != "1h").map(str::to_owned),
                }],
                ..SettingsPreview::default()
            };
            let mut config = ServeConfig::defaults();
            if let Some(minutes) = minutes {
                config.cluster.retention = Duration::from_secs(minutes * 60);
                config.cluster_given.push("retention");
            }
            let (proposed, lines) = proposal(&config, &running);
            assert_eq!(
                proposed.retention_ms,
                proposed_minutes * 60_000,
                "{lines:?}"
            );
            assert_eq!(lines.is_empty(), line.is_empty(), "{lines:?}");
            assert!(lines.concat().contains(line), "{lines:?}");
            config.role = Role::All;
            let (_, lines) = proposal(&config, &running);
            assert!(!lines.concat().contains("removed"), "{lines:?}");
        }
    }

    #[test]
    fn only_an_expiry_with_a_grace_period_can_be_undone() {
        let mut preview = SettingsPreview {
            expired: 5,
            evicted: 1,
            ..SettingsPreview::default()
        };
        assert!(effects(&preview)[0].starts_with("5 events would be deleted; this cannot"));
        preview.grace_ms = 3_600_000;
        let lines = effects(&preview);
        assert!(lines[0].ends_with("put the settings back within 1h"));
        assert_eq!(lines[1], format!("1 event would be {EVICTED}"));
    }
}
