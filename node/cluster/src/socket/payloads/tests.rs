//! Tests that a large event counts once, however its recipients' frames differ.

use roomcast_engine::SessionHandle;
use roomcast_state::ReplayPoint;

use super::*;
use crate::socket::encoded::Encoded;
use crate::socket::meta::MetaView;
use crate::socket::unlogged::Stamped;
use crate::testing::{event, numbering, session};

const BYTES: usize = 500_000;

fn large(index: u64) -> Event {
    let mut event = event(Position::new(index, 1), &["a"], &[]);
    let text = index
        .to_string()
        .repeat(BYTES / 2 / index.to_string().len());
    event.event = format!(r#"["e","{text}",{{"_placeholder":true,"num":0}}]"#).into();
    event.attachments = vec![vec![7; BYTES / 2].into()];
    event
}

/// The memory of the frames in the pool.
fn counted(frames: &[Arc<Frames>]) -> usize {
    let session: SessionHandle = session(1);
    let account = session.account();
    frames.iter().for_each(|frames| account.charge(frames));
    account.memory().deliveries.used()
}

#[test]
fn live_and_replayed_variants_of_a_logged_event_count_once() {
    for parser in Parser::ALL {
        let (event, payloads) = (large(36), LoggedPayloads::default());
        let encoded = || Encoded::new(&event, numbering(35), parser, &payloads);
        let mut live = encoded();
        let mut frames = vec![live.frames(true), live.frames(false)];
        for number in 0..50 {
            let join = ReplayPoint {
                join: Position::new(100, number),
                event: event.position,
            };
            frames.extend([
                live.ack_request(number),
                live.with_meta(MetaView::default(), true, Some(number)),
                encoded().with_meta(MetaView::default(), true, None),
                encoded().for_join(None, Some(join.offset(&numbering(35)))),
            ]);
        }
        assert!(frames.iter().all(|frames| frames.len() > BYTES));
        assert!((BYTES..BYTES * 5 / 4).contains(&counted(&frames)));
    }
}

#[test]
fn the_stamps_of_an_unlogged_event_count_once() {
    let mut stamped = Stamped::new(Arc::new(large(0)), numbering(35), Parser::Json);
    let stamp = |index| stamped.frames(true, Position::new(index, 0));
    let frames: Vec<_> = (0..200).map(stamp).collect();
    assert!((BYTES..BYTES * 5 / 4).contains(&counted(&frames)));
}

#[test]
fn a_payload_belongs_to_one_event_and_is_forgotten_with_its_frames() {
    let payloads = LoggedPayloads::default();
    let frames = |event: &Event, epoch| {
        Encoded::new(event, numbering(epoch), Parser::Json, &payloads).frames(false)
    };
    let (first, mut other) = (large(1), large(2));
    let held = frames(&first, 35);
    assert!(frames(&other, 35).packets() != held.packets());
    other.position = first.position;
    assert!(frames(&other, 36).packets() != held.packets());
    for epoch in 100..300 {
        frames(&first, epoch);
    }
    assert!(payloads.0.lock().payloads.len() <= SWEEP_ENTRIES_MIN);
    assert!(counted(&[held, frames(&first, 35)]) < BYTES * 5 / 4);
}

#[test]
fn the_remembered_variants_are_bounded() {
    let mut variants = Variants::new();
    for variant in 0..100 {
        variants.get_or_build(variant, |_| Frames::text(vec![b'4'; 100_000].into()));
        assert!(variants.frames.len() <= 1 + VARIANTS_BYTES_MAX / 100_000);
    }
}
