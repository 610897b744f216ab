//! Tests how a connect handles the state machine's results for a client's token and rights.

use async_trait::async_trait;
use roomcast_cluster::{LocalSocket, socket_ref};
use roomcast_engine::CloseReason;
use roomcast_proto::command::{Allowed, Join, Token, op::Kind};
use serde_json::Value;

use super::failure::AttachError;
use super::late::SeenState;
use super::payload::PreviousSession;
use super::plan::{
    MemberData, NamedRoomsPlan, NewSessionPlan, ResumePlan, SessionPlan, SessionTerms,
};
use super::recovery::RecoveryMode;
use super::*;
use crate::socketio::connection::slot::Slots;
use crate::socketio::testing::{Node, handshake, session};
use crate::socketio::{
    Ack, ConnectRequest, Decision, Event, Handler, Io, Known, Namespaces, Operation, Recovery,
    Revocation, Socket, Unadmitted,
};

struct Quiet;

#[async_trait]
impl Handler for Quiet {
    async fn decide_with(
        &self,
        _: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        Ok(Decision::default())
    }

    async fn on_connect(&self, _: &Socket) {}

    async fn on_event(&self, _: &Socket, _: Event, _: Option<Ack>) {}

    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

/// An admitted client with the identity Ann.
#[derive(Default)]
struct Ann {
    token: Token,
    allowed: Option<Allowed>,
    seen: SeenState,
}

/// Returns the client Ann, with a token that was issued at `issued_s`.
fn ann(issued_s: u64, id: &str) -> Ann {
    let token = Token {
        issued_s,
        id: id.to_owned(),
        ..Token::default()
    };
    Ann {
        token,
        ..Ann::default()
    }
}

fn connecting(node: &Node) -> Connecting {
    let handler = crate::socketio::callbacks(Arc::new(Quiet));
    Connecting {
        cluster: Arc::clone(&node.cluster),
        session: session(100),
        handshake: Arc::new(handshake()),
        authenticator: None,
        requires_subscriber_identity: false,
        customer: None,
        namespace: "/".into(),
        slot: Slot::connecting(
            Arc::clone(&handler),
            &Arc::new(Slots::default()),
            node.cluster.memory().connections.charge("/", 0),
            crate::socketio::connection::unfinished::UnfinishedSockets::default().add(),
        ),
        handler,
        connect_queue: Arc::default(),
        opened_at: SeenEntry::default(),
    }
}

async fn connect(
    node: &Node,
    ann: &Ann,
    previous: Option<&LocalSocket>,
) -> Result<AttachedSocket, AttachError> {
    let plan = plan(node, ann, previous);
    connecting(node).attach(&plan, ann.seen).await
}

fn plan(node: &Node, ann: &Ann, previous: Option<&LocalSocket>) -> SessionPlan {
    SessionPlan {
        terms: SessionTerms {
            identity: Some("ann".to_owned()),
            token: Some(ann.token.clone()),
            data: MemberData::Chosen(Bytes::new()),
            recovery: RecoveryMode::Offsets,
            manual: false,
            meta: None,
            has_policy: false,
            named_rooms: NamedRoomsPlan::Absent,
            channel: None,
        },
        resume: previous.map(|socket| ResumePlan {
            previous: PreviousSession {
                pid: Some(socket.pid),
                offset: None,
                replayed: None,
            },
            allowed: ann.allowed.clone(),
        }),
        new_session: NewSessionPlan {
            id: node.cluster.entropy().socket_id(),
            rooms: Vec::new(),
            awaits_setup: false,
        },
    }
}

#[tokio::test]
async fn the_recovery_mode_follows_the_setting_the_library_and_the_request() {
    use RecoveryMode::{EndsSubscriber, Metadata, Off, Offsets, Subscriber};

    let node = Node::start(Namespaces::closed()).await;
    let mut connecting = connecting(&node);
    connecting
        .session
        .set_client(roomcast_engine::ClientKind::Other);
    let (asks, meta) = (r#"{"recovery":true}"#, r#"{"meta":true}"#);
    let durable = r#"{"subscriber":"s","ack":"manual"}"#;
    let ends = r#"{"subscriber":"s","end":true}"#;
    for (agent, has_marker) in [("Dart/3", false), ("Mozilla/5.0", true)] {
        let mut handshake = handshake();
        let agent = http::HeaderValue::from_static(agent);
        handshake.headers.insert("user-agent", agent);
        connecting.handshake = Arc::new(handshake);
        for (setting, auth, expected) in [
            (Recovery::Offered, "{}", Some(Off { has_marker })),
            (Recovery::Offered, meta, Some(Metadata { has_marker })),
            (Recovery::Offered, asks, Some(Offsets)),
            (Recovery::Always, "{}", Some(Offsets)),
            (Recovery::OptIn, meta, Some(Off { has_marker: false })),
            (Recovery::OptIn, durable, Some(Subscriber("s".into()))),
            (Recovery::OptIn, ends, Some(EndsSubscriber("s".into()))),
            (Recovery::Off, asks, Some(Off { has_marker: false })),
            (Recovery::Off, durable, None),
            (Recovery::Off, ends, None),
        ] {
            let payload = ConnectPayload::read(Some(auth.into()), &connecting.handshake);
            let mode = connecting.choose_recovery(&payload.unwrap(), setting);
            assert_eq!(mode.ok(), expected, "{setting:?} {auth}");
        }
    }
    drop(connecting);
    node.end().await;
}

/// A new session would succeed if the revocation were lifted between the two operations.
#[tokio::test]
async fn a_resume_with_a_revoked_token_does_not_fall_back_to_a_new_session() {
    let node = Node::start(Namespaces::closed()).await;
    let Ok(AttachedSocket { local: socket, .. }) = connect(&node, &ann(1, "good"), None).await
    else {
        panic!("nothing was revoked");
    };
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    io.revoke(Revocation::of_token("bad")).await.unwrap();
    let plan = plan(&node, &ann(1, "bad"), Some(&socket));
    let deadline = tokio::time::Instant::now() + roomcast_types::limits::OPERATION_DEADLINE;
    let (resume, seen) = (plan.resume.as_ref().unwrap(), SeenState::default());
    let connecting = connecting(&node);
    let resumed = connecting.resume(&plan.terms, resume, seen, deadline).await;
    assert!(matches!(resumed, Err(AttachError::TokenRevoked)));
    drop(connecting);
    node.end().await;
}

#[tokio::test]
async fn a_revoked_token_is_rejected_and_a_newer_one_is_not() {
    let node = Node::start(Namespaces::closed()).await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let (old, other) = (ann(1_000, "old"), ann(1_000, "other"));
    let Ok(AttachedSocket { local: socket, .. }) = connect(&node, &old, None).await else {
        panic!("nothing was revoked");
    };
    let Ok(AttachedSocket { local: stays, .. }) = connect(&node, &other, None).await else {
        panic!("nothing was revoked");
    };
    io.revoke(Revocation::of_token("old")).await.unwrap();
    assert_eq!(socket.session.closing().await, CloseReason::TokenRevoked);
    assert!(!stays.session.is_closed());
    for previous in [None, Some(&*socket)] {
        let refused = connect(&node, &old, previous).await;
        assert_eq!(outcome::label(&refused), "token_revoked");
    }
    assert_eq!(outcome::label(&connect(&node, &other, None).await), "new");

    io.revoke(Revocation::of_identity("ann")).await.unwrap();
    assert_eq!(stays.session.closing().await, CloseReason::TokenRevoked);
    let refused = connect(&node, &other, Some(&stays)).await;
    assert_eq!(outcome::label(&refused), "token_revoked");
    let newer = ann(u64::MAX, "newer");
    assert_eq!(
        outcome::label(&connect(&node, &newer, Some(&stays)).await),
        "new"
    );
    node.end().await;
}

#[tokio::test]
async fn a_token_from_a_fast_clock_is_revoked_in_every_group() {
    let node = Node::start_with_groups(Namespaces::closed(), 2).await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let fast = ann(1 << 40, "");
    let Ok(AttachedSocket { local: socket, .. }) = connect(&node, &fast, None).await else {
        panic!("nothing was revoked");
    };
    io.revoke(Revocation::of_identity("ann")).await.unwrap();
    assert_eq!(socket.session.closing().await, CloseReason::TokenRevoked);
    let listed = io.revocations().await.unwrap().remove(0);
    assert_eq!(
        (listed.issued_through, listed.complete),
        (Some(1 << 40), true)
    );
    assert_eq!(
        outcome::label(&connect(&node, &fast, None).await),
        "token_revoked"
    );
    for existed in [true, false] {
        let lifted = io.lift_revocation(Revocation::of_identity("ann")).await;
        assert_eq!(lifted, Ok(existed));
    }
    assert_eq!(outcome::label(&connect(&node, &fast, None).await), "new");
    node.end().await;
}

#[tokio::test]
async fn a_resume_leaves_the_rooms_that_its_client_has_lost() {
    let node = Node::start(Namespaces::closed()).await;
    let Ok(AttachedSocket {
        local: socket,
        group,
        ..
    }) = connect(&node, &ann(1, ""), None).await
    else {
        panic!("no connect");
    };
    for (rooms, by_server) in [(["kept", "lost"], false), (["ours", "ours"], true)] {
        let join = Join {
            grant: None,
            socket: Some(socket_ref(&socket)),
            rooms: rooms.map(str::to_owned).into(),
            by_server,
            replay: None,
        };
        let joined = Operation::new(Arc::clone(&group), None, Kind::Join(join));
        joined.await.unwrap();
    }
    let less = Ann {
        allowed: Some(Allowed {
            rooms: Vec::new(),
            prefixes: vec!["k".to_owned()],
            void_grants: Vec::new(),
        }),
        ..ann(1, "")
    };
    assert_eq!(
        outcome::label(&connect(&node, &less, Some(&socket)).await),
        "recovered"
    );
    let view = group.view();
    let session = view.session_by_id(&socket.id).unwrap();
    let rooms: Vec<&str> = session.rooms().map(|room| &**room).collect();
    let own = socket.id.to_string();
    let mut expected = vec!["kept", "ours", own.as_str()];
    expected.sort_unstable();
    assert_eq!(rooms, expected);
    node.end().await;
}

#[tokio::test]
async fn a_delayed_resume_does_not_remove_the_rooms_of_a_newer_connection() {
    let node = Node::start(Namespaces::closed()).await;
    let Ok(AttachedSocket { local: first, .. }) = connect(&node, &ann(1, ""), None).await else {
        panic!("no connect");
    };
    let Ok(AttachedSocket {
        local: newer,
        group,
        recovered: true,
    }) = connect(&node, &ann(2, ""), Some(&first)).await
    else {
        panic!("no resume");
    };
    let join = Join {
        grant: None,
        socket: Some(socket_ref(&newer)),
        rooms: vec!["granted".to_owned()],
        by_server: false,
        replay: None,
    };
    let joined = Operation::new(Arc::clone(&group), None, Kind::Join(join));
    joined.await.unwrap();
    let is_in_room = || {
        group
            .view()
            .session_by_id(&first.id)
            .unwrap()
            .is_in("granted")
    };
    let without_rooms = |entry, session| Ann {
        seen: SeenState {
            entry: Some(entry),
            session,
        },
        allowed: Some(Allowed::default()),
        ..ann(1, "")
    };

    let now = SeenEntry::now(&group);
    let before_rollback = SeenEntry {
        epoch: now.epoch ^ 1,
        index: now.index + 1_000,
    };
    for (entry, seen) in [
        (now, Some((first.id, first.generation))),
        // A node that is far behind has not seen the session at all.
        (SeenEntry { index: 0, ..now }, None),
        (before_rollback, None),
    ] {
        let delayed = connect(&node, &without_rooms(entry, seen), Some(&first)).await;
        assert_eq!(outcome::label(&delayed), "unavailable");
        assert!(is_in_room() && !newer.session.is_closed());
    }

    let current = without_rooms(now, Some((newer.id, newer.generation)));
    let resumed = connect(&node, &current, Some(&first)).await;
    assert_eq!(outcome::label(&resumed), "recovered");
    assert!(!is_in_room());
    node.end().await;
}

/// A handler whose setup waits for a permit, and which acknowledges every event.
#[derive(Clone)]
struct SlowSetup(Arc<tokio::sync::Semaphore>);

#[async_trait]
impl Handler for SlowSetup {
    async fn decide_with(
        &self,
        _: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        Ok(Decision::default())
    }

    async fn on_connect(&self, socket: &Socket) {
        if !socket.recovered() {
            self.0.acquire().await.unwrap().forget();
        }
    }

    async fn on_event(&self, socket: &Socket, _: Event, ack: Option<Ack>) {
        socket.join("room").await.unwrap();
        ack.unwrap().send(true);
    }

    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

/// The first connection stays open, as it does if its node has not noticed a break.
#[tokio::test]
async fn a_session_is_recoverable_only_after_its_first_connect_handler() {
    use serde_json::json;
    for mut auth in [json!({}), json!({ "subscriber": "s", "ack": "manual" })] {
        let handler = SlowSetup(Arc::new(tokio::sync::Semaphore::new(0)));
        let node = Node::start(Namespaces::closed().open("/", handler.clone())).await;
        let mut connect = async || {
            let mut wire = node.client().await;
            wire.send(&format!("40{auth}")).await;
            let reply: Value = serde_json::from_str(&wire.next().await[2..]).unwrap();
            let is_recovered = auth["pid"] == reply["pid"];
            auth["pid"] = reply["pid"].clone();
            (wire, is_recovered)
        };
        let (_first, _) = connect().await;
        let (mut second, is_recovered) = connect().await;
        assert!(!is_recovered);
        handler.0.add_permits(2);
        second.send(r#"421["e"]"#).await;
        while second.next().await != "431[true]" {}
        assert!(connect().await.1);
        node.end().await;
    }
}
