//! Tests that the buffers of all sessions stay within the node's pools.

use roomcast_platform::limiter::User;
use roomcast_platform::memory::{Backstop, Pool, Reservation};
use roomcast_types::limits;
use tokio::time::{sleep, timeout};

use super::*;
use crate::PushError;
use crate::account::{Account, UploadPart};
use crate::outbox::{Outbox, Urgency};

fn frame(bytes: usize) -> Arc<Frames> {
    message_frame(&"x".repeat(bytes))
}

fn fill(pool: &Arc<Pool>) -> Reservation {
    pool.charge("others", pool.capacity())
}

#[test]
fn slow_readers_leave_memory_for_a_broadcast_that_counts_once() {
    let memory = Memory::new(128 << 20, true);
    let outbox = |_| Outbox::new(small().outbox, Arc::clone(&memory));
    let (slow, pool) = (Vec::from_iter((0..100).map(outbox)), &memory.deliveries);
    for outbox in &slow {
        outbox.set_blocked(true);
        assert!((0..200).any(|_| outbox.try_push(&frame(10_000), Urgency::Immediate).is_err()));
    }
    let (before, broadcast) = (pool.used(), frame(1_000_000));
    assert!(pool.is_half_full() && !pool.is_scarce());
    let healthy = Vec::from_iter((0..10_000).map(outbox));
    assert!(
        healthy
            .iter()
            .all(|it| it.try_push(&broadcast, Urgency::Immediate).is_ok())
    );
    assert_eq!(
        pool.used(),
        before + broadcast.len() + limits::QUEUE_ITEM_BYTES
    );
    drop((slow, healthy, broadcast));
    assert_eq!(pool.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn with_a_full_pool_small_frames_pass_and_a_large_one_gets_its_turn() {
    let mut rig = rig().await;
    let _held = fill(&rig.engine.memory().deliveries);
    let pool = Arc::clone(&rig.engine.memory().requests);
    let (others, large) = (fill(&pool), frame(50_000));
    rig.session.try_push(&frame(100)).unwrap();
    rig.frame().await;
    assert_eq!(rig.session.try_push(&large), Err(PushError::Full));
    let mut space = std::pin::pin!(rig.session.space(large.len()));
    assert!(timeout(seconds(5), &mut space).await.is_err());
    drop(others);
    let _later = fill(&pool);
    space.await.unwrap();
    rig.session.try_push(&large).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_large_message_waits_for_memory_without_a_ping_timeout() {
    let mut rig = rig().await;
    rig.session.mark_in_namespace();
    tokio::spawn(Arc::clone(&rig.engine).close_stalled());
    let others = fill(&rig.engine.memory().requests);
    rig.send_text("4small").await;
    assert_eq!(rig.seen.recv().await, Some(Seen::Text("small".into())));
    let large = masked(0x82, &[7; 90_000]);
    let mut sending = Box::pin(rig.client.write_all(&large));
    assert!(timeout(seconds(200), &mut sending).await.is_err());
    drop(others);
    sending.await.unwrap();
    assert_eq!(rig.seen.recv().await, Some(Seen::Binary(vec![7; 90_000])));
    sleep(seconds(1)).await;
    assert_eq!(rig.engine.memory().requests.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_client_is_closed_only_when_its_memory_is_needed() {
    for (name, reason) in [
        ("requests", CloseReason::Overloaded),
        ("deliveries", CloseReason::SlowConsumer),
        ("connections", CloseReason::SlowConsumer),
    ] {
        let mut rig = rig().await;
        tokio::spawn(Arc::clone(&rig.engine).close_stalled());
        rig.send(&masked(0x82, &[7; 90_000])[..20_000]).await;
        rig.session.try_push(&frame(50_000)).unwrap();
        sleep(seconds(10)).await;
        assert!(!rig.session.is_closed());
        let pools = rig.engine.memory().pools();
        let others = fill(pools.iter().find(|pool| pool.name() == name).unwrap());
        assert_eq!(rig.session.closed().await, reason);
        drop(others);
        assert_eq!(pools.map(|pool| pool.used()), [0; 5]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_upload_ends_when_its_user_needs_the_share_for_another_connection() {
    let mut rig = rig().await;
    let ada = User::new("ada");
    rig.engine.memory().set_limit(128 << 20);
    rig.session.account().set_user(ada);
    tokio::spawn(Arc::clone(&rig.engine).close_stalled());
    rig.send(&masked(0x82, &[7; 90_000])[..20_000]).await;
    sleep(seconds(10)).await;
    assert!(!rig.session.is_closed());
    let upload = rig
        .engine
        .memory()
        .reserve_upload("/", Some(ada), 9_000, 1_000_000);
    assert!(timeout(seconds(5), upload).await.is_ok());
    assert_eq!(rig.session.closed().await, CloseReason::Overloaded);
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_cannot_wait_near_the_memory_limit_closes_its_connection() {
    let mut rig = rig().await;
    let memory = rig.engine.memory();
    let _others = fill(&memory.requests);
    Backstop::new(memory).adjust(120 << 20, 128 << 20);
    rig.send(&masked(0x82, &[7; 90_000])[..20_000]).await;
    assert_eq!(rig.session.closed().await, CloseReason::Overloaded);
}

#[tokio::test(start_paused = true)]
async fn an_attachment_does_not_enlarge_its_reservation_in_a_full_pool() {
    let account = Account::new(Memory::unlimited());
    let packet = account.receive(UploadPart::Packet, 9_000, 9_000);
    packet.await.unwrap();
    let _others = fill(&account.memory().requests);
    let attachment = account.receive(UploadPart::Message, 9_000, 1_000_000);
    assert!(timeout(seconds(5), attachment).await.is_err());
    assert!(account.is_stalled());
}

#[tokio::test(start_paused = true)]
async fn a_ping_overtakes_a_polling_response_that_waits_for_memory() {
    let rig = rig().await;
    let remote = SocketAddr::from(([127, 0, 0, 1], 1));
    let handshake = Handshake::new(Vec::new(), &http::HeaderMap::new(), remote);
    let (polling, task) = rig.engine.open_polling(handshake);
    tokio::spawn(task);
    polling.get(String::new()).await.unwrap();
    let others = fill(&rig.engine.memory().requests);
    polling.session().try_push(&frame(90_000)).unwrap();
    assert_eq!(polling.get(String::new()).await.unwrap(), "2");
    drop(others);
    assert_eq!(polling.get(String::new()).await.unwrap().len(), 90_001);
}

#[test]
fn a_medium_event_does_not_wait_behind_large_replays_in_a_full_pool() {
    let memory = Memory::new(128 << 20, true);
    let _others = fill(&memory.deliveries);
    let outboxes =
        Vec::from_iter((0..50).map(|_| Outbox::new(small().outbox, Arc::clone(&memory))));
    let mut waiting = Vec::new();
    let mut borrows_at_once = |number: usize, bytes: usize| {
        let outbox = &outboxes[number];
        assert_eq!(
            outbox.try_push(&frame(bytes), Urgency::Immediate),
            Err(PushError::Full)
        );
        let mut credit = Box::pin(outbox.credit(bytes).expect("the outbox is starved"));
        let is_granted = futures_util::FutureExt::now_or_never(&mut credit).is_some();
        waiting.push(credit);
        is_granted
    };
    let large = Vec::from_iter((1..50).map(|number| borrows_at_once(number, 700_000)));
    assert!(large[0] && !large[48]);
    assert!(borrows_at_once(0, 40_000));
}
