//! Tests a namespace that webhooks serve: the requests, the effects of responses, and what clients
//! see when the application is slow, faulty or down.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use parking_lot::Mutex;
use ring::hmac;
use roomcast_client::{Args, Client, Inbox, Notice, Socket, SocketOptions};
use roomcast_proto::engineio::base64;
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};

use crate::node::{LIMIT, Node};

/// How the application responds to the next message of a type.
#[derive(Clone)]
enum Turn {
    Answer(StatusCode, Value),
    /// A bare receipt, as many frameworks send it.
    Say(&'static str),
    /// The application asks for a retry after this many seconds.
    Later(u32),
    /// The application responds after the test has released it.
    Held(Arc<tokio::sync::Notify>, Value),
    /// The application responds too late.
    Hang,
}

/// A mock application, with its received requests and scripted responses.
#[derive(Default)]
struct Application {
    asked: Mutex<Vec<(Option<String>, Value)>>,
    /// The scripted responses by message type. By default, a connect is accepted.
    turns: Mutex<Vec<(&'static str, VecDeque<Turn>)>>,
    /// The byte of which the signing secret has 32.
    secret: AtomicU8,
}

impl Application {
    /// Starts the application on its own port.
    async fn start() -> (Arc<Self>, SocketAddr) {
        let application = Arc::new(Self::default());
        application.secret.store(7, Relaxed);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let addr = listener.local_addr().expect("an address");
        let router = Router::new().route("/hooks", post(asked));
        let router = router.with_state(Arc::clone(&application));
        tokio::spawn(async move { axum::serve(listener, router).await });
        (application, addr)
    }

    fn turns(&self, kind: &'static str, turns: impl IntoIterator<Item = Turn>) {
        self.turns.lock().push((kind, turns.into_iter().collect()));
    }

    fn answers(&self, kind: &'static str, answer: Value) {
        self.turns(kind, [Turn::Answer(StatusCode::OK, answer)]);
    }

    fn turn(&self, kind: &str) -> Turn {
        let mut turns = self.turns.lock();
        let found = turns
            .iter_mut()
            .find(|(of, turns)| *of == kind && !turns.is_empty());
        let turn = found.and_then(|(_, turns)| turns.pop_front());
        let default = match kind {
            "connect" => json!({ "accept": true }),
            _ => json!({}),
        };
        turn.unwrap_or(Turn::Answer(StatusCode::OK, default))
    }

