//! Omits claims of login tokens and room tokens, and keys of a policy.

use std::fmt::Write as _;
use std::process::Command;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::jwt;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};

use super::requests::merged;
use super::{Checker, Effects, Exception, Way, generators, omissions};

const NAMESPACES: [&str; 3] = ["/org-a", "/org-b", "/org-a/admin"];
const ROOMS: [&str; 6] = ["news", "team:x", "team:y", "user:ann", "order:7", "dm:7"];
const ABSENT: &[Way] = &[Way::Removed, Way::Nulled];
const LIMIT: &str = "an optional limit that is absent does not apply; an empty one allows nothing";

const fn exception(field: &'static str, ways: &'static [Way], reason: &'static str) -> Exception {
    Exception {
        field,
        ways,
        reason,
    }
}

/// Some permissions in addition to the given one.
fn allow(first: &str, rng: &mut StdRng) -> String {
    format!("{first} {}", ["history", "members"].choose(rng).unwrap())
}

fn policy(rng: &mut StdRng) -> Value {
    let bytes_max = rng.random_range(64..512);
    json!({
        "/org-{org}": {
            "news": [
                allow("join", rng),
                { "allow": "publish", "events": ["typing"], "bytes_max": bytes_max },
            ],
            "team:{teams}": { "allow": allow("publish", rng), "volatile": false },
            "user:{sub}": { "allow": allow("join", rng), "when": { "role": "agent" } },
        },
        "/org-{org}/admin": {
            "connect": { "when": { "role": "admin" } },
            "news": "join publish",
        },
    })
}

/// Writes a policy as TOML, with a prefix before each namespace.
fn toml(policy: &Value, prefix: &str) -> String {
    fn inline(value: &Value) -> String {
        let items: Vec<String> = match value {
            Value::Array(items) => items.iter().map(inline).collect(),
            Value::Object(fields) => fields.iter().map(line).collect(),
            plain => return plain.to_string(),
        };
        match value.is_array() {
            true => format!("[{}]", items.join(", ")),
            false => format!("{{{}}}", items.join(", ")),
        }
    }
    fn line((key, value): (&String, &Value)) -> String {
        format!("{key:?} = {}", inline(value))
    }
    let mut text = String::new();
    for (name, table) in policy.as_object().unwrap() {
        let lines = table.as_object().into_iter().flatten().map(line);
        let lines = Vec::from_iter(lines).join("\n");
        writeln!(text, "[\"{prefix}{name}\"]\n{lines}").unwrap();
    }
    text
}

fn login() -> Value {
    of_ann(&json!({ "org": "a", "role": "guest" }))
}

/// Adds the claims that every token needs.
fn of_ann(claims: &Value) -> Value {
    let (iat, exp) = (jwt::yesterday(), jwt::tomorrow());
    let required = json!({ "sub": "ann", "aud": "rooms", "iat": iat, "exp": exp });
    merged(&required, claims)
}

/// A node in production mode.
struct Node {
    cluster: Cluster,
}

impl Node {
    async fn start(policy: &str) -> Self {
        let spec = ClusterSpec::new(1).production().client_tokens();
        let spec = spec.setting("jwt_audience", "rooms").policy(policy);
        let cluster = Cluster::start(&spec).await.unwrap();
        Self { cluster }
    }

    /// Tries everything in the namespaces with a prefix.
    async fn effects(&self, prefix: &str, login: &Value, room_token: Option<&Value>) -> Effects {
        let mut effects = Effects::new();
        let auth = json!({ "token": jwt::sign_exactly(login) });
        for namespace in NAMESPACES {
            let wire = Wire::connect(self.cluster.addrs[0].client, "").await;
            let name = format!("{prefix}{namespace}");
            let Ok(mut session) = Session::over(wire.unwrap(), &name, &auth).await else {
                continue;
            };
            effects.insert(format!("{namespace}: connect"));
            let options = json!({ "token": room_token.map(jwt::sign_exactly) });
            for room in ROOMS {
                let publish = |target: Value, name: &str, bytes: usize| {
                    (
                        "publish",
                        vec![target, json!(name), json!("x".repeat(bytes))],
                    )
                };
                let volatile = json!({ "rooms": [room], "volatile": true });
                let except = json!({ "rooms": [room], "except": ["user:mod"] });
                for (action, (event, arguments)) in [
                    ("join", ("join", vec![json!(room), options.clone()])),
                    ("history", ("history", vec![json!(room)])),
                    ("members", ("members", vec![json!(room)])),
                    ("type", publish(json!(room), "typing", 1)),
                    ("comment", publish(json!(room), "comment", 1)),
                    ("type much", publish(json!(room), "typing", 600)),
                    ("signal", publish(volatile, "typing", 1)),
                    ("exclude", publish(except, "typing", 1)),
                ] {
                    if session.ask(event, &arguments).await.unwrap()["ok"] == true {
                        effects.insert(format!("{namespace}: {action} in {room}"));
                    }
                }
            }
        }
        effects
    }
}

