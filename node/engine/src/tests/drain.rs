//! Tests how a session ends when its node drains.

use roomcast_types::limits;
use tokio::time::{Instant, sleep};

use super::*;
use crate::client::ClientKind;

const ROUND_TRIP: Duration = Duration::from_millis(300);

/// Drains the session of a client, and reads what tells the client to leave.
async fn told_to_leave(kind: ClientKind) -> Rig {
    let mut rig = stock_rig().await;
    rig.session.set_client(kind);
    rig.session.mark_in_namespace();
    rig.session.request_drain();
    if kind.is_javascript() {
        let open = String::from_utf8(rig.frame().await.1).unwrap();
        assert!(open.contains(r#""pingInterval":0,"pingTimeout":0"#));
    } else {
        rig.client.read_to_end(&mut Vec::new()).await.unwrap();
    }
    rig
}

/// In a drain, the JavaScript client receives a second `0{…}` with a heartbeat deadline of zero.
/// The node handles the packets of every client until its end of stream.
#[tokio::test(start_paused = true)]
async fn a_drain_handles_the_packets_that_are_in_flight_when_it_ends_the_session() {
    for kind in [ClientKind::Browser, ClientKind::Roomcast, ClientKind::Other] {
        let mut rig = told_to_leave(kind).await;
        for text in ["late", "later"] {
            sleep(ROUND_TRIP).await;
            rig.send_text(&format!("4{text}")).await;
            assert_eq!(rig.seen.recv().await, Some(Seen::Text(text.into())));
        }
        let left = Instant::now();
        assert_eq!(rig.expect_end().await, CloseReason::Draining, "{kind:?}");
        assert_eq!(left.elapsed(), Duration::ZERO, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_or_a_stuck_handler_cannot_hold_a_drain_up() {
    for kind in [ClientKind::Browser, ClientKind::Other] {
        for is_stuck in [false, true] {
            let (mut rig, start) = (told_to_leave(kind).await, Instant::now());
            if is_stuck {
                rig.send_text("4block").await;
                rig.send_text("4dropped").await;
                assert_eq!(rig.seen.recv().await, Some(Seen::Text("block".into())));
            }
            let closed = Seen::Closed(CloseReason::Draining);
            assert_eq!(rig.seen.recv().await, Some(closed), "{kind:?} {is_stuck}");
            assert!(start.elapsed() <= limits::DRAIN_READ_DEADLINE);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_draining_session_closes_when_no_ack_is_pending() {
    let mut rig = rig().await;
    rig.session.mark_in_namespace();
    rig.send_text("4ask").await;
    assert_eq!(rig.seen.recv().await, Some(Seen::Text("ask".into())));
    assert!(rig.session.request_drain() && !rig.session.request_drain());
    rig.send_text("4more").await;
    assert_eq!(
        rig.seen.recv().await,
        Some(Seen::Text("more".into())),
        "what it sends meanwhile is heard"
    );
    rig.session.try_push(&message_frame("answer")).unwrap();
    assert_eq!(rig.frame().await.1, b"4answer");
    rig.expect_close(4001, "draining").await;
}

#[tokio::test(start_paused = true)]
async fn a_draining_session_with_a_pending_ack_closes_at_the_deadline() {
    let mut rig = rig().await;
    rig.session.mark_in_namespace();
    rig.send_text("4ask").await;
    assert_eq!(rig.seen.recv().await, Some(Seen::Text("ask".into())));
    let start = Instant::now();
    rig.session.request_drain();
    rig.expect_close(4001, "draining").await;
    assert_eq!(start.elapsed().as_secs(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_client_is_told_to_leave_after_its_backlog_or_at_the_deadline() {
    for (messages, expected) in [(1, seconds(4)), (4, limits::DRAIN_BACKLOG_DEADLINE)] {
        let (mut rig, start) = (rig().await, Instant::now());
        rig.session.mark_in_namespace();
        rig.send_text("4slow").await;
        rig.session.request_drain();
        for _ in 1..messages {
            sleep(seconds(3)).await;
            rig.send_text("4slow").await;
        }
        rig.expect_close(4001, "draining").await;
        assert_eq!(start.elapsed().as_secs(), expected.as_secs());
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_lets_a_client_close_first_that_a_deploy_has_already_asked_to() {
    let rig = stock_rig().await;
    rig.session.set_client(ClientKind::Browser);
    assert!(rig.session.ask_to_close() && rig.session.request_drain());
    sleep(ROUND_TRIP).await;
    assert!(!rig.session.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_drain_counts_a_session_that_it_closes_with_unread_packets() {
    for is_stuck in [false, true] {
        let (recorder, recorded) = roomcast_platform::metrics::recorder();
        let _guard = ::metrics::set_default_local_recorder(&recorder);
        let mut rig = stock_rig().await;
        rig.session.mark_in_namespace();
        if is_stuck {
            rig.send_text("4block").await;
            rig.send_text("4dropped").await;
            assert_eq!(rig.seen.recv().await, Some(Seen::Text("block".into())));
        }
        let pace = crate::DrainPace {
            sessions_per_second: 1,
        };
        let registry = rig.engine.registry();
        registry.drain(pace, CloseReason::Draining).await;
        let is_counted = recorded.render().contains("{limit=\"drain_read\"} 1\n");
        assert_eq!(is_counted, is_stuck);
    }
}
