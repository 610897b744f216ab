//! Tests the policy: every right against every request, and members whose rights change.

use super::*;
use crate::auth::Authenticator;
use crate::auth::jwt;
use crate::auth::policy::Permissions;
use crate::auth::tokens::TokenVerifier;
use crate::pubsub::Authorizer;
use crate::socketio::testing::Wire;

pub(super) const SECRET: &str = "a secret of thirty-two bytes or more";
const FILE: &str = r#"
["/"]
"join"        = "join"
"publish"     = "publish"
"members"     = "members"
"history"     = "history"
"presence"    = "presence"
"joined"      = "joined"
"user:{sub}"  = "joined history"
"team:{team}" = "join publish"
["/".guests]
"join"        = "join"
"#;
/// The requests that each right allows, in the order of [`REQUESTS`].
const TABLE: [(&str, [bool; 6]); 7] = [
    ("join", [true, true, false, false, false, false]),
    ("publish", [false, true, true, false, false, false]),
    ("members", [false, true, false, true, false, false]),
    ("history", [false, true, false, false, true, false]),
    ("presence", [false, true, false, false, false, true]),
    ("joined", [true, false, false, false, false, false]),
    ("other", [false, true, false, false, false, false]),
];
const REQUESTS: [&str; 6] = [
    r#"["join","ROOM"]"#,
    r#"["leave","ROOM"]"#,
    r#"["publish","ROOM","e"]"#,
    r#"["members","ROOM"]"#,
    r#"["history","ROOM"]"#,
    r#"["presence","ROOM",{"end":true}]"#,
];

/// A node whose clients need tokens.
pub(super) struct Guarded {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) authenticator: Authenticator,
}

impl Guarded {
    async fn start() -> Self {
        Self::with_policy(FILE).await
    }

    pub(super) async fn with_policy(policy: &str) -> Self {
        let authenticator = Authenticator::with_secrets(SECRET);
        let authorizer = Authorizer::new(authenticator.clone());
        let pubsub = Pubsub::for_production(authorizer.clone());
        let namespaces = Namespaces::closed()
            .open("/", pubsub.clone())
            .open_matching(|name| name.starts_with("/o-"), pubsub.clone())
            .open("/app-a", Pubsub::default())
            .open("/unlisted", pubsub);
        let guarded = Self {
            node: Node::start(authorizer.restrict(namespaces)).await,
            authorizer,
            authenticator,
        };
        guarded.set_policy(policy).await;
        guarded
    }

    /// Switches to another policy, and waits until it is in effect.
    pub(super) async fn set_policy(&self, policy: &str) {
        Permissions::parse(policy).unwrap().checked().unwrap();
        let tokens = self.authenticator.tokens();
        self.authenticator.switch_to(policy, tokens, false);
        self.authorizer.settle().await;
    }

    /// Switches to other secrets, but leaves the connected sockets alone.
    pub(super) fn set_secrets(&self, secrets: &str) {
        self.authenticator.switch(Some(crate::auth::AccessRules {
            policy: Arc::clone(&self.authenticator.rules().unwrap().policy),
            tokens: Some(TokenVerifier::from_secrets(secrets)),
            allows_unlisted: false,
            is_latest: Box::new(|| true),
        }));
    }

    pub(super) fn io(&self) -> Io {
        self.io_of("/")
    }

    pub(super) fn io_of(&self, namespace: &str) -> Io {
        Io::new(Arc::clone(&self.node.cluster), namespace.into())
    }

    pub(super) async fn connect(&self, auth: &Value) -> (Wire, Value) {
        self.connect_to("", auth).await
    }

    /// Returns the client and the response to its CONNECT.
    pub(super) async fn connect_to(&self, namespace: &str, auth: &Value) -> (Wire, Value) {
        let mut wire = self.node.client().await;
        wire.send(&format!("40{namespace}{auth}")).await;
        let answer = wire.next().await;
        let json = &answer[answer.find('{').unwrap()..];
        let json = serde_json::from_str(json).unwrap();
        (wire, json)
    }

    pub(super) async fn end(self) {
        self.node.end().await;
    }
}

pub(super) fn now_s() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.unwrap().as_secs()
}

/// Returns a token that expires `ends_in_s` seconds from now.
pub(super) fn token(sub: &str, ends_in_s: i64, more: Value) -> String {
    let mut claims = more.as_object().unwrap().clone();
    claims.insert("sub".to_owned(), sub.into());
    claims.entry("iat").or_insert((now_s() - 3600).into());
    claims.insert(
        "exp".to_owned(),
        now_s().checked_add_signed(ends_in_s).unwrap().into(),
    );
    jwt::sign(&claims, SECRET)
}

pub(super) fn auth(sub: &str, more: Value) -> Value {
    json!({ "token": token(sub, 3600, more) })
}

