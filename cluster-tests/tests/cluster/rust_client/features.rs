//! Tests metadata, joins with a starting point, history, durable subscribers, presence and parsers.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roomcast_client::{
    Args, Attachment, Auth, ConnectError, DisconnectReason, ErrorCode, HistoryQuery, JoinOptions,
    MembersQuery, PresenceMember, SocketOptions, SubscriptionError, Transports,
};
use roomcast_cluster_tests::cluster::ClusterSpec;
use serde_json::{Value, json};

use super::cutter::Cutter;
use super::support::*;

#[tokio::test]
async fn a_new_session_replays_its_rooms_from_the_stored_position() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    let connect = || client(cluster.clients()[0], Transports::WebSocket);
    let (ada, _) = ready(connect().subscribe("/").auth(json!({"identity": "ada"}))).await;
    let start = say(&ada, "a", "zero").await;
    let first = say(&ada, "a", "one").await;
    say(&ada, "b", "two").await;

    let (store, reader) = (MemoryStore::default(), connect());
    let builder = reader.subscribe("/").rooms(["a", "b"]).after(&start);
    let (_, mut events) = ready(builder.store(store.clone())).await;
    let meta = message(&mut events).await.meta.unwrap();
    assert_eq!(
        (meta.offset, meta.rooms),
        (Some(first), vec!["a".to_owned()])
    );
    assert!(meta.at.is_some());
    assert_eq!(meta.sender.unwrap().identity.unwrap(), "ada");
    events.commit().await.unwrap();
    reader.close().await;

    let (_, mut events) = ready(connect().subscribe("/").rooms(["b"]).store(store)).await;
    let gap = gap(&mut events).await;
    assert_eq!((&*gap.reason, gap.rooms_complete), ("rooms_changed", true));
    assert_eq!(message(&mut events).await.args, ["two"]);

    let (plain, mut inbox) = connect().socket("/", SocketOptions::default()).unwrap();
    assert!(
        plain
            .pubsub()
            .join_with(["b"], JoinOptions::new().after(&start))
            .await
            .unwrap()
            .complete
    );
    assert_eq!(soon(inbox.event()).await.unwrap().args, ["two"]);
}

#[tokio::test]
async fn a_second_subscriber_ends_the_first_and_gets_its_unhandled_events() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    for transports in TRANSPORTS {
        let subscriber = || {
            let subscriber = Some(format!("{transports:?}"));
            let options = SocketOptions {
                subscriber,
                ..SocketOptions::default()
            };
            ready(
                client(cluster.clients()[0], transports)
                    .subscribe("/")
                    .rooms(["r"])
                    .options(options),
            )
        };
        let (socket, mut first) = subscriber().await;
        // Without a store, the subscriber may have existed before.
        assert_eq!(gap(&mut first).await.reason, "unknown");
        say(&socket, "r", "handled").await;
        message(&mut first).await;
        first.commit().await.unwrap();
        say(&socket, "r", "unhandled").await;
        message(&mut first).await;

        let (_, mut second) = subscriber().await;
        assert_eq!(message(&mut second).await.args, ["unhandled"]);
        let taken_over = ConnectError::Disconnected(DisconnectReason::TakenOver);
        let ended = soon(first.recv()).await.unwrap();
        assert!(
            matches!(&ended, Err(SubscriptionError::Connect(error)) if *error == taken_over),
            "{ended:?}"
        );
        assert!(first.recv().await.is_none());
        assert_eq!(socket.connected().await, Err(taken_over));
    }
}

#[tokio::test]
async fn a_subscribers_loss_is_reported_until_the_application_has_handled_it() {
    let spec = ClusterSpec::new(1)
        .setting("retention_count", "5")
        .setting("subscriber_events", "5");
    let cluster = nodes(spec).await;
    let connect = || client(cluster.clients()[0], Transports::WebSocket);
    let subscribe = async || {
        let (client, subscriber) = (connect(), Some("mail".to_owned()));
        let options = SocketOptions {
            subscriber,
            ..SocketOptions::default()
        };
        let (socket, events) = ready(client.subscribe("/").rooms(["r"]).options(options)).await;
        (client, socket, events)
    };
    subscribe().await.0.close().await;
    let (writer, _) = ready(connect().subscribe("/")).await;
    for _ in 0..20 {
        say(&writer, "r", "lost").await;
    }
    for is_handled in [false, true] {
        let (client, socket, mut events) = subscribe().await;
        assert_eq!(gap(&mut events).await.reason, "limit");
        if is_handled {
            events.commit().await.unwrap();
        }
        // The node handles this after any `ack`.
        say(&socket, "empty", "").await;
        client.close().await;
    }
    let (_client, socket, mut events) = subscribe().await;
    say(&socket, "r", "no gap").await;
    assert_eq!(message(&mut events).await.args, ["no gap"]);
}

