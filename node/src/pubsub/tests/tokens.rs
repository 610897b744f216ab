//! Tests room tokens, and that a renewal and a resume are checked like a connect.

use super::authorizer::{Guarded, SECRET, auth, now_s, token};
use super::client::{Client, merged, room_token};
use super::*;
use crate::auth::{Revocation, jwt};

const POLICY: &str = r#"["/"]
durable_subscribers = { when = { role = "worker" } }
"team:{teams}" = "joined"
"#;

#[tokio::test]
async fn a_room_token_is_valid_only_for_its_user_room_and_namespace() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut ada = Client::connect(&guarded, &auth("ada", json!({})))
        .await
        .unwrap();
    let with = |grant: Value| token("ada", 60, json!({ "room_grant": grant }));
    for (token, code) in [
        (room_token("bob", 60, "", "dm", ""), "forbidden"),
        (room_token("ada", 60, "", "d*", ""), "forbidden"),
        (room_token("ada", -60, "", "dm", ""), "token_expired"),
        (room_token("ada", 60, "", "dm", "pubish"), "token_invalid"),
        (room_token("ada", 60, "", "dm", "joined"), "token_invalid"),
        (
            with(json!({ "room": "dm", "namespace": "/x" })),
            "forbidden",
        ),
        (
            with(json!({ "room": "dm", "events": ["a"] })),
            "token_invalid",
        ),
        (token("ada", 60, json!({})), "token_invalid"),
    ] {
        assert_eq!(
            ada.outcome(json!(["join", "dm", { "token": token }])).await,
            code
        );
    }
    for token in [json!(7), json!(vec![json!({ "": 0 }); 10_000])] {
        let join = json!(["join", "dm", { "token": token }]);
        assert_eq!(ada.outcome(join).await, "invalid");
    }
    let valid = room_token("ada", 3600, "", "dm", "publish");
    assert_eq!(ada.outcome(json!(["token", valid])).await, "token_invalid");
    let login = Client::connect(&guarded, &json!({ "token": valid })).await;
    assert_eq!(login.err().unwrap(), "token_invalid");
    // The publish does not wait for the join.
    ada.wire
        .send(&format!("42{}", json!(["join", "dm", { "token": valid }])))
        .await;
    assert_eq!(ada.outcome(json!(["publish", "dm", "e"])).await, "ok");
    guarded.end().await;
}

