//! Fuzzes the HTTP API from its OpenAPI document. No request may cause a server error, and every
//! response must match the document.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::prerequisite::installed;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::timeout;

/// The default number of requests per operation. `make api-fuzz` uses more.
const EXAMPLES: &str = "15";
/// Fixed, so that runs are reproducible.
const SEED: &str = "20261127";
const TOKEN: &str = "0123456789abcdef0123456789abcdef";
/// The deadline of a run.
const WITHIN: Duration = Duration::from_secs(1_200);

#[tokio::test]
#[ignore = "needs Python packages"]
async fn responses_to_fuzzed_requests_conform_to_the_openapi_document() {
    let document = include_str!("../../../node/src/api/http/json/openapi.json");
    let mut document: Value = serde_json::from_str(document).unwrap();
    allow_other_spellings(&mut document);
    close_objects(&mut document);
    fuzz(&document.to_string()).await;
}

/// Adds the spellings that a node accepts, but the document omits. Otherwise the fuzzer would
/// expect an error for them.
fn allow_other_spellings(document: &mut Value) {
    let allow = |name: &str, schema: &mut Value| {
        let mut forms = other_spellings(name);
        if !forms.is_empty() {
            schema.as_object_mut().unwrap().remove("format");
            forms.insert(0, schema.take());
            *schema = json!({ "anyOf": forms });
        }
    };
    let allow_in_query = |parameter: &mut Value| {
        if parameter["in"] == "query" {
            let name = parameter["name"].as_str().unwrap().to_owned();
            allow(&name, &mut parameter["schema"]);
        }
    };
    let shared = document["components"]["parameters"].as_object_mut();
    shared.unwrap().values_mut().for_each(allow_in_query);
    for methods in document["paths"].as_object_mut().unwrap().values_mut() {
        for operation in methods.as_object_mut().unwrap().values_mut() {
            let parameters = operation.get_mut("parameters");
            let parameters = parameters.and_then(Value::as_array_mut);
            parameters.into_iter().flatten().for_each(allow_in_query);
        }
    }
    let schemas = document["components"]["schemas"].as_object_mut().unwrap();
    let requests = schemas.values_mut();
    for request in requests.filter(|schema| schema["additionalProperties"] == false) {
        for (name, schema) in request["properties"].as_object_mut().unwrap() {
            allow(name, schema);
        }
    }
}

/// The other spellings of a request's field or parameter (docs/reference/events.md).
fn other_spellings(name: &str) -> Vec<Value> {
    let absent = json!({ "enum": [null, ""] });
    let number = json!({ "type": "number" });
    let room = json!({ "type": ["string", "number"], "minLength": 1, "maxLength": 255 });
    let rooms = json!({ "type": "array", "items": room, "maxItems": 1000 });
    let text = json!({ "type": ["string", "number"] });
    match name {
        "namespace" => {
            let pattern = r"^[^,\x00-\x1f\x7f-\x9f]+$";
            vec![json!({ "type": "string", "pattern": pattern, "maxLength": 255 })]
        }
        "rooms" | "join" | "leave" => vec![rooms, room],
        "except" => vec![rooms, room, absent],
        "namespaces" => vec![json!({ "type": "array", "items": text }), text],
        "event" | "key" | "identity" | "token" | "cluster_id" => vec![number],
        "after" | "attachments" | "class" | "sender" | "socket" | "sort" => vec![absent],
        "age_ms" | "issued_through" | "last" | "limit" | "taken_ms" | "timeout_ms" => {
            vec![json!({ "type": ["string", "null"], "pattern": r"^([0-9]+(\.0)?)?$" })]
        }
        "all" | "away" | "close" | "events" | "force" | "hash" | "lifecycle" | "own"
        | "with_ack" => {
            let switch = json!({ "enum": [0, 1, "0", "1", "true", "false", "True", "False"] });
            vec![switch, absent]
        }
        _ => Vec::new(),
    }
}

/// Forbids unknown fields, so that a field that the document omits fails the test.
fn close_objects(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(close_objects),
        Value::Object(keywords) => {
            keywords.values_mut().for_each(close_objects);
            if keywords.contains_key("properties") {
                keywords.insert("additionalProperties".to_owned(), false.into());
            }
        }
        _ => {}
    }
}

async fn fuzz(document: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let program = installed(".tools/venv/bin/schemathesis").unwrap();
    // With a token file, the node must reject requests that have no token.
    let spec = ClusterSpec::new(1).file("api_token_file", &format!("fuzzer all {TOKEN}"));
    let cluster = Cluster::start(&spec).await.unwrap();
    let examples = std::env::var("API_FUZZ_EXAMPLES").unwrap_or_else(|_| EXAMPLES.to_owned());
    std::fs::write(cluster.folder().join("openapi.json"), document).unwrap();
    let url = format!("http://{}", cluster.addrs[0].api);
    let config = root.join("cluster-tests/interop/api/schemathesis.toml");
    let run = Command::new(&program)
        .arg("--config-file")
        .arg(config)
        .args(["run", "openapi.json", "--url", &url])
        .args(["--seed", SEED, "--mode", "all"])
        .args([
            "--max-examples",
            &examples,
            "--phases",
            "examples,coverage,fuzzing",
        ])
        // These operations stop nodes, and one of them never ends.
        .args([
            "--exclude-path",
            "/v1/drain",
            "--exclude-path",
            "/v1/add-node",
            "--exclude-path",
            "/v1/remove-node",
            "--exclude-path",
            "/v1/follow",
        ])
        // These would fence the namespaces that the other operations use.
        .args(["--exclude-path", "/v1/close-namespaces"])
        .args(["--exclude-path", "/v1/purge-namespaces"])
        .args(["--exclude-path", "/v1/begin-split"])
        .args(["--header", &format!("Authorization: Bearer {TOKEN}")])
        .args(["--generation-database", "none", "--no-color"])
        .current_dir(cluster.folder())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .output();
    let output = timeout(WITHIN, run)
        .await
        .expect("it takes too long")
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{said}");
    let complaints = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "seed {SEED}\n{said}\n{complaints}");
    let health = http::get(cluster.addrs[0].client, "/healthz").await;
    assert_eq!(health.expect("the node is alive").status, 200);
}