#[tokio::test]
async fn each_permission_allows_only_its_own_requests() {
    let guarded = Guarded::start().await;
    let (mut wire, _) = guarded.connect(&auth("ada", json!({}))).await;
    for (room, allowed) in TABLE {
        for (request, is_allowed) in REQUESTS.iter().zip(allowed) {
            let answer = wire.ask(&request.replace("ROOM", room)).await;
            assert_eq!(answer["ok"], is_allowed, "{request} {room}: {answer}");
            if !is_allowed {
                assert_eq!(answer["error"]["code"], "forbidden", "{answer}");
            }
        }
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_client_without_a_valid_token_is_a_guest_or_gets_a_specific_error_code() {
    let guarded = Guarded::start().await;
    let (mut guest, _) = guarded.connect(&json!({})).await;
    assert_eq!(guest.ask(r#"["join","join"]"#).await["ok"], true);
    let answer = guest.ask(r#"["publish","publish","e"]"#).await;
    assert_eq!(answer["error"]["code"], "forbidden");

    let old = json!({ "token": token("ada", -60, json!({})) });
    for (namespace, auth, code) in [
        ("", old, "token_expired"),
        ("", json!({ "token": "opaque" }), "token_invalid"),
        ("/unlisted,", json!({}), "token_missing"),
        ("/unlisted,", auth("ada", json!({})), "forbidden"),
    ] {
        let (_, refused) = guarded.connect_to(namespace, &auth).await;
        assert_eq!(refused["data"]["code"], code, "{refused}");
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_client_is_in_its_automatic_rooms_as_soon_as_it_connects() {
    let guarded = Guarded::start().await;
    let (mut tab, _) = guarded.connect(&auth("ada", json!({}))).await;
    let (mut phone, _) = guarded.connect(&auth("ada", json!({}))).await;
    let io = Io::new(Arc::clone(&guarded.node.cluster), "/".into());
    io.to("user:ada").emit("note", 7).await.unwrap();
    for wire in [&mut tab, &mut phone] {
        let note = wire.next().await;
        assert!(note.starts_with(r#"42["note",7"#), "{note}");
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_token_renewal_removes_the_rooms_that_the_new_token_does_not_grant() {
    let guarded = Guarded::start().await;
    let (mut wire, _) = guarded
        .connect(&auth("ada", json!({ "team": "red" })))
        .await;
    assert_eq!(wire.ask(r#"["join","team:red"]"#).await["ok"], true);
    let renew = |token: String| format!(r#"["token","{token}"]"#);
    for (token, code) in [
        (token("bob", 3600, json!({})), "forbidden"),
        (token("ada", -60, json!({})), "token_expired"),
        ("opaque".to_owned(), "token_invalid"),
    ] {
        let answer = wire.ask(&renew(token)).await;
        assert_eq!(answer["error"]["code"], code, "{answer}");
    }
    let renewal = renew(token("ada", 3600, json!({ "team": "blue" })));
    wire.send(&format!("421{renewal}")).await;
    let left = wire.next().await;
    assert!(left.starts_with(r#"42["left",["team:red"]"#), "{left}");
    let answer = wire.next().await;
    assert!(answer.contains(r#""ok":true"#), "{answer}");
    assert_eq!(wire.ask(r#"["join","team:blue"]"#).await["ok"], true);
    let io = Io::new(Arc::clone(&guarded.node.cluster), "/".into());
    let room = async |room: &str| io.members(room, None, 10, false).await.unwrap().0.count;
    assert_eq!((room("team:red").await, room("team:blue").await), (0, 1));
    guarded.end().await;
}

#[tokio::test]
async fn a_connection_ends_with_its_token_unless_a_fresh_one_comes() {
    let guarded = Guarded::start().await;
    // The leeway ends in three to four seconds.
    let ending = || json!({ "token": token("ada", -26, json!({})) });
    let (mut wire, _) = guarded.connect(&ending()).await;
    let fresh = token("ada", 3600, json!({}));
    assert_eq!(
        wire.ask(&format!(r#"["token","{fresh}"]"#)).await["ok"],
        true
    );
    // This client's token expires no sooner than the one that was replaced.
    let (mut stale, _) = guarded.connect(&ending()).await;
    assert_eq!(stale.closed().await, (4006, "token expired".to_owned()));
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(wire.ask(r#"["join","join"]"#).await["ok"], true);
    guarded.end().await;
}

#[tokio::test]
async fn a_changed_policy_applies_to_connected_sockets() {
    let guarded = Guarded::start().await;
    let (mut wire, _) = guarded.connect(&auth("ada", json!({}))).await;
    assert_eq!(wire.ask(r#"["join","join"]"#).await["ok"], true);
    let io = Io::new(Arc::clone(&guarded.node.cluster), "/".into());
    let count = async || io.members("join", None, 10, false).await.unwrap().0.count;
    assert_eq!(count().await, 1);
    guarded.set_policy("['/']\na = 'join'").await;
    assert_eq!(count().await, 0);
    let left = wire.next().await;
    assert!(
        left.starts_with(r#"42["left",["join","joined","user:ada"]"#),
        "{left}"
    );
    let answer = wire.ask(r#"["join","join"]"#).await;
    assert_eq!(answer["error"]["code"], "forbidden");
    assert_eq!(wire.ask(r#"["join","a"]"#).await["ok"], true);
    guarded.end().await;
}
