//! Tests which frames wait for the write interval, and for how long.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::batch_writers::{expect, settle};
use super::{Rig, message_frame, opened, rig_on_wire, small};
use crate::wire::WireOptions;
use crate::{CloseReason, WriteScope};

const INTERVAL: Duration = Duration::from_millis(20);

async fn paced_rig() -> Rig {
    let wire = WireOptions {
        write_interval: INTERVAL,
        ..WireOptions::default()
    };
    let rig = opened(rig_on_wire("roomcast=1", small(), wire, b"").await).await;
    settle().await;
    rig
}

/// Pushes an event as a fan-out does. Returns the number of frames that wait afterwards.
fn broadcast(rig: &Rig, text: &str) -> usize {
    let write_scope = WriteScope::begin();
    rig.session.try_push_event(&message_frame(text)).unwrap();
    drop(write_scope);
    rig.session.outbox_depth().0
}

#[tokio::test(start_paused = true)]
async fn a_quiet_socket_never_waits() {
    let mut rig = paced_rig().await;
    for _ in 0..10 {
        assert_eq!(broadcast(&rig, "a"), 0);
        expect(&mut rig, "a").await;
        sleep(INTERVAL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_socket_gets_one_write_per_interval_in_order() {
    let mut rig = paced_rig().await;
    let before = rig.engine.counters().values().writes;
    for number in 0..100 {
        assert!(broadcast(&rig, &number.to_string()) <= 4);
        sleep(INTERVAL / 4).await;
    }
    let ended = Instant::now();
    for number in 0..100 {
        expect(&mut rig, &number.to_string()).await;
    }
    assert!(ended.elapsed() <= INTERVAL);
    assert_eq!(rig.engine.counters().values().writes - before, 1 + 100 / 4);
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_is_written_at_once_after_the_waiting_events() {
    let mut rig = paced_rig().await;
    assert_eq!([broadcast(&rig, "a"), broadcast(&rig, "b")], [0, 1]);
    let began = Instant::now();
    rig.session.try_push(&message_frame("ack")).unwrap();
    for text in ["a", "b", "ack"] {
        expect(&mut rig, text).await;
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn waiting_events_are_written_before_a_close() {
    let mut rig = paced_rig().await;
    assert_eq!([broadcast(&rig, "a"), broadcast(&rig, "b")], [0, 1]);
    let mut flushing = CloseReason::ALL.into_iter().filter(|it| it.flushes());
    rig.session.close(flushing.next().unwrap());
    expect(&mut rig, "a").await;
    expect(&mut rig, "b").await;
}

/// The fan-out drops a volatile event if the connection is not writable. The session's task does
/// not run during this burst.
#[tokio::test(start_paused = true)]
async fn the_wait_never_makes_a_socket_look_slow() {
    let mut rig = paced_rig().await;
    for _ in 0..500 {
        assert!(rig.session.is_writable());
        broadcast(&rig, "a");
    }
    for _ in 0..500 {
        expect(&mut rig, "a").await;
    }
}
