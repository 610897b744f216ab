//! Tests the moderation operations and admission control on a node.

use std::sync::Arc;

use axum::body::Body;
use http::Request;
use roomcast_proto::Offset;
use roomcast_proto::api::{self, DeleteEventRequest, RevocationsRequest};
use tower::ServiceExt;

use super::*;
use crate::api::http::json;
use crate::socketio::testing::Node;
use crate::socketio::{FollowOptions, HistoryFrom, Namespaces, Revocation, What};

async fn start() -> (Node, Io, Operations) {
    let node = Node::start_with_groups(Namespaces::closed(), 2).await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let operations = Operations::default();
    operations.unlock(io.clone());
    (node, io, operations)
}

#[tokio::test]
async fn pages_list_each_revocation_once() {
    let (node, io, operations) = start().await;
    for name in ["token:b", "a"] {
        io.revoke(Revocation::of_token(name)).await.unwrap();
        io.revoke(Revocation::of_identity(name)).await.unwrap();
    }
    let mut after = String::new();
    for next in ["identity:a", "identity:token:b", "token:a", ""] {
        let request = RevocationsRequest { after, limit: 1 };
        let page = operations.revocations(&request).await.unwrap();
        assert_eq!((page.revocations.len(), &*page.next), (1, next));
        assert!(page.revocations[0].complete);
        after = page.next;
    }
    node.end().await;
}

fn deletion(namespace: &str, offset: Offset) -> DeleteEventRequest {
    DeleteEventRequest {
        namespace: namespace.to_owned(),
        offset: offset.to_string(),
    }
}

