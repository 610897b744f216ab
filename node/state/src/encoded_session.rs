//! How a snapshot has a session: taken apart in full, as everything in [`super::encoding`].

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::codec::{Reader, Writer};
use super::encoding::read_room;
use super::identified::Token;
use super::session::{ClosedInterval, OpenInterval, Presence, Session};
use super::snapshot::SnapshotError;
use super::subscribers::Subscription;
use roomcast_core::ids::{Pid, SocketId};

/// Writes a session in format `version`.
pub(super) fn write_session(
    out: &mut Writer,
    version: u8,
    session: &Session,
    numbers: &BTreeMap<&str, usize>,
) {
    let Session {
        id,
        pid,
        namespace: _,
        identity,
        data,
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
        open,
        closed,
        lost_through,
    } = session;
    out.raw(&id.0);
    out.option(pid.as_ref(), |out, pid| out.raw(&pid.0));
    out.option(identity.as_ref(), |out, identity| out.text(identity));
    out.bytes(data);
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
    if version > 5 {
        out.option(token.as_deref(), |out, token| {
            out.int(token.issued_s);
            out.text(&token.id);
        });
    }
    out.position(*lost_through);
    out.count(open.len());
    for interval in open {
        out.count(numbers[&*interval.room]);
        out.position(interval.from);
        if version > 5 {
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
        if version > 5 {
            out.flag(interval.by_server);
        }
    }
}

fn write_subscription(out: &mut Writer, subscription: &Subscription) {
    // `spared_bytes` is recomputed from the events.
    let Subscription {
        name,
        start,
        spared,
        spared_bytes: _,
    } = subscription;
    out.text(name);
    out.position(*start);
    out.count(spared.len());
    spared.iter().for_each(|at| out.position(*at));
}

fn read_subscription(from: &mut Reader<'_>) -> Result<Subscription, SnapshotError> {
    let mut subscription = Subscription::new(from.text()?, from.position()?);
    subscription.spared = from.list(Reader::position)?.into_iter().collect();
    Ok(subscription)
}

fn read_token(from: &mut Reader<'_>) -> Result<Token, SnapshotError> {
    Ok(Token {
        issued_s: from.int()?,
        id: from.text()?,
    })
}

/// Reads a session in format `version`.
pub(super) fn read_session(
    from: &mut Reader<'_>,
    version: u8,
    namespace: &Arc<str>,
    names: &[Arc<str>],
) -> Result<Session, SnapshotError> {
    let session = Session {
        id: SocketId(from.array()?),
        pid: from.option(|from| Ok(Pid(from.array()?)))?,
        namespace: Arc::clone(namespace),
        identity: from.option(Reader::text)?,
        data: Bytes::copy_from_slice(from.bytes()?),
        recoverable: from.flag()?,
        connected_at: from.position()?,
        generation: from.int()?,
        owner: from.int()?,
        presence: match from.option(Reader::int)? {
            None => Presence::Connected,
            Some(expires_us) => Presence::Away { expires_us },
        },
        since_ms: from.int()?,
        cursor: from.position()?,
        held: match version {
            1 | 2 => None,
            _ => from.option(Reader::position)?,
        },
        manual: version > 3 && from.flag()?,
        subscription: match version {
            1..=3 => None,
            _ => from.option(read_subscription)?.map(Box::new),
        },
        token: match version {
            1..=5 => None,
            _ => from.option(read_token)?.map(Box::new),
        },
        lost_through: from.position()?,
        open: from.list(|from| {
            Ok(OpenInterval {
                room: read_room(from, names)?,
                from: from.position()?,
                by_server: version > 5 && from.flag()?,
            })
        })?,
        closed: from.list(|from| {
            Ok(ClosedInterval {
                room: from.text()?,
                from: from.position()?,
                to: from.position()?,
                last_inside: from.option(Reader::position)?,
                by_server: version > 5 && from.flag()?,
            })
        })?,
    };
    let sorted = session
        .open
        .windows(2)
        .all(|pair| pair[0].room < pair[1].room);
    if sorted {
        Ok(session)
    } else {
        Err(SnapshotError::Invalid("membership"))
    }
}
