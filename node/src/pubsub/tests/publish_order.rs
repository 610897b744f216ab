//! Tests `after_keys`, with which a client has several ordered publishes in flight.

use super::authorizer::{Guarded, auth};
use super::client::Client;
use super::*;

const POLICY: &str = "['/']\n'*' = 'join publish history'";

fn publish(key: &str, after_keys: impl serde::Serialize) -> Value {
    let target = json!({ "rooms": "a", "key": key, "after_keys": after_keys });
    json!(["publish", target, "e"])
}

async fn connect(guarded: &Guarded, name: &str) -> Client {
    let login = auth(name, json!({}));
    Client::connect(guarded, &login).await.unwrap()
}

#[tokio::test]
async fn a_publish_needs_the_keys_of_its_own_identity_in_any_session() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (mut ada, mut bob) = (
        connect(&guarded, "ada").await,
        connect(&guarded, "bob").await,
    );
    assert_eq!(ada.outcome(publish("2", ["1"])).await, "out_of_order");
    assert_eq!(bob.ask(publish("1", ())).await["after_keys_max"], 64);
    assert_eq!(ada.outcome(publish("2", ["1"])).await, "out_of_order");
    assert_eq!(ada.outcome(publish("1", ())).await, "ok");
    let mut ada = connect(&guarded, "ada").await;
    assert_eq!(ada.outcome(publish("3", ["1", "2"])).await, "out_of_order");
    assert_eq!(ada.outcome(publish("2", ["1"])).await, "ok");
    assert_eq!(ada.ask(publish("2", ["unknown"])).await["duplicate"], true);
    let page = ada.ask(json!(["history", "a"])).await;
    assert_eq!(page["events"].as_array().unwrap().len(), 3);
    guarded.end().await;
}

#[tokio::test]
async fn after_keys_has_limits_and_needs_a_stored_event() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut ada = connect(&guarded, "ada").await;
    ada.ask(publish("1", ())).await;
    assert_eq!(ada.outcome(publish("2", vec!["1"; 64])).await, "ok");
    let volatile = json!({ "rooms": "a", "volatile": true, "after_keys": "1" });
    for request in [
        publish("3", vec!["1"; 65]),
        publish("3", ["x".repeat(257)]),
        json!(["publish", volatile, "e"]),
    ] {
        assert_eq!(ada.outcome(request).await, "invalid");
    }
    guarded.end().await;
}