#[tokio::test]
async fn presence_follows_random_changes_through_cuts() {
    let cluster = nodes(ClusterSpec::new(3)).await;
    let cutter = Cutter::start(cluster.clients(), 1).await;
    let connection = client(cutter.addr, Transports::Upgrade);
    let (watcher, _events) = ready(connection.subscribe("/")).await;
    let mut presence = watcher.pubsub().presence("r").await.unwrap();
    assert_eq!(
        watcher.pubsub().presence("r").await.unwrap_err().code,
        ErrorCode::Invalid
    );
    cutter.faults.lock().is_cutting = true;

    let mut model = Vec::new();
    for addr in cluster.clients() {
        let (socket, _) = ready(client(addr, Transports::WebSocket).subscribe("/")).await;
        model.push((socket, false, Value::Null));
    }
    model.sort_by_key(|(socket, ..)| socket.id());
    let mut rng = StdRng::seed_from_u64(1);
    for step in 0..50 {
        if rng.random_ratio(1, 4) {
            connection.cut().await;
        }
        let (socket, is_member, status) = &mut model[rng.random_range(0..3)];
        if rng.random() {
            *status = json!((step % 3 > 0).then_some(step));
            socket.pubsub().set_status(status.clone()).await.unwrap();
        } else if std::mem::replace(is_member, !*is_member) {
            socket.pubsub().leave("r").await.unwrap();
        } else {
            socket.pubsub().join("r").await.unwrap();
        }
        let members = model.iter().filter(|(_, is_member, _)| *is_member);
        let expected = members.map(|(socket, _, status)| (socket.id().unwrap(), status.clone()));
        let shown = |member: PresenceMember| (member.id, member.status);
        while !presence
            .members()
            .into_iter()
            .map(shown)
            .eq(expected.clone())
        {
            soon(presence.changed()).await.unwrap();
        }
    }
    watcher.disconnect();
    while soon(presence.changed()).await.is_ok() {}
}

#[tokio::test]
async fn history_scrolls_back_from_the_last_events_of_a_join() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    let subscribe = || client(cluster.clients()[0], Transports::WebSocket).subscribe("/");
    let (writer, mut own) = ready(subscribe()).await;
    let pubsub = writer.pubsub();
    for number in 0..6_u8 {
        let args = Args::new().json(number).binary(vec![number]);
        pubsub.publish_with_retry("r", "n", args).await.unwrap();
    }
    let joined = pubsub.join_with(["r"], JoinOptions::new().last(1)).await;
    assert!(joined.unwrap().complete);
    assert_eq!(message(&mut own).await.args[0], 5);

    let (socket, mut events) = ready(subscribe().rooms(["r"]).last(2)).await;
    let oldest = message(&mut events).await.meta.unwrap().position().unwrap();
    assert_eq!(message(&mut events).await.args[0], 5);
    let mut query = HistoryQuery::before(oldest);
    for (numbers, more) in [([2, 3], true), ([0, 1], false)] {
        let page = pubsub.history("r", query.limit(2)).await.unwrap();
        assert_eq!((page.events.len(), page.more), (2, more));
        for (event, expected) in page.events.iter().zip(numbers) {
            let (number, binary): (u8, Attachment) = event.decode().unwrap();
            assert_eq!([number, page.attachment(binary).unwrap()[0]], [expected; 2]);
            assert!(event.position().unwrap() < oldest && event.time().is_some());
        }
        query = HistoryQuery::before(page.offset);
    }

    // A new session does not repeat the last events.
    socket.disconnect();
    say(&writer, "r", "missed").await;
    socket.connect();
    assert!(gap(&mut events).await.rooms_complete);
    assert_eq!(message(&mut events).await.args, ["missed"]);
}

#[tokio::test]
async fn a_new_session_gets_the_latest_status() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    let subscribe = || client(cluster.clients()[0], Transports::WebSocket).subscribe("/");
    let ada = subscribe().auth(json!({"identity": "ada"})).rooms(["r"]);
    let (socket, mut events) = ready(ada.status("idle")).await;
    let pubsub = socket.pubsub();
    let page = pubsub.members("r", MembersQuery::default()).await.unwrap();
    assert_eq!(page.members[0].identity(), Some("ada"));
    assert!(page.members[0].is_connected() && page.members[0].since().is_some());

    let (watcher, _) = ready(subscribe()).await;
    let mut presence = watcher.pubsub().presence("r").await.unwrap();
    let mut expect_status = async |status: &str| {
        let is_shown = |it: &PresenceMember| {
            Some(&it.id) == socket.id().as_ref() && it.decode_status().ok() == Some(status)
        };
        while !presence.members().iter().any(is_shown) {
            soon(presence.changed()).await.unwrap();
        }
    };
    expect_status("idle").await;
    let too_large = "x".repeat(2000);
    pubsub.set_status("busy").await.unwrap();
    pubsub.set_status(too_large.clone()).await.unwrap_err();
    socket.disconnect();
    socket.connect();
    gap(&mut events).await;
    expect_status("busy").await;

    let (_, mut events) = subscribe().status(too_large).open().await.unwrap();
    let error = soon(events.ready()).await.unwrap_err();
    assert!(matches!(error, SubscriptionError::Status(_)), "{error}");
}

#[tokio::test]
async fn a_msgpack_node_rejects_the_client_and_names_its_parser() {
    let cluster = nodes(ClusterSpec::new(1).flag("--parser", "msgpack")).await;
    for transports in TRANSPORTS {
        let provider = Auth::fresh(|| async { Ok::<_, String>(json!({})) });
        for (namespace, auth) in [("/", json!({}).into()), ("/chat", provider)] {
            let builder = client(cluster.clients()[0], transports).subscribe(namespace);
            let (socket, mut events) = builder.auth(auth).open().await.unwrap();
            let error = soon(events.ready()).await.unwrap_err().to_string();
            assert!(error.contains("uses the msgpack parser"), "{error}");
            let Err(ConnectError::Rejected(error)) = soon(socket.connected()).await else {
                panic!("the rejection is not final with {transports:?}");
            };
            assert_eq!(error["data"]["code"], "unsupported_parser");
        }
    }
}
