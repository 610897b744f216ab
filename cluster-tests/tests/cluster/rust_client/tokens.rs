//! Tests room tokens, and auth providers that return another user.

use std::future::{self, Ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use roomcast_client::{
    Auth, Client, ErrorCode, HistoryQuery, JoinOptions, Socket, SocketOptions, SubscriptionBuilder,
    SubscriptionError, Transports,
};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::jwt::sign;
use serde_json::json;
use tokio::sync::watch;

use super::support::*;

const HOUR_S: u64 = 3600;
/// A node accepts a token for this long after `exp`.
const LEEWAY_S: u64 = 30;

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn login(user: &str) -> String {
    sign(&json!({"sub": user, "exp": now_s() + HOUR_S}))
}

/// A token of Ada that the node accepts for `valid_s`.
fn room_token(room: &str, id: &str, valid_s: u64) -> String {
    let grant = json!({"room": room, "allow": "publish history"});
    let exp = now_s() + valid_s - LEEWAY_S;
    sign(&json!({"sub": "ada", "jti": id, "exp": exp, "room_grant": grant}))
}

type Provided = Result<Option<String>, &'static str>;

/// A provider that passes the number of its earlier calls to `token`.
fn counting(token: impl Fn(&str, usize) -> Provided) -> impl Fn(String) -> Ready<Provided> {
    let calls = AtomicUsize::new(0);
    move |room| future::ready(token(&room, calls.fetch_add(1, Ordering::Relaxed)))
}

struct Node {
    cluster: Cluster,
}

impl Node {
    async fn start() -> Self {
        let spec = ClusterSpec::new(1).client_tokens();
        let cluster = nodes(spec.policy("['/']\nlobby = 'join publish history'")).await;
        Self { cluster }
    }

    fn client(&self) -> Client {
        client(self.cluster.clients()[0], Transports::WebSocket)
    }

    /// A socket that may publish to `dm`.
    async fn writer(&self) -> Socket {
        let (socket, _) = ready(as_ada(&self.client())).await;
        let options = JoinOptions::new().token(room_token("dm", "writer", HOUR_S));
        drop(socket.pubsub().join_with(["dm"], options).await.unwrap());
        socket
    }
}

fn as_ada(client: &Client) -> SubscriptionBuilder {
    client.subscribe("/").auth(Auth::token(login("ada")))
}

#[tokio::test]
async fn a_token_room_continues_after_a_lost_session_and_after_a_revocation() {
    let node = Node::start().await;
    let writer = node.writer().await;
    say(&writer, "lobby", "last").await;
    let provider = counting(|room, call| match call {
        0 => Err("the login server is down"),
        1 => Ok(Some(sign(
            &json!({"sub": "ada", "exp": 1, "room_grant": {"room": room}}),
        ))),
        _ => Ok(Some(room_token(room, &format!("t{call}"), HOUR_S))),
    });
    let builder = as_ada(&node.client()).rooms(["lobby"]).last(1);
    let (socket, mut events) = ready(builder.token_rooms(["dm"], provider)).await;
    // The replay of the lobby has not ended the wait for the token.
    say(&socket, "dm", "own").await;
    assert_eq!(message(&mut events).await.args, ["last"]);
    assert_eq!(message(&mut events).await.args, ["own"]);

    socket.disconnect();
    say(&writer, "dm", "missed").await;
    socket.connect();
    assert!(gap(&mut events).await.rooms_complete);
    assert_eq!(message(&mut events).await.args, ["missed"]);

    let mut state = socket.state();
    let revoked = http::post(node.cluster.apis()[0], "/v1/revoke", r#"{"token":"t3"}"#).await;
    assert_eq!(revoked.unwrap().status, 200);
    soon(state.changed()).await.unwrap();
    say(&writer, "dm", "replayed").await;
    let (mut has_gap, mut has_event) = (false, false);
    while !(has_gap && has_event) {
        match soon(events.recv()).await.unwrap() {
            Err(SubscriptionError::Gap(gap)) => has_gap = gap.reason == "removed",
            item => has_event |= item.unwrap().args == ["replayed"],
        }
    }

    let denied = as_ada(&node.client()).token_rooms(["dm"], counting(|_, _| Ok(None)));
    let error = soon(denied.open().await.unwrap().1.ready())
        .await
        .unwrap_err();
    assert!(
        matches!(&error, SubscriptionError::Join(it) if it.code == ErrorCode::Forbidden),
        "{error}"
    );
}

#[tokio::test]
async fn a_room_token_is_renewed_while_the_application_is_busy_and_after_a_restart() {
    const SHORT_S: u64 = 20;
    let node = Node::start().await;
    let first_for = |first_s| {
        counting(move |room, call| {
            let valid_s = if call == 0 { first_s } else { HOUR_S };
            Ok(Some(room_token(room, "t", valid_s)))
        })
    };
    let (_, busy) = ready(as_ada(&node.client()).token_rooms(["dm"], first_for(SHORT_S))).await;
    let (store, earlier) = (MemoryStore::default(), node.client());
    let builder = as_ada(&earlier).store(store.clone());
    drop(ready(builder.token_rooms(["dm"], first_for(SHORT_S))).await);
    earlier.suspend().await;
    let builder = as_ada(&node.client()).store(store);
    let (_, restarted) = ready(builder.token_rooms(["dm"], first_for(HOUR_S))).await;

    // This token is not renewed, and it expires after the first tokens of the others.
    let (socket, mut expiring) = ready(as_ada(&node.client())).await;
    let options = JoinOptions::new().token(room_token("dm", "t", SHORT_S + 1));
    drop(socket.pubsub().join_with(["dm"], options).await.unwrap());
    assert_eq!(message(&mut expiring).await.name, "left");
    say(&node.writer().await, "dm", "later").await;
    for mut events in [busy, restarted] {
        assert_eq!(message(&mut events).await.args, ["later"]);
    }
}

#[tokio::test]
async fn nothing_is_published_as_another_user() {
    let node = Node::start().await;
    // Without recovery, the verdict is not `other_identity`. Without metadata, there is no hash.
    for (recovery, meta) in [(true, true), (true, false), (false, true), (false, false)] {
        // The provider waits while there is no user.
        let user = Arc::new(watch::Sender::new(Some("ada")));
        let shared = user.clone();
        let auth = Auth::fresh_token(move || {
            let mut user = shared.subscribe();
            async move {
                user.wait_for(Option::is_some)
                    .await
                    .map(|it| login(it.unwrap()))
            }
        });
        let options = SocketOptions {
            recovery,
            auth: json!({"meta": meta}),
            ..SocketOptions::default()
        };
        let client = node.client();
        let (socket, _) = client.socket_as(auth, "/", options).unwrap();
        let pubsub = socket.pubsub();
        for next in ["ada", "bob"] {
            say(&socket, "lobby", "ada").await;
            user.send_replace(None);
            let mut state = socket.state();
            client.cut().await;
            soon(state.changed()).await.unwrap();
            let (once, retried, _) = tokio::join!(
                pubsub.publish("lobby", "chat", next),
                pubsub.publish_with_retry("lobby", "chat", next),
                async { user.send_replace(Some(next)) },
            );
            assert_eq!([once.is_ok(), retried.is_ok()], [next == "ada"; 2]);
        }
        let history = pubsub
            .history("lobby", HistoryQuery::oldest())
            .await
            .unwrap();
        assert!(history.events.iter().all(|event| event.args == ["ada"]));
    }
}

#[tokio::test]
async fn another_user_continues_after_a_gap_without_the_previous_status() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    let connect = || client(cluster.clients()[0], Transports::WebSocket);
    for subscriber in [None, Some("worker".to_owned())] {
        let calls = AtomicUsize::new(0);
        let auth = Auth::fresh(move || {
            let user = ["ada", "bob"][calls.fetch_add(1, Ordering::Relaxed) % 2];
            future::ready(Ok::<_, String>(json!({"identity": user})))
        });
        let is_subscriber = subscriber.is_some();
        let options = SocketOptions {
            subscriber,
            ..SocketOptions::default()
        };
        let client = connect();
        let builder = client.subscribe("/").auth(auth).options(options);
        let (socket, mut events) = ready(builder.rooms(["r"]).status("ada")).await;
        if is_subscriber {
            assert_eq!(gap(&mut events).await.reason, "unknown");
        }
        for (previous, is_deliberate) in [("ada", false), ("bob", true)] {
            if is_deliberate {
                socket.disconnect();
                socket.connect();
            } else {
                client.cut().await;
            }
            let gap = gap(&mut events).await;
            assert_eq!(
                (&*gap.reason, gap.rooms_complete),
                ("other_identity", false)
            );
            soon(events.ready()).await.unwrap();
            let (watcher, _) = ready(connect().subscribe("/")).await;
            let presence = watcher.pubsub().presence("r").await.unwrap();
            let members = presence.members();
            let own = members
                .iter()
                .find(|it| Some(&it.id) == socket.id().as_ref());
            assert_ne!(own.unwrap().decode_status().ok(), Some(previous));
            socket.pubsub().set_status("bob").await.unwrap();
        }
    }
}
