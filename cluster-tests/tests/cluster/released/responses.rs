//! Tests that a released HTTP response gains a field only if the request opts in, and that the
//! current schemas allow unknown fields. `api_fuzz` validates real responses.

use std::collections::BTreeMap;

use roomcast::state::FEATURE_LEVEL;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use serde_json::{Value, json};

use super::http_api::{TODAY, document, resolve};
use super::{RELEASES, expect_kept};

/// Collects the object schemas below `value`, by their location after references are resolved.
fn collect<'a>(
    document: &'a Value,
    at: &str,
    value: &'a Value,
    found: &mut BTreeMap<String, &'a Value>,
) {
    let value = resolve(document, value);
    if value["properties"].is_object() {
        found.insert(at.to_owned(), value);
    }
    for (key, child) in value.as_object().into_iter().flatten() {
        collect(document, &format!("{at}/{key}"), child, found);
    }
    for (index, child) in value.as_array().into_iter().flatten().enumerate() {
        collect(document, &format!("{at}/{index}"), child, found);
    }
}

fn response_objects(document: &Value) -> BTreeMap<String, &Value> {
    let mut found = BTreeMap::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let at = format!("{method} {path}");
            collect(document, &at, &operation["responses"], &mut found);
        }
    }
    assert!(found.len() > 100, "the responses were not found");
    found
}

/// The fields that `newer` sends by default, and that `older` does not.
fn added_by_default(older: &Value, newer: &Value) -> Vec<String> {
    let is_default = |object: &Value, name: &str| {
        let required = object["required"].as_array();
        let field = object["properties"].get(name);
        required.is_some_and(|names| names.contains(&json!(name)))
            || field.is_some_and(|field| field["x-opt-in"] != true)
    };
    let older = response_objects(older);
    let mut added = Vec::new();
    for (at, new) in response_objects(newer) {
        let Some(old) = older.get(&at) else { continue };
        let names = new["properties"].as_object().unwrap().keys();
        let names = names.filter(|name| is_default(new, name) && !is_default(old, name));
        added.extend(names.map(|name| format!("{at}: {name} must be an OptIn")));
    }
    added
}

#[test]
fn response_schemas_allow_unknown_fields() {
    let today = serde_json::from_str(TODAY).unwrap();
    let mut closed = response_objects(&today);
    closed.retain(|_, object| object["additionalProperties"] != true);
    assert!(closed.is_empty(), "{:#?}", closed.keys());
}

#[test]
fn released_responses_gain_no_field_by_default() {
    let today = serde_json::from_str(TODAY).unwrap();
    // 6f87ef0 added default fields, and its own clients may rely on them.
    for release in RELEASES.iter().skip_while(|name| **name != "6f87ef0") {
        expect_kept("responses", &added_by_default(&document(release), &today));
    }
}

#[test]
fn the_comparison_detects_nested_fields_and_fields_of_errors() {
    let added = added_by_default(&document("4845316"), &document("6f87ef0")).concat();
    assert!(added.contains("nodes/items: host must"), "{added}");
    assert!(added.contains("error: retry_after_ms must"), "{added}");
}

#[tokio::test]
async fn a_header_opts_in_to_added_fields_also_through_another_node() {
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let api = cluster.addrs[0].api;
    let level = |response: http::Answer| {
        assert_eq!(response.status, 200, "{response:?}");
        let status: Value = serde_json::from_str(&response.body).unwrap();
        status.get("feature_level").cloned()
    };
    for query in ["", "?node=1", "?node=2", "?node=2&hash=false"] {
        let path = format!("/v1/status{query}");
        let with = |value| http::get_with_header(api, &path, ("Roomcast-Fields", value));
        let expected = Some(json!(FEATURE_LEVEL));
        assert_eq!(level(with("all").await.unwrap()), expected, "{path}");
        assert_eq!(level(http::get(api, &path).await.unwrap()), None, "{path}");
        assert_eq!(with("al").await.unwrap().status, 400, "{path}");
    }
}
