//! Tests batch writers and the hand-back of unfinished writes to the session task.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use roomcast_types::limits;
use tokio::io::{AsyncReadExt, BufWriter};
use tokio::time::sleep;

use super::{PIPE_BYTES, Rig, masked, message_frame, opened, rig, rig_with, small};
use crate::batch_writer::{SESSIONS_PENDING_MAX, SESSIONS_PER_WRITER_MAX};
use crate::outbox::{Batch, Outbox, Urgency};
use crate::transport::FrameSink;
use crate::websocket::WebSocketSink;
use crate::{CloseReason, EngineConfig, SessionHandle, WriteScope};

/// Runs all tasks until they are idle.
pub(super) async fn settle() {
    sleep(Duration::from_millis(1)).await;
}

/// Pushes messages as a fan-out does.
fn gather(session: &SessionHandle, texts: &[&str]) {
    let _write_scope = WriteScope::begin();
    for text in texts {
        session.try_push(&message_frame(text)).unwrap();
    }
}

async fn idle_rig() -> Rig {
    let rig = rig().await;
    settle().await;
    rig
}

pub(super) async fn expect(rig: &mut Rig, text: &str) {
    assert_eq!(rig.frame().await, (0x81, format!("4{text}").into_bytes()));
}

/// Counts how often a session's task would be woken.
#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn batched_frames_take_one_write_and_wake_no_task() {
    let mut rig = idle_rig().await;
    let wakes = Arc::new(Wakes::default());
    let waker = Waker::from(Arc::clone(&wakes));
    let outbox = rig.session.outbox();
    outbox.register_task(&Context::from_waker(&waker));
    let before = rig.engine.counters().values();
    gather(&rig.session, &["a", "b", "c"]);
    for text in ["a", "b", "c"] {
        expect(&mut rig, text).await;
    }
    let after = rig.engine.counters().values();
    assert_eq!(after.writes - before.writes, 1);
    assert_eq!(after.frames_out - before.frames_out, 3);
    assert_eq!(
        (wakes.0.load(Relaxed), rig.session.outbox_depth()),
        (0, (0, 0))
    );
}

#[tokio::test(start_paused = true)]
async fn a_small_fan_out_writes_at_once_and_a_large_one_starts_tasks() {
    for (count, queued) in [
        (SESSIONS_PER_WRITER_MAX, 0),
        (SESSIONS_PER_WRITER_MAX + 1, 1),
    ] {
        let mut rigs = Vec::new();
        for _ in 0..count {
            rigs.push(idle_rig().await);
        }
        let write_scope = WriteScope::begin();
        for rig in &rigs {
            rig.session.try_push(&message_frame("a")).unwrap();
        }
        drop(write_scope);
        assert!(rigs.iter().all(|it| it.session.outbox_depth().0 == queued));
        for rig in &mut rigs {
            expect(rig, "a").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn writers_start_before_the_scope_of_a_very_large_room_ends() {
    let mut rigs = Vec::new();
    for _ in 0..=SESSIONS_PENDING_MAX {
        rigs.push(rig().await);
    }
    settle().await;
    let write_scope = WriteScope::begin();
    for rig in &rigs {
        rig.session.try_push(&message_frame("a")).unwrap();
    }
    settle().await;
    let unwritten = rigs.iter().filter(|rig| rig.session.outbox_depth().0 > 0);
    assert_eq!(unwritten.count(), 1);
    drop(write_scope);
    for rig in &mut rigs {
        expect(rig, "a").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_frame_that_a_batch_writer_has_begun_is_finished_first() {
    let large = "x".repeat(3 * PIPE_BYTES);
    for pings_first in [true, false] {
        let mut rig = idle_rig().await;
        gather(&rig.session, &["a", &large, "b"]);
        if pings_first {
            // A pong is already queued when the task takes over.
            let pong = crate::Frames::websocket_pong(b"p");
            rig.session.outbox().push_pong(pong);
        } else {
            settle().await;
            rig.send(&masked(0x89, b"p")).await;
        }
        settle().await;
        assert!(!rig.session.is_writable());
        expect(&mut rig, "a").await;
        expect(&mut rig, &large).await;
        assert_eq!(rig.frame().await, (0x8a, b"p".to_vec()));
        expect(&mut rig, "b").await;
        settle().await;
        gather(&rig.session, &["c"]);
        expect(&mut rig, "c").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_without_a_flush_does_not_truncate_a_batch_writers_frame() {
    let mut rig = idle_rig().await;
    let large = "x".repeat(3 * PIPE_BYTES);
    gather(&rig.session, &[&large, "dropped"]);
    let reason = CloseReason::SlowConsumer;
    assert!(!reason.flushes());
    rig.session.close(reason);
    expect(&mut rig, &large).await;
    let (code, word) = reason.websocket();
    rig.expect_close(code, word).await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_writer_leaves_a_write_error_to_the_connection_task() {
    let Rig {
        client, session, ..
    } = idle_rig().await;
    drop(client);
    gather(&session, &["a"]);
    assert_eq!(session.outbox_depth().0, 1);
    assert_eq!(session.closed().await, CloseReason::TransportError);
}

#[tokio::test(start_paused = true)]
async fn a_long_queue_is_written_before_its_write_scope_ends() {
    let mut narrow = small();
    narrow.outbox.frames_max = 16;
    for (config, count) in [(small(), limits::VOLATILE_BEHIND_MAX / 2), (narrow, 9)] {
        let mut rig = opened(rig_with(config, b"").await).await;
        settle().await;
        let write_scope = WriteScope::begin();
        for _ in 0..count {
            rig.session.try_push(&message_frame("a")).unwrap();
        }
        settle().await;
        assert_eq!(rig.session.outbox_depth(), (0, 0));
        expect(&mut rig, "a").await;
        drop(write_scope);
    }
}

/// Like TLS, this accepts a frame and buffers whatever the connection does not take.
#[tokio::test(start_paused = true)]
async fn bytes_that_stay_in_a_connections_buffer_are_left_to_the_task() {
    let (mut client, server) = tokio::io::duplex(4);
    let mut sink = WebSocketSink::new(BufWriter::new(server), Default::default()).shared();
    let (outbox, mut batch) = (
        Outbox::new(
            EngineConfig::standard().outbox,
            roomcast_platform::memory::Memory::unlimited(),
        ),
        Batch::new(),
    );
    let frames = message_frame("buffered");
    let mut waits = Box::pin(outbox.take(&mut batch, sink.shared_writer()));
    assert!(futures_util::poll!(&mut waits).is_pending());
    assert_eq!(outbox.try_push(&frames, Urgency::Immediate), Ok(true));
    assert_eq!(outbox.write_lent().unwrap().frames, 1);
    assert!(futures_util::poll!(waits).is_ready() && batch.is_empty());
    let mut read = vec![0; frames.len()];
    tokio::try_join!(sink.flush(), client.read_exact(&mut read)).unwrap();
    assert_eq!(read, frames.websocket()[..]);
}
