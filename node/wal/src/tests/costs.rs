//! Measures the cost of writing and reading entries.

use std::collections::BTreeSet;
use std::hint::black_box;

use prost::Message;
use roomcast_proto::command::{self, Command, command::Body, op::Kind};
use roomcast_types::costs::{OPERATIONS, counted};

use super::*;
use crate::catalog::Catalog;
use crate::frame::{HEADER_BYTES, Header, Kind as Frame, UnverifiedHeader};
use crate::index::{Marks, Slot};
use crate::segment_id::SegmentId;
use crate::tail::Tail;

/// Encodes an entry with a single publish, which is typical under light load.
fn encode(sequence: u64) -> Bytes {
    let publish = command::Publish {
        namespace: "/chat".to_owned(),
        rooms: vec!["lobby".to_owned()],
        event: Bytes::from_static(br#"["message",{"from":"ada","text":"Is it late?"}]"#),
        ..command::Publish::default()
    };
    let batch = command::Batch {
        incarnation: 10,
        sequence,
        ops: vec![command::Op {
            kind: Some(Kind::Publish(publish)),
        }],
    };
    let command = Command {
        version: 1,
        elapsed_us: 1_000,
        wall_ms: 1_700_000_000_000,
        body: Some(Body::Batch(batch.encode_to_vec().into())),
    };
    command.encode_to_vec().into()
}

fn tail() -> Tail {
    let first = SegmentId(1);
    let marks = vec![Marks::default()];
    Tail::new(
        1 << 30,
        first,
        BTreeSet::from([first]),
        marks,
        Catalog::default(),
    )
}

fn write(tail: &mut Tail) -> Vec<Slot> {
    let entries = (0..OPERATIONS as u64).map(|index| {
        let head = Header {
            detail: 1,
            term: 3,
            ..Header::of(Frame::Entry, index)
        };
        tail.put(head, &encode(index + 1))
    });
    entries.collect()
}

#[test]
fn an_entry_is_encoded_and_framed() {
    let mut tail = tail();
    counted(|| {
        black_box(write(&mut tail));
        black_box(tail.take());
    });
}

#[test]
fn an_entry_is_read_back() {
    let mut tail = tail();
    let slots = write(&mut tail);
    let chunk = tail.take().chunks.remove(0);
    let start = chunk.position.offset;
    let written = Bytes::from(chunk.pieces.concat());
    counted(|| {
        for slot in slots {
            let at = (slot.position.offset - start) as usize;
            let payload = at + HEADER_BYTES;
            let payload = written.slice(payload..payload + slot.len as usize);
            let header = written[at..].first_chunk().unwrap();
            let head = UnverifiedHeader::read(header).verify(slot.position, header, &payload);
            assert_eq!(head.unwrap().kind, Frame::Entry);
            black_box(Command::decode(payload).unwrap());
        }
    });
}
