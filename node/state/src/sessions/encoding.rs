//! Encodes sessions. The writers destructure their values, so that a new field cannot be forgotten.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Pid, Position, SocketId};

use super::join_replays::JoinReplays;
use super::session::{ClosedInterval, OpenInterval, Presence, Session};
use super::subscribers::{EndedByLimit, Subscription};
use super::{Closure, SessionTable};
use crate::access::{RoomGrant, Token};
use crate::effects::ResumeRefusal;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire};
use crate::rooms::RoomNumbers;

/// The bits of a session's flags. Old snapshots have only the first.
const MANUAL: u8 = 1;
const LACKS_META: u8 = 2;
/// Each of these announces a field that follows the flags.
const WAS_RESUMED: u8 = 4;
const HAS_REMOVALS: u8 = 8;
const HAS_FAILURES: u8 = 16;
/// The token's subject follows the token.
const HAS_SUBJECT: u8 = 32;

/// Writes a session.
pub(crate) fn write_session(out: &mut ValueWriter, session: &Session, numbers: &RoomNumbers<'_>) {
    let Session {
        id,
        pid,
        namespace: _,
        identity,
        data,
        status,
        recoverable,
        connected_at,
        resumed_at,
        generation,
        owner,
        presence,
        since_ms,
        cursor,
        held,
        manual: _,
        lacks_meta: _,
        removals: _,
        failures: _,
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
    status.put(out);
    out.flag(*recoverable);
    out.position(*connected_at);
    out.int(*generation);
    out.int(*owner);
    out.option(
        match presence {
            Presence::Connected => None,
            Presence::Away { expires_us } => Some(*expires_us),
        },
        ValueWriter::int,
    );
    out.int(*since_ms);
    out.position(*cursor);
    out.option(*held, ValueWriter::position);
    write_flagged(out, session);
    out.option(subscription.as_deref(), |out, subscription| {
        write_subscription(out, subscription, *resumed_at);
    });
    out.option(token.as_deref(), |out, token| token.put(out));
    session.token_subject().iter().for_each(|it| it.put(out));
    out.flag(*data_from_token);
    out.count(grants.len());
    grants.iter().for_each(|grant| grant.put(out));
    out.option(replays.as_deref(), |out, replays| replays.write(out));
    out.position(*lost_through);
    write_memberships(out, (open, closed), numbers);
}

/// Writes the flags, and the fields that they announce.
fn write_flagged(out: &mut ValueWriter, session: &Session) {
    // A durable subscriber's resume is written with its subscription.
    let was_resumed = session.resumed_at != Position::ZERO && session.subscription.is_none();
    let flags = [
        (MANUAL, session.manual),
        (LACKS_META, session.lacks_meta),
        (WAS_RESUMED, was_resumed),
        (HAS_REMOVALS, session.removals.is_some()),
        (HAS_FAILURES, session.failures.is_some()),
        (HAS_SUBJECT, session.token_subject().is_some()),
    ];
    out.byte(
        flags
            .iter()
            .map(|(bit, is_set)| bit * u8::from(*is_set))
            .sum(),
    );
    if was_resumed {
        out.position(session.resumed_at);
    }
    session.removals.iter().for_each(|it| it.put(out));
    session.failures.iter().for_each(|it| it.put(out));
}

/// Reads the field that a flag announces.
fn read_flagged<T: Wire>(from: &mut ValueReader<'_>, flag: u8) -> Decoded<Option<T>> {
    (flag != 0).then(|| T::get(from)).transpose()
}

fn read_token(from: &mut ValueReader<'_>, flags: u8) -> Decoded<Option<Box<Token>>> {
    match (
        from.option(Token::get)?,
        read_flagged(from, flags & HAS_SUBJECT)?,
    ) {
        (None, Some(_)) => Err(SnapshotError::Invalid("a subject without a token")),
        (token, subject) => Ok(token.map(|token| Box::new(Token { subject, ..token }))),
    }
}

fn read_flags(from: &mut ValueReader<'_>) -> Decoded<u8> {
    let flags = from.byte()?;
    match flags < 2 * HAS_SUBJECT {
        true => Ok(flags),
        false => Err(SnapshotError::Invalid("a session's flags")),
    }
}

fn write_memberships(
    out: &mut ValueWriter,
    (open, closed): (&[OpenInterval], &[ClosedInterval]),
    numbers: &RoomNumbers<'_>,
) {
    out.count(open.len());
    for interval in open {
        out.count(numbers[&*interval.room]);
        out.position(interval.from);
        out.flag(interval.by_server);
    }
    out.count(closed.len());
    for interval in closed {
        // Written by name, because the room may no longer exist.
        out.text(&interval.room);
        out.position(interval.from);
        out.position(interval.to);
        out.option(interval.last_inside, ValueWriter::position);
        out.flag(interval.by_server);
    }
}

fn write_subscription(out: &mut ValueWriter, subscription: &Subscription, resumed_at: Position) {
    // `pinned_bytes` is recomputed from the events.
    let Subscription {
        name,
        start,
        loss,
        pinned,
        pinned_bytes: _,
    } = subscription;
    out.text(name);
    out.position(*start);
    out.count(pinned.len());
    pinned.iter().for_each(|at| out.position(*at));
    out.position(resumed_at);
    out.byte(match loss {
        None => 0,
        Some(ResumeRefusal::Limit) => 1,
        Some(_) => 2,
    });
}

fn read_subscription(
    from: &mut ValueReader<'_>,
    resumed_at: &mut Position,
) -> Result<Subscription, SnapshotError> {
    let mut subscription = Subscription::new(from.text()?, from.position()?, None);
    subscription.pinned = from.list(ValueReader::position)?.into_iter().collect();
    if from.format.has_level(7) {
        *resumed_at = from.position()?;
        subscription.loss = match from.byte()? {
            0 => None,
            1 => Some(ResumeRefusal::Limit),
            2 => Some(ResumeRefusal::Dropped),
            _ => return Err(SnapshotError::Invalid("a subscriber's loss")),
        };
    }
    Ok(subscription)
}

fn read_room(from: &mut ValueReader<'_>, names: &[Arc<str>]) -> Result<Arc<str>, SnapshotError> {
    names
        .get(from.count()?)
        .cloned()
        .ok_or(SnapshotError::Invalid("room"))
}

/// Reads a session.
pub(crate) fn read_session(
    from: &mut ValueReader<'_>,
    namespace: &Arc<str>,
    names: &[Arc<str>],
) -> Result<Session, SnapshotError> {
    let (flags, mut resumed_at);
    let session = Session {
        id: SocketId(from.array()?),
        pid: from.option(|from| Ok(Pid(from.array()?)))?,
        namespace: Arc::clone(namespace),
        identity: from.option(ValueReader::text)?,
        data: Bytes::copy_from_slice(from.bytes()?),
        status: if from.format.has_level(6) {
            Wire::get(from)?
        } else {
            None
        },
        recoverable: from.flag()?,
        connected_at: from.position()?,
        generation: from.counter()?,
        owner: from.int()?,
        presence: match from.option(ValueReader::int)? {
            None => Presence::Connected,
            Some(expires_us) => Presence::Away { expires_us },
        },
        since_ms: from.int()?,
        cursor: from.position()?,
        held: from.option(ValueReader::position)?,
        manual: {
            flags = read_flags(from)?;
            resumed_at = read_flagged(from, flags & WAS_RESUMED)?.unwrap_or_default();
            flags & MANUAL != 0
        },
        lacks_meta: flags & LACKS_META != 0,
        removals: read_flagged(from, flags & HAS_REMOVALS)?.map(Box::new),
        failures: read_flagged(from, flags & HAS_FAILURES)?.map(Box::new),
        subscription: (from.option(|from| read_subscription(from, &mut resumed_at))?).map(Box::new),
        resumed_at,
        token: if from.format.has_level(2) {
            read_token(from, flags)?
        } else {
            None
        },
        data_from_token: from.format.has_level(6) && from.flag()?,
        grants: match from.format.has_level(6) {
            true => from.list(RoomGrant::get)?,
            false => Vec::new(),
        },
        replays: match from.format.has_level(7) {
            true => from.option(JoinReplays::read)?.map(Box::new),
            false => None,
        },
        lost_through: from.position()?,
        open: from.list(|from| read_open_interval(from, names))?,
        closed: from.list(read_closed_interval)?,
    };
    check_memberships(session)
}

fn read_open_interval(from: &mut ValueReader<'_>, names: &[Arc<str>]) -> Decoded<OpenInterval> {
    Ok(OpenInterval {
        room: read_room(from, names)?,
        from: from.position()?,
        by_server: from.format.has_level(2) && from.flag()?,
    })
}

fn read_closed_interval(from: &mut ValueReader<'_>) -> Decoded<ClosedInterval> {
    Ok(ClosedInterval {
        room: from.text()?,
        from: from.position()?,
        to: from.position()?,
        last_inside: from.option(ValueReader::position)?,
        by_server: from.format.has_level(2) && from.flag()?,
    })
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

/// A subscriber's pinned events are omitted: there can be very many, and only apply reads them.
impl Wire for Session {
    fn put(&self, out: &mut ValueWriter) {
        if self.spared_count() > 0 {
            let mut session = self.clone();
            if let Some(subscription) = &mut session.subscription {
                subscription.pinned.clear();
            }
            return session.put(out);
        }
        out.text(&self.namespace);
        out.count(self.open.len());
        self.rooms().for_each(|room| out.text(room));
        let numbers = self.rooms().map(|room| &**room).zip(0..).collect();
        write_session(out, self, &numbers);
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let (namespace, rooms) = (from.text()?, from.list(ValueReader::text)?);
        read_session(from, &namespace, &rooms)
    }
}

/// The parts of a snapshot. The sessions themselves follow their namespaces.
impl SessionTable {
    pub(crate) fn write_expired(&self, out: &mut ValueWriter) {
        out.count(self.expired.len());
        self.expired.iter().for_each(|pid| pid.put(out));
    }

    pub(crate) fn read_expired(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.expired = from.list(Pid::get)?.into_iter().collect();
        self.expired_set = self.expired.iter().copied().collect();
        Ok(())
    }

    pub(crate) fn write_ended_by_limit(&self, out: &mut ValueWriter) {
        self.ended_by_limit.write(out);
    }

    pub(crate) fn read_ended_by_limit(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.ended_by_limit = EndedByLimit::read(from)?;
        Ok(())
    }

    pub(crate) fn write_subscriber_backlog(&self, out: &mut ValueWriter) {
        for sockets in [&self.to_unpin, &self.over_limit] {
            out.count(sockets.len());
            sockets.iter().for_each(|id| id.put(out));
        }
    }

    pub(crate) fn read_subscriber_backlog(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.to_unpin.extend(from.list(SocketId::get)?);
        self.over_limit.extend(from.list(SocketId::get)?);
        Ok(())
    }

    pub(crate) fn write_closures(&self, out: &mut ValueWriter) {
        out.count(self.closing.len());
        for (id, closure) in &self.closing {
            (*id, *closure).put(out);
        }
    }

    pub(crate) fn read_closures(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.closing.extend(Vec::<(SocketId, Closure)>::get(from)?);
        Ok(())
    }
}

impl Wire for Closure {
    fn put(&self, out: &mut ValueWriter) {
        out.byte(*self as u8);
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        match from.byte()? {
            0 => Ok(Self::Kicked),
            1 => Ok(Self::Revoked),
            2 => Ok(Self::GrantRevoked),
            _ => Err(SnapshotError::Invalid("closure")),
        }
    }
}
