//! Tests the reversed heartbeat of Engine.IO 3.

use tokio::time::{Instant, sleep, timeout};

use super::*;

async fn old_rig() -> Rig {
    opened(rig_of("EIO=3", small(), b"").await).await
}

/// An Engine.IO 3 client sends the PINGs. They advance no cursor, because a client may send them
/// without having read anything.
#[tokio::test(start_paused = true)]
async fn pings_keep_a_session_open_and_prove_no_delivery() {
    let mut rig = old_rig().await;
    rig.session.mark_in_namespace();
    for _ in 0..5 {
        rig.session.try_push(&message_frame("event")).unwrap();
        sleep(seconds(44)).await;
        rig.send_text("2").await;
        assert_eq!(rig.frame().await.1, b"4event");
        assert_eq!(rig.frame().await.1, b"3");
    }
    let last_ping = Instant::now();
    assert_eq!(
        rig.seen.recv().await,
        Some(Seen::Closed(CloseReason::PingTimeout))
    );
    assert!((44..=45).contains(&last_ping.elapsed().as_secs()));
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_its_pongs_while_reading_is_paused() {
    let mut rig = old_rig().await;
    rig.session.mark_in_namespace();
    rig.send_text("4block").await;
    for _ in 0..5 {
        sleep(seconds(25)).await;
        rig.send_text("2").await;
        assert_eq!(timeout(seconds(19), rig.frame()).await.unwrap().1, b"3");
    }
    rig.release.notify_one();
    let closed = timeout(seconds(60), rig.session.closed()).await;
    assert_eq!(closed, Ok(CloseReason::PingTimeout));
}

#[tokio::test(start_paused = true)]
async fn a_pong_or_an_untyped_binary_message_is_a_parse_error() {
    for frame in [masked(0x81, b"3"), masked(0x82, b""), masked(0x82, b"\x07")] {
        let mut rig = old_rig().await;
        rig.send(&frame).await;
        rig.expect_close(1002, "parse error").await;
    }
}
