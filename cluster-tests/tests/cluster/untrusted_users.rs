//! Tests that senders, room tokens, statuses, deletions and revocations survive a killed leader, a
//! restart from snapshots and a restore. Clients move between members and a gateway.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::jwt::{sign, tomorrow};
use roomcast_cluster_tests::session::Session;
use roomcast_proto::api::{self, api_client::ApiClient};
use roomcast_testkit::wait::eventually;
use serde_json::{Value, json};
use tonic::Code;
use tonic::transport::Channel;

use crate::backup::{restore, roomcast};

const SOON: Duration = Duration::from_secs(20);
/// The deadline of a retried call. Without a leader, each attempt can take seconds.
const LATER: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
const GATEWAY: usize = 3;
/// No rule of the policy mentions these rooms.
const ROOM: &str = "dm:1";
const REVOKED_ROOM: &str = "dm:2";

async fn grpc(cluster: &Cluster, node: usize) -> ApiClient<Channel> {
    let url = format!("http://{}", cluster.addrs[node].api);
    ApiClient::connect(url).await.unwrap()
}

fn login(name: &str, data: &str) -> Value {
    json!(sign(
        &json!({ "sub": name, "exp": tomorrow(), "data": data })
    ))
}

async fn connect(cluster: &Cluster, node: usize, name: &str, mut auth: Value) -> Session {
    auth["token"] = login(name, "first");
    auth["meta"] = json!(true);
    let open = || async {
        let opened = Session::open(cluster.addrs[node].client, "", &auth).await;
        opened.map_err(|error| format!("{error:?}"))
    };
    let mut session = eventually(LATER, POLL, open).await;
    session.wait_events(1, SOON).await.unwrap();
    assert_eq!(session.events.remove(0)[0], "roomcast:session");
    session
}

/// Returns `ok` or the error's code.
async fn outcome(session: &mut Session, request: &str, args: &[Value]) -> String {
    let ack = session.ask(request, args).await.unwrap();
    ack["error"]["code"].as_str().unwrap_or("ok").to_owned()
}

async fn join(session: &mut Session, name: &str, room: &str) -> String {
    let token = sign(&json!({
        "sub": name, "exp": tomorrow(), "jti": format!("{name} {room}"),
        "room_grant": { "room": room, "allow": "publish history members sender" },
    }));
    outcome(session, "join", &[json!(room), json!({ "token": token })]).await
}

/// Bob's session, which missed Ada's events.
struct Away {
    auth: Value,
    /// The name and the metadata of each event that Bob must receive.
    expected: Vec<Value>,
}

/// Ada publishes through the gateway and renews her token. Then a moderator deletes one event, and
/// revokes one of Bob's room tokens.
async fn prepare(cluster: &Cluster) -> Away {
    let mut ada = connect(cluster, GATEWAY, "ada", json!({})).await;
    let mut bob = connect(cluster, 0, "bob", json!({})).await;
    for room in [ROOM, REVOKED_ROOM] {
        assert_eq!(join(&mut ada, "ada", room).await, "ok");
        assert_eq!(join(&mut bob, "bob", room).await, "ok");
    }
    assert_eq!(outcome(&mut bob, "status", &[json!("busy")]).await, "ok");
    ada.publish(json!(ROOM), "seen", &[]).await.unwrap();
    bob.wait_events(1, SOON).await.unwrap();
    let auth = bob.auth();
    drop(bob);

    ada.publish(json!(REVOKED_ROOM), "secret", &[])
        .await
        .unwrap();
    let mut expected = Vec::new();
    for name in ["one", "deleted", "two"] {
        assert_eq!(
            outcome(&mut ada, "token", &[login("ada", name)]).await,
            "ok"
        );
        let target = json!({ "rooms": [ROOM, REVOKED_ROOM] });
        let ack = ada.ask("publish", &[target, json!(name)]).await.unwrap();
        let page = ada
            .ask("history", &[json!(ROOM), json!({ "last": 1 })])
            .await
            .unwrap();
        expected.push(json!([name, {
            "offset": ack["offset"], "rooms": [ROOM], "origin": "client",
            "at": page["events"][0]["at"],
            "sender": { "id": ada.sid(), "identity": "ada", "data": name },
        }]));
    }
    let delete = api::DeleteEventRequest {
        namespace: "/".to_owned(),
        offset: expected.remove(1)[1]["offset"].as_str().unwrap().to_owned(),
    };
    let revoke = api::RevokeRequest {
        issued_through: None,
        whose: Some(api::revoke_request::Whose::Token(format!(
            "bob {REVOKED_ROOM}"
        ))),
        for_s: 0,
    };
    let mut moderator = grpc(cluster, GATEWAY).await;
    moderator.delete_event(delete).await.unwrap();
    moderator.revoke(revoke).await.unwrap();
    Away { auth, expected }
}

