//! Tests that a client is told of a removal from a room at its position, and only once.

use super::authorizer::{Guarded, token};
use super::client::{Client, merged};
use super::*;

const POLICY: &str = r#"
["/"]
"lobby" = "join"
"team:{teams}" = "join"
"#;

fn login(teams: &[&str]) -> Value {
    json!({ "token": token("ada", 3600, json!({ "teams": teams })) })
}

async fn member(guarded: &Guarded) -> Client {
    let mut client = Client::connect(guarded, &login(&["red"])).await.unwrap();
    assert_eq!(
        client.outcome(json!(["join", ["lobby", "team:red"]])).await,
        "ok"
    );
    client.events().await;
    client
}

async fn publish(guarded: &Guarded, room: &str, number: u32) {
    guarded.io().to(room).emit("e", number).await.unwrap();
}

/// Takes the first argument of each event so far.
async fn received(client: &mut Client) -> Value {
    let events = client.events().await;
    events.iter().map(|event| event[1].clone()).collect()
}

#[tokio::test]
async fn a_replay_has_a_removal_even_if_the_server_has_undone_it() {
    let guarded = Guarded::with_policy(POLICY).await;
    let Client {
        id, resume, wire, ..
    } = member(&guarded).await;
    drop(wire);
    guarded
        .node
        .until("the disconnect", |node| node.connected() == 0)
        .await;
    publish(&guarded, "team:red", 1).await;
    guarded
        .io()
        .to(&id)
        .sockets_leave("team:red")
        .await
        .unwrap();
    publish(&guarded, "team:red", 2).await;
    guarded.io().to(&id).sockets_join("team:red").await.unwrap();
    publish(&guarded, "team:red", 3).await;
    let mut client = Client::connect(&guarded, &merged(login(&["red"]), &resume))
        .await
        .unwrap();
    assert_eq!(received(&mut client).await, json!([1, ["team:red"], 3]));
    let mut client = Client::connect(&guarded, &merged(login(&["red"]), &client.resume))
        .await
        .unwrap();
    assert_eq!(received(&mut client).await, json!([]));
    guarded.end().await;
}

#[tokio::test]
async fn a_lost_permission_is_announced_before_the_next_event_and_again_to_an_older_offset() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut client = member(&guarded).await;
    let before = client.resume.clone();
    publish(&guarded, "team:red", 1).await;
    guarded.set_policy("['/']\nlobby = 'join'").await;
    publish(&guarded, "lobby", 2).await;
    assert_eq!(received(&mut client).await, json!([1, ["team:red"], 2]));
    guarded.set_policy(POLICY).await;
    let mut client = Client::connect(&guarded, &merged(login(&["red"]), &before))
        .await
        .unwrap();
    client.event("fence").await;
    assert_eq!(received(&mut client).await, json!([1, ["team:red"], 2]));
    guarded.end().await;
}

#[tokio::test]
async fn the_notice_of_a_resume_reaches_a_later_connection_of_a_client_without_metadata() {
    let guarded = Guarded::with_policy(POLICY).await;
    let resume = member(&guarded).await.resume;
    drop(guarded.connect(&merged(login(&[]), &resume)).await);
    let (mut wire, _) = guarded.connect(&merged(login(&["red"]), &resume)).await;
    let left = notices::next_json(&mut wire).await;
    assert_eq!((&left[0], &left[1]), (&json!("left"), &json!(["team:red"])));
    assert!(left[2].is_string());
    guarded.end().await;
}
