//! The settings that an application can construct and read. A new setting needs no change here.

use roomcast_proto::command;

use crate::settings::{self, CrowdPolicy, RetentionOverride, RoomRules};

/// The settings in effect in a group. [`crate::Settings`] describes the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub retention_ms: u64,
    pub retention_min_ms: u64,
    pub retention_bytes: u64,
    pub retention_count: u64,
    pub resume_window_ms: u64,
    pub key_window_ms: u64,
    pub keys_max: u32,
    pub event_bytes_max: u32,
    pub rooms_per_socket_max: u32,
    pub room_name_bytes_max: u32,
    pub lease_ms: u64,
    pub namespaces_max: u32,
    pub subscriber_window_ms: u64,
    pub subscriber_events: u64,
    pub subscriber_bytes: u64,
    pub subscribers_max: u32,
    pub lifecycle_records: u32,
    pub retention_overrides: RetentionOverrides,
    pub sessions_per_identity_max: u32,
    pub sessions_per_identity_policy: CrowdPolicy,
}

/// The retention of some namespaces and rooms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionOverrides(settings::RetentionOverrides, RoomRules);

impl RetentionOverrides {
    /// No overrides.
    pub const NONE: Self = Self(settings::RetentionOverrides::NONE, RoomRules::NONE);

    /// Iterates over the overrides for namespaces, sorted by pattern.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &RetentionOverride> {
        self.0.iter()
    }
}

/// Defines the conversions in both directions, given the fields that they copy.
macro_rules! conversions {
    ($($field:ident),+) => {
        const fn public(from: &settings::Settings, overrides: RetentionOverrides) -> Settings {
            Settings { $($field: from.$field,)+ retention_overrides: overrides }
        }

        fn internal(from: Settings) -> settings::Settings {
            let mut to = settings::Settings::DEFAULT;
            $(to.$field = from.$field;)+
            RetentionOverrides(to.retention_overrides, to.room_rules) = from.retention_overrides;
            to
        }
    };
}

conversions! {
    retention_ms, retention_min_ms, retention_bytes, retention_count, resume_window_ms,
    key_window_ms, keys_max, event_bytes_max, rooms_per_socket_max, room_name_bytes_max, lease_ms,
    namespaces_max, subscriber_window_ms, subscriber_events, subscriber_bytes, subscribers_max,
    lifecycle_records, sessions_per_identity_max, sessions_per_identity_policy
}

impl From<&settings::Settings> for Settings {
    fn from(from: &settings::Settings) -> Self {
        let (namespaces, rooms) = (from.retention_overrides.clone(), from.room_rules.clone());
        public(from, RetentionOverrides(namespaces, rooms))
    }
}

impl Settings {
    /// The settings that a cluster is bootstrapped with by default.
    pub const DEFAULT: Self = public(&settings::Settings::DEFAULT, RetentionOverrides::NONE);

    /// Merges proposed settings into these. A zero or out-of-range value keeps the current one.
    #[must_use]
    pub fn with(self, proposed: &command::Settings) -> Self {
        Self::from(&internal(self).with(proposed))
    }

    /// Converts the settings for a command.
    #[must_use]
    pub fn to_command(&self) -> command::Settings {
        internal(self.clone()).to_command()
    }
}