#[tokio::test]
async fn an_omission_in_a_login_token_allows_nothing_further() {
    let mut checker = Checker::new(&[]);
    for mut rng in generators() {
        let node = Node::start(&toml(&policy(&mut rng), "")).await;
        let mut claims = login();
        claims["teams"] = json!([(["x", "y"].choose(&mut rng))]);
        claims["rooms"] = json!({ "/org-a": { "order:7": allow("join", &mut rng) } });
        let observe = async |claims: &Value| node.effects("", claims, None).await;
        checker.search(&claims, observe).await;
    }
    checker.finish();
}

#[tokio::test]
async fn an_omission_in_a_room_token_allows_nothing_further() {
    const EXCEPTIONS: &[Exception] = &[
        exception(".events", ABSENT, LIMIT),
        exception(".bytes_max", ABSENT, LIMIT),
        exception(".volatile", ABSENT, LIMIT),
    ];
    let mut checker = Checker::new(EXCEPTIONS);
    for mut rng in generators() {
        let node = Node::start(&toml(&policy(&mut rng), "")).await;
        let grant = json!({
            "namespace": "/org-a", "room": "dm:7", "allow": allow("publish", &mut rng),
            "events": ["typing"], "bytes_max": rng.random_range(64..512), "volatile": false,
        });
        let claims = of_ann(&json!({ "room_grant": grant }));
        let observe = async |claims: &Value| node.effects("", &login(), Some(claims)).await;
        assert!(observe(&claims).await.contains("/org-a: type in dm:7"));
        checker.search(&claims, observe).await;
    }
    checker.finish();
}

fn is_valid(policy: &str) -> bool {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, policy).unwrap();
    let mut check = Command::new(roomcast_binary().unwrap());
    check.args(["policy", "check", "--policy"]).arg(file.path());
    check.output().unwrap().status.success()
}

#[tokio::test]
async fn an_omission_in_a_policy_allows_nothing_further() {
    const REMOVED: &[Way] = &[Way::Removed];
    const OPEN: &str =
        "a rule or table without a condition is for every token that its name admits";
    const EXCEPTIONS: &[Exception] = &[
        exception(".events", REMOVED, LIMIT),
        exception(".bytes_max", REMOVED, LIMIT),
        exception(".volatile", REMOVED, LIMIT),
        exception("{sub}.when", REMOVED, OPEN),
        exception(".connect", REMOVED, OPEN),
        exception("/admin", &[Way::Emptied], OPEN),
    ];
    let mut checker = Checker::new(EXCEPTIONS);
    let mut claims = login();
    claims["teams"] = json!(["x"]);
    for mut rng in generators() {
        // One node serves the policy and all its valid omissions, each under its own prefix.
        let policy = policy(&mut rng);
        let mut valid = omissions(&policy);
        valid.retain(|it| it.way != Way::Nulled && is_valid(&toml(&it.input, "")));
        let tables = (valid.iter().enumerate()).map(|(n, it)| toml(&it.input, &format!("/{n}")));
        let node = Node::start(&(toml(&policy, "") + &String::from_iter(tables))).await;
        let before = node.effects("", &claims, None).await;
        assert!(before.contains("/org-a: type in news"), "{before:?}");
        for (n, omission) in valid.iter().enumerate() {
            let after = node.effects(&format!("/{n}"), &claims, None).await;
            checker.compare(&before, omission, &after);
        }
    }
    checker.finish();
}
