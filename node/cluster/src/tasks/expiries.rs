//! Passes expired sessions to this node's application.
//!
//! The Raft log selects one node to handle each expiry. Delivery is at most once: a full queue or a
//! shutdown loses it. An application that needs every expiry must follow the lifecycle records.

use std::sync::{Arc, Weak};

use roomcast_platform::edge;
use roomcast_platform::metrics;
use roomcast_state::ExpiredSession;
use roomcast_types::limits;
use tokio::sync::{Semaphore, mpsc};

use crate::peers::server_events::ServerEvents;

/// Runs the application's expiry handler, with bounded concurrency, until the node stops.
pub(crate) async fn run(events: Weak<ServerEvents>, mut expired: mpsc::Receiver<ExpiredSession>) {
    let running = Arc::new(Semaphore::new(limits::EXPIRIES_RUNNING_MAX));
    while let Some(session) = expired.recv().await {
        let Ok(permit) = Arc::clone(&running).acquire_owned().await else {
            return;
        };
        let Some(events) = events.upgrade() else {
            return;
        };
        let Some(application) = events.application() else {
            metrics::expiries_dropped().increment(1);
            continue;
        };
        edge::spawn(async move {
            application.on_expired(session).await;
            drop(permit);
        });
    }
}
