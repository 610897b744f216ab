//! How much clients may publish here, and how many rooms they may open. Who is above it is refused,
//! and told when to try again.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use super::answer::{Refusal, refused};
use super::request;
use crate::config::RatesConfig;
use crate::socketio::{Code, Event, Socket};
use roomcast_base::logging::Seldom;
use roomcast_base::metrics;
use roomcast_base::rates::Buckets;

/// Clones count together. By default there are no limits.
#[derive(Debug, Clone, Default)]
pub struct Floods {
    /// Publishes of one identity; of a client that is nobody, of its session.
    by_identity: Option<Arc<Buckets>>,
    /// Publishes in one namespace.
    by_namespace: Option<Arc<Buckets>>,
    /// Rooms of one namespace, sockets' own ones apart.
    rooms_max: Option<usize>,
}

static REACHED: Seldom = Seldom::new();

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
    /// The answer to an event that is one too many.
    pub(super) fn refusal(&self, socket: &Socket, event: &Event) -> Option<String> {
        match event.name.as_str() {
            "publish" => self.rate(socket).or_else(|| self.rooms(socket, event)),
            "join" => self.rooms(socket, event),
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
                    tracing::warn!(who, count, "publishes refused: publishes_per_identity");
                });
                return Some(too_fast("you publish", buckets, wait));
            }
        }
        let buckets = self.by_namespace.as_ref()?;
        let wait = buckets.try_take(socket.namespace(), now).err()?;
        metrics::limits_reached("publishes_per_namespace").increment(1);
        Some(too_fast("this namespace publishes", buckets, wait))
    }

    /// Only a full namespace costs more than a look.
    fn rooms(&self, socket: &Socket, event: &Event) -> Option<String> {
        let max = self.rooms_max.filter(|max| socket.room_count() >= *max)?;
        let rooms = request::rooms_named(event);
        if rooms.iter().all(|room| socket.is_room(room)) {
            return None;
        }
        metrics::limits_reached("rooms_per_namespace").increment(1);
        let message = format!("this namespace has {max} rooms, and no place for a new one");
        Some(refused(&Refusal::new(Code::Overloaded, message)))
    }
}

/// The refusal `rate_limited`, with the time after which there is a place again.
fn too_fast(who: &str, buckets: &Buckets, wait: Duration) -> String {
    let refusal = Refusal::new(
        Code::Other("rate_limited"),
        format!("{who} more than {} events a second", buckets.rate()),
    );
    refusal.count();
    // Rounded up: who comes at that time is not to be refused again.
    let retry_after_ms = wait.as_millis() + 1;
    json!([{ "ok": false, "error": {
        "code": refusal.code.word(),
        "message": refusal.message,
        "retry_after_ms": u64::try_from(retry_after_ms).unwrap_or(u64::MAX),
    }}])
    .to_string()
}
