//! Encodes effects for gateways, and results for them and for snapshots.

use roomcast_types::ids::{Pid, SocketId};

use super::event::{AckRequest, Event};
use super::{
    Effect, ExpiredSession, JoinOutcome, OpResult, Refusal, ResumeRefusal, SubscriberLimit, Verdict,
};
use crate::fences::Fence;
use crate::format::{SnapshotError, ValueReader, ValueWriter, Wire, wire_enum, wire_struct};

impl Wire for OpResult {
    /// Writes [`OpResult::stored`].
    fn put(&self, out: &mut ValueWriter) {
        match self {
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
                Refusal::OutOfOrder => 24,
                Refusal::KeyExpired => 25,
            }),
        }
    }

    fn get(from: &mut ValueReader<'_>) -> Result<OpResult, SnapshotError> {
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
                rooms: from.list(ValueReader::text)?,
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
            24 => OpResult::Refused(Refusal::OutOfOrder),
            25 => OpResult::Refused(Refusal::KeyExpired),
            _ => return Err(SnapshotError::Invalid("operation result")),
        })
    }
}

wire_struct! { AckRequest { number, incarnation; skip recipients } }
wire_struct! {
    Event { position, namespace, rooms, except, event, attachments, wall_ms, request; skip source }
}
wire_struct! { ExpiredSession { id, namespace, identity, data } }
wire_struct! { JoinOutcome { start, complete, replaying } }
wire_enum! { SubscriberLimit { 0 => Window, 1 => Events, 2 => Bytes } }
wire_enum! {
    Effect {
        0 => Joined { position, socket, owner, namespace, rooms },
        1 => Left { position, socket, owner, namespace, rooms },
        2 => Published(event),
        3 => Fenced { position, socket, owner, generation; skip is_takeover },
        4 => Kicked { position, socket, owner, close },
        5 => Revoked { position, socket, owner },
        6 => CrowdedOut { position, socket, owner },
        7 => WentAway { position, socket, owner },
        8 => Ended { position, socket, owner, namespace, expired, limit },
        9 => Expired { position, runner, session },
        10 => Op { incarnation, sequence, op, position, result },
        11 => Gap { incarnation, sequence, expected },
        12 => UnknownProducer { incarnation, sequence },
        13 => Registered { node, incarnation },
        14 => Detached { position, node, incarnation },
        15 => Founded { epoch, group },
        16 => Suspended { incarnation, sequence },
        17 => Lost { position, namespace, rooms },
        18 => Excluded { position, socket, owner, fence },
    }
}
