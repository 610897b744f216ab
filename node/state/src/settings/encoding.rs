//! Encodes the settings. The writer destructures them, so that a new field cannot be forgotten.

use super::overrides::{RETENTION_MS, RetentionOverride, RetentionOverrides};
use super::room_rules::RoomRules;
use super::{CrowdPolicy, Settings};
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire};

/// Writes the settings.
pub(crate) fn write_settings(out: &mut ValueWriter, settings: &Settings) {
    let Settings {
        retention_ms,
        retention_min_ms,
        retention_bytes,
        retention_count,
        resume_window_ms,
        key_window_ms,
        keys_max,
        event_bytes_max,
        rooms_per_socket_max,
        room_name_bytes_max,
        lease_ms,
        namespaces_max,
        subscriber_window_ms,
        subscriber_events,
        subscriber_bytes,
        subscribers_max,
        lifecycle_records,
        ref retention_overrides,
        // The callers write these two, which come later in a snapshot.
        retention_grace_ms: _,
        room_rules: _,
        sessions_per_identity_max,
        sessions_per_identity_policy,
    } = *settings;
    for value in [
        retention_ms,
        retention_bytes,
        retention_count,
        resume_window_ms,
        key_window_ms,
    ] {
        out.int(value);
    }
    for value in [
        keys_max,
        event_bytes_max,
        rooms_per_socket_max,
        room_name_bytes_max,
    ] {
        out.int(u64::from(value));
    }
    out.int(lease_ms);
    out.int(u64::from(namespaces_max));
    out.int(retention_min_ms);
    out.int(subscriber_window_ms);
    out.int(subscriber_events);
    out.int(subscriber_bytes);
    out.int(u64::from(subscribers_max));
    out.int(u64::from(lifecycle_records));
    out.count(retention_overrides.iter().len());
    for one in retention_overrides.iter() {
        out.text(&one.namespaces);
        out.int(one.retention_ms);
        out.int(one.retention_min_ms);
    }
    out.int(u64::from(sessions_per_identity_max));
    out.flag(sessions_per_identity_policy == CrowdPolicy::Refuse);
}

/// Reads the settings.
pub(crate) fn read_settings(from: &mut ValueReader<'_>) -> Result<Settings, SnapshotError> {
    let settings = Settings {
        retention_ms: from.int()?,
        retention_bytes: from.int()?,
        retention_count: from.int()?,
        resume_window_ms: from.int()?,
        key_window_ms: from.int()?,
        keys_max: from.int32()?,
        event_bytes_max: from.int32()?,
        rooms_per_socket_max: from.int32()?,
        room_name_bytes_max: from.int32()?,
        lease_ms: from.int()?,
        namespaces_max: from.int32()?,
        retention_min_ms: from.int()?,
        ..Settings::DEFAULT
    };
    // Timers add these durations to a log time.
    if settings
        .retention_ms
        .max(settings.retention_min_ms)
        .max(settings.key_window_ms)
        > *RETENTION_MS.end()
    {
        return Err(SnapshotError::Invalid("setting"));
    }

    Ok(Settings {
        subscriber_window_ms: from.int()?,
        subscriber_events: from.int()?,
        subscriber_bytes: from.int()?,
        subscribers_max: from.int32()?,
        lifecycle_records: from.int32()?,
        retention_overrides: read_overrides(from)?,
        sessions_per_identity_max: if from.format.has_level(2) {
            from.int32()?
        } else {
            settings.sessions_per_identity_max
        },
        sessions_per_identity_policy: match from.format.has_level(2) && from.flag()? {
            true => CrowdPolicy::Refuse,
            false => CrowdPolicy::OldestOut,
        },
        ..settings
    })
}

pub(crate) fn read_grace_ms(from: &mut ValueReader<'_>) -> Result<u64, SnapshotError> {
    from.int_up_to(*RETENTION_MS.end(), "setting")
}

fn read_overrides(from: &mut ValueReader<'_>) -> Result<RetentionOverrides, SnapshotError> {
    let overrides = from.list(|from| {
        Ok(RetentionOverride {
            namespaces: from.text()?,
            retention_ms: from.int()?,
            retention_min_ms: from.int()?,
        })
    })?;
    RetentionOverrides::of(overrides).ok_or(SnapshotError::Invalid("retention override"))
}

impl Wire for Settings {
    fn put(&self, out: &mut ValueWriter) {
        write_settings(out, self);
        self.room_rules.write(out);
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let mut settings = read_settings(from)?;
        settings.room_rules = RoomRules::read(from)?;
        Ok(settings)
    }
}
