//! The encoding of the values that replicas and thin gateways exchange. It builds on the snapshot
//! encoding, and is part of the format of `Feature::ThinGateways`.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Pid, Position, SocketId};

use super::codec::{Reader, SnapshotError, Writer};
use crate::effect::{ExpiredSession, JoinOutcome, OpResult, SubscriberLimit};
use crate::encoding::{
    read_result, read_session, read_settings, write_result, write_session, write_settings,
};
use crate::event::{AckRequest, Event};
use crate::join_replays::ReplayPoint;
use crate::lineage::Lineage;
use crate::records::{LifecycleKind, LifecycleRecord, WallClock};
use crate::revocations::{Revocation, Revoked};
use crate::room_grant::RoomGrant;
use crate::room_rules::RoomRules;
use crate::session::{Member, Presence, Session};
use crate::settings::Settings;

/// The result of decoding.
pub(crate) type Decoded<T> = Result<T, SnapshotError>;

/// A value with a wire encoding.
pub(crate) trait Wire: Sized {
    fn put(&self, out: &mut Writer);

    fn get(from: &mut Reader<'_>) -> Decoded<Self>;

    fn to_bytes(&self) -> Bytes {
        let mut out = Writer::default();
        self.put(&mut out);
        out.finish()
    }

    /// Decodes a value that takes all of `bytes`.
    fn from_bytes(bytes: &[u8]) -> Decoded<Self> {
        let mut from = Reader::new(bytes);
        let value = Self::get(&mut from)?;
        from.finish().map(|()| value)
    }
}

/// Encodes a type with a pair of closures.
macro_rules! wire {
    ($type:ty, |$value:ident, $out:ident| $put:expr, |$from:ident| $get:expr) => {
        impl Wire for $type {
            fn put(&self, $out: &mut Writer) {
                let $value = self;
                $put
            }

            fn get($from: &mut Reader<'_>) -> Decoded<Self> {
                $get
            }
        }
    };
}

/// Encodes a struct as its fields, in the given order. A field after `; skip` is not sent, and is
/// decoded as its default.
macro_rules! wire_struct {
    ($type:ty { $($field:ident),+ $(; skip $skipped:ident)? }) => {
        impl $crate::format::Wire for $type {
            fn put(&self, out: &mut $crate::format::Writer) {
                $($crate::format::Wire::put(&self.$field, out);)+
            }

            fn get(from: &mut $crate::format::Reader<'_>) -> $crate::format::Decoded<Self> {
                Ok(Self {
                    $($field: $crate::format::Wire::get(from)?,)+
                    $($skipped: Default::default(),)?
                })
            }
        }
    };
}
pub(crate) use wire_struct;

/// Encodes an enum as a tag and the fields of its variant. `; skip` is as for a struct.
macro_rules! wire_enum {
    ($type:ident {
        $($tag:literal => $variant:ident $(($($item:ident),+))?
            $({ $($field:ident),+ $(; skip $skipped:ident)? })?),+ $(,)?
    }) => {
        impl $crate::format::Wire for $type {
            fn put(&self, out: &mut $crate::format::Writer) {
                match self {
                    $(Self::$variant $(($($item),+))? $({ $($field,)+ $($skipped: _)? })? => {
                        out.byte($tag);
                        $($($crate::format::Wire::put($item, out);)+)?
                        $($($crate::format::Wire::put($field, out);)+)?
                    })+
                }
            }

            fn get(from: &mut $crate::format::Reader<'_>) -> $crate::format::Decoded<Self> {
                match from.byte()? {
                    $($tag => {
                        $($(let $item = $crate::format::Wire::get(from)?;)+)?
                        $($(let $field = $crate::format::Wire::get(from)?;)+)?
                        $($(let $skipped = Default::default();)?)?
                        Ok(Self::$variant $(($($item),+))? $({ $($field,)+ $($skipped)? })?)
                    })+
                    _ => Err($crate::format::SnapshotError::Invalid(stringify!($type))),
                }
            }
        }
    };
}
pub(crate) use wire_enum;

macro_rules! wire_tuple {
    ($($type:ident $number:tt),+) => {
        impl<$($type: Wire),+> Wire for ($($type,)+) {
            fn put(&self, out: &mut Writer) {
                $(self.$number.put(out);)+
            }

            fn get(from: &mut Reader<'_>) -> Decoded<Self> {
                Ok(($($type::get(from)?,)+))
            }
        }
    };
}

wire_tuple!(A 0, B 1);
wire_tuple!(A 0, B 1, C 2);

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Writer) {
        out.option(self.as_ref(), |out, value| value.put(out));
    }

    fn get(from: &mut Reader<'_>) -> Decoded<Self> {
        from.option(T::get)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Writer) {
        out.count(self.len());
        self.iter().for_each(|value| value.put(out));
    }

    fn get(from: &mut Reader<'_>) -> Decoded<Self> {
        from.list(T::get)
    }
}

