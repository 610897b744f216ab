//! Converts the document's settings to the form in which the state machine receives them.

use std::time::Duration;

use roomcast_proto::command::{self, CrowdPolicy};
use roomcast_types::limits;

use super::keys::ClusterSection;
use super::overrides::NO_EARLY_DROPS;

pub(super) const CROWD_POLICIES: [(&str, CrowdPolicy); 2] = [
    ("oldest-out", CrowdPolicy::OldestOut),
    ("refuse", CrowdPolicy::Refuse),
];

/// The longest room name of a new cluster, in bytes. Each retained event stores its rooms' names.
/// A cluster keeps the limit that it has stored.
const ROOM_NAME_BYTES_MAX: u32 = 255;

/// The time by which the default lease is longer between distant nodes. It must outlast a
/// failover, which takes about ten round trips.
pub(super) fn lease_extension(round_trip: Duration) -> Duration {
    round_trip.saturating_sub(limits::REGIONAL_ROUND_TRIP) * 10
}

impl ClusterSection {
    pub(crate) fn to_proto(&self) -> command::Settings {
        let ms = |value: Duration| {
            u64::try_from(value.as_millis()).expect("every duration here has an upper bound")
        };
        command::Settings {
            retention_ms: ms(self.retention),
            retention_min_ms: ms(self.retention_min.unwrap_or(NO_EARLY_DROPS)),
            retention_grace_ms: Some(ms(self.retention_grace)),
            retention_bytes: self.retention_bytes,
            retention_count: self.retention_count,
            resume_window_ms: ms(self.resume_window),
            key_window_ms: ms(self.key_window),
            keys_max: self.keys_max,
            event_bytes_max: self.event_bytes_max,
            rooms_per_socket_max: self.rooms_per_socket_max,
            room_name_bytes_max: ROOM_NAME_BYTES_MAX,
            lease_ms: ms(self.lease),
            namespaces_max: self.namespaces_max,
            subscriber_window_ms: ms(self.subscriber_window),
            subscriber_events: self.subscriber_events,
            subscriber_bytes: self.subscriber_bytes,
            subscribers_max: self.subscribers_max,
            sessions_per_identity_max: Some(self.sessions_per_identity_max),
            sessions_per_identity_policy: self.sessions_per_identity_policy.into(),
            lifecycle_records: Some(self.lifecycle_records),
            retention_overrides: Some(self.retention_by_namespace.to_proto()),
            room_retentions: Some(command::RoomRetentions {
                rules: self.retention_by_room.clone(),
            }),
        }
    }
}
