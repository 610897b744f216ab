//! Tests a client's `join` of a room that only the server can make it join.

use super::authorizer::{Guarded, auth};
use super::client::Client;
use super::*;

const POLICY: &str = "['/']\n'open' = 'join'\n'order' = 'history'";

#[tokio::test]
async fn a_join_confirms_an_assigned_room_and_never_outlasts_the_assignment() {
    let guarded = Guarded::with_policy(POLICY).await;
    let login = auth("ada", json!({}));
    let mut ada = Client::connect(&guarded, &login).await.unwrap();
    let join = json!(["join", ["open", "order"]]);
    assert_eq!(ada.outcome(join.clone()).await, "forbidden");
    guarded.io().sockets_join("order").await.unwrap();
    assert_eq!(ada.ask(join.clone()).await["assigned"], true);
    assert!(ada.ask(json!(["join", "open"])).await["assigned"].is_null());
    let with_replay = json!(["join", "order", { "last": 1 }]);
    assert_eq!(ada.outcome(with_replay).await, "forbidden");

    // The join is checked while the leave is pending.
    ada.send("", &json!(["leave", "order"])).await;
    assert_eq!(ada.outcome(join).await, "forbidden");
    guarded.io().to("order").emit("secret", ()).await.unwrap();
    guarded.io().to("open").emit("public", ()).await.unwrap();
    let events = ada.events().await;
    assert_eq!((events.len(), &events[0][0]), (1, &json!("public")));
    guarded.end().await;
}
