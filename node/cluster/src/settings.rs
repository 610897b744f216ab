//! Formats and copies the replicated settings, one key at a time.

use std::time::Duration;

use roomcast_proto::command::{CrowdPolicy, RoomRetention, Settings};
use roomcast_types::units;
use serde::{Deserialize, Serialize};

const NO_EARLY_DROPS_MS: u64 = roomcast_state::Settings::NO_EARLY_DROPS_MS;

/// One cluster setting in effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingInForce {
    /// The setting's name, with dashes.
    pub key: String,
    /// The value, in the document's syntax.
    pub value: String,
}

/// One replicated setting.
#[derive(Debug)]
pub struct Setting {
    /// The setting's name, with dashes.
    pub flag: &'static str,
    unit: Unit,
    get: fn(&Settings) -> u64,
    copy: fn(&mut Settings, &Settings),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Milliseconds,
    /// Milliseconds, of which the given number stands for `off`.
    MillisecondsOrOff(u64),
    Bytes,
    Count,
    /// Retention overrides. The numeric value is their count.
    Namespaces,
    /// Room rules. The numeric value is their count.
    Rooms,
    /// The numeric value is that of the protobuf enum.
    CrowdPolicy,
}

macro_rules! number {
    ($flag:literal, $unit:ident, $field:ident) => {
        Setting {
            flag: $flag,
            unit: Unit::$unit,
            get: |settings| u64::from(settings.$field),
            copy: |to, from| to.$field = from.$field,
        }
    };
}

/// All replicated settings, in the order of the key table.
pub const SETTINGS: &[Setting] = &[
    number!("retention", Milliseconds, retention_ms),
    Setting {
        flag: "retention-by-namespace",
        unit: Unit::Namespaces,
        get: |settings| {
            let all = settings.retention_overrides.as_ref();
            all.map_or(0, |all| all.overrides.len() as u64)
        },
        copy: |to, from| {
            to.retention_overrides.clone_from(&from.retention_overrides);
        },
    },
    Setting {
        flag: "retention-by-room",
        unit: Unit::Rooms,
        get: |settings| room_rules(settings).len() as u64,
        copy: |to, from| to.room_retentions.clone_from(&from.room_retentions),
    },
    Setting {
        flag: "retention-min",
        unit: Unit::MillisecondsOrOff(NO_EARLY_DROPS_MS),
        get: |settings| settings.retention_min_ms,
        copy: |to, from| to.retention_min_ms = from.retention_min_ms,
    },
    Setting {
        flag: "retention-grace",
        unit: Unit::MillisecondsOrOff(0),
        get: |settings| settings.retention_grace_ms.unwrap_or_default(),
        copy: |to, from| to.retention_grace_ms = from.retention_grace_ms,
    },
    number!("retention-bytes", Bytes, retention_bytes),
    number!("retention-count", Count, retention_count),
    number!("resume-window", Milliseconds, resume_window_ms),
    number!("key-window", Milliseconds, key_window_ms),
    number!("keys-max", Count, keys_max),
    number!("event-bytes-max", Bytes, event_bytes_max),
    number!("rooms-per-socket-max", Count, rooms_per_socket_max),
    number!("room-name-bytes-max", Count, room_name_bytes_max),
    number!("namespaces-max", Count, namespaces_max),
    number!("subscriber-window", Milliseconds, subscriber_window_ms),
    number!("subscriber-events", Count, subscriber_events),
    number!("subscriber-bytes", Bytes, subscriber_bytes),
    number!("subscribers-max", Count, subscribers_max),
    Setting {
        flag: "sessions-per-identity-max",
        unit: Unit::Count,
        get: |settings| {
            settings
                .sessions_per_identity_max
                .unwrap_or_default()
                .into()
        },
        copy: |to, from| to.sessions_per_identity_max = from.sessions_per_identity_max,
    },
    Setting {
        flag: "sessions-per-identity-policy",
        unit: Unit::CrowdPolicy,
        get: |settings| settings.sessions_per_identity_policy.unsigned_abs().into(),
        copy: |to, from| to.sessions_per_identity_policy = from.sessions_per_identity_policy,
    },
    Setting {
        flag: "lifecycle-records",
        unit: Unit::Count,
        get: |settings| settings.lifecycle_records.unwrap_or_default().into(),
        copy: |to, from| to.lifecycle_records = from.lifecycle_records,
    },
    number!("lease", Milliseconds, lease_ms),
];

impl Setting {
    /// The value as a number: milliseconds, bytes or a count.
    pub fn number(&self, settings: &Settings) -> u64 {
        (self.get)(settings)
    }

    /// The value as a user would write it. Equal values give equal texts.
    pub fn text(&self, settings: &Settings) -> String {
        let number = self.number(settings);
        match self.unit {
            Unit::MillisecondsOrOff(off) if number == off => "off".to_owned(),
            Unit::Milliseconds | Unit::MillisecondsOrOff(_) => show_ms(number),
            Unit::Bytes => units::show_bytes(number),
            Unit::Count => number.to_string(),
            Unit::Namespaces => by_namespace(settings),
            Unit::Rooms => by_room(room_rules(settings)),
            Unit::CrowdPolicy => match settings.sessions_per_identity_policy() {
                CrowdPolicy::Refuse => "refuse".to_owned(),
                CrowdPolicy::OldestOut | CrowdPolicy::Unchanged => "oldest-out".to_owned(),
            },
        }
    }

    /// Copies this setting. In a command, a setting that was not copied means "unchanged".
    pub fn copy(&self, to: &mut Settings, from: &Settings) {
        (self.copy)(to, from);
    }
}

fn show_ms(ms: u64) -> String {
    units::show_duration(Duration::from_millis(ms))
}

fn room_rules(settings: &Settings) -> &[RoomRetention] {
    let all = settings.room_retentions.as_ref();
    all.map_or(&[], |all| &all.rules)
}

fn by_namespace(settings: &Settings) -> String {
    let all = settings.retention_overrides.as_ref();
    let all = all.map_or(&[][..], |all| &all.overrides[..]);
    let one = |one: &roomcast_proto::command::RetentionOverride| {
        let min = match one.retention_min_ms {
            0 | NO_EARLY_DROPS_MS => String::new(),
            ms => format!("/{}", show_ms(ms)),
        };
        format!("{}={}{min}", one.namespaces, show_ms(one.retention_ms))
    };
    let mut texts: Vec<_> = all.iter().map(one).collect();
    texts.sort();
    texts.join(",")
}

fn by_room(rules: &[RoomRetention]) -> String {
    let show_rule = |rule: &RoomRetention| {
        let time = Duration::from_millis(rule.retention_ms);
        let time = (!time.is_zero()).then(|| units::show_duration(time));
        let last = (rule.last > 0).then(|| format!("last:{}", rule.last));
        let value: Vec<String> = time.into_iter().chain(last).collect();
        format!("{}#{}={}", rule.namespaces, rule.rooms, value.join("/"))
    };
    rules.iter().map(show_rule).collect::<Vec<_>>().join(",")
}
