//! Limits how fast clients publish and how many rooms they create.
//!
//! A client that exceeds a rate gets an error that says when to retry. Volatile events get
//! only the part of a rate that stored events and statuses leave.

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::logging::LogThrottle;
use roomcast_platform::metrics;
use roomcast_platform::rates::{Buckets, Priority};
use roomcast_types::limits;
use serde_json::json;
use tokio::time::Instant;

use super::reply::Refusal;
use super::room_limit::{PendingRooms, RoomLimit};
use crate::config::RatesSection;
use crate::socketio::{Code, EventClass, Socket};

/// The rate and room limits of the built-in handler. Clones share their counters. The default has
/// no limits.
#[derive(Debug, Clone, Default)]
pub struct Floods {
    /// Publishes per identity, in one namespace and in all. A guest is counted by its socket.
    by_identity: Option<Arc<[Buckets; 2]>>,
    /// Publishes per namespace.
    by_namespace: Option<Arc<Buckets>>,
    /// Publishes per user, while the namespace has used more than half of its burst.
    by_share: Option<Arc<Buckets>>,
    rooms: Option<Arc<RoomLimit>>,
}

static REACHED: LogThrottle = LogThrottle::new();

impl From<&RatesSection> for Floods {
    fn from(config: &RatesSection) -> Self {
        let buckets = |rate| Arc::new(Buckets::new(rate));
        Self {
            by_identity: config.publishes_per_identity.map(|rate| {
                Arc::new([rate, rate.times(limits::IDENTITY_SHARES as u64)].map(Buckets::new))
            }),
            by_namespace: config.publishes_per_namespace.map(buckets),
            by_share: config
                .publishes_per_namespace
                .map(|rate| buckets(rate.divided_by(limits::USER_SHARE_DIVISOR as u64))),
            rooms: config.rooms_per_namespace.map(RoomLimit::new).map(Arc::new),
        }
    }
}

impl Floods {
    /// Admits the rooms of a permitted request. Returns `None` if that needs [`Self::admit_rooms`].
    pub(super) fn admit_rooms_at_once(
        &self,
        socket: &Socket,
        rooms: &[String],
    ) -> Option<PendingRooms> {
        self.admit_at_once(socket.namespace(), rooms.len(), || {
            Some(socket.room_count())
        })
    }

    /// The same without a socket. `existing` counts the namespace's rooms.
    pub(super) fn admit_at_once(
        &self,
        namespace: &str,
        rooms: usize,
        existing: impl FnOnce() -> Option<usize>,
    ) -> Option<PendingRooms> {
        match &self.rooms {
            Some(limit) => limit.admit_at_once(namespace, rooms, existing).map(Some),
            None => Some(None),
        }
    }

    /// Admits the rooms of a permitted request. The client's rights can change while this waits.
    pub(super) async fn admit_rooms(
        &self,
        socket: &Socket,
        rooms: &[String],
    ) -> Result<PendingRooms, Refusal> {
        match &self.rooms {
            Some(limit) => limit.admit(socket, rooms).await,
            None => Ok(None),
        }
    }

    /// Charges a permitted publish or status. Above a rate, returns the error acknowledgement.
    pub(super) fn rate(&self, socket: &Socket, class: EventClass) -> Option<String> {
        let now = Instant::now();
        let priority = match class {
            EventClass::Logged => Priority::High,
            EventClass::Unlogged(_) => Priority::Low,
        };
        if let Some([buckets, in_total]) = self.by_identity.as_deref() {
            let taken = match socket.identity() {
                Some(identity) => buckets
                    .try_take_as(priority, (true, socket.namespace(), identity), now)
                    .and_then(|()| in_total.try_take_as(priority, identity, now)),
                None => buckets.try_take_as(priority, (false, socket.id()), now),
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
        let share = self
            .by_share
            .as_ref()
            .filter(|_| !buckets.is_calm_for(priority, socket.namespace(), now));
        let taken = share.map_or(Ok(()), |share| {
            share.try_take_as(priority, (socket.namespace(), socket.user()), now)
        });
        let wait = taken
            .and_then(|()| buckets.try_take_as(priority, socket.namespace(), now))
            .err()?;
        metrics::limits_reached("publishes_per_namespace").increment(1);
        Some(rate_limited("this namespace publishes", buckets, wait))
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

#[cfg(test)]
mod tests {
    use roomcast_platform::rates::Rate;

    use super::*;
    use crate::config::CountedAddresses;
    use crate::pubsub::Pubsub;
    use crate::socketio::Namespaces;
    use crate::socketio::testing::Node;

    fn rates() -> RatesSection {
        RatesSection {
            rooms_per_namespace: Some(64),
            publishes_per_namespace: Some(Rate::per_second(8)),
            counted_addresses: CountedAddresses::Public,
            sessions_per_address: None,
            handshakes_per_address: None,
            connects_per_connection: None,
            events_per_connection: None,
            bytes_per_connection: None,
            publishes_per_identity: None,
        }
    }

    #[tokio::test]
    async fn a_flood_of_volatile_events_causes_no_rejection_of_a_stored_one() {
        let by_identity = RatesSection {
            publishes_per_identity: Some(Rate::per_second(8)),
            publishes_per_namespace: None,
            ..rates()
        };
        for rates in [rates(), by_identity] {
            let handler = Pubsub::default().limited(Floods::from(&rates));
            let node = Node::start(Namespaces::closed().open("/", handler)).await;
            let mut ada = node.joined().await;
            let cursor = r#"["publish",{"rooms":["a"],"volatile":true},"cursor"]"#;
            for _ in 0..20 {
                let mut is_limited = false;
                for _ in 0..1000 {
                    is_limited = ada.ask(cursor).await["error"]["code"] == "rate_limited";
                    if is_limited {
                        break;
                    }
                }
                assert!(is_limited);
                assert_eq!(ada.ask(r#"["publish","a","chat"]"#).await["ok"], true);
            }
            node.end().await;
        }
    }

    #[tokio::test]
    async fn one_user_cannot_exhaust_the_room_and_publish_limits_of_a_namespace() {
        let floods = Floods::from(&rates());
        let node =
            Node::start(Namespaces::closed().open("/", Pubsub::default().limited(floods))).await;
        let (mut eve, mut ada) = (node.joined().await, node.joined().await);
        for number in 0..70 {
            let ack = eve.ask(&format!(r#"["join",{number}]"#)).await;
            assert_eq!(ack["ok"], number < 32 + 2, "{number}: {ack}");
        }
        assert_eq!(ada.ask(r#"["join","new"]"#).await["ok"], true);
        eve.ask(r#"["leave",33]"#).await;
        assert_eq!(eve.ask(r#"["join","other"]"#).await["ok"], true);

        let publish = r#"["publish",{"rooms":[0],"except":[0],"volatile":true},"e"]"#;
        let mut rejected = 0;
        for _ in 0..1000 {
            rejected += usize::from(eve.ask(publish).await["ok"] == false);
        }
        assert!(rejected > 0);
        for _ in 0..10 {
            assert_eq!(ada.ask(publish).await["ok"], true);
        }
        node.end().await;
    }
}
