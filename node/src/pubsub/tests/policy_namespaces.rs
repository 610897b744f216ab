//! Tests restricted namespaces, with the built-in handler and with one that knows no policy.

use super::authorizer::{Guarded, auth};
use super::client::{Client, merged};
use super::*;

const BOUND: &str = "['/*']\n['/o-{org}']\n['/app-{org}']";
const NAMESPACES: [&str; 2] = ["/o-a", "/app-a"];

fn of(org: &str) -> Value {
    auth("ada", json!({ "org": org }))
}

#[tokio::test]
async fn a_foreign_token_cannot_connect_renew_or_resume_with_any_handler() {
    let guarded = Guarded::with_policy(BOUND).await;
    let subscriber = json!({ "subscriber": "s", "ack": "received" });
    for namespace in NAMESPACES {
        let own = merged(of("a"), &subscriber);
        let mut ada = Client::connect_to(&guarded, namespace, &own).await.unwrap();
        ada.events().await;
        for more in [&json!({}), &subscriber, &ada.resume] {
            let foreign = Client::connect_to(&guarded, namespace, &merged(of("b"), more)).await;
            assert_eq!(foreign.err().unwrap(), "forbidden", "{namespace} {more}");
        }
        for (org, outcome) in [("b", "forbidden"), ("a", "ok")] {
            assert_eq!(
                ada.outcome(json!(["token", of(org)["token"]])).await,
                outcome
            );
        }
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_new_restriction_disconnects_only_outsiders_with_any_handler() {
    for namespace in NAMESPACES {
        let guarded = Guarded::with_policy("['/*'.guests]").await;
        let mut clients = Vec::new();
        for auth in [of("a"), of("b"), json!({})] {
            clients.push(
                Client::connect_to(&guarded, namespace, &auth)
                    .await
                    .unwrap(),
            );
        }
        guarded.set_policy(BOUND).await;
        for outsider in &mut clients[1..] {
            let notice = outsider.event("roomcast:reconnect").await;
            assert_eq!(notice[1]["reason"], "forbidden");
            outsider.wire.closed().await;
        }
        assert_eq!(clients[0].outcome(json!(["leave", "r"])).await, "ok");
        guarded.end().await;
    }
}
