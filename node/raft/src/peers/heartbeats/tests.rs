//! Connects the two ends of a stream without a network.

use std::sync::Arc;

use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use roomcast_proto::peer::append_response::Outcome;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use super::call::{Collector, QUEUED_MAX};
use super::serve::UNFINISHED_MAX;
use super::*;

const INTERVAL: Duration = Duration::from_millis(150);
/// The groups that do not simply succeed.
const HUNG: u32 = 10;
const DEPOSED: u32 = 11;
const LAGGING: u32 = 12;
const FAILING: u32 = 13;

async fn respond(heartbeat: pb::AppendRequest) -> Result<pb::AppendResponse, Status> {
    let mut response = pb::AppendResponse::default();
    match heartbeat.group {
        HUNG => std::future::pending().await,
        DEPOSED => response.set_outcome(Outcome::HigherVote),
        LAGGING => response.disk_lags = true,
        FAILING => return Err(ended()),
        _ => tokio::task::yield_now().await,
    }
    Ok(response)
}

struct Rig {
    items: mpsc::Sender<Item>,
    /// The number of requests and of responses.
    messages: Arc<Mutex<(usize, usize)>>,
}

impl Rig {
    fn new() -> Self {
        let (items, mut queued) = mpsc::channel(QUEUED_MAX);
        let (sender, requests) = mpsc::channel(QUEUED_MAX);
        let messages = Arc::new(Mutex::new((0, 0)));
        let (sent, received) = (Arc::clone(&messages), Arc::clone(&messages));
        let requests = ReceiverStream::new(requests).inspect(move |_| sent.lock().0 += 1);
        let responses = serve(
            requests.map(Ok).boxed(),
            Box::new(|heartbeat| respond(heartbeat).boxed()),
            Box::new(|_| async { Ok(pb::RenewResponse::default()) }.boxed()),
        );
        let responses = responses.inspect(move |_| received.lock().1 += 1);
        let collector = Collector::new(sender, INTERVAL);
        tokio::spawn(async move { collector.run(&mut queued, responses).await });
        Self { items, messages }
    }

    /// Lasts one interval. Returns the groups that have a receipt after twice the longest wait.
    async fn tick(&self, groups: &[u32], wants_response: bool, renews: bool) -> Vec<u32> {
        let (end, mut waiting) = (sleep(INTERVAL), Vec::new());
        for &group in groups {
            let (receipts, received) = mpsc::channel(1);
            let heartbeat = pb::AppendRequest {
                group,
                ..Default::default()
            };
            let awaited = Awaited {
                sent: Instant::now(),
                prev_log_id: None,
                receipts,
            };
            self.items
                .try_send(Item::Heartbeat(heartbeat, wants_response, awaited))
                .ok();
            waiting.push((group, received));
            tokio::task::yield_now().await;
        }
        if renews {
            let (reply, response) = oneshot::channel();
            self.items
                .try_send(Item::Renewal(Default::default(), reply))
                .unwrap();
            response.await.unwrap();
        }
        sleep(4 * LINGER).await;
        waiting.retain(|(_, received)| !received.is_empty());
        end.await;
        waiting.into_iter().map(|(group, _)| group).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn each_tick_is_one_message_and_only_a_renewal_gets_a_response() {
    let rig = Rig::new();
    for tick in 0..36 {
        if tick == 6 {
            *rig.messages.lock() = (0, 0);
        }
        let confirmed = rig.tick(&[0, 1, 2], false, tick % 3 == 0).await;
        assert!(tick < 6 || confirmed.len() == 3 * usize::from(tick % 3 == 0));
    }
    assert_eq!(*rig.messages.lock(), (30, 10));
}

#[tokio::test(start_paused = true)]
async fn everything_but_a_plain_success_is_reported_at_once() {
    let groups = [0, DEPOSED, LAGGING, FAILING];
    assert_eq!(Rig::new().tick(&groups, false, false).await, groups[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_hangs_at_either_end_delays_no_other() {
    let rig = Rig::new();
    for _ in 0..3 {
        assert_eq!(rig.tick(&[HUNG, 0, 1], true, true).await, [0, 1]);
    }
    assert_eq!(rig.tick(&[1], true, false).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_if_it_is_silent_or_has_too_many_unfinished_heartbeats() {
    for (groups, ticks) in [(&[HUNG][..], 15), (&[HUNG, 0], UNFINISHED_MAX)] {
        let rig = Rig::new();
        for _ in 0..ticks {
            assert!(!rig.items.is_closed());
            rig.tick(groups, true, false).await;
        }
        assert!(rig.items.is_closed());
    }
}
