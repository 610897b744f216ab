//! Limits how fast clients publish and how many rooms they create.
//!
//! A client that exceeds a rate gets an error that says when to retry.

use std::sync::Arc;
use std::time::Duration;

use roomcast_base::logging::LogThrottle;
use roomcast_base::metrics;
use roomcast_base::rates::Buckets;
use serde_json::json;
use tokio::time::Instant;

use super::reply::{Refusal, error_ack};
use super::request;
use crate::config::RatesConfig;
use crate::socketio::{Code, Event, Socket};

/// The rate and room limits of the built-in handler. Clones share their counters. The default has
/// no limits.
#[derive(Debug, Clone, Default)]
pub struct Floods {
    /// Publishes per identity, or per socket for a client without an identity.
    by_identity: Option<Arc<Buckets>>,
    /// Publishes per namespace.
    by_namespace: Option<Arc<Buckets>>,
    /// Rooms per namespace, not counting the private rooms of sockets.
    rooms_max: Option<usize>,
}

static REACHED: LogThrottle = LogThrottle::new();

impl From<&RatesConfig> for Floods {
    fn from(config: &RatesConfig) -> Self {
        let buckets = |rate| Arc::new(Buckets::new(rate));
        Self {
            by_identity: config.publishes_per_identity.map(buckets),
            by_namespace: config.publishes_per_namespace.map(buckets),
            rooms_max: config.rooms_per_namespace,
        }
    }
}

impl Floods {
    /// Returns the error acknowledgement for an event that exceeds a limit.
    pub(super) fn refusal(&self, socket: &Socket, event: &Event) -> Option<String> {
        match event.name.as_str() {
            "publish" => self.rate(socket).or_else(|| self.rooms(socket, event)),
            "join" => self.rooms(socket, event),
            "status" => self.rate(socket),
            _ => None,
        }
    }

    fn rate(&self, socket: &Socket) -> Option<String> {
        let now = Instant::now();
        if let Some(buckets) = &self.by_identity {
            let taken = match socket.identity() {
                Some(identity) => buckets.try_take((true, identity), now),
                None => buckets.try_take((false, socket.id()), now),
            };
            if let Err(wait) = taken {
                metrics::limits_reached("publishes_per_identity").increment(1);
                let who = socket.identity().unwrap_or_else(|| socket.id());
                REACHED.count(who, |who, count| {
                    tracing::warn!(
                        who,
                        count,
                        "publishes rejected: publishes_per_identity exceeded"
                    );
                });
                return Some(rate_limited("you publish", buckets, wait));
            }
        }
        let buckets = self.by_namespace.as_ref()?;
        let wait = buckets.try_take(socket.namespace(), now).err()?;
        metrics::limits_reached("publishes_per_namespace").increment(1);
        Some(rate_limited("this namespace publishes", buckets, wait))
    }

    /// Checks the room limit. The event is parsed only if the namespace is full.
    fn rooms(&self, socket: &Socket, event: &Event) -> Option<String> {
        let max = self.rooms_max.filter(|max| socket.room_count() >= *max)?;
        let rooms = request::rooms_named(event);
        if rooms.iter().all(|room| socket.is_room(room)) {
            return None;
        }
        metrics::limits_reached("rooms_per_namespace").increment(1);
        let message = format!("this namespace has reached its limit of {max} rooms");
        Some(error_ack(&Refusal::new(Code::Overloaded, message)))
    }
}

/// Formats the `rate_limited` error, with the time to wait before a retry.
fn rate_limited(who: &str, buckets: &Buckets, wait: Duration) -> String {
    let refusal = Refusal::new(
        Code::Other("rate_limited"),
        format!("{who} more than {} events a second", buckets.rate()),
    );
    refusal.count();
    // Round up, so that a retry at exactly that time succeeds.
    let retry_after_ms = wait.as_millis() + 1;
    json!([{ "ok": false, "error": {
        "code": refusal.code.word(),
        "message": refusal.message,
        "retry_after_ms": u64::try_from(retry_after_ms).unwrap_or(u64::MAX),
    }}])
    .to_string()
}