impl Away {
    /// Resumes Bob's session, and checks everything that `prepare` did.
    async fn check(mut self, cluster: &Cluster, node: usize) {
        let mut bob = connect(cluster, node, "bob", self.auth).await;
        assert_eq!(bob.connected.data["resume"]["ok"], true);
        bob.wait_events(self.expected.len() + 2, SOON)
            .await
            .unwrap();
        bob.events.retain(|event| event[0] != "roomcast:deleted");
        let (left, events): (Vec<_>, Vec<_>) =
            bob.events.iter().partition(|event| event[0] == "left");
        assert_eq!(left[0][1], json!([REVOKED_ROOM]));
        // A restore changes the epoch in every offset.
        for (expected, event) in self.expected.iter_mut().zip(&events) {
            expected[1]["offset"] = event[2].clone();
        }
        let received = events.iter().map(|event| json!([event[0], event[1]]));
        assert_eq!(Vec::from_iter(received), self.expected);

        let page = bob.ask("members", &[json!(ROOM)]).await.unwrap();
        let mut members = page["members"].as_array().unwrap().iter();
        assert_eq!(
            members.find(|member| member["identity"] == "bob").unwrap()["status"],
            "busy"
        );

        let mut moderator = grpc(cluster, node).await;
        let history = api::HistoryRequest {
            namespace: "/".to_owned(),
            room: ROOM.to_owned(),
            before: self.expected[1][1]["offset"].as_str().unwrap().to_owned(),
            ..Default::default()
        };
        let page = moderator.history(history).await.unwrap().into_inner();
        let senders = page
            .events
            .into_iter()
            .map(|event| event.sender.unwrap().data);
        assert_eq!(Vec::from_iter(senders), [r#""first""#, r#""one""#]);
        check_revocation(&mut moderator, &mut bob).await;
    }
}

async fn check_revocation(moderator: &mut ApiClient<Channel>, bob: &mut Session) {
    assert_eq!(
        outcome(bob, "history", &[json!(REVOKED_ROOM)]).await,
        "forbidden"
    );
    assert_eq!(join(bob, "bob", REVOKED_ROOM).await, "token_revoked");
    let listed = moderator.revocations(api::RevocationsRequest::default());
    let [revocation] = &listed.await.unwrap().into_inner().revocations[..] else {
        panic!("expected one revocation");
    };
    let lift = api::LiftRevocationRequest {
        whose: revocation
            .token
            .clone()
            .map(api::lift_revocation_request::Whose::Token),
    };
    // The call succeeds once, and a repetition finds no revocation.
    eventually(LATER, POLL, || async {
        match moderator.clone().lift_revocation(lift.clone()).await {
            Err(status) if status.code() == Code::NotFound => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(join(bob, "bob", REVOKED_ROOM).await, "ok");
}

async fn start(rules: &str) -> (Cluster, ClusterSpec) {
    let spec = ClusterSpec::new(3).gateways(1).flag("--groups", "1");
    let policy = format!("['/']\nlobby = 'join'\n{rules}");
    let spec = spec.client_tokens().policy(&policy);
    (Cluster::start(&spec).await.unwrap(), spec)
}

#[tokio::test]
async fn access_state_survives_a_killed_leader() {
    let (mut cluster, _) = start("").await;
    let away = prepare(&cluster).await;
    let leader = cluster.leader(0).await.unwrap();
    cluster.nodes[leader].kill9().unwrap();
    away.check(&cluster, GATEWAY).await;
}

#[tokio::test]
async fn access_state_survives_a_restart_from_snapshots() {
    let (mut cluster, _) = start("").await;
    let away = prepare(&cluster).await;
    for addrs in &cluster.addrs[..GATEWAY] {
        let response = http::post(addrs.api, "/v1/snapshot", "{}").await.unwrap();
        assert_eq!(response.status, 200);
    }
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    away.check(&cluster, 1).await;
}

fn now_s() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Gives Eve's `auth` a token with this issue time.
fn merged_login(mut auth: Value, issued_s: u64) -> Value {
    auth["token"] = sign(&json!({ "sub": "eve", "iat": issued_s, "exp": tomorrow() })).into();
    auth
}

#[tokio::test]
async fn a_restore_ends_earlier_tokens_and_their_grants_and_keeps_the_other_access_state() {
    let folder = tempfile::tempdir().unwrap();
    let (old, spec) = start(&format!("'{ROOM}' = 'join history members sender'")).await;
    let away = prepare(&old).await;
    let mut eve = connect(&old, 0, "eve", json!({})).await;
    assert_eq!(join(&mut eve, "eve", "dm:eve").await, "ok");
    eve.publish(json!("dm:eve"), "seen", &[]).await.unwrap();
    eve.wait_events(1, SOON).await.unwrap();
    let mut auth = merged_login(eve.auth(), now_s() - 1);
    let (api, file) = (old.addrs[0].api.to_string(), folder.path().join("backup"));
    roomcast(&["backup", "--api", &api, "--to", file.to_str().unwrap()])
        .await
        .unwrap();
    drop(old);
    let mut new = Cluster::prepare(&spec).unwrap();
    for node in 0..GATEWAY {
        restore(&new, node, &file).await.unwrap();
    }
    new.run(&spec).await.unwrap();
    let address = new.addrs[GATEWAY].client;
    eventually(LATER, POLL, || async {
        let error = format!("{:?}", Session::open(address, "", &auth).await.err());
        error.contains("token_revoked").then_some(()).ok_or(error)
    })
    .await;
    auth = merged_login(auth, now_s());
    let mut eve = Session::open(address, "", &auth).await.unwrap();
    assert_eq!(eve.connected.data["resume"]["ok"], true);
    let history = outcome(&mut eve, "history", &[json!("dm:eve")]).await;
    assert_eq!(history, "forbidden");

    // Bob's tokens have no `iat`.
    let body = r#"{"token":"roomcast:before-restore"}"#;
    let lifted = http::post(new.addrs[0].api, "/v1/lift-revocation", body).await;
    assert_eq!(lifted.unwrap().status, 200);
    away.check(&new, GATEWAY).await;
}
