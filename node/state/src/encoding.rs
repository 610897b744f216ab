//! Encodes and decodes the individual parts of a snapshot. Writers destructure their values
//! exhaustively, so that a new field cannot be forgotten.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Pid, SocketId};

use crate::effect::{OpResult, Refusal, ResumeRefusal, Verdict};
use crate::features::Feature;
use crate::fences::Fence;
use crate::format::{Reader, SnapshotError, Writer};
use crate::idempotency::{KeyName, KeyRecord, KeyScope};
use crate::identity::GroupIdentity;
use crate::join_replays::JoinReplays;
use crate::overrides::{RETENTION_MS, RetentionOverride, RetentionOverrides};
use crate::producer::{AppliedBatch, Producer, Progress};
use crate::room_grant::RoomGrant;
use crate::session::{ClosedInterval, OpenInterval, Presence, Session};
use crate::settings::{CrowdPolicy, Settings};
use crate::subscribers::Subscription;
use crate::token::Token;

/// The most operations of a batch: an entry has at most 8 MiB, and an operation at least 4 bytes.
/// A repeated batch produces one effect per operation.
const BATCH_OPS_MAX: u32 = 1 << 21;

pub(super) fn write_identity(out: &mut Writer, identity: &GroupIdentity) {
    out.int(identity.epoch);
    out.int(u64::from(identity.group));
    out.count(identity.table.len());
    identity
        .table
        .iter()
        .for_each(|group| out.int(u64::from(*group)));
}

pub(super) fn read_identity(from: &mut Reader<'_>) -> Result<GroupIdentity, SnapshotError> {
    Ok(GroupIdentity {
        epoch: from.int()?,
        group: from.int32()?,
        table: from.list(Reader::int32)?.into(),
    })
}

/// Writes the settings.
pub(super) fn write_settings(out: &mut Writer, settings: &Settings) {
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
    if out.format.has(Feature::Permissions) {
        out.int(u64::from(sessions_per_identity_max));
        out.flag(sessions_per_identity_policy == CrowdPolicy::Refuse);
    }
}

/// Reads the settings.
pub(super) fn read_settings(from: &mut Reader<'_>) -> Result<Settings, SnapshotError> {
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
        sessions_per_identity_max: if from.format.has(Feature::Permissions) {
            from.int32()?
        } else {
            settings.sessions_per_identity_max
        },
        sessions_per_identity_policy: match from.format.has(Feature::Permissions) && from.flag()? {
            true => CrowdPolicy::Refuse,
            false => CrowdPolicy::OldestOut,
        },
        ..settings
    })
}

pub(super) fn read_grace_ms(from: &mut Reader<'_>) -> Result<u64, SnapshotError> {
    from.int_up_to(*RETENTION_MS.end(), "setting")
}

fn read_overrides(from: &mut Reader<'_>) -> Result<RetentionOverrides, SnapshotError> {
    let overrides = from.list(|from| {
        Ok(RetentionOverride {
            namespaces: from.text()?,
            retention_ms: from.int()?,
            retention_min_ms: from.int()?,
        })
    })?;
    RetentionOverrides::of(overrides).ok_or(SnapshotError::Invalid("retention override"))
}

/// Writes a producer.
pub(super) fn write_producer(out: &mut Writer, producer: &Producer) {
    // `sessions` and `held` are rebuilt from the sessions.
    let Producer {
        node,
        incarnation,
        gateway,
        sequence,
        suspended,
        recent,
        sessions: _,
        cursor,
        held: _,
    } = producer;
    out.int(*node);
    out.int(*incarnation);
    out.int(*sequence);
    out.position(*cursor);
    if out.format.has(Feature::Gateways) {
        out.option(gateway.as_deref(), Writer::text);
    }
    if out.format.has(Feature::BoundedEntries) {
        out.option(*suspended, |out, progress| {
            out.int(u64::from(progress.op));
            out.flag(progress.is_closing);
        });
    }
    out.count(recent.len());
    for batch in recent {
        let AppliedBatch {
            sequence,
            index,
            op_count,
            notable,
        } = &**batch;
        out.int(*sequence);
        out.int(*index);
        out.int(u64::from(*op_count));
        out.count(notable.len());
        for (op, result) in notable {
            out.int(u64::from(*op));
            write_result(out, result);
        }
    }
}

