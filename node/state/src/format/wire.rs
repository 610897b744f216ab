//! The encoding of the values that replicas and gateways exchange. It builds on the snapshot
//! encoding, and is part of the format.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Pid, Position, SocketId};

use super::codec::{SnapshotError, ValueReader, ValueWriter};

/// The result of decoding.
pub(crate) type Decoded<T> = Result<T, SnapshotError>;

/// A value with a wire encoding.
pub(crate) trait Wire: Sized {
    fn put(&self, out: &mut ValueWriter);

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self>;

    fn to_bytes(&self) -> Bytes {
        let mut out = ValueWriter::default();
        self.put(&mut out);
        out.finish()
    }

    /// Decodes a value that takes all of `bytes`.
    fn from_bytes(bytes: &[u8]) -> Decoded<Self> {
        let mut from = ValueReader::new(bytes);
        let value = Self::get(&mut from)?;
        from.finish().map(|()| value)
    }
}

/// Encodes a type with a pair of closures.
macro_rules! wire {
    ($type:ty, |$value:ident, $out:ident| $put:expr, |$from:ident| $get:expr) => {
        impl Wire for $type {
            fn put(&self, $out: &mut ValueWriter) {
                let $value = self;
                $put
            }

            fn get($from: &mut ValueReader<'_>) -> Decoded<Self> {
                $get
            }
        }
    };
}

/// Encodes a struct as its fields, in the given order. A field after `; skip` is not sent, and is
/// decoded as its default.
macro_rules! wire_struct {
    ($type:ty { $($field:ident),+ $(; skip $($skipped:ident),+)? }) => {
        impl $crate::format::Wire for $type {
            fn put(&self, out: &mut $crate::format::ValueWriter) {
                $($crate::format::Wire::put(&self.$field, out);)+
            }

            fn get(from: &mut $crate::format::ValueReader<'_>) -> $crate::format::Decoded<Self> {
                Ok(Self {
                    $($field: $crate::format::Wire::get(from)?,)+
                    $($($skipped: Default::default(),)+)?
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
            fn put(&self, out: &mut $crate::format::ValueWriter) {
                match self {
                    $(Self::$variant $(($($item),+))? $({ $($field,)+ $($skipped: _)? })? => {
                        out.byte($tag);
                        $($($crate::format::Wire::put($item, out);)+)?
                        $($($crate::format::Wire::put($field, out);)+)?
                    })+
                }
            }

            fn get(from: &mut $crate::format::ValueReader<'_>) -> $crate::format::Decoded<Self> {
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
            fn put(&self, out: &mut ValueWriter) {
                $(self.$number.put(out);)+
            }

            fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
                Ok(($($type::get(from)?,)+))
            }
        }
    };
}

wire_tuple!(A 0, B 1);
wire_tuple!(A 0, B 1, C 2);

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut ValueWriter) {
        out.option(self.as_ref(), |out, value| value.put(out));
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        from.option(T::get)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut ValueWriter) {
        out.count(self.len());
        self.iter().for_each(|value| value.put(out));
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        from.list(T::get)
    }
}

impl<T: Wire> Wire for Arc<T> {
    fn put(&self, out: &mut ValueWriter) {
        T::put(self, out);
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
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
