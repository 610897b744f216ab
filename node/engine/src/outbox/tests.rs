//! Tests the outbox in isolation: limits, order and waiting for space.

use bytes::Bytes;

use super::Urgency::Immediate;
use super::*;

fn frame(len: usize) -> Arc<Frames> {
    Frames::text(Bytes::from(vec![b'x'; len]))
}

fn outbox(bytes_max: usize, frames_max: usize) -> Outbox {
    Outbox::new(
        OutboxLimits {
            bytes_max,
            frames_max,
        },
        Memory::unlimited(),
    )
}

#[test]
fn bytes_and_frames_count_towards_the_limits_until_they_are_written() {
    let outbox = outbox(100, 4);
    assert!(outbox.is_writable());
    for _ in 0..4 {
        outbox.try_push(&frame(8), Immediate).unwrap();
    }
    assert_eq!(
        outbox.try_push(&frame(8), Immediate),
        Err(PushError::Full),
        "frames"
    );
    let mut batch = Batch::new();
    assert!(outbox.try_take(&mut batch, 0));
    assert_eq!(
        outbox.try_push(&frame(8), Immediate),
        Err(PushError::Full),
        "taken is not written"
    );
    outbox.written(Written {
        frames: 4,
        bytes: 40,
    });
    assert!(outbox.is_writable());
    outbox.try_push(&frame(80), Immediate).unwrap();
    assert_eq!(
        outbox.try_push(&frame(20), Immediate),
        Err(PushError::Full),
        "bytes"
    );
    assert_eq!(outbox.depth(), (1, 82));
    assert_eq!(outbox.pushed(), 5);
}

#[test]
fn a_connection_takes_volatile_events_until_it_is_blocked() {
    let outbox = outbox(1_000_000, 1000);
    let mut batch = Batch::new();
    outbox.try_push(&frame(8), Immediate).unwrap();
    assert!(outbox.is_writable(), "its task is about to write");
    outbox.try_take(&mut batch, 0);
    assert!(outbox.is_writable(), "written, and not accounted for yet");
    outbox.set_blocked(true);
    assert!(!outbox.is_writable());
    outbox.set_blocked(false);
    while outbox.is_writable() {
        outbox.try_push(&frame(8), Immediate).unwrap();
    }
    assert_eq!(outbox.depth().0, 1 + limits::VOLATILE_BEHIND_MAX);
    // A GET takes one payload, and later frames wait for the next GET.
    outbox.try_take(&mut Batch::new(), 0);
    outbox.set_output(Output::Get);
    assert!(!outbox.is_writable());
}

#[test]
fn an_oversized_frame_is_accepted_only_by_an_empty_outbox() {
    let outbox = outbox(100, 4);
    outbox.try_push(&frame(500), Immediate).unwrap();
    assert_eq!(
        outbox.try_push(&frame(500), Immediate),
        Err(PushError::Full)
    );
    assert_eq!(outbox.try_push(&frame(1), Immediate), Err(PushError::Full));
}

#[test]
fn control_frames_overtake_but_never_split_a_frame() {
    let outbox = outbox(1000, 10);
    outbox.try_push(&frame(1), Immediate).unwrap();
    outbox.try_push(&frame(2), Immediate).unwrap();
    let mut batch = Batch::new();
    assert!(outbox.try_take(&mut batch, 0));
    outbox.push_pong(Frames::websocket_pong(b"old"));
    outbox.push_pong(Frames::websocket_pong(b"new"));
    outbox.push_ping(Frames::heartbeat(b"2"));
    assert!(outbox.try_take(&mut batch, 1));
    let kinds: Vec<bool> = batch.iter().map(|f| f.is_control()).collect();
    assert_eq!(kinds, [false, true, true, false]);
    assert_eq!(
        &batch[1].websocket()[2..],
        b"new",
        "a newer pong replaces an older one"
    );
    assert_eq!(outbox.depth().0, 2, "control frames are outside the limits");
}

#[tokio::test]
async fn a_waiting_sender_wakes_below_the_low_water_mark_or_on_close() {
    let outbox = Arc::new(outbox(100, 100));
    outbox.try_push(&frame(60), Immediate).unwrap();
    let other = Arc::clone(&outbox);
    let waiter = tokio::spawn(async move {
        let first = other.space(0).await;
        other.try_push(&frame(60), Immediate).unwrap();
        (first, other.space(0).await)
    });
    tokio::task::yield_now().await;
    assert_eq!(outbox.pushed(), 1, "62 of 100 bytes is above low water");
    let mut batch = Batch::new();
    outbox.try_take(&mut batch, 0);
    outbox.written(Written {
        frames: 1,
        bytes: 62,
    });
    tokio::task::yield_now().await;
    assert_eq!(outbox.pushed(), 2);
    outbox.close();
    assert_eq!(waiter.await.unwrap(), (Ok(()), Err(Closed)));
    assert_eq!(
        outbox.try_push(&frame(1), Immediate),
        Err(PushError::Closed)
    );
}

#[tokio::test]
async fn a_waiting_sender_wakes_only_when_its_message_fits() {
    let outbox = Arc::new(outbox(100, 100));
    outbox.try_push(&frame(38), Immediate).unwrap();
    assert_eq!(outbox.space(60).await, Ok(()), "40 and 60 of 100 bytes");
    let other = Arc::clone(&outbox);
    let waiter = tokio::spawn(async move { other.space(61).await });
    tokio::task::yield_now().await;
    assert!(!waiter.is_finished(), "though little waits");
    let mut batch = Batch::new();
    outbox.try_take(&mut batch, 0);
    let (frames, bytes) = (1, 40);
    outbox.written(Written { frames, bytes });
    assert_eq!(waiter.await.unwrap(), Ok(()));
    assert_eq!(outbox.space(1000).await, Ok(()), "nothing else waits");
}