/// Reads a producer.
pub(super) fn read_producer(from: &mut Reader<'_>) -> Result<Producer, SnapshotError> {
    let mut producer = Producer::new(from.int()?, from.int()?);
    producer.sequence = from.counter()?;
    producer.cursor = from.position()?;
    if from.format.has(Feature::Gateways) {
        producer.gateway = from.option(Reader::text)?;
    }
    if from.format.has(Feature::BoundedEntries) {
        producer.suspended = from.option(|from| {
            let (op, is_closing) = (from.int32()?, from.flag()?);
            Ok(Progress { op, is_closing })
        })?;
    }
    let recent = from.list(|from| {
        Ok(Arc::new(AppliedBatch {
            sequence: from.int()?,
            index: from.int()?,
            op_count: from.int32()?,
            notable: from.list(|from| Ok((from.int32()?, read_result(from)?)))?,
        }))
    })?;
    if recent.iter().any(|batch| batch.op_count > BATCH_OPS_MAX) {
        return Err(SnapshotError::Invalid("operation count"));
    }
    producer.recent = recent.into_iter().collect();
    Ok(producer)
}

/// Writes [`OpResult::stored`].
pub(super) fn write_result(out: &mut Writer, result: &OpResult) {
    match result {
        OpResult::Done | OpResult::Joined(_) => out.byte(0),
        OpResult::Duplicate { first } => {
            out.byte(1);
            out.position(*first);
        }
        OpResult::Resume(Verdict::Recovered {
            socket,
            pid,
            generation,
            start,
            rooms,
            loss: _,
        }) => {
            out.byte(2);
            out.raw(&socket.0);
            out.option(*pid, |out, pid| out.raw(&pid.0));
            out.int(*generation);
            out.position(*start);
            out.count(rooms.len());
            rooms.iter().for_each(|room| out.text(room));
        }
        OpResult::Resume(Verdict::NotRecovered(reason)) => out.byte(match reason {
            ResumeRefusal::Unknown => 3,
            ResumeRefusal::Expired => 4,
            ResumeRefusal::Dropped => 5,
            ResumeRefusal::OtherIdentity => 6,
            ResumeRefusal::Invalid => 7,
            ResumeRefusal::Limit => 14,
        }),
        OpResult::Refused(refusal) => out.byte(match refusal {
            Refusal::Stale => 8,
            Refusal::KeyReused => 9,
            Refusal::Limit => 10,
            Refusal::TooLarge => 11,
            Refusal::Invalid => 12,
            Refusal::NamespacesFull => 13,
            Refusal::SubscribersFull => 15,
            Refusal::TokenRevoked => 16,
            Refusal::TooManySessions => 17,
            Refusal::RevocationsFull => 18,
            Refusal::Overloaded => 19,
            Refusal::Fenced(fence) => 20 + *fence as u8,
        }),
    }
}

pub(super) fn read_result(from: &mut Reader<'_>) -> Result<OpResult, SnapshotError> {
    let not_recovered = |reason| OpResult::Resume(Verdict::NotRecovered(reason));
    Ok(match from.byte()? {
        0 => OpResult::Done,
        1 => OpResult::Duplicate {
            first: from.position()?,
        },
        2 => OpResult::Resume(Verdict::Recovered {
            socket: SocketId(from.array()?),
            pid: from.option(|from| Ok(Pid(from.array()?)))?,
            generation: from.int()?,
            start: from.position()?,
            rooms: from.list(Reader::text)?,
            loss: None,
        }),
        3 => not_recovered(ResumeRefusal::Unknown),
        4 => not_recovered(ResumeRefusal::Expired),
        5 => not_recovered(ResumeRefusal::Dropped),
        6 => not_recovered(ResumeRefusal::OtherIdentity),
        7 => not_recovered(ResumeRefusal::Invalid),
        8 => OpResult::Refused(Refusal::Stale),
        9 => OpResult::Refused(Refusal::KeyReused),
        10 => OpResult::Refused(Refusal::Limit),
        11 => OpResult::Refused(Refusal::TooLarge),
        12 => OpResult::Refused(Refusal::Invalid),
        13 => OpResult::Refused(Refusal::NamespacesFull),
        14 => not_recovered(ResumeRefusal::Limit),
        15 => OpResult::Refused(Refusal::SubscribersFull),
        16 => OpResult::Refused(Refusal::TokenRevoked),
        17 => OpResult::Refused(Refusal::TooManySessions),
        18 => OpResult::Refused(Refusal::RevocationsFull),
        19 => OpResult::Refused(Refusal::Overloaded),
        20 => OpResult::Refused(Refusal::Fenced(Fence::Closed)),
        21 => OpResult::Refused(Refusal::Fenced(Fence::Leaving)),
        22 => OpResult::Refused(Refusal::Fenced(Fence::Arriving)),
        23 => OpResult::Refused(Refusal::Fenced(Fence::Elsewhere)),
        _ => return Err(SnapshotError::Invalid("operation result")),
    })
}

