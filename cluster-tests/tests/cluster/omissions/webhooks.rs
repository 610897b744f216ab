//! Omits fields of a webhook's responses.

use axum::routing::post;
use axum::{Json, Router};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::audience::{Audience, seating};
use super::requests::{EXCEPT, merged, targets};
use super::{Checker, Effects, generators};

/// Responds with what the client has sent as `auth.response`, or as its event's argument.
async fn echo(Json(message): Json<Value>) -> Json<Value> {
    Json(match message["type"].as_str() {
        Some("connect") => message["auth"]["response"].clone(),
        Some("event") => message["args"][0].clone(),
        _ => json!({}),
    })
}

async fn start() -> Cluster {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hooks = format!("/own-*=http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().route("/", post(echo))).into_future());
    // An invalid response is retried until the deadline.
    let spec = ClusterSpec::new(1)
        .setting("webhooks", &hooks)
        .flag("--webhook-deadline", "3s");
    Cluster::start(&spec).await.unwrap()
}

#[tokio::test]
async fn an_omission_in_a_rejection_admits_no_client() {
    let cluster = start().await;
    let observe = async |response: &Value| {
        let wire = Wire::connect(cluster.addrs[0].client, "").await.unwrap();
        let session = Session::over(wire, "/own-1", &json!({ "response": response })).await;
        let mut effects = Effects::from(["the webhook is asked".to_owned()]);
        effects.extend(session.ok().map(|_| "the client is admitted".to_owned()));
        effects
    };
    assert_eq!(observe(&json!({ "accept": true })).await.len(), 2);
    let mut checker = Checker::new(&[]);
    for response in [
        json!({ "reject": { "message": "no", "data": 1 } }),
        json!({ "accept": false, "recovery": "off" }),
    ] {
        assert_eq!(observe(&response).await.len(), 1, "{response}");
        checker.search(&response, observe).await;
    }
    checker.finish();
}

#[tokio::test]
async fn an_omission_in_a_webhooks_emit_reaches_no_other_socket() {
    let cluster = start().await;
    let auth = json!({ "response": { "accept": true } });
    let mut checker = Checker::new(&[EXCEPT]);
    for mut rng in generators() {
        let seating = seating(&mut rng);
        for target in targets(&mut rng) {
            let observe = async |emit: &Value| {
                let mut audience = Audience::seat(&cluster, &seating, &auth).await;
                let response = json!({ "operations": [{ "emit": emit }], "answer": [true] });
                audience.sockets[0].ask("do", &[response]).await.unwrap();
                let mut effects = audience.effects("").await;
                // An emit without a target is the webhook's way to address its own caller.
                effects.retain(|effect| !effect.starts_with("socket 0 "));
                effects
            };
            let emit = merged(&target, &json!({ "event": "news" }));
            checker.search(&emit, observe).await;
        }
    }
    checker.finish();
}
