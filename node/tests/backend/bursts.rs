//! Tests bursts of operations. Backpressure keeps the excess in the backend.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use roomcast_proto::api::result;
use tokio::time::sleep;

use crate::mock::{MockBackend, emit};
use crate::node::{Node, SOON};

const BURST: u64 = 20_000;

/// Emits as fast as the stream allows. Every second operation requests its outcome.
fn burst(program: &MockBackend) -> Arc<AtomicU64> {
    let sent = Arc::new(AtomicU64::new(0));
    let (mouth, count) = (program.mouth(), Arc::clone(&sent));
    tokio::spawn(async move {
        for n in 1..=BURST {
            let number = if n % 2 == 0 { n } else { 0 };
            let emit = emit(Some("r"), "n", &format!("[{n}]"));
            MockBackend::operate_by(&mouth, 0, number, "/a", emit).await;
            count.fetch_add(1, Ordering::Relaxed);
        }
    });
    sent
}

#[tokio::test]
async fn a_burst_is_paused_without_loss_while_the_backend_does_not_read_results() {
    let node = Node::start().await;
    let mut program = node.program(&["/a"]).await;
    let mut client = node.client().await;
    client.send("40/a,").await;
    let (call, _) = program.admit().await;
    program.accept(call, "ann").await;
    let (call, _) = program.connected().await;
    program.operate(call, 1, crate::mock::join("r")).await;
    program.result().await;
    program.done(call, None).await;
    client.connected("/a").await;

    let sent = burst(&program);
    let mut before = u64::MAX;
    while before != sent.load(Ordering::Relaxed) {
        before = sent.load(Ordering::Relaxed);
        sleep(SOON).await;
    }
    let mut numbers = Vec::new();
    while numbers.len() < BURST as usize / 2 {
        let result = program.result().await;
        let done =
            matches!(&result.outcome, Some(result::Outcome::Done(done)) if !done.offset.is_empty());
        assert!(done, "{result:?}");
        numbers.push(result.number);
    }
    numbers.sort_unstable();
    let expected: Vec<u64> = (2..=BURST).step_by(2).collect();
    assert_eq!(numbers, expected);
    for n in 1..=BURST {
        let text = client.next_but_pings().await;
        let event = text.strip_prefix(&format!(r#"42/a,["n",{n}"#));
        assert!(
            event.is_some_and(|rest| rest.starts_with([',', ']'])),
            "{n}: {text}"
        );
    }
    node.end().await;
}
