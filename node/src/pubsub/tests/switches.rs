//! Tests a switch to another policy: work in progress, keys of room tokens, and a correction.

use super::authorizer::{Guarded, SECRET, auth};
use super::client::{Client, merged, room_token};
use super::*;

const WIDE: &str = "['/']\nroom = 'join history'\n'inbox:{sub}' = 'joined history'";
const NARROW: &str = "['/']\nlobby = 'join'";

async fn ada(guarded: &Guarded) -> Client {
    let login = auth("ada", json!({}));
    Client::connect(guarded, &login).await.unwrap()
}

async fn publish(guarded: &Guarded, room: &str, number: u32) -> Offset {
    guarded.io().to(room).emit("e", number).await.unwrap()
}

/// Takes the numbers of the events so far.
async fn numbers(client: &mut Client) -> Vec<u64> {
    let events = client.events().await;
    events.iter().filter_map(|it| it[1].as_u64()).collect()
}

/// Each round switches a little later, and so meets the connects and joins in another state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_after_a_switch_reaches_a_client_that_was_connecting_or_joining() {
    let guarded = Guarded::with_policy(WIDE).await;
    for round in 0..30 {
        guarded.set_policy(WIDE).await;
        let mut wires = Vec::new();
        for _ in 0..8 {
            wires.push(guarded.node.client().await);
        }
        for (user, wire) in wires.iter_mut().enumerate() {
            let connect = format!("40{}", auth(&format!("{round}-{user}"), json!({})));
            let join = r#"42["join","room"]"#.to_owned();
            wire.send_together(&[connect, join]).await;
        }
        let start = std::time::Instant::now();
        while start.elapsed().as_micros() < round * 300 {
            tokio::task::yield_now().await;
        }
        guarded.set_policy(NARROW).await;
        let inboxes = (0..8).map(|user| format!("inbox:{round}-{user}"));
        let rooms: Vec<_> = inboxes.chain(["room".to_owned()]).collect();
        guarded.io().to(rooms).emit("secret", ()).await.unwrap();
        for wire in &mut wires {
            // A client whose admission has met the switch is told to retry.
            let mut is_asked = false;
            while let Some(message) = wire.message().await.filter(|it| !it.is_close()) {
                let text = message.to_text().unwrap();
                assert!(!text.contains("secret"), "round {round}");
                if text.starts_with("437") {
                    break;
                }
                if !std::mem::replace(&mut is_asked, true) {
                    wire.try_send(r#"427["join","lobby"]"#.to_owned()).await;
                }
            }
        }
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_switch_closes_a_socket_whose_request_never_finishes() {
    let guarded = Guarded::with_policy(WIDE).await;
    let mut ada = ada(&guarded).await;
    let socket = guarded.authorizer.tracked_sockets().remove(0);
    let _stuck = guarded.authorizer.begin_request(&socket);
    guarded.set_policy(WIDE).await;
    assert!(socket.local.session.is_closed());
    ada.wire.closed().await;
    guarded.end().await;
}

#[tokio::test]
async fn a_switch_waits_for_a_join_that_the_previous_policy_has_allowed() {
    let guarded = Guarded::with_policy(WIDE).await;
    let mut ada = ada(&guarded).await;
    let socket = guarded.authorizer.tracked_sockets().remove(0);
    let request = guarded.authorizer.begin_request(&socket);
    let join = async {
        ada.event("left").await;
        socket.join_by_right("room").await.unwrap();
        drop(request);
    };
    tokio::join!(guarded.set_policy(NARROW), join);
    assert_eq!(socket.rooms(), [socket.id()]);
    assert_eq!(ada.event("left").await[1], json!(["room"]));
    guarded.end().await;
}

#[tokio::test]
async fn a_removed_key_ends_the_grant_of_a_client_without_metadata() {
    const NEXT: &str = "the secret that replaces the first one";
    let guarded = Guarded::with_policy(NARROW).await;
    let (mut wire, _) = guarded.connect(&auth("ada", json!({}))).await;
    let join = json!(["join", "r", { "token": room_token("ada", 60, "1", "r", "") }]);
    assert_eq!(wire.ask(&join.to_string()).await["ok"], true);
    let socket = guarded.authorizer.tracked_sockets().remove(0);
    for (secrets, is_closed) in [
        (format!("{NEXT}\n{SECRET}"), false),
        (NEXT.to_owned(), true),
    ] {
        guarded.set_secrets(&secrets);
        guarded.authorizer.settle().await;
        assert_eq!(socket.local.session.is_closed(), is_closed);
    }
    guarded.end().await;
}

#[tokio::test]
async fn after_a_correction_a_client_gets_what_it_missed_in_its_rooms() {
    let guarded = Guarded::with_policy(WIDE).await;
    let mut ada = ada(&guarded).await;
    assert_eq!(ada.outcome(json!(["join", "room"])).await, "ok");
    let after = publish(&guarded, "room", 1).await.to_string();
    guarded.set_policy(NARROW).await;
    assert_eq!(ada.event("left").await[1], json!(["inbox:ada", "room"]));
    publish(&guarded, "room", 2).await;
    publish(&guarded, "inbox:ada", 3).await;
    let rejoin = |room| json!(["join", room, { "after": after }]);
    assert_eq!(ada.outcome(rejoin("room")).await, "forbidden");
    assert_eq!(numbers(&mut ada).await, [1]);

    guarded.set_policy(WIDE).await;
    publish(&guarded, "room", 4).await;
    publish(&guarded, "inbox:ada", 5).await;
    assert_eq!(numbers(&mut ada).await, [5], "an automatic room is back");
    // A replay repeats nothing that has arrived live.
    for (room, replayed) in [("room", vec![2, 4]), ("inbox:ada", vec![3])] {
        assert_eq!(ada.ask(rejoin(room)).await["complete"], true);
        assert_eq!(numbers(&mut ada).await, replayed);
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_client_that_a_mistake_has_excluded_recovers_its_session_with_all_events() {
    let guarded = Guarded::with_policy(WIDE).await;
    let mut ada = ada(&guarded).await;
    ada.events().await;
    guarded.set_policy("['/']\nconnect = false").await;
    publish(&guarded, "inbox:ada", 1).await;
    let resume = merged(auth("ada", json!({})), &ada.resume);
    let rejected = Client::connect(&guarded, &resume).await;
    assert_eq!(rejected.err().unwrap(), "forbidden");
    guarded.set_policy(WIDE).await;
    let mut again = Client::connect(&guarded, &resume).await.unwrap();
    assert_eq!(again.id, ada.id);
    assert_eq!(numbers(&mut again).await, [1]);
    guarded.end().await;
}
