//! Tests the proposer against a leader whose log is slower than the operations arrive.

use super::*;
use crate::propose::proposer::queue::PUBLISH_WAIT_MAX;

const LARGE: usize = 500_000;

impl Rig {
    async fn slow() -> Self {
        let rig = Self::registered().await;
        *rig.post.is_slow.lock() = true;
        rig
    }

    async fn offer(&self, lane: Lane, names: &[&str], bytes: usize) {
        let deadline = Some(Instant::now() + limits::OPERATION_DEADLINE);
        for name in names {
            self.submit_in(lane.clone(), name, deadline, bytes);
        }
        settle().await;
    }

    async fn grant(&self) {
        self.post.room.notify_one();
        settle().await;
    }

    /// Lets time pass while a leader renews the lease.
    async fn wait(&self, time: Duration) {
        for _ in 0..time.as_millis() / 100 {
            self.lease.granted();
            pass(SECOND / 10).await;
        }
    }

    /// Applies the sent batches, and returns their operations.
    async fn commit(&self) -> String {
        let mut all = Vec::new();
        for (sequence, ops) in self.batches() {
            self.apply(sequence, ops.split(' ').count() as u32).await;
            all.push(ops);
        }
        all.join(" ")
    }
}

#[tokio::test(start_paused = true)]
async fn only_another_namespace_overtakes_operations_that_wait_for_a_grant() {
    let rig = Rig::slow().await;
    rig.offer(lane("/flood"), &["large"], LARGE).await;
    rig.offer(lane("/flood"), &["+join"], 1).await;
    rig.offer(Lane::NodeWide, &["+report"], 1).await;
    rig.offer(lane("/quiet"), &["quiet"], 1).await;
    assert_eq!(rig.commit().await, "quiet");
    rig.grant().await;
    assert_eq!(rig.commit().await, "large +join +report");
}

#[tokio::test(start_paused = true)]
async fn namespaces_share_the_log_by_bytes() {
    let rig = Rig::slow().await;
    rig.offer(lane("/a"), &["a"; 50], LARGE).await;
    rig.offer(lane("/b"), &["b"; 500], LARGE / 10).await;
    let mut log = String::new();
    for _ in 0..20 {
        rig.grant().await;
        rig.wait(SECOND / 10).await;
        log += &rig.commit().await;
    }
    let (a, b) = (log.matches('a').count(), log.matches('b').count());
    assert!(a >= 5 && a.abs_diff(b / 10) <= 3, "{log}");
}

#[tokio::test(start_paused = true)]
async fn a_pause_of_the_log_rejects_nothing_and_resends_nothing() {
    let rig = Rig::slow().await;
    rig.submit(&["sent"]).await;
    rig.submit(&["queued"]).await;
    rig.wait(SECOND * 5 / 2).await;
    assert_eq!(rig.commit().await, "sent");
    assert_eq!(rig.commit().await, "queued");
    assert_eq!(rig.failed(), []);
}

#[tokio::test(start_paused = true)]
async fn a_quiet_publish_outlasts_a_flood_that_a_pause_follows() {
    let rig = Rig::slow().await;
    rig.submit(&["sent"]).await;
    rig.offer(lane("/quiet"), &["quiet"], 1).await;
    rig.wait(PUBLISH_WAIT_MAX + SECOND / 2).await;
    assert_eq!(rig.commit().await, "sent");
    assert_eq!(rig.commit().await, "quiet");
}

#[tokio::test(start_paused = true)]
async fn a_slow_log_rejects_publishes_as_overloaded_and_passes_the_other_operations() {
    let rig = Rig::slow().await;
    rig.offer(lane("/"), &["old"], LARGE).await;
    rig.offer(lane("/"), &["+join"], 1).await;
    rig.wait(SECOND).await;
    rig.offer(lane("/"), &["newer"], LARGE).await;
    rig.wait(PUBLISH_WAIT_MAX - SECOND).await;
    rig.offer(lane("/"), &["early"], LARGE).await;
    let overloaded = |name| failed(name, OperationError::Overloaded);
    assert_eq!(rig.failed(), ["old", "early"].map(overloaded));
    assert_eq!(rig.commit().await, "+join");
    rig.wait(SECOND).await;
    assert_eq!(rig.failed(), [overloaded("newer")]);
    rig.grant().await;
    assert_eq!(rig.left(), [Left::UnusedGrant]);
    rig.submit(&["a", "b"]).await;
    assert_eq!(rig.commit().await, "a b");
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_just_been_fast_needs_no_grant() {
    let rig = Rig::slow().await;
    rig.offer(lane("/"), &["a"], LARGE).await;
    rig.grant().await;
    assert_eq!(rig.commit().await, "a");
    rig.offer(lane("/"), &["b"], LARGE).await;
    assert_eq!(rig.commit().await, "b");
    rig.wait(SPEED_LASTS).await;
    rig.offer(lane("/"), &["c"], LARGE).await;
    assert_eq!(rig.batches(), []);
}

#[tokio::test(start_paused = true)]
async fn the_resends_of_a_large_rejected_batch_back_off() {
    let rig = Rig::slow().await;
    rig.submit(&[&"x".repeat(limits::BATCH_BYTES_MAX)]).await;
    rig.grant().await;
    for _ in 0..100 {
        rig.post.trouble.notify_one();
        pass(RETRY_PAUSE).await;
    }
    assert!((5..10).contains(&rig.batches().len()));
}
