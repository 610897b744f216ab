//! Tests how documents affect the clients of a real one-node cluster.

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::*;
use crate::auth::jwt::{self, Keys};
use crate::pubsub::Pubsub;
use crate::socketio::testing::{Node, Wire};
use crate::socketio::{Ack, ConnectRequest, Decision, Event, Handler, Known, Socket, Unadmitted};

const OLD: &str = "a secret of thirty-two bytes or more";
const NEW: &str = "another secret with at least 32 bytes";
const KEYS: &str = "jwt_secret_file = 'secret'\njwt_audience = 'rooms'";
const POLICY: &str = "['/']\n'chat:*' = 'join publish'\n['/o-{org}']\n['/app'.guests]";
/// The reasons of the close frames for a temporary failure.
const RETRY: [&str; 2] = ["overloaded", "no quorum"];

/// An application that admits each client when it gets a permit.
struct Slow(Arc<[Semaphore; 2]>);

#[async_trait]
impl Handler for Slow {
    async fn decide_with(
        &self,
        _: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let [asked, allowed] = &*self.0;
        asked.add_permits(1);
        allowed.acquire().await.unwrap().forget();
        Ok(Decision::default())
    }

    async fn on_connect(&self, _: &Socket) {}
    async fn on_event(&self, _: &Socket, _: Event, _: Option<Ack>) {}
    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

struct Served {
    node: Node,
    clients: Arc<ClientAccess>,
    mode: Mode,
    has_lease: Arc<AtomicBool>,
    slow: Arc<[Semaphore; 2]>,
}

impl Served {
    async fn start(mode: Mode) -> Self {
        let mut config = ServeConfig::defaults();
        config.mode = mode;
        config.observing.admin_ui = Some("/admin".to_owned());
        let has_lease = Arc::new(AtomicBool::new(true));
        let lease = Arc::clone(&has_lease);
        let live = LiveDocument::gated(move || {
            lease
                .load(Ordering::Relaxed)
                .then_some(())
                .ok_or_else(String::new)
        });
        let clients = ClientAccess::new(&config, live, 1 << 30);
        let builtin = match mode {
            Mode::Production => Pubsub::for_production(clients.authorizer()),
            Mode::Development => Pubsub::default().with_authorizer(clients.authorizer()),
        };
        let slow = Arc::new([0, 0].map(Semaphore::new));
        let namespaces = Namespaces::closed()
            .open("/app", Pubsub::default())
            .open("/admin", Pubsub::default())
            .open("/slow", Slow(Arc::clone(&slow)))
            .open_every_other(builtin);
        Self {
            node: Node::start(clients.protect(namespaces)).await,
            clients,
            mode,
            has_lease,
            slow,
        }
    }

    fn document(&self, text: &str, secrets: &str) -> Document {
        Document::of(self.mode, text, &[("secret", secrets)])
    }

    async fn load(&self, document: Option<Document>) {
        let document = document.map(Arc::new);
        self.clients.switch(document.as_ref()).unwrap();
        self.clients.live.replace(document);
        self.clients.settle().await;
    }

    async fn apply(&self, text: &str) {
        self.load(Some(self.document(text, OLD))).await;
    }

    async fn send_connect(&self, namespace: &str, auth: &Value) -> Wire {
        let mut wire = self.node.client().await;
        wire.send(&format!("40{namespace},{auth}")).await;
        wire
    }

    /// Returns a client whose connect handler has run, and the payload of its CONNECT.
    async fn connect(&self, namespace: &str, auth: &Value) -> (Wire, Value) {
        let mut wire = self.send_connect(namespace, auth).await;
        let text = wire.next().await;
        assert!(text.starts_with("40"), "{text}");
        ping(&mut wire, namespace).await;
        let payload = serde_json::from_str(&text[text.find('{').unwrap()..]);
        (wire, payload.unwrap())
    }

