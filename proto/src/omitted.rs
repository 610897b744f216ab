//! Removes from a batch the payloads of events that a gateway has no socket for. All operations are
//! kept, and small ones are copied without being decoded.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::skip_field;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint,
};

use crate::command::{Command, Omitted, Op, Publish, command::Body, op::Kind};

/// `Batch.ops` in command.proto.
const OPS_FIELD: u32 = 3;

/// One field of a batch.
struct Field {
    /// The encoded field, including its tag.
    whole: Bytes,
    /// The encoded operation, if the field is one.
    op: Option<Bytes>,
}

/// Returns the command with payloads omitted from every publish for which `omits` returns a
/// replacement. Operations smaller than `bytes_min` are not inspected. Returns `None` if nothing is
/// omitted or the command is not a batch.
#[must_use]
pub fn omit(
    command: &Bytes,
    bytes_min: usize,
    mut omits: impl FnMut(&Publish) -> Option<Omitted>,
) -> Option<Bytes> {
    if command.len() < bytes_min {
        return None;
    }
    let mut command = Command::decode(command.clone()).ok()?;
    let Some(Body::Batch(batch)) = &command.body else {
        return None;
    };
    let mut fields = Vec::new();
    let mut rest = batch.clone();
    while rest.has_remaining() {
        fields.push(next(&mut rest)?);
    }
    let is_large = |field: &Field| field.op.as_ref().is_some_and(|op| op.len() >= bytes_min);
    if !fields.iter().any(is_large) {
        return None;
    }
    let mut shorter = BytesMut::with_capacity(batch.len());
    let mut is_shorter = false;
    for field in &fields {
        let op = field.op.as_ref().filter(|_| is_large(field));
        match op.and_then(|op| without_payload(op, &mut omits)) {
            Some(op) => {
                encode_key(OPS_FIELD, WireType::LengthDelimited, &mut shorter);
                encode_varint(op.encoded_len() as u64, &mut shorter);
                op.encode_raw(&mut shorter);
                is_shorter = true;
            }
            None => shorter.put_slice(&field.whole),
        }
    }
    command.body = Some(Body::Batch(shorter.freeze()));
    is_shorter.then(|| command.encode_to_vec().into())
}

/// Reads the next field of an encoded message. Returns `None` if it is corrupt.
fn next(rest: &mut Bytes) -> Option<Field> {
    let before = rest.clone();
    let (field, wire_type) = decode_key(rest).ok()?;
    let op = match (field, wire_type) {
        (OPS_FIELD, WireType::LengthDelimited) => {
            let len = usize::try_from(decode_varint(rest).ok()?).ok()?;
            (len <= rest.len()).then_some(())?;
            Some(rest.split_to(len))
        }
        _ => {
            skip_field(wire_type, field, rest, DecodeContext::default()).ok()?;
            None
        }
    };
    let whole = before.slice(..before.len() - rest.len());
    Some(Field { whole, op })
}

fn without_payload(op: &Bytes, omits: &mut impl FnMut(&Publish) -> Option<Omitted>) -> Option<Op> {
    let Some(Kind::Publish(mut publish)) = Op::decode(op.clone()).ok()?.kind else {
        return None;
    };
    publish.omitted = Some(omits(&publish)?);
    publish.event = Bytes::new();
    publish.attachments = Vec::new();
    let kind = Some(Kind::Publish(publish));
    Some(Op { kind })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Batch, Join};

    fn publish(number: usize, bytes: usize) -> Op {
        let publish = Publish {
            rooms: vec![format!("r{number}")],
            event: vec![7; bytes].into(),
            attachments: vec![vec![8; 10].into()],
            key: Some(format!("k{number}")),
            ..Publish::default()
        };
        Op {
            kind: Some(Kind::Publish(publish)),
        }
    }

    fn command(ops: Vec<Op>) -> (Batch, Bytes) {
        let batch = Batch {
            incarnation: 77,
            sequence: 300,
            ops,
        };
        let command = Command {
            version: 1,
            elapsed_us: 20,
            body: Some(Body::Batch(batch.encode_to_vec().into())),
            ..Command::default()
        };
        (batch, command.encode_to_vec().into())
    }

    fn batch_of(command: Bytes) -> Batch {
        let command = Command::decode(command).unwrap();
        assert_eq!((command.version, command.elapsed_us), (1, 20));
        match command.body {
            Some(Body::Batch(batch)) => Batch::decode(batch).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_the_selected_payloads_are_omitted() {
        let join = Op {
            kind: Some(Kind::Join(Join::default())),
        };
        let ops = vec![
            publish(0, 400),
            join,
            publish(2, 10),
            publish(3, 400),
            publish(4, 400),
        ];
        let (whole, encoded) = command(ops);
        let omitted = |publish: &Publish| {
            let bytes = u32::try_from(publish.event.len()).unwrap();
            let digest = Bytes::from_static(b"d");
            (publish.rooms[0] != "r3").then_some(Omitted { bytes, digest })
        };
        let shorter = omit(&encoded, 256, omitted).unwrap();
        assert!(shorter.len() < 700, "{}", shorter.len());
        let shorter = batch_of(shorter);
        assert_eq!((shorter.incarnation, shorter.sequence), (77, 300));
        for (number, (op, before)) in shorter.ops.iter().zip(&whole.ops).enumerate() {
            let (Some(Kind::Publish(op)), Some(Kind::Publish(before))) = (&op.kind, &before.kind)
            else {
                assert_eq!(op, before);
                continue;
            };
            let is_omitted = [0, 4].contains(&number);
            assert_eq!(op.omitted.is_some(), is_omitted, "{number}");
            assert_eq!((&op.rooms, &op.key), (&before.rooms, &before.key));
            assert_eq!(op.event.is_empty(), is_omitted);
        }
    }

    #[test]
    fn a_command_is_unchanged_if_omitting_saves_no_space() {
        let all = |_: &Publish| Some(Omitted::default());
        let (_, small) = command((0..40).map(|number| publish(number, 20)).collect());
        assert_eq!(omit(&small, 256, all), None);
        let (_, large) = command(vec![publish(1, 900)]);
        assert_eq!(omit(&large, 256, |_| None), None);
        for end in 0..large.len() {
            // Nobody sends what is damaged; it must do no harm.
            drop(omit(&large.slice(..end), 0, all));
        }
    }
}
