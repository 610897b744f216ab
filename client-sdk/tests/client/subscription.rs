//! Tests subscriptions, handlers and the file store with literal packets.

use std::convert::Infallible;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use std::{fs, future};

use roomcast_client::{
    Auth, Client, ClientOptions, ConnectError, FileStore, Gap, Handlers, OffsetStore, Subscription,
    SubscriptionError,
};
use serde_json::json;
use tokio::sync::mpsc;

use crate::fake::*;

pub(crate) const CONNECT: &str = r#"40{"meta":true}"#;
const NAMED: &str = r#"40{"meta":true,"roomcast:join":["r"]}"#;
const JOIN: &str = r#"420["join","r"]"#;
pub(crate) const JOINED: &str = r#"430[{"ok":true,"offset":"e.1.0"}]"#;
pub(crate) const NOTICE: &str = r#"{"offset":null,"rooms":[],"origin":"server"}"#;

/// Accepts a connection as a node that appends metadata, and ignores rooms in the CONNECT.
pub(crate) async fn accept(server: &FakeServer, connect: &str, pid: &str) -> Peer {
    let reply = format!(r#"40{{"sid":"s","pid":"{pid}"}}"#);
    let mut peer = server.accept_connect(connect, &reply).await;
    peer.send(&format!(
        r#"42["roomcast:session",{{"pid":"{pid}","version":"0.5"}},{NOTICE},"e.0.0"]"#
    ))
    .await;
    peer
}

pub(crate) fn resume(pid: &str, offset: &str) -> String {
    format!("40{}", json!({"meta": true, "offset": offset, "pid": pid}))
}

pub(crate) fn logged(argument: &str, room: &str, position: &str, offset: &str) -> String {
    let meta = json!({"offset": position, "rooms": [room], "origin": "client"});
    format!(r#"42["e",{argument},{meta},"{offset}"]"#)
}

/// Reads the subscription in a task. An item is an event's argument, or a gap's `rooms_complete`.
pub(crate) fn read(mut events: Subscription) -> mpsc::Receiver<Result<u32, bool>> {
    let (items, received) = mpsc::channel(16);
    tokio::spawn(async move {
        while let Some(item) = events.recv().await {
            let item = match item {
                Err(SubscriptionError::Gap(Gap { rooms_complete, .. })) => Err(rooms_complete),
                item => Ok(item.unwrap().decode::<(u32,)>().unwrap().0),
            };
            items.send(item).await.unwrap();
        }
    });
    received
}

pub(crate) async fn expect(
    items: &mut mpsc::Receiver<Result<u32, bool>>,
    expected: &[Result<u32, bool>],
) {
    for item in expected {
        assert_eq!(soon("an item", items.recv()).await, Some(*item));
    }
}

#[tokio::test]
async fn a_new_session_joins_after_the_last_event_of_its_rooms_and_reports_the_gap_first() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let mut items = read(client.subscribe("/").rooms(["r"]).open().await.unwrap().1);
    let mut peer = accept(&server, NAMED, "p").await;
    peer.exchange(JOIN, JOINED).await;
    peer.send(&logged("2", "r", "e.2.0", "e.2.0")).await;
    peer.send(&logged("5", "private", "e.5.0", "e.5.0")).await;
    expect(&mut items, &[Ok(2), Ok(5)]).await;

    client.cut().await;
    let mut peer = accept(&server, &resume("p", "e.5.0"), "q").await;
    let complete = r#"431[{"ok":true,"offset":"e.2.0","complete":true}]"#;
    peer.exchange(r#"421["join","r",{"after":"e.2.0"}]"#, complete)
        .await;
    peer.send(&logged("6", "r", "e.6.0", "e.9.0.6.0")).await;
    expect(&mut items, &[Err(true), Ok(6)]).await;

    // Without the `history` permission, the room is joined without a replay.
    client.cut().await;
    let mut peer = accept(&server, &resume("q", "e.9.0.6.0"), "x").await;
    let forbidden = r#"432[{"ok":false,"error":{"code":"forbidden"}}]"#;
    peer.exchange(r#"422["join","r",{"after":"e.6.0"}]"#, forbidden)
        .await;
    peer.exchange(r#"423["join","r"]"#, r#"433[{"ok":true,"offset":"e.b.0"}]"#)
        .await;
    expect(&mut items, &[Err(false)]).await;

    peer.send(&format!(
        r#"42["roomcast:gap",{{"rooms":["b"]}},{NOTICE},"e.c.0"]"#
    ))
    .await;
    expect(&mut items, &[Err(false)]).await;
}

#[tokio::test]
async fn a_room_from_which_the_server_has_removed_the_socket_is_joined_again() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (_socket, mut events) = client.subscribe("/").rooms(["r"]).open().await.unwrap();
    let left = |room: &str, to: &str, offset: &str| {
        let meta = json!({"offset": offset, "rooms": [to], "origin": "server"});
        format!("42{}", json!(["left", [room], meta, offset]))
    };
    let script = async {
        let mut peer = accept(&server, NAMED, "p").await;
        peer.exchange(JOIN, JOINED).await;
        peer.send(&left("other", "s", "e.2.0")).await;
        // The application has sent this one to the room.
        peer.send(&left("r", "r", "e.3.0")).await;
        peer.send(&left("r", "s", "e.4.0")).await;
        let joined = r#"431[{"ok":true,"offset":"e.3.0","complete":true}]"#;
        peer.exchange(r#"421["join","r",{"after":"e.3.0"}]"#, joined)
            .await;
        peer
    };
    let reading = async {
        for _ in 0..3 {
            assert_eq!(events.recv().await.unwrap().unwrap().name, "left");
        }
        events.recv().await.unwrap()
    };
    let (item, _peer) = soon("a gap", async { tokio::join!(reading, script) }).await;
    assert!(
        matches!(&item, Err(SubscriptionError::Gap(gap)) if gap.reason == "removed"),
        "{item:?}"
    );
}

#[tokio::test]
async fn a_session_with_another_pid_is_a_new_one_although_the_server_has_recovered_it() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let mut items = read(client.subscribe("/").rooms(["r"]).open().await.unwrap().1);
    let mut peer = accept(&server, NAMED, "p").await;
    peer.exchange(JOIN, JOINED).await;
    peer.send(&logged("2", "r", "e.2.0", "e.2.0")).await;
    expect(&mut items, &[Ok(2)]).await;
    client.cut().await;
    let reply = r#"40{"sid":"t","pid":"q","resume":{"ok":true,"from":"e.9.0"}}"#;
    let mut peer = server.accept_connect(&resume("p", "e.2.0"), reply).await;
    let joined = r#"431[{"ok":true,"offset":"e.2.0","complete":true}]"#;
    peer.exchange(r#"421["join","r",{"after":"e.2.0"}]"#, joined)
        .await;
    expect(&mut items, &[Err(true)]).await;
}

#[tokio::test]
async fn a_floating_point_number_arrives_unchanged() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (_socket, mut events) = client.subscribe("/").open().await.unwrap();
    let mut peer = accept(&server, CONNECT, "p").await;
    peer.send(&logged("0.9452706955539223", "r", "e.2.0", "e.2.0"))
        .await;
    let message = soon("an event", events.recv()).await.unwrap().unwrap();
    assert_eq!(message.args[0].to_string(), "0.9452706955539223");
}

#[tokio::test]
async fn a_replay_whose_verdict_never_arrived_counts_as_incomplete() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let builder = client.subscribe("/").rooms(["r"]).after("e.1.0");
    let mut items = read(builder.open().await.unwrap().1);
    let mut peer = accept(&server, CONNECT, "p").await;
    peer.expect(r#"420["join","r",{"after":"e.1.0"}]"#).await;
    client.cut().await;
    let mut peer = accept(&server, r#"40{"meta":true,"pid":"p"}"#, "p").await;
    peer.send(&logged("6", "r", "e.6.0", "e.9.0.6.0")).await;
    expect(&mut items, &[Ok(6)]).await;
    peer.expect(r#"421["join","r",{"after":"e.1.0"}]"#).await;
    client.cut().await;
    let mut peer = accept(&server, &resume("p", "e.9.0.6.0"), "q").await;
    let join = json!(["join", "r", {"after": "e.6.0"}]);
    assert_eq!(
        peer.acknowledge(json!({"ok": true, "offset": "e.6.0", "complete": true}))
            .await,
        join
    );
    expect(&mut items, &[Err(false)]).await;
}

/// Subscribes to the room `r`, with a position file in `folder`.
async fn open_stored(server: &FakeServer, folder: &std::path::Path) -> Subscription {
    let store = FileStore::open(folder.join("position")).unwrap();
    let builder = client_of(server).subscribe("/").rooms(["r"]);
    builder.store(store).open().await.unwrap().1
}

#[tokio::test]
async fn an_event_with_other_types_is_a_gap_and_does_not_block_a_restart() {
    let (server, folder) = (FakeServer::start().await, tempfile::tempdir().unwrap());
    let events = open_stored(&server, folder.path()).await;
    let handlers = Handlers::new(|gap| async { Err(gap.into()) })
        .on("e", |_: (u32,), _| future::ready(Ok(())));
    let script = async {
        let mut peer = accept(&server, NAMED, "p").await;
        peer.exchange(JOIN, JOINED).await;
        peer.send(&logged("true", "r", "e.2.0", "e.2.0")).await;
        peer
    };
    let (ended, _peer) = tokio::join!(handlers.run(events), script);
    let error = ended.unwrap_err().to_string();
    assert!(error.contains("unexpected_arguments"), "{error}");
    let _restarted = open_stored(&server, folder.path()).await;
    accept(&server, &resume("p", "e.2.0"), "p").await;
}

#[tokio::test]
async fn a_failure_on_a_clients_event_is_a_gap_and_is_passed_only_if_that_is_handled() {
    let (server, folder) = (FakeServer::start().await, tempfile::tempdir().unwrap());
    let events = open_stored(&server, folder.path()).await;
    let mut results = [Ok(()), Ok(()), Err("no reload".into())].into_iter();
    let on_gap = |gap: Gap| {
        assert_eq!(gap.reason, "handler_failed");
        future::ready(results.next().unwrap())
    };
    let handlers = Handlers::new(on_gap).on("e", |(number,): (u32,), _| async move {
        assert_ne!(number, 0, "the planned panic");
        Err("bad".into())
    });
    let script = async {
        let mut peer = accept(&server, NAMED, "p").await;
        peer.exchange(JOIN, JOINED).await;
        for (number, offset) in [("1", "e.2.0"), ("0", "e.3.0"), ("1", "e.4.0")] {
            peer.send(&logged(number, "r", offset, offset)).await;
        }
        peer
    };
    let (ended, _peer) = tokio::join!(handlers.run(events), script);
    let error = ended.unwrap_err().to_string();
    assert_eq!(error, "a handler failed: no reload");
    let _restarted = open_stored(&server, folder.path()).await;
    accept(&server, &resume("p", "e.3.0"), "p").await;
}

#[tokio::test]
async fn a_restart_continues_with_the_event_whose_handler_failed() {
    let (server, folder) = (FakeServer::start().await, tempfile::tempdir().unwrap());
    let path = folder.path().join("position");
    fs::write(folder.path().join("position.tmp"), "left by a crash").unwrap();
    let open = |namespace| {
        let builder = client_of(&server).subscribe(namespace).rooms(["r"]);
        builder.store(FileStore::open(&path).unwrap()).open()
    };
    let (_, events) = open("/").await.unwrap();
    let (mut numbers, mut others) = (Vec::new(), Vec::new());
    let handlers = Handlers::new(|gap| async { Err(gap.into()) })
        .on("e", |(number,): (u32,), _| {
            numbers.push(number);
            future::ready(if number < 4 {
                Ok(())
            } else {
                Err("full".into())
            })
        })
        .fallback(|message| {
            others.extend(message.event.args);
            future::ready(Ok(()))
        });
    let script = async {
        let mut peer = accept(&server, NAMED, "p").await;
        peer.exchange(JOIN, JOINED).await;
        for (argument, offset) in [
            ("2", "e.2.0"),
            ("true", "e.3.0"),
            ("4", "e.4.0"),
            ("5", "e.5.0"),
        ] {
            let event = logged(argument, "r", offset, offset);
            peer.send(&event.replace("client", "server")).await;
        }
        peer
    };
    let (ended, _peer) = tokio::join!(handlers.run(events), script);
    assert_eq!(ended.unwrap_err().to_string(), "a handler failed: full");
    assert_eq!((numbers, others), (vec![2, 4], vec![json!(true)]));
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o600
    );

    let error = open("/other").await.unwrap_err().to_string();
    assert!(error.contains("belongs to namespace /;"), "{error}");
    let _restarted = open("/").await.unwrap();
    accept(&server, &resume("p", "e.3.0"), "p").await;
}

#[tokio::test]
async fn a_file_store_rejects_other_content_and_a_second_user() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("position");
    let store = FileStore::open(&path).unwrap();
    assert_eq!(store.load().await.unwrap(), None);
    for content in ["", "{}", "null", r#"{"namespace":"/","ro"#] {
        fs::write(&path, content).unwrap();
        let error = store.load().await.unwrap_err().to_string();
        assert!(
            error.contains("position: not a valid checkpoint"),
            "{error}"
        );
    }
    for unusable in [
        &path,
        folder.path(),
        &folder.path().join("missing/position"),
    ] {
        assert!(FileStore::open(unusable).is_err(), "{unusable:?}");
    }
}

#[tokio::test]
async fn an_expiring_token_is_renewed_from_the_provider() {
    let server = FakeServer::start().await;
    let count = AtomicU32::new(0);
    let auth = Auth::fresh_token(move || {
        future::ready(Ok::<_, Infallible>(
            count.fetch_add(1, Ordering::Relaxed).to_string(),
        ))
    });
    let _open = client_of(&server)
        .subscribe("/")
        .auth(auth)
        .open()
        .await
        .unwrap();
    let mut peer = accept(&server, r#"40{"meta":true,"token":"0"}"#, "p").await;
    peer.send(&format!(
        r#"42["roomcast:token_expiring",{{"expires_in_ms":9}},{NOTICE},"e.0.0"]"#
    ))
    .await;
    peer.expect(r#"42["token","1"]"#).await;
}

#[tokio::test]
async fn a_subscription_resumes_after_a_move_and_reports_a_removal_that_it_has_missed() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (_socket, events) = client.subscribe("/").rooms(["r"]).open().await.unwrap();
    let mut items = read(events);
    let mut peer = accept(&server, NAMED, "p").await;
    peer.exchange(JOIN, JOINED).await;
    peer.send(&logged("2", "r", "e.2.0", "e.2.0")).await;
    expect(&mut items, &[Ok(2)]).await;
    let notice = |head: &str| format!(r#"42[{head},{NOTICE},"e.2.0"]"#);
    let moving = notice(r#""roomcast:reconnect",{"reason":"namespace_moving"}"#);
    peer.send(&moving).await;
    for _ in 0..4 {
        peer.close(4003, "fenced").await;
        peer = server.accept().await;
        peer.expect(&resume("p", "e.2.0")).await;
    }
    peer.send(r#"40{"sid":"s","pid":"p"}"#).await;
    peer.send(&notice(
        r#""roomcast:session",{"pid":"p","rooms":[],"version":"0.5"}"#,
    ))
    .await;
    let joined = r#"431[{"ok":true,"offset":"e.2.0","complete":true}]"#;
    peer.exchange(r#"421["join","r",{"after":"e.2.0"}]"#, joined)
        .await;
    expect(&mut items, &[Err(false)]).await;
}

#[tokio::test]
async fn a_new_session_sends_nothing_until_the_node_has_named_its_user() {
    let session = |pid: &str, hash: Option<&str>| {
        let body = json!({"pid": pid, "identity_hash": hash, "version": "0.5"});
        format!(
            "42{}",
            json!(["roomcast:session", body, {"at": 1}, "e.0.0"])
        )
    };
    for (hash, is_same) in [(Some("ada"), true), (Some("bob"), false), (None, false)] {
        let server = FakeServer::start().await;
        let client = client_of(&server);
        let auth = Auth::fresh(|| future::ready(Ok::<_, Infallible>(json!({}))));
        let (socket, _events) = client.subscribe("/").auth(auth).open().await.unwrap();
        let mut peer = server
            .accept_connect(CONNECT, r#"40{"sid":"s","pid":"p"}"#)
            .await;
        peer.send(&session("p", Some("ada"))).await;
        // A session whose user was never named is not resumed.
        for _ in 0..2 {
            peer.close(4001, "draining").await;
            peer = server.accept().await;
            peer.expect(r#"40{"meta":true,"pid":"p"}"#).await;
            socket.emit("e", "pending").unwrap();
            peer.send(r#"40{"sid":"t","pid":"q"}"#).await;
        }
        peer.expect_silence().await;
        peer.send(&session("q", hash)).await;
        soon("the connect", socket.connected()).await.unwrap();
        socket.emit("e", "new").unwrap();
        peer.expect(match is_same {
            true => r#"42["e","pending"]"#,
            false => r#"42["e","new"]"#,
        })
        .await;
    }
}

#[tokio::test]
async fn a_room_whose_token_was_not_renewed_in_time_is_joined_from_its_position() {
    /// Has the claim `"exp":1`.
    const TOKEN: &str = "h.eyJleHAiOjF9.s";
    steady_clock();
    let server = FakeServer::start().await;
    let token = |_| future::ready(Ok::<_, Infallible>(Some(TOKEN.to_owned())));
    let builder = client_of(&server).subscribe("/").token_rooms(["r"], token);
    let mut items = read(builder.open().await.unwrap().1);
    let mut peer = accept(&server, CONNECT, "p").await;
    let joined = json!({"ok": true, "offset": "e.1.0", "complete": true});
    let join = json!(["join", "r", {"token": TOKEN}]);
    assert_eq!(peer.acknowledge(joined.clone()).await, join);
    peer.send(&logged("2", "r", "e.2.0", "e.2.0")).await;
    assert_eq!(peer.request().await.1, join);
    assert_eq!(peer.acknowledge(joined).await[2]["after"], "e.2.0");
    expect(&mut items, &[Ok(2), Err(false)]).await;
}

#[tokio::test]
async fn a_rejection_stays_final_if_the_node_then_closes_the_transport() {
    let server = FakeServer::start().await;
    let auth = Auth::fresh(|| future::ready(Ok::<_, Infallible>(json!({}))));
    let builder = client_of(&server).subscribe("/").auth(auth);
    let (socket, _events) = builder.open().await.unwrap();
    let error = json!({"message": "msgpack", "data": {"code": "unsupported_parser"}});
    let peer = server.accept_connect(CONNECT, &format!("44{error}")).await;
    peer.close(1002, "protocol violation").await;
    let outcome = soon("the rejection", socket.connected()).await;
    assert_eq!(outcome, Err(ConnectError::Rejected(error)));
    server.expect_no_connection().await;
}

async fn any_token(_room: String) -> Result<Option<String>, Infallible> {
    Ok(Some("t".to_owned()))
}

#[tokio::test]
async fn a_stored_room_can_start_or_stop_needing_a_token() {
    let released = json!({"namespace": "/", "rooms": ["r"], "stage": "joined", "after": "e.5.0"});
    let mut with_token = released.clone();
    with_token["token_rooms"] = json!({"dm": {"stage": "joined", "after": "e.2.0"}});
    for (stored, needs_token) in [(released, true), (with_token, false)] {
        let (server, files) = (FakeServer::start().await, tempfile::tempdir().unwrap());
        let store = FileStore::open(files.path().join("position")).unwrap();
        store
            .save(&serde_json::from_value(stored).unwrap())
            .await
            .unwrap();
        let builder = client_of(&server).subscribe("/").store(store);
        let builder = match needs_token {
            true => builder.token_rooms(["r"], any_token),
            false => builder.rooms(["r", "dm"]),
        };
        let mut items = read(builder.open().await.unwrap().1);
        let mut peer = accept(&server, CONNECT, "p").await;
        let joined = json!({"ok": true, "offset": "e.5.0", "complete": true});
        assert_eq!(peer.acknowledge(joined).await[2]["after"], "e.5.0");
        expect(&mut items, &[Err(needs_token)]).await;
    }
}

#[tokio::test]
async fn a_hanging_room_token_provider_does_not_hide_a_gap() {
    steady_clock();
    let server = FakeServer::start().await;
    let options = ClientOptions {
        connect_timeout: Duration::from_millis(500),
        ..hasty()
    };
    let client = Client::builder([server.url()])
        .options(options)
        .build()
        .unwrap();
    let hang = |_| future::pending::<Result<_, Infallible>>();
    let builder = client.subscribe("/").token_rooms(["dm"], hang);
    let mut items = read(builder.open().await.unwrap().1);
    accept(&server, CONNECT, "p").await.drain().await;
    let mut peer = accept(&server, r#"40{"meta":true,"pid":"p"}"#, "q").await;
    expect(&mut items, &[Err(false)]).await;
    peer.send(&logged("2", "private", "e.2.0", "e.2.0")).await;
    expect(&mut items, &[Ok(2)]).await;
}

#[tokio::test]
async fn a_thousand_token_rooms_are_joined_in_batches() {
    steady_clock();
    let server = FakeServer::start().await;
    let rooms = (0..1000).map(|number| format!("r{number}"));
    let builder = client_of(&server)
        .subscribe("/")
        .token_rooms(rooms, any_token);
    let (_, mut events) = builder.open().await.unwrap();
    let mut peer = accept(&server, CONNECT, "p").await;
    let ready = tokio::spawn(async move { events.ready().await });
    let joined = json!({"ok": true, "offset": "e.1.0"});
    for _ in 0..64 {
        peer.request().await;
    }
    peer.expect_silence().await;
    for id in 0..64 {
        peer.send(&format!("43{id}[{joined}]")).await;
    }
    for _ in 64..1000 {
        peer.acknowledge(joined.clone()).await;
    }
    soon("all joins", ready).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_room_token_is_fetched_while_the_application_is_busy() {
    let server = FakeServer::start().await;
    let (steps, mut done) = mpsc::channel(1);
    let provider = move |room| {
        let steps = steps.clone();
        async move {
            for _ in 0..2 {
                steps.send(()).await.unwrap();
            }
            any_token(room).await
        }
    };
    let builder = client_of(&server)
        .subscribe("/")
        .token_rooms(["dm"], provider);
    let (_, mut events) = builder.open().await.unwrap();
    let mut peer = accept(&server, CONNECT, "p").await;
    peer.send(&logged("2", "private", "e.2.0", "e.2.0")).await;
    soon("an event", events.recv()).await.unwrap().unwrap();
    for _ in 0..2 {
        soon("a step of the provider", done.recv()).await.unwrap();
    }
}