impl<T: Wire> Wire for Arc<T> {
    fn put(&self, out: &mut Writer) {
        T::put(self, out);
    }

    fn get(from: &mut Reader<'_>) -> Decoded<Self> {
        T::get(from).map(Self::new)
    }
}

wire!(bool, |it, out| out.flag(*it), |from| from.flag());
wire!(u32, |it, out| out.int((*it).into()), |from| from.int32());
wire!(u64, |it, out| out.int(*it), |from| from.int());
wire!(usize, |it, out| out.count(*it), |from| from.count());
wire!(Arc<str>, |it, out| out.text(it), |from| from.text());
wire!(String, |it, out| out.text(it), |from| from
    .text()
    .map(|text| text.to_string()));
wire!(Bytes, |it, out| out.bytes(it), |from| from
    .bytes()
    .map(Self::copy_from_slice));
wire!(Arc<[u8]>, |it, out| out.bytes(it), |from| from
    .bytes()
    .map(Self::from));
wire!(Position, |it, out| out.position(*it), |from| from
    .position());
wire!(SocketId, |it, out| out.raw(&it.0), |from| from
    .array()
    .map(Self));
wire!(Pid, |it, out| out.raw(&it.0), |from| from.array().map(Self));
wire!(WallClock, |it, out| out.int(it.0), |from| from
    .int()
    .map(Self));
wire!(RoomGrant, |it, out| it.write(out), |from| Self::read(from));
wire!(Lineage, |it, out| it.write(out), |from| Self::read(from));
wire!(OpResult, |it, out| write_result(out, it), |from| {
    read_result(from)
});

impl Wire for Settings {
    fn put(&self, out: &mut Writer) {
        write_settings(out, self);
        self.room_rules.write(out);
    }

    fn get(from: &mut Reader<'_>) -> Decoded<Self> {
        let mut settings = read_settings(from)?;
        settings.room_rules = RoomRules::read(from)?;
        Ok(settings)
    }
}

/// A subscriber's pinned events are omitted: there can be very many, and only apply reads them.
impl Wire for Session {
    fn put(&self, out: &mut Writer) {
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

    fn get(from: &mut Reader<'_>) -> Decoded<Self> {
        let (namespace, rooms) = (from.text()?, from.list(Reader::text)?);
        read_session(from, &namespace, &rooms)
    }
}

wire_struct! { AckRequest { number, incarnation; skip recipients } }
wire_struct! {
    Event { position, namespace, rooms, except, event, attachments, wall_ms, request; skip source }
}
wire_struct! { ExpiredSession { id, namespace, identity, data } }
wire_struct! { JoinOutcome { start, complete, replaying } }
wire_struct! {
    LifecycleRecord { position, at_us, wall_clock, kind, socket, namespace, identity, data }
}
wire_struct! { Member { id, connected, since_ms, identity, data } }
wire_struct! { ReplayPoint { join, event } }
wire_struct! { Revocation { issued_s, until_us } }

wire_enum! { Presence { 0 => Connected, 1 => Away { expires_us } } }
wire_enum! { Revoked { 0 => Identity(name), 1 => Token(id) } }
wire_enum! { SubscriberLimit { 0 => Window, 1 => Events, 2 => Bytes } }
wire_enum! {
    LifecycleKind {
        0 => Connected,
        1 => Joined { room },
        2 => Left { room },
        3 => Away,
        4 => Back,
        5 => Disconnected { reason },
        6 => Expired,
        7 => Updated,
    }
}
