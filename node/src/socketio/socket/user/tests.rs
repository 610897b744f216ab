//! Tests that only the user who has used up a share waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use roomcast_types::limits;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::*;
use crate::auth::{Authenticator, jwt};
use crate::pubsub::Pubsub;
use crate::socketio::testing::Node;
use crate::socketio::{Ack, ConnectRequest, Decision, Event, Handler, Known, Namespaces};

#[test]
fn guests_share_a_public_address_but_not_a_private_one() {
    let same = |identity, [a, b]: [&str; 2]| {
        user_of(identity, a.parse().unwrap(), 1) == user_of(identity, b.parse().unwrap(), 2)
    };
    assert!(same(Some("eve"), ["192.0.2.1", "10.0.0.1"]));
    assert!(same(None, ["2001:db8::1", "2001:db8::2"]));
    assert!(!same(None, ["192.0.2.1", "192.0.2.2"]));
    assert!(!same(None, ["10.0.0.1", "10.0.0.1"]));
}

#[tokio::test]
async fn a_user_with_a_backlog_waits_and_others_do_not() {
    let node = Node::start(Namespaces::closed().open("/", Pubsub::default())).await;
    let (mut eve, mut ada) = (node.client().await, node.client().await);
    for (wire, name) in [(&mut eve, "eve"), (&mut ada, "ada")] {
        wire.send(&format!(r#"40{{"identity":"{name}"}}"#)).await;
        wire.next().await;
    }
    let user = user_of(Some("eve"), [0; 4].into(), ());
    let operations = node.cluster.group_of("/").operation_shares();
    for (request, shares, max) in [
        (
            r#"["join","r"]"#,
            operations,
            limits::OPERATIONS_PER_USER_MAX,
        ),
        (
            r#"["history","r"]"#,
            &node.cluster.history_reads,
            limits::HISTORY_READS_PER_USER_MAX,
        ),
    ] {
        let backlog = shares.charge(&user, max);
        eve.send(&format!("421{request}")).await;
        assert_eq!(ada.ask(request).await["ok"], true);
        let early = timeout(Duration::from_millis(100), eve.next_but_pings()).await;
        assert!(early.is_err(), "{early:?}");
        drop(backlog);
        assert!(eve.next_but_pings().await.starts_with(r#"431[{"ok":true"#));
    }
    node.end().await;
}

/// Counts the admissions of Eve, and delays them until the gate is closed.
#[derive(Clone)]
struct SlowForEve(Arc<(AtomicUsize, Semaphore)>);

#[async_trait::async_trait]
impl Handler for SlowForEve {
    async fn decide_with(
        &self,
        _: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let (count, gate) = &*self.0;
        if known.claims.and_then(Claims::subject) == Some("eve") {
            count.fetch_add(1, SeqCst);
            gate.acquire().await.unwrap_err();
        }
        Ok(Decision::default())
    }

    async fn on_connect(&self, _: &Socket) {}
    async fn on_event(&self, _: &Socket, _: Event, _: Option<Ack>) {}
    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

#[tokio::test]
async fn one_identity_takes_only_its_share_of_the_admission_calls() {
    const SHARE: usize = limits::ADMISSIONS_PER_USER_MAX;
    let secret = "s".repeat(32);
    let authenticator = Authenticator::with_secrets(&secret);
    let handler = SlowForEve(Arc::new((AtomicUsize::new(0), Semaphore::new(0))));
    let namespaces = Namespaces::closed().open("/", handler.clone());
    let node = Node::start(namespaces.with_authenticator(authenticator)).await;
    let connect = async |name: &str| {
        let now_s = roomcast_platform::clock::unix_time().as_secs();
        let claims = json!({ "sub": name, "iat": now_s, "exp": now_s + 3600 });
        let auth = json!({ "token": jwt::sign(claims.as_object().unwrap(), &secret) });
        let mut wire = node.client().await;
        wire.send(&format!("40{auth}")).await;
        wire
    };
    let mut wires = Vec::new();
    for _ in 0..SHARE + 8 {
        wires.push(connect("eve").await);
    }
    let (count, gate) = &*handler.0;
    node.until("a full share", |_| count.load(SeqCst) >= SHARE)
        .await;
    assert!(connect("ada").await.next().await.starts_with("40"));
    assert_eq!(count.load(SeqCst), SHARE);
    gate.close();
    for mut wire in wires {
        assert!(wire.next_but_pings().await.starts_with("40"));
    }
    node.end().await;
}