pub(super) fn write_key(out: &mut Writer, name: &KeyName, record: &KeyRecord) {
    match &name.scope {
        KeyScope::Server => out.byte(0),
        KeyScope::Identity(identity) => {
            out.byte(1);
            out.text(identity);
        }
        KeyScope::Session(id) => {
            out.byte(2);
            out.raw(&id.0);
        }
    }
    out.text(&name.key);
    out.raw(&record.body.to_le_bytes());
    out.position(record.first);
    out.int(record.at_us);
}

pub(super) fn read_key(from: &mut Reader<'_>) -> Result<(KeyName, KeyRecord), SnapshotError> {
    let scope = match from.byte()? {
        0 => KeyScope::Server,
        1 => KeyScope::Identity(from.text()?),
        2 => KeyScope::Session(SocketId(from.array()?)),
        _ => return Err(SnapshotError::Invalid("key scope")),
    };
    let name = KeyName {
        scope,
        key: from.text()?,
    };
    let record = KeyRecord {
        body: u128::from_le_bytes(from.array()?),
        first: from.position()?,
        at_us: from.past_time()?,
    };
    Ok((name, record))
}

pub(super) fn read_room(
    from: &mut Reader<'_>,
    names: &[Arc<str>],
) -> Result<Arc<str>, SnapshotError> {
    names
        .get(from.count()?)
        .cloned()
        .ok_or(SnapshotError::Invalid("room"))
}

/// Writes a session.
pub(super) fn write_session(out: &mut Writer, session: &Session, numbers: &BTreeMap<&str, usize>) {
    let Session {
        id,
        pid,
        namespace: _,
        identity,
        data,
        status,
        recoverable,
        connected_at,
        generation,
        owner,
        presence,
        since_ms,
        cursor,
        held,
        manual,
        subscription,
        token,
        data_from_token,
        grants,
        open,
        closed,
        replays,
        lost_through,
    } = session;
    out.raw(&id.0);
    out.option(pid.as_ref(), |out, pid| out.raw(&pid.0));
    out.option(identity.as_ref(), |out, identity| out.text(identity));
    out.bytes(data);
    if out.format.has(Feature::UntrustedUsers) {
        out.option(status.as_deref(), Writer::bytes);
    }
    out.flag(*recoverable);
    out.position(*connected_at);
    out.int(*generation);
    out.int(*owner);
    out.option(
        match presence {
            Presence::Connected => None,
            Presence::Away { expires_us } => Some(*expires_us),
        },
        Writer::int,
    );
    out.int(*since_ms);
    out.position(*cursor);
    out.option(*held, Writer::position);
    out.flag(*manual);
    out.option(subscription.as_deref(), write_subscription);
    if out.format.has(Feature::Permissions) {
        out.option(token.as_deref(), |out, token| {
            out.int(token.issued_s);
            out.text(&token.id);
        });
    }
    if out.format.has(Feature::UntrustedUsers) {
        out.flag(*data_from_token);
        out.count(grants.len());
        grants.iter().for_each(|grant| grant.write(out));
    }
    if out.format.has(Feature::JoinReplays) {
        out.option(replays.as_deref(), |out, replays| replays.write(out));
    }
    out.position(*lost_through);
    write_memberships(out, (open, closed), numbers);
}

fn write_memberships(
    out: &mut Writer,
    (open, closed): (&[OpenInterval], &[ClosedInterval]),
    numbers: &BTreeMap<&str, usize>,
) {
    out.count(open.len());
    for interval in open {
        out.count(numbers[&*interval.room]);
        out.position(interval.from);
        if out.format.has(Feature::Permissions) {
            out.flag(interval.by_server);
        }
    }
    out.count(closed.len());
    for interval in closed {
        // Written by name, because the room may no longer exist.
        out.text(&interval.room);
        out.position(interval.from);
        out.position(interval.to);
        out.option(interval.last_inside, Writer::position);
        if out.format.has(Feature::Permissions) {
            out.flag(interval.by_server);
        }
    }
}