    /// Waits for this many messages of a type, and returns them with their IDs.
    async fn asked(&self, kind: &str, count: usize) -> Vec<(Option<String>, Value)> {
        let until = Instant::now() + LIMIT;
        loop {
            let mut of_kind = self.asked.lock().clone();
            of_kind.retain(|(_, message)| message["type"] == kind);
            if of_kind.len() >= count {
                return of_kind;
            }
            assert!(Instant::now() < until, "{kind}: {of_kind:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

async fn asked(
    State(application): State<Arc<Application>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let message: Value = serde_json::from_slice(&body).expect("JSON");
    let secret = [application.secret.load(Relaxed); 32];
    assert!(is_signed(&secret, &headers, &body), "{headers:?}");
    let id = headers.get("webhook-id").and_then(|id| id.to_str().ok());
    let kind = message["type"].as_str().expect("a type").to_owned();
    application
        .asked
        .lock()
        .push((id.map(str::to_owned), message));
    match application.turn(&kind) {
        Turn::Answer(status, answer) => (status, answer.to_string()).into_response(),
        Turn::Say(words) => words.into_response(),
        Turn::Later(seconds) => {
            let retry_after = [("retry-after", seconds.to_string())];
            (StatusCode::TOO_MANY_REQUESTS, retry_after).into_response()
        }
        Turn::Held(release, answer) => {
            release.notified().await;
            answer.to_string().into_response()
        }
        Turn::Hang => std::future::pending().await,
    }
}

/// Verifies the signature over exactly these bytes, according to Standard Webhooks.
fn is_signed(secret: &[u8], headers: &HeaderMap, body: &Bytes) -> bool {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let (id, timestamp) = (header("webhook-id"), header("webhook-timestamp"));
    let mut signed = format!("{}.{}.", id.expect("an id"), timestamp.expect("a time"));
    signed.push_str(std::str::from_utf8(body).expect("text"));
    let given = header("webhook-signature").and_then(|given| given.strip_prefix("v1,"));
    let given = base64::decode(given.expect("a version").as_bytes()).expect("base64");
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    hmac::verify(&key, signed.as_bytes(), &given).is_ok()
}

/// A node whose namespace `/app` is served by a webhook.
struct Stage {
    node: Node,
    application: Arc<Application>,
    addr: SocketAddr,
}

/// A document that gives `/app*` to the application at `addr`.
fn document(addr: SocketAddr, secret: u8) -> String {
    format!(
        "webhooks = {{ '/app*' = 'http://{addr}/hooks' }}\n\
         webhook_secret_file = 'FOLDER/secret-{secret}'"
    )
}

impl Stage {
    async fn set() -> Self {
        Self::set_for(LIMIT).await
    }

    /// Starts a node with short webhook timeouts.
    async fn impatient() -> Self {
        Self::set_for(Duration::from_secs(2)).await
    }

    /// Starts a node with the given deadline for all attempts.
    async fn set_for(deadline: Duration) -> Self {
        let (application, addr) = Application::start().await;
        let deadline = format!("{}ms", deadline.as_millis());
        let settings = [("webhook_deadline", &*deadline)];
        Self {
            node: Node::with_document(&settings, &document(addr, 7)).await,
            application,
            addr,
        }
    }

    fn come(&self, auth: Value) -> (Client, Socket, Inbox) {
        let url = format!("ws://{}", self.node.server.client_addr());
        let client = Client::builder([&url]).build().expect("a good URL");
        let options = SocketOptions {
            auth,
            ..SocketOptions::default()
        };
        let (socket, inbox) = client.socket("/app", options).expect("a namespace");
        (client, socket, inbox)
    }

    async fn end(self) {
        self.node.end().await;
    }
}

async fn notice(inbox: &mut Inbox) -> Notice {
    let notice = timeout(LIMIT, inbox.recv()).await;
    notice.expect("nothing comes").expect("the client lives")
}

async fn connected(inbox: &mut Inbox) {
    while !matches!(notice(inbox).await, Notice::Connected(_)) {}
}

async fn ask(socket: &Socket, event: &str, arg: Value) -> Value {
    let answer = socket
        .emit_with_ack(event, Args::new().json(arg), LIMIT)
        .await;
    let answer = answer.expect("an answer");
    answer.values().first().cloned().unwrap_or_default()
}

#[tokio::test]
async fn a_webhook_can_admit_join_emit_and_acknowledge() {
    let stage = Stage::set().await;
    let application = &stage.application;
    application.answers(
        "connect",
        json!({ "identity": "ann", "data": { "hat": "red" } }),
    );
    application.answers(
        "connected",
        json!({ "operations": [
            { "join": ["lobby"] },
            { "emit": { "event": "hello", "args": [1] } },
        ] }),
    );
    let (client, socket, mut inbox) = stage.come(json!({ "name": "ann" }));
    connected(&mut inbox).await;
    let Notice::Event(hello) = notice(&mut inbox).await else {
        panic!("no event");
    };
    assert_eq!((hello.name.as_str(), hello.args), ("hello", vec![json!(1)]));
    let (_, connect) = application.asked("connect", 1).await.remove(0);
    assert_eq!(connect["auth"], json!({ "name": "ann" }));

    application.answers(
        "event",
        json!({
            "operations": [
                { "emit": { "rooms": ["lobby"], "event": "said", "args": ["hi"] } },
                { "leave": ["lobby"] },
            ],
            "answer": [{ "ok": true }],
        }),
    );
    assert_eq!(
        ask(&socket, "say", json!("hi")).await,
        json!({ "ok": true })
    );
    let Notice::Event(said) = notice(&mut inbox).await else {
        panic!("no event");
    };
    assert_eq!(said.args, vec![json!("hi")]);
    let (_, event) = application.asked("event", 1).await.remove(0);
    assert_eq!(
        (&event["event"], &event["args"]),
        (&json!("say"), &json!(["hi"]))
    );
    assert_eq!(event["socket"]["identity"], "ann");
    assert_eq!(event["socket"]["data"], json!({ "hat": "red" }));
    let io = stage.node.server.io().of("/app");
    assert_eq!(
        io.to("lobby").fetch_sockets().await.expect("read"),
        [],
        "it left before its client was answered"
    );

    application.answers(
        "event",
        json!({ "error": { "code": "closed", "message": "come at 8" } }),
    );
    let refused = ask(&socket, "say", json!("hi")).await;
    assert_eq!(
        refused["error"],
        json!({ "code": "closed", "message": "come at 8" })
    );
    client.close().await;
    let (_, gone) = application.asked("disconnect", 1).await.remove(0);
    assert_eq!(gone["socket"]["id"], event["socket"]["id"]);
    stage.end().await;
}

#[tokio::test]
async fn a_rejected_client_gets_a_connect_error_and_an_undecided_one_reconnects() {
    let stage = Stage::impatient().await;
    let application = &stage.application;
    let reject = json!({ "reject": { "message": "not today", "data": { "retry": false } } });
    application.answers("connect", reject.clone());
    application.turns("connect", [Turn::Answer(StatusCode::FORBIDDEN, reject)]);
    for _ in 0..2 {
        let (_client, _socket, mut inbox) = stage.come(json!({}));
        let Notice::ConnectError { data } = notice(&mut inbox).await else {
            panic!("not refused");
        };
        assert_eq!(
            data,
            json!({ "message": "not today", "data": { "retry": false } })
        );
    }
    let broken = Turn::Answer(StatusCode::INTERNAL_SERVER_ERROR, Value::Null);
    application.turns("connect", std::iter::repeat_n(broken, 12));
    let (_client, _socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    stage.end().await;
}

#[tokio::test]
async fn an_emit_reaches_the_whole_namespace_only_with_all() {
    let stage = Stage::set().await;
    let (_client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    for (emit, code) in [
        (json!({ "event": "leak", "rooms": [] }), json!("invalid")),
        (json!({ "event": "leak", "except": "a" }), json!("invalid")),
        (json!({ "event": "news", "all": true }), Value::Null),
    ] {
        let response = json!({ "operations": [{ "emit": emit }], "answer": [{}] });
        stage.application.answers("event", response);
        assert_eq!(ask(&socket, "go", json!(1)).await["error"]["code"], code);
    }
    let Notice::Event(first) = notice(&mut inbox).await else {
        panic!("no event");
    };
    assert_eq!(first.name, "news");
    stage.end().await;
}

#[tokio::test]
async fn retries_share_one_id_and_a_hung_webhook_leaves_the_outcome_unknown() {
    let stage = Stage::impatient().await;
    let application = &stage.application;
    let (_client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    let busy = Turn::Answer(StatusCode::SERVICE_UNAVAILABLE, Value::Null);
    let fine = Turn::Answer(StatusCode::OK, json!({ "answer": ["late"] }));
    application.turns("event", [busy, Turn::Hang, fine]);
    assert_eq!(ask(&socket, "a", Value::Null).await, "late");
    let ids = application.asked("event", 3).await;
    assert!(
        ids[0].0.is_some() && ids.iter().all(|(id, _)| *id == ids[0].0),
        "{ids:?}"
    );

    application.turns("event", std::iter::repeat_n(Turn::Hang, 12));
    let unknown = ask(&socket, "b", Value::Null).await;
    assert_eq!(unknown["error"]["code"], "unknown_outcome");
    application.turns.lock().clear();
    let wrong = Turn::Answer(StatusCode::NOT_FOUND, Value::Null);
    application.turns("event", [wrong]);
    let failed = ask(&socket, "c", Value::Null).await;
    assert_eq!(
        failed["error"]["code"], "internal",
        "what is final is not tried again"
    );
    stage.end().await;
}

#[tokio::test]
async fn an_empty_response_completes_a_connected_or_an_event_request() {
    let stage = Stage::set().await;
    let application = &stage.application;
    for words in [
        "OK",
        "null",
        r#"{"operations":null,"answer":null}"#,
        r#"{"ok":true}"#,
    ] {
        application.turns("connected", [Turn::Say(words)]);
        let (_client, socket, mut inbox) = stage.come(json!({}));
        let Notice::Connected(_) = notice(&mut inbox).await else {
            panic!("{words}: not connected at the first attempt");
        };
        application.turns("event", [Turn::Say(words)]);
        socket.emit("a", Args::new()).expect("it is connected");
        application.answers("event", json!({ "answer": ["still there"] }));
        assert_eq!(
            ask(&socket, "b", Value::Null).await,
            "still there",
            "{words}"
        );
    }
    stage.end().await;
}

#[tokio::test]
async fn a_busy_webhook_is_retried_according_to_retry_after() {
    let stage = Stage::set().await;
    let application = &stage.application;
    let (_client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    let fine = Turn::Answer(StatusCode::OK, json!({ "answer": ["done"] }));
    application.turns("event", [Turn::Later(1), fine]);
    let asked = Instant::now();
    assert_eq!(ask(&socket, "a", Value::Null).await, "done");
    assert!(asked.elapsed() >= Duration::from_secs(1));
    assert_eq!(
        application.asked("event", 2).await.len(),
        2,
        "not in between"
    );
    // The delay exceeds the client's deadline, so the node does not wait for it.
    application.turns("event", [Turn::Later(3600)]);
    let unknown = ask(&socket, "b", Value::Null).await;
    assert_eq!(unknown["error"]["code"], "unknown_outcome");
    stage.end().await;
}

#[tokio::test]
async fn the_node_handles_offset_acks_without_calling_the_webhook() {
    let stage = Stage::set().await;
    let (_client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    let io = stage.node.server.io().of("/app");
    let offset = io.emit("e", 1).await.expect("it is written");
    let answer = ask(&socket, "ack", json!(offset.to_string())).await;
    assert_eq!(answer["ok"], true, "{answer}");
    stage
        .application
        .answers("event", json!({ "answer": ["mine"] }));
    assert_eq!(ask(&socket, "ack", json!("order-7")).await, "mine");
    stage.end().await;
}

#[tokio::test]
async fn a_join_with_a_starting_point_replays_the_room() {
    let stage = Stage::set().await;
    let operations = json!([
        { "emit": { "event": "start" } },
        { "emit": { "rooms": ["a"], "event": "missed" } },
    ]);
    stage
        .application
        .answers("connected", json!({ "operations": operations }));
    let (client, socket, mut inbox) = stage.come(json!({}));
    let start = inbox.event().await.unwrap().offset.unwrap().to_string();
    let join = json!({ "operations": [{ "join": ["a"], "after": start }], "answer": [1] });
    stage.application.answers("event", join);
    ask(&socket, "enter", json!(1)).await;
    assert!(matches!(notice(&mut inbox).await, Notice::Event(event) if event.name == "missed"));
    client.close().await;
    stage.end().await;
}

#[tokio::test]
async fn an_error_page_admits_no_client_and_reaches_no_client() {
    let stage = Stage::set().await;
    let page = Turn::Say("<b>Fatal error</b>: secret");
    let error = |status| Turn::Answer(status, json!({ "error": "secret" }));
    let redirect = Turn::Answer(StatusCode::FOUND, json!({}));
    let undecided = ["", "OK", "null"].map(Turn::Say);
    // Each failure gets a new client, because a client's delay grows with each attempt.
    for failure in undecided.into_iter().chain([page.clone(), redirect]) {
        let turns = [failure, error(StatusCode::FORBIDDEN)];
        stage.application.turns("connect", turns);
        let (_client, _socket, mut inbox) = stage.come(json!({}));
        let rejection = loop {
            match notice(&mut inbox).await {
                Notice::Connected(_) => panic!("the client was admitted"),
                Notice::ConnectError { data } => break data,
                _ => {}
            }
        };
        assert_eq!(rejection, json!({ "message": "forbidden" }));
    }
    let (_client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    for turn in [page, error(StatusCode::OK), error(StatusCode::BAD_REQUEST)] {
        stage.application.turns("event", [turn]);
        assert_eq!(
            ask(&socket, "a", Value::Null).await["error"],
            json!({ "code": "internal", "message": "the application failed" })
        );
    }
    stage.end().await;
}

#[tokio::test]
async fn an_invalid_operation_does_not_cancel_a_leave_or_a_disconnect() {
    let stage = Stage::set().await;
    let (_client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    let invalid = json!({ "acknowledge": "no offset" });
    for operations in [
        json!([{ "join": ["a"] }]),
        json!([invalid, { "leave": ["a"] }, { "join": ["a"] }]),
        json!([invalid, { "disconnect": false }]),
    ] {
        let response = json!({ "operations": operations, "answer": [] });
        stage.application.answers("event", response);
    }
    ask(&socket, "enter", Value::Null).await;
    assert_eq!(ask(&socket, "exit", Value::Null).await["ok"], false);
    assert_eq!(
        stage
            .node
            .server
            .io()
            .of("/app")
            .to("a")
            .fetch_sockets()
            .await
            .expect("read"),
        []
    );
    socket.emit("ban", Args::new()).expect("it is connected");
    stage.application.asked("disconnect", 1).await;
    stage.end().await;
}

/// Sends two events as `ann`, and holds the first one's response, which broadcasts with a key.
async fn hold_first_event(stage: &Stage) -> (Client, Arc<tokio::sync::Notify>, Value) {
    let (application, release) = (&stage.application, Arc::default());
    application.answers("connect", json!({ "identity": "ann" }));
    let emit = json!({ "operations": [{ "emit": { "rooms": ["r"], "event": "e", "key": "k" } }] });
    application.turns("event", [Turn::Held(Arc::clone(&release), emit.clone())]);
    let (client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    for name in ["first", "second"] {
        let unanswered = socket.emit_with_ack(name, Args::new(), Duration::from_millis(200));
        assert!(unanswered.await.is_err());
    }
    application.asked("event", 1).await;
    (client, release, emit)
}

async fn stored_events(stage: &Stage) -> usize {
    let io = stage.node.server.io().of("/app");
    let page = io
        .history("r", roomcast::socketio::HistoryFrom::Oldest, 10)
        .await;
    page.expect("a page").events.len()
}

#[tokio::test]
async fn a_broadcast_is_stored_once_even_if_its_sender_has_left() {
    let stage = Stage::set().await;
    let (client, release, emit) = hold_first_event(&stage).await;
    client.close().await;
    let io = stage.node.server.io().of("/app");
    until_empty(&io).await;
    release.notify_one();
    stage.application.asked("disconnect", 1).await;
    assert_eq!(stored_events(&stage).await, 1);

    // The key has the user's scope, so the client's retry is recognized.
    stage
        .application
        .answers("connect", json!({ "identity": "ann" }));
    let mut retry = emit;
    retry["answer"] = json!(["done"]);
    stage.application.answers("event", retry);
    let (_client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    assert_eq!(ask(&socket, "first", json!(1)).await, "done");
    assert_eq!(stored_events(&stage).await, 1);
    stage.end().await;
}

/// A revoked client may have reconnected as a guest, whose disconnect can arrive first.
async fn wait_for_disconnect_of(stage: &Stage, identity: &str) {
    for count in 1..=2 {
        let disconnects = stage.application.asked("disconnect", count).await;
        if disconnects[count - 1].1["socket"]["identity"] == identity {
            return;
        }
    }
    panic!("the webhook received no disconnect of {identity}");
}

#[tokio::test]
async fn a_revoked_users_waiting_events_are_dropped() {
    let stage = Stage::set().await;
    let (client, release, _) = hold_first_event(&stage).await;
    let revocation = roomcast::Revocation::of_identity("ann");
    stage.node.server.io().revoke(revocation).await.unwrap();
    client.close().await;
    release.notify_one();
    wait_for_disconnect_of(&stage, "ann").await;
    assert_eq!(stage.application.asked("event", 1).await.len(), 1);
    assert_eq!(stored_events(&stage).await, 0);
    stage.end().await;
}

#[tokio::test]
async fn a_revoked_users_event_is_not_retried() {
    let stage = Stage::set().await;
    let application = &stage.application;
    application.answers("connect", json!({ "identity": "ann" }));
    application.turns("event", std::iter::repeat_n(Turn::Later(1), 10));
    let (client, socket, mut inbox) = stage.come(json!({}));
    connected(&mut inbox).await;
    socket.emit("first", Args::new()).expect("it is connected");
    application.asked("event", 1).await;
    let revocation = roomcast::Revocation::of_identity("ann");
    stage.node.server.io().revoke(revocation).await.unwrap();
    let before = application.asked("event", 1).await.len();
    client.close().await;
    // The disconnect follows the event's last attempt.
    wait_for_disconnect_of(&stage, "ann").await;
    // One attempt may have been on its way.
    assert!(application.asked("event", 1).await.len() <= before + 1);
    stage.end().await;
}

#[tokio::test]
async fn a_session_that_loses_its_connection_before_its_rooms_is_not_recovered() {
    let stage = Stage::set().await;
    let release = Arc::<tokio::sync::Notify>::default();
    let join = json!({ "operations": [{ "join": ["lobby"] }] });
    stage
        .application
        .turns("connected", [Turn::Held(Arc::clone(&release), join)]);
    let open = async |auth: Value| {
        let mut wire = Wire::connect(stage.node.server.client_addr(), "&recovery=1")
            .await
            .unwrap();
        let connected = wire.connect_namespace("/app", &auth).await.unwrap();
        (wire, connected)
    };
    let (wire, connected) = open(json!({})).await;
    stage.application.asked("connected", 1).await;
    let io = stage.node.server.io().of("/app");
    assert_eq!(io.fetch_sockets().await.expect("read").len(), 1);
    drop(wire);
    until_empty(&io).await;
    release.notify_one();

    let _wire = open(json!({ "pid": connected.text("/pid").unwrap() })).await;
    let (_, second) = stage.application.asked("connected", 2).await.remove(1);
    assert_eq!(second["recovered"], false);
    stage.end().await;
}

/// Waits until a namespace has no session.
async fn until_empty(io: &roomcast::Io) {
    use roomcast_testkit::wait::{ensure, eventually};
    let attempt = || async {
        ensure(
            io.fetch_sockets().await.expect("read").is_empty(),
            "a session remains",
        )
    };
    eventually(LIMIT, std::time::Duration::from_millis(5), attempt).await;
}

#[tokio::test]
async fn a_new_secret_signs_the_next_request_and_closes_no_socket() {
    let stage = Stage::set().await;
    let mut client = stage.node.client().await;
    client.send("40/app,").await;
    client.connected("/app").await;
    stage.application.asked("connected", 1).await;
    assert_eq!(stage.node.apply(&document(stage.addr, 8)).await, [""; 0]);
    stage.application.secret.store(8, Relaxed);
    client.send(r#"42/app,["e"]"#).await;
    stage.application.asked("event", 1).await;
    stage.end().await;
}

#[tokio::test]
async fn clients_reconnect_when_their_namespace_gains_changes_or_loses_its_webhook() {
    let node = Node::with_document(&[], "").await;
    let (first, second) = (Application::start().await, Application::start().await);
    let connected = async || {
        let mut client = node.client().await;
        client.send("40/app,").await;
        client.connected("/app").await;
        client
    };
    let (mut client, mut from) = (connected().await, "the built-in handler".to_owned());
    for webhook in [Some(&first), Some(&second), None] {
        let text = webhook.map_or_else(String::new, |(_, addr)| document(*addr, 7));
        let to = match webhook {
            Some((_, addr)) => format!("the webhook http://{addr}/hooks"),
            None => "the built-in handler".to_owned(),
        };
        let loss =
            format!("clients of /app* reconnect, and move with their rooms from {from} to {to}");
        assert_eq!(node.apply(&text).await, [loss + ": 1 connected session"]);
        assert_eq!(client.next_or_end().await, None);
        (client, from) = (connected().await, to);
        if let Some((application, _)) = webhook {
            application.asked("connected", 1).await;
        }
    }
    // Each application has had one client, and the last request is still signed.
    for (application, _) in [first, second] {
        application.asked("disconnect", 1).await;
        assert_eq!(application.asked("connect", 1).await.len(), 1);
    }
    node.end().await;
}
