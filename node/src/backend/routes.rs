//! Carries a local backend's packets to the nodes that hold their sockets.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use parking_lot::Mutex;
use roomcast_platform::metrics;
use roomcast_proto::api::{Packets, from_backend};
use roomcast_types::limits;
use tokio::task::unconstrained;
use tokio::time::timeout;

use super::budget::StreamBudget;
use super::call_table::{Replies, Reply, ReplyKind};

/// The other nodes' tunnels to one backend, by route ID.
#[derive(Debug, Default)]
pub(super) struct Routes(Mutex<HashMap<u32, Arc<Route>>>);

#[derive(Debug)]
struct Route {
    replies: Replies,
    /// Separate from the budget for replies, because a reply without room closes the tunnel.
    budget: StreamBudget,
    /// Set while the node does not read, so that it delays the other nodes' packets only once.
    is_stalled: AtomicBool,
}

impl Routes {
    pub(super) fn insert(&self, id: u32, replies: Replies, budget: StreamBudget) {
        let is_stalled = AtomicBool::new(false);
        self.0.lock().insert(
            id,
            Arc::new(Route {
                replies,
                budget,
                is_stalled,
            }),
        );
    }

    /// Removes a tunnel. Returns false if a newer tunnel has replaced it.
    pub(super) fn remove(&self, id: u32, replies: &Replies) -> bool {
        let mut routes = self.0.lock();
        routes
            .get(&id)
            .is_some_and(|route| route.replies.same_channel(replies))
            && routes.remove(&id).is_some()
    }

    /// Sends packets, or drops them. The backend repeats every packet that is not confirmed.
    pub(super) async fn send(&self, packets: Packets) {
        let Some(route) = self.0.lock().get(&packets.route).cloned() else {
            return;
        };
        let message = from_backend::Message::Packets(packets);
        let queued = async {
            let held = route.budget.take(message.encoded_len()).await;
            let reply = Reply::new(0, ReplyKind::Message(message), held);
            route.replies.send(reply).await.is_ok()
        };
        let is_dropped = match route.is_stalled.load(Ordering::Relaxed) {
            true => unconstrained(queued).now_or_never() != Some(true),
            false => timeout(limits::CHANNEL_ROUTE_DEADLINE, queued).await != Ok(true),
        };
        route.is_stalled.store(is_dropped, Ordering::Relaxed);
        if is_dropped {
            metrics::limits_reached("channel_route").increment(1);
        }
    }
}
