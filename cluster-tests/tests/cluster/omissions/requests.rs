//! Omits fields of requests to the HTTP API, and of the target of a client's publish.

use rand::rngs::StdRng;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use serde_json::{Value, json};

use super::audience::{Audience, EXCLUDED, OWN, TARGET, rooms_with, seating};
use super::{Checker, Exception, Way, generators};

pub(super) const EXCEPT: Exception = Exception {
    field: ".except",
    ways: &[Way::Removed, Way::Emptied, Way::Nulled],
    reason: "a list of exclusions can be empty, and the target still bounds the recipients",
};
pub(super) const NAMESPACE: Exception = Exception {
    field: ".namespace",
    ways: &[Way::Removed],
    reason: "as in Socket.IO, an application with one namespace never names `/`",
};

/// A target that names rooms, and one that selects the whole namespace.
pub(super) fn targets(rng: &mut StdRng) -> [Value; 2] {
    [
        json!({ "rooms": rooms_with(TARGET, rng), "except": [EXCLUDED] }),
        json!({ "all": true, "except": rooms_with("bystander", rng) }),
    ]
}

pub(super) fn merged(first: &Value, second: &Value) -> Value {
    let fields = [first, second].map(|object| object.as_object().unwrap().clone());
    Value::Object(fields.into_iter().flatten().collect())
}

/// Writes a query as JavaScript's `URLSearchParams` does, with one parameter per item of a list.
pub(super) fn query(parameters: &Value) -> String {
    let mut pairs = Vec::new();
    for (name, value) in parameters.as_object().unwrap() {
        let items = value
            .as_array()
            .map_or(std::slice::from_ref(value), |it| it);
        let text = |item: &Value| item.as_str().map_or_else(|| item.to_string(), Into::into);
        pairs.extend(items.iter().map(|item| format!("{name}={}", text(item))));
    }
    pairs.join("&")
}

#[tokio::test]
async fn an_omission_in_an_api_request_reaches_no_further_socket() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let api = cluster.addrs[0].api;
    let mut checker = Checker::new(&[EXCEPT, NAMESPACE]);
    for mut rng in generators() {
        let seating = seating(&mut rng);
        let [by_rooms, whole] = targets(&mut rng).map(|it| merged(&it, &json!({"namespace": OWN})));
        let event = json!({ "event": "news" });
        let only_target = json!({ "namespace": OWN, "rooms": [TARGET] });
        let listing = json!({ "namespace": OWN, "room": [TARGET], "except": [EXCLUDED] });
        for (route, request) in [
            ("publish", merged(&by_rooms, &event)),
            ("publish", merged(&whole, &event)),
            (
                "publish-batch",
                json!({ "publishes": [merged(&only_target, &event)] }),
            ),
            (
                "sockets-join",
                merged(&by_rooms, &json!({ "join": ["added"] })),
            ),
            (
                "sockets-leave",
                merged(&only_target, &json!({ "leave": [EXCLUDED] })),
            ),
            ("disconnect-sockets", by_rooms),
            ("sockets?", listing),
            ("members?", json!({ "namespace": OWN, "room": TARGET })),
        ] {
            let observe = async |request: &Value| {
                let audience = Audience::seat(&cluster, &seating, &json!({})).await;
                let (path, request) = (format!("/v1/{route}"), audience.localize(request));
                let response = match route.ends_with('?') {
                    true => http::get(api, &(path + &query(&request))).await,
                    false => http::post(api, &path, &request.to_string()).await,
                };
                let response = response.unwrap();
                assert!(response.status < 500, "{request}: {response:?}");
                audience.effects(&response.body).await
            };
            checker.search(&request, observe).await;
        }
    }
    checker.finish();
}

#[tokio::test]
async fn an_omission_in_a_clients_publish_reaches_no_further_socket() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let mut checker = Checker::new(&[EXCEPT]);
    for mut rng in generators() {
        let seating = seating(&mut rng);
        let [target, _] = targets(&mut rng);
        let observe = async |request: &Value| {
            let mut audience = Audience::seat(&cluster, &seating, &json!({})).await;
            let arguments = [request["target"].clone(), json!("news")];
            let response = audience.sockets[0].ask("publish", &arguments).await;
            audience.effects(&response.unwrap().to_string()).await
        };
        checker.search(&json!({ "target": target }), observe).await;
    }
    checker.finish();
}