#[tokio::test]
async fn simultaneous_and_repeated_deletions_publish_one_notice_to_each_room() {
    let (node, io, operations) = start().await;
    let spam = io.to(["a", "b"]).except("c").emit("spam", ());
    let spam = spam.await.unwrap();
    let delete = |namespace| operations.delete_event(deletion(namespace, spam));
    let (other, first, second) = tokio::join!(delete("/other"), delete("/"), delete("/"));
    assert_eq!(other.unwrap_err().code.word(), "not_found");
    assert!(first.is_ok() && second.is_ok() && delete("/").await.is_ok());
    for room in ["a", "b"] {
        let page = io.history(room, HistoryFrom::After(spam), 9).await.unwrap();
        let [(_, notice)] = &page.events[..] else {
            panic!("{page:?}");
        };
        let expected = format!(r#"["roomcast:deleted",{{"offset":"{spam}"}}]"#);
        assert_eq!(
            (&*notice.event, notice.except.len()),
            (expected.as_bytes(), 0)
        );
    }
    let read = operations.event("/".into(), &spam.to_string()).await;
    assert_eq!(read.unwrap_err().code.word(), "not_found");
    node.end().await;
}

#[tokio::test]
async fn an_event_on_behalf_of_a_user_is_read_with_that_user_and_the_origin_of_the_server() {
    let (node, _, operations) = start().await;
    let publish = |identity: &str| {
        operations.publish(api::PublishRequest {
            target: Some(api::Target {
                all: true,
                ..Default::default()
            }),
            event: Some(api::Event {
                name: "chat".into(),
                ..Default::default()
            }),
            key: Some("k".into()),
            sender: Some(api::Sender {
                identity: Some(identity.into()),
                data: "[1]".into(),
                ..Default::default()
            }),
            ..Default::default()
        })
    };
    let offset = publish("ada").await.unwrap().offset;
    assert!(publish("ada").await.unwrap().duplicate);
    assert_eq!(publish("bob").await.unwrap_err().code, Code::KeyReused);
    assert_eq!(publish("").await.unwrap_err().code, Code::Invalid);
    let request = |namespace: &str| api::HistoryRequest {
        namespace: namespace.into(),
        event: offset.clone(),
        ..Default::default()
    };
    let mut page = operations.history(request("/")).await.unwrap();
    let event = page.events.remove(0);
    let sender = event.sender.unwrap();
    assert_eq!((&*event.origin, &*sender.id), ("server", ""));
    assert_eq!(
        (sender.identity.unwrap(), sender.data),
        ("ada".into(), "[1]".into())
    );
    let foreign = operations.history(request("/other")).await;
    assert_eq!(foreign.unwrap_err().code.word(), "not_found");
    node.end().await;
}

#[tokio::test]
async fn rooms_without_members_are_listed_on_request_until_their_events_are_deleted() {
    let (node, _, operations) = start().await;
    let mut offsets = Vec::new();
    for room in ["a", "b", "b", "c", "d"] {
        let request = api::PublishRequest {
            target: Some(api::Target {
                rooms: vec![room.into()],
                ..Default::default()
            }),
            event: Some(api::Event {
                name: "note".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        offsets.push(operations.publish(request).await.unwrap().offset);
    }
    let deletion = DeleteEventRequest {
        offset: offsets[3].clone(),
        ..Default::default()
    };
    operations.delete_event(deletion).await.unwrap();
    let request = |search: &str, after: &str| api::RoomsRequest {
        search: search.into(),
        after: after.into(),
        limit: 2,
        ..Default::default()
    };
    assert_eq!(operations.rooms(request("", "")).await.unwrap().rooms, []);
    for (search, after, rooms, next) in [
        ("", "", &[("a", 0, 1), ("b", 0, 2)][..], "b"),
        ("", "b", &[("d", 0, 1)], ""),
        ("B", "", &[("b", 0, 2)], ""),
    ] {
        let page = operations.room_sizes(request(search, after)).await.unwrap();
        let listed = Vec::from_iter(page.rooms.iter().map(|it| (&*it.0, it.1, it.2)));
        assert_eq!((&*listed, &*page.next), (rooms, next));
    }
    node.end().await;
}

#[tokio::test]
async fn a_deleted_event_is_in_no_history_and_no_replay() {
    let (node, io, operations) = start().await;
    let first = io.to("r").emit("first", ()).await.unwrap();
    let spam = io.to("r").emit("spam", ()).await.unwrap();
    let last = io.to("r").emit("last", ()).await.unwrap();
    for (namespace, error) in [("/other", Some("not_found")), ("/", None), ("/", None)] {
        let deleted = operations.delete_event(deletion(namespace, spam));
        assert_eq!(deleted.await.err().map(|it| it.code.word()), error);
    }
    let page = io.history("r", HistoryFrom::After(first), 9).await.unwrap();
    let [(kept, _), _notice] = &page.events[..] else {
        panic!("{page:?}");
    };
    assert_eq!((kept, page.complete), (&last.to_string(), true));
    let options = FollowOptions {
        after: Some(first),
        ..FollowOptions::default()
    };
    let mut follow = io.follow(options).unwrap();
    assert!(matches!(follow.next().await.unwrap().what, What::Mark));
    assert_eq!(follow.next().await.unwrap().offset, last);
    node.end().await;
}

#[tokio::test]
async fn notices_do_not_displace_the_last_events() {
    let (node, io, _) = start().await;
    let honest = io.to("r").emit("honest", ()).await.unwrap();
    let spam = io.to("r").emit("spam", ()).await.unwrap();
    assert_eq!(io.delete_event(spam).await, Ok(true));
    let page = io.history("r", HistoryFrom::Last(1), 9).await.unwrap();
    let offsets = Vec::from_iter(page.events.into_iter().map(|(offset, _)| offset));
    assert_eq!(offsets, [honest.to_string()]);
    node.end().await;
}

#[tokio::test]
async fn a_batch_stops_only_the_namespace_of_a_publish_that_was_not_applied() {
    let (node, _, operations) = start().await;
    let publish = |(namespace, name, age_ms): (&str, &str, u32)| {
        Ok(api::PublishRequest {
            namespace: namespace.into(),
            target: Some(api::Target {
                all: true,
                ..Default::default()
            }),
            event: Some(api::Event {
                name: name.into(),
                ..Default::default()
            }),
            key: Some(name.into()),
            age_ms,
            ..Default::default()
        })
    };
    let entries = [
        ("/a", "connect", 0),
        ("/a", "first", 0),
        ("/a", "too-old", u32::MAX),
        ("/b", "other", 0),
        ("/a", "successor", 0),
    ];
    let batch = operations.publish_batch(entries.map(publish).into(), None, messages::error_of);
    let codes = batch
        .await
        .unwrap()
        .outcomes
        .into_iter()
        .map(|it| match it.outcome {
            Some(api::publish_batch_response::outcome::Outcome::Error(error)) => error.code,
            _ => "ok".to_owned(),
        });
    let codes = Vec::from_iter(codes);
    assert_eq!(codes[..4], ["invalid", "ok", "key_expired", "ok"]);
    // The successor is applied only if the rejection preceded its submission.
    assert!(["unavailable", "ok"].contains(&&*codes[4]), "{codes:?}");
    node.end().await;
}

#[tokio::test]
async fn a_full_gate_rejects_only_the_batches_and_the_history_of_its_namespace() {
    let (node, io, operations) = start().await;
    let router = json::router(Arc::new(operations));
    let batches = io.admission().batches.enter("/busy", 1 << 30).await;
    let history = io.admission().history.enter("/busy", 1 << 30).await;
    let statuses = async |name: &str| {
        let body = format!(r#"{{"publishes":[{{"namespace":"{name}","rooms":"r","event":"e"}}]}}"#);
        let post = Request::post("/v1/publish-batch").header("content-type", "application/json");
        let get = Request::get(format!("/v1/history?namespace={name}&room=r"));
        let send = |request: Result<Request<Body>, _>| router.clone().oneshot(request.unwrap());
        let responses = tokio::join!(send(post.body(body.into())), send(get.body(Body::empty())));
        [responses.0, responses.1].map(|it| it.unwrap().status())
    };
    assert_eq!(
        statuses("busy").await,
        [messages::http_status(Code::Overloaded); 2]
    );
    assert_eq!(statuses("/quiet").await, [200; 2]);
    drop((batches, history));
    assert_eq!(statuses("/busy").await, [200; 2]);
    node.end().await;
}
