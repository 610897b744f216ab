//! Tests `split finish` against two scripted API ports.

use std::sync::Arc;

use axum::{Json, Router};
use http::{StatusCode, Uri};
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::*;

/// The bodies of the POST requests to both cells, in order.
type Posts = Arc<Mutex<Vec<Value>>>;

/// Serves `responses`, by path with or without the query. Any other request fails.
async fn cell(posts: &Posts, responses: Value) -> ApiClient {
    let posts = Arc::clone(posts);
    let router = Router::new().fallback(move |uri: Uri, body: String| {
        posts
            .lock()
            .extend(serde_json::from_str::<Value>(&body).ok());
        let exact = responses.get(uri.path_and_query().unwrap().as_str());
        std::future::ready(match exact.or(responses.get(uri.path())) {
            Some(response) => (StatusCode::OK, Json(response.clone())),
            None => (StatusCode::SERVICE_UNAVAILABLE, Json(Value::Null)),
        })
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    ApiClient::new(address, None, None)
}

fn fences(location: &str) -> Value {
    json!({
        "fences": [{ "namespaces": "/a", "closed": false, "location": location, "complete": true }],
        "pending": 0,
        "ticket": (location == "arriving").then_some("T"),
    })
}

fn revoked(identity: &str, through: u64) -> Value {
    json!({ "identity": identity, "issued_through": through, "expires_in_s": 9, "complete": true })
}

#[tokio::test]
async fn the_new_cell_accepts_only_after_it_has_the_missing_revocations() {
    let posts = Posts::default();
    let old = json!({
        "/v1/release-split": { "receipt": "R" },
        "/v1/revocations": { "revocations": [revoked("a&", 1)], "next": "a&" },
        "/v1/revocations?limit=1000&after=a%26": { "revocations": [revoked("b\n", 2)] },
    });
    let mut new = json!({
        "/v1/fences": fences("arriving"),
        "/v1/revocations": {
            "revocations": [revoked("a&", 1), revoked("b\n", 1), revoked("lifted", 1)],
        },
        "/v1/lift-revocation": {},
        "/v1/accept-split": {},
    });
    let expected = [
        json!({ "ticket": "T" }),
        json!({ "identity": "lifted", "token": null }),
        json!({ "identity": "b\n", "token": null, "for": "9s", "issued_through": 2 }),
        json!({ "receipt": "R" }),
    ];
    let old = cell(&posts, old).await;
    let failed = finish(&old, &cell(&posts, new.clone()).await).await;
    let error = failed.unwrap_err().to_string();
    assert!(error.contains("repeat `roomcast split finish`"), "{error}");
    assert_eq!(std::mem::take(&mut *posts.lock()), expected[..3]);

    new["/v1/revoke"] = json!({});
    let text = finish(&old, &cell(&posts, new).await).await.unwrap();
    assert!(
        text.starts_with("the split is finished: moved /a"),
        "{text}"
    );
    assert_eq!(*posts.lock(), expected);
}

#[test]
fn a_wrong_address_is_not_reported_as_a_finished_split() {
    let at = |location| serde_json::from_value::<Fences>(fences(location)).unwrap();
    assert!(without_ticket(&at("elsewhere"), &at("here"), "new").is_ok());
    for (old, new) in [
        (at("elsewhere"), Fences::default()),
        (at("elsewhere"), at("elsewhere")),
        (at("leaving"), at("here")),
        (at("arriving"), at("leaving")),
    ] {
        assert!(
            without_ticket(&old, &new, "new").is_err(),
            "{old:?} {new:?}"
        );
    }
}