    async fn losses(&self, text: &str, secrets: &str) -> Vec<String> {
        let (document, mut losses) = (self.document(text, secrets), Losses::default());
        self.clients.preview(&document, &mut losses).await;
        let Value::Object(all) = json!(losses) else {
            panic!("losses are a map");
        };
        let line =
            |(what, units): (String, Value)| format!("{what}: {}", units["connected session"]);
        all.into_iter().map(line).collect()
    }
}

/// Waits for the acknowledgement of a harmless request.
async fn ping(wire: &mut Wire, namespace: &str) {
    wire.send(&format!(r#"42{namespace},1["leave","none"]"#))
        .await;
    while !wire.next().await.starts_with("43") {}
}

async fn expect_retry(mut wire: Wire) {
    let (_, reason) = wire.closed().await;
    assert!(RETRY.contains(&reason.as_str()), "{reason}");
}

fn login(org: &str) -> Value {
    let now_s = roomcast_platform::clock::unix_time().as_secs();
    let (iat, exp) = (now_s, now_s + 3600);
    let claims = json!({ "sub": "ada", "aud": "rooms", "org": org, "iat": iat, "exp": exp });
    json!({ "token": jwt::sign(claims.as_object().unwrap(), OLD), "recovery": true })
}

#[tokio::test]
async fn without_a_document_or_a_lease_every_client_retries_and_keeps_its_session() {
    let served = Served::start(Mode::Production).await;
    let text = format!("{KEYS}\n{POLICY}");
    for namespace in ["/", "/app", "/admin"] {
        served.load(None).await;
        expect_retry(served.send_connect(namespace, &login("a")).await).await;
        served.apply(&text).await;
        let (mut wire, first) = served.connect(namespace, &login("a")).await;
        let mut resume = login("a");
        resume["pid"] = first["pid"].clone();

        served.has_lease.store(false, Ordering::Relaxed);
        expect_retry(served.send_connect(namespace, &resume).await).await;
        ping(&mut wire, namespace).await;
        served.has_lease.store(true, Ordering::Relaxed);

        served.load(None).await;
        expect_retry(wire).await;
        expect_retry(served.send_connect(namespace, &resume).await).await;
        served.apply(&text).await;
        assert_eq!(
            served.connect(namespace, &resume).await.1["sid"],
            first["sid"]
        );
    }
    served.node.end().await;
}

#[tokio::test]
async fn a_connect_whose_admission_spans_two_documents_is_retried() {
    let served = Served::start(Mode::Development).await;
    served.apply("").await;
    let wire = served.send_connect("/slow", &json!({})).await;
    let [asked, allowed] = &*served.slow;
    asked.acquire().await.unwrap().forget();
    served.apply("retention = '1h'").await;
    allowed.add_permits(1);
    expect_retry(wire).await;
    served.node.end().await;
}

#[tokio::test]
async fn guests_are_closed_when_tokens_become_required() {
    let served = Served::start(Mode::Production).await;
    served.apply("['/'.guests]").await;
    let guest = json!({});
    let (closed, _) = served.connect("/app", &guest).await;
    let (mut allowed, _) = served.connect("/", &guest).await;
    let (mut admin, _) = served.connect("/admin", &guest).await;
    let text = format!("{KEYS}\n['/'.guests]");
    assert_eq!(
        served.losses(&text, OLD).await,
        ["a namespace without a table no longer admits guests: 1"]
    );
    served.apply(&text).await;
    expect_retry(closed).await;
    ping(&mut allowed, "/").await;
    ping(&mut admin, "/admin").await;
    let rejection = served.send_connect("/app", &guest).await.next().await;
    assert!(rejection.contains("token_missing"), "{rejection}");

    served.apply("['/'.guests]").await;
    served
        .connect("/app", &json!({ "token": "not checked" }))
        .await;
    served.node.end().await;
}

#[tokio::test]
async fn a_client_is_asked_at_once_for_a_token_that_the_new_document_accepts() {
    let served = Served::start(Mode::Production).await;
    served.apply(&format!("{KEYS}\n{POLICY}")).await;
    let mut auth = login("a");
    auth["meta"] = true.into();
    let (mut wire, _) = served.connect("/", &auth).await;
    served
        .apply(&format!("{}\n{POLICY}", KEYS.replace("rooms", "other")))
        .await;
    let warning = wire.next().await;
    let warning: Value = serde_json::from_str(&warning[2..]).unwrap();
    assert_eq!(warning[0], "roomcast:token_expiring");
    assert!(warning[1]["expires_in_ms"].as_u64().unwrap() <= 30_000);
    let renewal = wire.ask(&json!(["token", auth["token"]]).to_string()).await;
    assert_eq!(renewal["error"]["code"], "token_invalid");
    served.node.end().await;
}

#[tokio::test]
async fn the_preview_counts_the_sessions_that_lose_each_thing() {
    let served = Served::start(Mode::Production).await;
    let text = format!("{KEYS}\n{POLICY}");
    served.apply(&text).await;
    let mut wires = Vec::new();
    for (namespace, org) in [("/", "a"), ("/", "b"), ("/o-a", "a"), ("/app", "a")] {
        wires.push(served.connect(namespace, &login(org)).await);
    }
    let key = &Keys::secrets(OLD).unwrap().fingerprints()[0];
    let (both, removed) = (format!("{NEW}\n{OLD}"), format!("key {key} is removed: 4"));
    for (from, to, secrets, expected) in [
        ("publish", "publish history", &*both, ""),
        (" publish", "", OLD, r#"["/"] "chat:*" loses publish: 2"#),
        (
            "['/o-{org}']",
            "",
            OLD,
            r#"["/o-{org}"] no longer admits: 1"#,
        ),
        (
            "'.guests]",
            "']\nconnect = false",
            OLD,
            r#"["/app"] no longer admits: 1"#,
        ),
        ("", "", NEW, &removed),
    ] {
        let losses = served.losses(&text.replace(from, to), secrets).await;
        assert_eq!(losses.join("\n"), expected);
    }
    served.node.end().await;
}

#[tokio::test]
async fn development_mode_allows_everything_in_a_namespace_until_the_policy_lists_it() {
    let served = Served::start(Mode::Development).await;
    served.apply("").await;
    let (mut wire, _) = served.connect("/", &json!({ "identity": "ada" })).await;
    assert_eq!(wire.ask(r#"["join","a"]"#).await["ok"], true);
    assert_eq!(wire.ask(r#"["publish","b","left"]"#).await["ok"], true);
    let listed = "['/'.guests]\nb = 'join'";
    assert_eq!(
        served.losses(listed, OLD).await,
        [r#"["/"] restricts a namespace that was open: 1"#]
    );
    served.apply(listed).await;
    let left = wire.next().await;
    assert!(left.starts_with(r#"42["left",["a"]"#), "{left}");
    served.apply("").await;
    expect_retry(wire).await;
    served.node.end().await;
}

#[tokio::test]
async fn only_a_starting_node_is_unready_for_a_provider() {
    let served = Served::start(Mode::Production).await;
    // The access is not started, so this address is never contacted.
    let text = "jwt_issuers = 'http://127.0.0.1:1'\njwt_audience = 'a'";
    served.apply(text).await;
    assert!(served.clients.ready().is_err());
    served.apply("").await;
    assert_eq!(served.clients.ready(), Ok(()));
    served.apply(text).await;
    assert_eq!(served.clients.ready(), Ok(()));
    served.node.end().await;
}