fn write_subscription(out: &mut Writer, subscription: &Subscription) {
    // `pinned_bytes` is recomputed from the events.
    let Subscription {
        name,
        start,
        resumed_at,
        loss,
        pinned,
        pinned_bytes: _,
    } = subscription;
    out.text(name);
    out.position(*start);
    out.count(pinned.len());
    pinned.iter().for_each(|at| out.position(*at));
    if out.format.has(Feature::JoinReplays) {
        out.position(*resumed_at);
        out.byte(match loss {
            None => 0,
            Some(ResumeRefusal::Limit) => 1,
            Some(_) => 2,
        });
    }
}

fn read_subscription(from: &mut Reader<'_>) -> Result<Subscription, SnapshotError> {
    let mut subscription = Subscription::new(from.text()?, from.position()?);
    subscription.pinned = from.list(Reader::position)?.into_iter().collect();
    if from.format.has(Feature::JoinReplays) {
        subscription.resumed_at = from.position()?;
        subscription.loss = match from.byte()? {
            0 => None,
            1 => Some(ResumeRefusal::Limit),
            2 => Some(ResumeRefusal::Dropped),
            _ => return Err(SnapshotError::Invalid("a subscriber's loss")),
        };
    }
    Ok(subscription)
}

fn read_token(from: &mut Reader<'_>) -> Result<Token, SnapshotError> {
    Ok(Token {
        issued_s: from.int()?,
        id: from.text()?,
    })
}

/// Reads a session.
pub(super) fn read_session(
    from: &mut Reader<'_>,
    namespace: &Arc<str>,
    names: &[Arc<str>],
) -> Result<Session, SnapshotError> {
    let session = Session {
        id: SocketId(from.array()?),
        pid: from.option(|from| Ok(Pid(from.array()?)))?,
        namespace: Arc::clone(namespace),
        identity: from.option(Reader::text)?,
        data: Bytes::copy_from_slice(from.bytes()?),
        status: if from.format.has(Feature::UntrustedUsers) {
            from.option(|from| from.bytes().map(Arc::from))?
        } else {
            None
        },
        recoverable: from.flag()?,
        connected_at: from.position()?,
        generation: from.counter()?,
        owner: from.int()?,
        presence: match from.option(Reader::int)? {
            None => Presence::Connected,
            Some(expires_us) => Presence::Away { expires_us },
        },
        since_ms: from.int()?,
        cursor: from.position()?,
        held: from.option(Reader::position)?,
        manual: from.flag()?,
        subscription: from.option(read_subscription)?.map(Box::new),
        token: if from.format.has(Feature::Permissions) {
            from.option(read_token)?.map(Box::new)
        } else {
            None
        },
        data_from_token: from.format.has(Feature::UntrustedUsers) && from.flag()?,
        grants: match from.format.has(Feature::UntrustedUsers) {
            true => from.list(RoomGrant::read)?,
            false => Vec::new(),
        },
        replays: match from.format.has(Feature::JoinReplays) {
            true => from.option(JoinReplays::read)?.map(Box::new),
            false => None,
        },
        lost_through: from.position()?,
        open: from.list(|from| {
            Ok(OpenInterval {
                room: read_room(from, names)?,
                from: from.position()?,
                by_server: from.format.has(Feature::Permissions) && from.flag()?,
            })
        })?,
        closed: from.list(|from| {
            Ok(ClosedInterval {
                room: from.text()?,
                from: from.position()?,
                to: from.position()?,
                last_inside: from.option(Reader::position)?,
                by_server: from.format.has(Feature::Permissions) && from.flag()?,
            })
        })?,
    };
    check_memberships(session)
}

fn check_memberships(session: Session) -> Result<Session, SnapshotError> {
    let sorted = session
        .open
        .windows(2)
        .all(|pair| pair[0].room < pair[1].room)
        && session.grants.is_sorted_by(|a, b| a.room < b.room);
    // Every session is in its private room.
    if sorted && session.is_in(&session.id.to_string()) {
        Ok(session)
    } else {
        Err(SnapshotError::Invalid("membership"))
    }
}
