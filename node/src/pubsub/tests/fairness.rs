//! Tests that one user or customer cannot use up the limits of others.

use std::time::Duration;

use roomcast_platform::denials;
use roomcast_platform::rates::Rate;

use super::authorizer::{Guarded, auth};
use super::client::Client;
use super::*;
use crate::config::{CountedAddresses, RatesSection};

pub(super) const NO_LIMITS: RatesSection = RatesSection {
    rooms_per_namespace: None,
    publishes_per_namespace: None,
    counted_addresses: CountedAddresses::Public,
    sessions_per_address: None,
    handshakes_per_address: None,
    connects_per_connection: None,
    events_per_connection: None,
    bytes_per_connection: None,
    publishes_per_identity: None,
};

async fn limited(rates: RatesSection) -> Node {
    let handler = Pubsub::default().limited((&rates).into());
    Node::start(
        Namespaces::closed()
            .open("/evil", handler.clone())
            .open("/acme", handler),
    )
    .await
}

struct Tab(Wire, &'static str);

impl Tab {
    async fn open(node: &Node, namespace: &'static str, identity: &str) -> Self {
        let mut wire = node.client().await;
        wire.send(&format!(r#"40{namespace},{{"identity":"{identity}"}}"#))
            .await;
        wire.connected(namespace).await;
        Self(wire, namespace)
    }

    /// Sends all requests at once, and counts those that succeed.
    async fn accepted(&mut self, count: usize, request: impl Fn(usize) -> Value) -> usize {
        for id in 0..count {
            self.0
                .send(&format!("42{},{id}{}", self.1, request(id)))
                .await;
        }
        let mut accepted = 0;
        for _ in 0..count {
            accepted += usize::from(self.0.next_but_pings().await.contains(r#""ok":true"#));
        }
        accepted
    }
}

#[tokio::test]
async fn pending_joins_and_publishes_count_towards_the_room_limit() {
    let node = limited(RatesSection {
        rooms_per_namespace: Some(320),
        ..NO_LIMITS
    })
    .await;
    for (namespace, event) in [("/evil", "publish"), ("/acme", "join")] {
        let mut eve = Tab::open(&node, namespace, "eve").await;
        let name = (event == "publish").then_some("e");
        let request = |id: usize| json!([event, Vec::from_iter(id * 20..id * 20 + 20), name]);
        assert_eq!(eve.accepted(20, request).await, 8, "{event}");
        let mut ada = Tab::open(&node, namespace, "ada").await;
        assert_eq!(ada.accepted(1, |_| json!(["join", "new"])).await, 1);
    }
    node.end().await;
}

#[tokio::test]
async fn rates_count_neither_forbidden_publishes_nor_the_same_identity_of_another_customer() {
    let rate = Some(Rate::per_second(1).at_once(Duration::from_secs(4)));
    let node = limited(RatesSection {
        publishes_per_identity: rate,
        publishes_per_namespace: rate,
        ..NO_LIMITS
    })
    .await;
    for namespace in ["/evil", "/acme"] {
        let mut admin = Tab::open(&node, namespace, "admin").await;
        assert_eq!(
            admin
                .accepted(20, |_| json!(["publish", "r", "roomcast:left"]))
                .await,
            0
        );
        assert_eq!(admin.accepted(4, |_| json!(["publish", "r", "e"])).await, 4);
    }
    node.end().await;
}

#[tokio::test]
async fn a_customer_with_all_of_its_presence_rooms_leaves_rooms_for_another() {
    const PER_TAB: usize = limits::PRESENCE_ROOMS_PER_SOCKET_MAX;
    let (node, mut tabs) = (limited(NO_LIMITS).await, Vec::new());
    for first in (0..limits::PRESENCE_ROOMS_MAX).step_by(PER_TAB) {
        let user = first / limits::PRESENCE_ROOMS_PER_USER_MAX;
        let mut tab = Tab::open(&node, "/evil", &format!("user{user}")).await;
        assert_eq!(
            tab.accepted(PER_TAB, |id| json!(["presence", first + id]))
                .await,
            PER_TAB
        );
        tabs.push(tab);
    }
    for (namespace, user, accepted) in [("/evil", "new", 0), ("/acme", "user0", 1)] {
        let mut tab = Tab::open(&node, namespace, user).await;
        assert_eq!(
            tab.accepted(1, |_| json!(["presence", "r"])).await,
            accepted
        );
    }
    node.end().await;
}

#[tokio::test]
async fn a_nearly_full_node_closes_only_new_connections_of_the_customer_above_its_share() {
    let guarded = Guarded::with_policy("['/']\n['/o-{org}']\n['/app-{org}']").await;
    let of = |org: &str| auth("ada", json!({ "org": org }));
    let mut first = Client::connect_to(&guarded, "/o-a", &of("a"))
        .await
        .unwrap();
    let pool = &guarded.node.cluster.memory().connections;
    let full = pool.charge("others", pool.capacity() / 8 * 7);
    let mut second = guarded.node.client().await;
    second.send(&format!("40/app-a,{}", of("a"))).await;
    second.closed().await;
    let listed = denials::recent(1, |denial| {
        denial.caller.namespace.as_deref() == Some("/app-a")
            && denial.caller.identity.as_deref() == Some("ada")
            && denial.message.contains("connections_per_customer")
    });
    assert_eq!(listed.len(), 1, "`explain --refused` lists the client");
    let mut others = Vec::new();
    for namespace in ["/o-b", "/", "/"] {
        others.push(
            Client::connect_to(&guarded, namespace, &of("b"))
                .await
                .unwrap(),
        );
    }
    assert_eq!(first.outcome(json!(["leave", "r"])).await, "ok");
    drop(full);
    others.push(
        Client::connect_to(&guarded, "/app-a", &of("a"))
            .await
            .unwrap(),
    );
    guarded.end().await;
}
