//! The limits whose reduction removes data permanently. They wait for a confirmation.
//!
//! No state records them. A limit is pending while the document's value is below that in effect.

use roomcast_cluster::SETTINGS;
use roomcast_proto::command::Settings;
use serde::{Deserialize, Serialize};

/// A shorter retention time is not among them, because its grace period can undo it.
const HELD: [&str; 7] = [
    "retention-grace",
    "retention-bytes",
    "retention-count",
    "subscriber-window",
    "subscriber-events",
    "subscriber-bytes",
    "lifecycle-records",
];

/// A limit that the document lowers, and that is not in effect yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingLimit {
    /// Its key in the document.
    pub key: String,
    /// The value in effect.
    pub value: String,
    /// The document's value.
    pub wanted: String,
}

/// Returns the settings that take effect without a confirmation, and the limits that wait for one.
pub(super) fn hold(wanted: &Settings, present: &Settings) -> (Settings, Vec<PendingLimit>) {
    let (mut settings, mut pending) = (wanted.clone(), Vec::new());
    for key in SETTINGS.iter().filter(|key| HELD.contains(&key.flag)) {
        if key.number(wanted) < key.number(present) {
            key.copy(&mut settings, present);
            pending.push(PendingLimit {
                key: key.flag.replace('-', "_"),
                value: key.text(present),
                wanted: key.text(wanted),
            });
        }
    }
    (settings, pending)
}

/// A line for each setting that differs.
pub(super) fn changes(present: &Settings, new: &Settings) -> Vec<String> {
    let show = |text: String| if text.is_empty() { "none".into() } else { text };
    let texts = SETTINGS
        .iter()
        .map(|it| (it.flag, it.text(present), it.text(new)));
    let changed = texts.filter(|(_, from, to)| from != to);
    changed
        .map(|(key, from, to)| format!("{}: {} -> {}", key.replace('-', "_"), show(from), show(to)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_limit_is_held() {
        assert!(
            HELD.iter()
                .all(|it| SETTINGS.iter().any(|key| key.flag == *it))
        );
        let present = roomcast_state::Settings::DEFAULT.to_command();
        let wanted = Settings {
            retention_ms: 1000,
            retention_count: 100,
            retention_bytes: present.retention_bytes * 2,
            retention_grace_ms: Some(0),
            ..present.clone()
        };
        let (settings, pending) = hold(&wanted, &present);
        let expected = ["retention: 10m -> 1s", "retention_bytes: 256MiB -> 512MiB"];
        assert_eq!(changes(&present, &settings), expected);
        let pending = Vec::from_iter(pending.iter().map(|it| (&*it.key, &*it.wanted)));
        assert_eq!(
            pending,
            [("retention_grace", "off"), ("retention_count", "100")]
        );
    }
}
