//! Reads single operations from an encoded batch or from its archived form. A replay needs one
//! operation of many, so earlier ones are skipped without being decoded.

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::command::{KeptOp, Op, command::Body};

/// `Batch.ops` in command.proto.
const BATCH_OPS_FIELD: u32 = 3;
/// `Kept.ops` in command.proto.
const KEPT_OPS_FIELD: u32 = 1;

/// A forward-only cursor over the operations of an encoded `Batch` or `Kept`.
#[derive(Debug, Clone)]
pub struct Ops {
    /// The unread bytes.
    rest: Bytes,
    /// How operations are numbered.
    numbers: Numbers,
}

#[derive(Debug, Clone, Copy)]
enum Numbers {
    /// All operations are present; this is the number of the next one.
    Counted(u32),
    /// Each operation carries its own number.
    Written,
}

impl Numbers {
    fn field(self) -> u32 {
        match self {
            Self::Counted(_) => BATCH_OPS_FIELD,
            Self::Written => KEPT_OPS_FIELD,
        }
    }
}

impl Ops {
    /// Starts at the first operation of an encoded `Batch`.
    #[must_use]
    pub fn of(batch: Bytes) -> Self {
        Self {
            rest: batch,
            numbers: Numbers::Counted(0),
        }
    }

    /// Starts at the first operation of an encoded `Kept`.
    #[must_use]
    pub fn kept(kept: Bytes) -> Self {
        Self {
            rest: kept,
            numbers: Numbers::Written,
        }
    }

    /// Starts at the first operation of a command. Returns `None` for a command without operations.
    #[must_use]
    pub fn of_command(body: Body) -> Option<Self> {
        match body {
            Body::Batch(batch) => Some(Self::of(batch)),
            Body::Kept(kept) => Some(Self::kept(kept)),
            _ => None,
        }
    }

    /// Advances to operation `number` (counted from 0) and decodes it. Numbers must increase from
    /// call to call. Returns `None` if the operation is missing or the batch is corrupt.
    pub fn advance_to(&mut self, number: u32) -> Option<Op> {
        Op::decode(self.advance_encoded(number)?).ok()
    }

    /// Like [`Self::advance_to`], but returns the operation still encoded.
    pub fn advance_encoded(&mut self, number: u32) -> Option<Bytes> {
        // A slice skips operations without touching the reference count.
        let (mut rest, mut numbers) = (&self.rest[..], self.numbers);
        loop {
            let encoded = next_field(&mut rest, numbers.field())?;
            let (found, op) = match &mut numbers {
                Numbers::Counted(next) => {
                    *next += 1;
                    if *next <= number {
                        continue;
                    }
                    (*next - 1, self.rest.slice_ref(encoded))
                }
                Numbers::Written => {
                    let kept = KeptOp::decode(self.rest.slice_ref(encoded)).ok()?;
                    (kept.number, kept.op)
                }
            };
            if found > number {
                return None;
            }
            if found == number {
                self.rest.advance(self.rest.len() - rest.len());
                self.numbers = numbers;
                return Some(op);
            }
        }
    }
}

/// Returns the next value of a repeated message field.
fn next_field<'a>(rest: &mut &'a [u8], wanted: u32) -> Option<&'a [u8]> {
    while !rest.is_empty() {
        let (field, wire_type) = decode_key(rest).ok()?;
        if field == wanted && wire_type == WireType::LengthDelimited {
            let len = usize::try_from(decode_varint(rest).ok()?).ok()?;
            return rest.split_off(..len);
        }
        skip_field(wire_type, field, rest, DecodeContext::default()).ok()?;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Batch, Join, Publish, op::Kind};

    fn batch(count: usize) -> Batch {
        let op = |number: usize| Op {
            kind: Some(match number % 3 {
                0 => Kind::Join(Join {
                    socket: None,
                    rooms: vec![format!("room {number}")],
                    ..Join::default()
                }),
                _ => Kind::Publish(Publish {
                    event: vec![7; number * 40].into(),
                    ..Publish::default()
                }),
            }),
        };
        Batch {
            incarnation: 1,
            sequence: 300,
            ops: (0..count).map(op).collect(),
        }
    }

    #[test]
    fn every_operation_is_found_when_earlier_ones_are_skipped() {
        let batch = batch(20);
        let encoded = Bytes::from(batch.encode_to_vec());
        for step in 1..7_u32 {
            let mut ops = Ops::of(encoded.clone());
            for number in (0..20).step_by(step as usize) {
                let expected = batch.ops.get(number as usize).cloned();
                assert_eq!(ops.advance_to(number), expected, "{number} by {step}");
            }
            assert_eq!(ops.advance_to(20), None);
        }
    }

    #[test]
    fn a_truncated_operation_is_not_found_and_causes_no_panic() {
        let encoded = Bytes::from(batch(4).encode_to_vec());
        for end in 0..encoded.len() {
            assert_eq!(Ops::of(encoded.slice(..end)).advance_to(3), None, "{end}");
        }
    }
}