#[tokio::test]
async fn an_expired_room_token_ends_the_membership_unless_it_was_replaced() {
    let guarded = Guarded::with_policy(POLICY).await;
    let login = auth("ada", json!({}));
    let mut phone = Client::connect(&guarded, &login).await.unwrap();
    let mut tab = Client::connect(&guarded, &login).await.unwrap();
    for client in [&mut phone, &mut tab] {
        // The leeway ends in five to six seconds.
        for (room, ends_in_s) in [("kept", -24), ("kept", 3600), ("lost", -24)] {
            let token = room_token("ada", ends_in_s, "", room, "history");
            assert_eq!(
                client
                    .outcome(json!(["join", room, { "token": token }]))
                    .await,
                "ok"
            );
        }
    }
    drop(phone.wire);
    assert_eq!(tab.event("left").await[1], json!(["lost"]));
    for room in ["lost", "kept"] {
        guarded.io().to(room).emit("e", room).await.unwrap();
    }
    let mut phone = Client::connect(&guarded, &merged(login, &phone.resume))
        .await
        .unwrap();
    assert_eq!(phone.event("left").await[1], json!(["lost"]));
    for client in [&mut phone, &mut tab] {
        assert_eq!(client.event("e").await[1], "kept");
        assert_eq!(
            client.outcome(json!(["history", "lost"])).await,
            "forbidden"
        );
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_token_that_cannot_connect_can_neither_renew_nor_resume() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (named, worker) = (
        json!({ "subscriber": "jobs", "ack": "received" }),
        json!({ "role": "worker" }),
    );
    let mut ada = Client::connect(&guarded, &merged(auth("ada", worker.clone()), &named))
        .await
        .unwrap();
    let many = merged(worker, &json!({ "teams": Vec::from_iter(0..1100) }));
    for (claims, code) in [(json!({}), "forbidden"), (many, "token_invalid")] {
        let login = auth("ada", claims);
        assert_eq!(ada.outcome(json!(["token", login["token"]])).await, code);
        for more in [
            &json!({ "subscriber": "new", "ack": "received" }),
            &named,
            &ada.resume,
        ] {
            let client = Client::connect(&guarded, &merged(login.clone(), more)).await;
            assert_eq!(client.err().unwrap(), code);
        }
    }
    guarded
        .set_policy("['/']\ndurable_subscribers = false")
        .await;
    ada.wire.closed().await;
    let end = merged(
        auth("ada", json!({})),
        &json!({ "subscriber": "jobs", "end": true }),
    );
    assert!(
        Client::connect(&guarded, &end).await.is_ok(),
        "a subscriber may always be ended"
    );
    guarded.end().await;
}

#[tokio::test]
async fn a_subscriber_that_resumes_by_name_learns_which_rooms_it_lost() {
    let guarded = Guarded::with_policy(POLICY).await;
    let login = |team| {
        merged(
            auth("ada", json!({ "role": "worker", "teams": team })),
            &json!({ "subscriber": "jobs", "ack": "received" }),
        )
    };
    drop(Client::connect(&guarded, &login("red")).await.unwrap());
    let mut ada = Client::connect(&guarded, &login("blue")).await.unwrap();
    assert_eq!(ada.event("left").await[1], json!(["team:red"]));
    guarded.end().await;
}

#[tokio::test]
async fn a_history_request_that_waits_is_authorized_again() {
    let guarded = Guarded::with_policy("['/']\nr = 'history'").await;
    let mut eve = Client::connect(&guarded, &auth("eve", json!({})))
        .await
        .unwrap();
    let user = roomcast_platform::limiter::User::new(("identity", "eve"));
    let reads = guarded
        .node
        .cluster
        .history_reads
        .charge(&user, limits::HISTORY_READS_PER_USER_MAX);
    let withdraw = async {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        guarded.set_policy("['/']\nr = 'join'").await;
        drop(reads);
    };
    let (outcome, ()) = tokio::join!(eve.outcome(json!(["history", "r"])), withdraw);
    assert_eq!(outcome, "forbidden");
    guarded.end().await;
}

#[tokio::test]
async fn a_socket_keeps_its_claims_compact_and_counts_them_with_its_auth_and_grants() {
    let guarded = Guarded::with_policy(&POLICY.replace(r#""joined""#, r#""join""#)).await;
    let pool = Arc::clone(&guarded.node.engine().memory().connections);
    let groups = |count: usize| json!({ "groups": vec![json!({ "id": "g", "role": "r" }); count] });
    let text_bytes = groups(100).to_string().len();
    let mut ada = Client::connect(&guarded, &auth("ada", groups(100)))
        .await
        .unwrap();
    assert_eq!(ada.outcome(json!(["join", "team:a"])).await, "forbidden");
    let before = pool.held_by("/");
    let kept = before - limits::SOCKET_BYTES;
    assert!((2 * text_bytes..3 * text_bytes).contains(&kept), "{kept}");

    let renewal = json!(["token", token("ada", 60, groups(300))]);
    assert_eq!(ada.outcome(renewal).await, "ok");
    assert!(pool.held_by("/") >= before + 2 * (text_bytes - 20));
    let teams = json!({ "teams": Vec::from_iter(0..100) });
    assert_eq!(
        ada.outcome(json!(["token", token("ada", 60, teams)])).await,
        "ok"
    );
    assert_eq!(ada.outcome(json!(["join", "team:7"])).await, "ok");
    assert!(pool.held_by("/") > before + 100 * size_of::<String>());

    let sockets = guarded.authorizer.tracked_sockets();
    assert!(sockets[0].claims().unwrap().get("teams").is_some());
    assert!(!sockets[0].shared_claims().unwrap().has_tree());
    guarded.end().await;
}

/// Any other client could take the subscriber over by its name.
#[tokio::test]
async fn production_rejects_a_durable_subscriber_without_an_identity() {
    let mut namespaces = Namespaces::closed().open("/", Pubsub::default());
    namespaces.requires_subscriber_identity = true;
    let node = Node::start(namespaces).await;
    for (identity, expected) in [(Value::Null, "44"), (json!(""), "44"), (json!("ann"), "40")] {
        let mut wire = node.client().await;
        let auth = json!({ "subscriber": "laptop", "ack": "received", "identity": identity });
        wire.send(&format!("40{auth}")).await;
        assert_eq!(&wire.next().await[..2], expected);
    }
    node.end().await;
}

#[tokio::test]
async fn a_grant_ends_with_the_key_that_signed_its_token() {
    const OLD: &str = "the secret that the operator removes later";
    let guarded = Guarded::with_policy("['/']\nopen = 'join'").await;
    guarded.set_secrets(&format!("{SECRET}\n{OLD}"));
    let login = auth("ada", json!({}));
    let mut ada = Client::connect(&guarded, &login).await.unwrap();
    for (room, secret) in [("lost", OLD), ("open", OLD), ("kept", SECRET)] {
        let grant = json!({ "room": room, "allow": "history" });
        let (iat, exp) = (now_s(), now_s() + 3600);
        let claims = json!({ "sub": "ada", "iat": iat, "exp": exp, "room_grant": grant });
        let token = jwt::sign(claims.as_object().unwrap(), secret);
        let join = json!(["join", room, { "token": token }]);
        assert_eq!(ada.outcome(join).await, "ok");
    }
    let must_reconnect = || {
        let sockets = guarded.authorizer.tracked_sockets();
        sockets.iter().any(|socket| socket.has_void_grant())
    };
    assert!(!must_reconnect());
    guarded.set_secrets(SECRET);
    assert!(must_reconnect());
    ada.events().await;
    drop(ada.wire);
    for room in ["lost", "open", "kept"] {
        guarded.io().to(room).emit("e", room).await.unwrap();
    }
    let resume = merged(login, &ada.resume);
    let mut ada = Client::connect(&guarded, &resume).await.unwrap();
    assert_eq!(ada.event("left").await[1], json!(["lost"]));
    for (room, outcome) in [("open", "forbidden"), ("kept", "ok")] {
        assert_eq!(ada.event("e").await[1], room);
        assert_eq!(ada.outcome(json!(["history", room])).await, outcome);
    }
    assert!(!must_reconnect());
    guarded.end().await;
}

#[tokio::test]
async fn a_clock_that_is_ahead_lets_no_token_escape_and_a_correct_one_delays_no_user() {
    let guarded = Guarded::with_policy(POLICY).await;
    let revoked_s = now_s();
    let revocation = Revocation::of_identity("ada").issued_through(Some(revoked_s));
    guarded.io().revoke(revocation).await.unwrap();
    let connect = async |ahead_s: u64| {
        let login = auth("ada", json!({ "iat": revoked_s + ahead_s }));
        Client::connect(&guarded, &login).await.err()
    };
    assert_eq!(connect(1).await, None);
    assert_eq!(connect(30).await.as_deref(), Some("token_revoked"));
    // This token stands for one that was held back until its `iat`.
    let login = auth("ada", json!({ "iat": revoked_s + 1, "jti": "held back" }));
    assert!(Client::connect(&guarded, &login).await.is_err());
    guarded.end().await;
}

#[tokio::test]
async fn a_token_that_will_soon_be_valid_makes_its_client_retry() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut wire = guarded.node.client().await;
    let early = auth("ada", json!({ "nbf": now_s() + 500 }));
    wire.send(&format!("40{early}")).await;
    assert!(wire.message().await.unwrap().is_close());
    guarded.end().await;
}
