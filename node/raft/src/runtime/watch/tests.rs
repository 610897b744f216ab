//! Compares the watch channel with tokio's, and with openraft's requirements.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::rt::watch::Watch as _;
use openraft::testing::runtime::Suite;
use openraft_rt_tokio::TokioWatch;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;
use crate::runtime::Runtime;

#[derive(Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs a random program, and returns all results and wake-ups.
fn transcript<W: watch::Watch>(seed: u64) -> Vec<String> {
    let mut random = StdRng::seed_from_u64(seed);
    let (sender, receiver) = W::channel(0_u8);
    let (mut senders, mut receivers, mut lines) = (vec![sender], vec![receiver], Vec::new());
    for _ in 0..30 {
        match (random.random_range(0..5), receivers.last_mut()) {
            (0, Some(it)) => lines.push(it.borrow_and_update().to_string()),
            (1, Some(it)) => lines.push(it.borrow_watched().to_string()),
            (2, _) => receivers.extend(receivers.first().cloned()),
            (3, _) => receivers.extend(senders.first().map(WatchSender::subscribe)),
            _ => drop(receivers.pop()),
        }
        let mut waits: Vec<_> = (receivers.iter_mut().map(|it| Box::pin(it.changed()))).collect();
        let mut flags = Vec::new();
        for _ in 0..3 {
            // Each poll has a new waker. Some waits are not polled, and some are cancelled.
            waits.retain_mut(|wait| match random.random_range(0..6) {
                0 => false,
                1 => true,
                _ => {
                    let flag = Arc::new(Flag::default());
                    flags.push(Arc::clone(&flag));
                    let polled = wait.as_mut().poll(&mut Context::from_waker(&flag.into()));
                    lines.push(format!("{polled:?}"));
                    polled.is_pending()
                }
            });
            let value = random.random_range(0..3);
            match (random.random_range(0..12), senders.last()) {
                (0..2, Some(it)) => lines.push(it.send(value).is_ok().to_string()),
                (2..4, Some(it)) => lines.push(it.send_if_different(value).to_string()),
                (4..6, Some(it)) => senders.push(it.clone()),
                (6, _) => drop(senders.pop()),
                _ => {}
            }
            lines.extend(flags.iter().map(|it| format!("woken: {:?}", it.0)));
        }
    }
    lines
}

#[test]
fn random_programs_get_the_same_results_and_wake_ups_as_with_tokio() {
    for seed in 0..500 {
        let expected = transcript::<TokioWatch>(seed);
        assert_eq!(transcript::<Watch>(seed), expected, "seed {seed}");
    }
}

#[test]
fn the_channel_passes_the_conformance_tests_of_openraft() {
    type Tests = Suite<Runtime>;
    Runtime::new(1).block_on(async {
        Tests::test_watch_overwrite_init_value().await;
        Tests::test_watch_send_error_no_receiver().await;
        Tests::test_watch_send_if_modified().await;
        Tests::test_watch_borrow_and_update_marks_seen().await;
        Tests::test_watch_changed_reports_final_value_before_close().await;
        Tests::test_watch_multiple_receivers().await;
        Tests::test_watch_subscribe().await;
    });
}

#[tokio::test]
async fn a_loop_over_a_closed_channel_yields() {
    let (_, mut receiver) = Watch::channel(());
    let spinning = pin!(async {
        for _ in 0..10_000 {
            receiver.changed().await.unwrap_err();
        }
    });
    let mut cx = Context::from_waker(Waker::noop());
    assert!(spinning.poll(&mut cx).is_pending());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_wake_up_is_lost_between_threads() {
    let (ping, mut pinged) = Watch::channel(0);
    let (pong, mut ponged) = Watch::channel(0);
    tokio::spawn(async move {
        while pinged.changed().await.is_ok() {
            pong.send(*pinged.borrow_and_update()).unwrap();
        }
    });
    for number in 1..2000 {
        ping.send(number).unwrap();
        let echoed = tokio::time::timeout(Duration::from_secs(60), ponged.changed());
        echoed.await.unwrap().unwrap();
        assert_eq!(*ponged.borrow_watched(), number);
    }
}
