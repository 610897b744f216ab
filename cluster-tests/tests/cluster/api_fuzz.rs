//! Fuzzes the HTTP API from the current OpenAPI document and from a released one. No request may
//! cause a server error, and every response must match the document.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::prerequisite::installed;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::timeout;

const RELEASED: &str = include_str!("../../released/6f87ef0/openapi.json");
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
    fuzz(&document.to_string(), "all").await;
}

/// That document forbids unknown fields. Requests that it forbids may be valid today.
#[tokio::test]
#[ignore = "needs Python packages"]
async fn default_responses_conform_to_the_document_of_0_3_0() {
    fuzz(RELEASED, "positive").await;
}

/// Adds the spellings that a node accepts, but the document omits. Otherwise the fuzzer would
/// expect an error for them. The document of 0.3.0 has those of its own fields and parameters.
fn allow_other_spellings(document: &mut Value) {
    let released: Value = serde_json::from_str(RELEASED).unwrap();
    let (today, old) = (&mut document["components"], &released["components"]);
    today["parameters"]["namespace"] = old["parameters"]["namespace"].clone();
    today["parameters"]["afterSocket"] = old["parameters"]["afterSocket"].clone();
    for (name, old) in old["schemas"].as_object().unwrap() {
        let today = &mut today["schemas"][name];
        if today.is_null() || name == "Key" {
            *today = old.clone();
        }
        for (field, old) in old["properties"].as_object().into_iter().flatten() {
            if today["additionalProperties"] == false {
                today["properties"][field] = old.clone();
            }
        }
    }
    for (path, methods) in document["paths"].as_object_mut().unwrap() {
        for (method, operation) in methods.as_object_mut().unwrap() {
            let old = released["paths"][path][method]["parameters"].as_array();
            let today = operation["parameters"].as_array_mut().unwrap().iter_mut();
            for today in today.filter(|today| today["in"] == "query") {
                let is_same = |old: &&Value| old["name"] == today["name"];
                match old.into_iter().flatten().find(is_same) {
                    Some(old) => *today = old.clone(),
                    None => allow_as_new(&mut today["schema"]),
                }
            }
        }
    }
    let schemas = document["components"]["schemas"].as_object_mut().unwrap();
    let requests = schemas.iter_mut();
    for (name, schema) in requests.filter(|(_, it)| it["additionalProperties"] == false) {
        for (field, schema) in schema["properties"].as_object_mut().unwrap() {
            if old["schemas"][name]["properties"][field].is_null() {
                allow_as_new(schema);
            }
        }
    }
}

/// Adds the other spellings to a value that 0.3.0 did not have.
fn allow_as_new(schema: &mut Value) {
    let named = |name| json!({ "$ref": format!("#/components/schemas/{name}") });
    let other = match schema["type"].as_str() {
        Some("boolean") => named("OtherSwitch"),
        Some("integer") => named("OtherCount"),
        _ if schema["$ref"] == named("Namespace")["$ref"] => named("OtherNamespace"),
        _ => json!({ "type": "number" }),
    };
    schema.as_object_mut().unwrap().remove("format");
    *schema = json!({ "anyOf": [schema.take(), other, named("Absent")] });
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

/// `mode` is `positive` for valid requests only, or `all`.
async fn fuzz(document: &str, mode: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let program = installed(".tools/venv/bin/schemathesis").unwrap();
    // With a token file, the node must reject requests that have no token.
    let tokens = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(tokens.path(), TOKEN).unwrap();
    let file = tokens.path().to_str().unwrap();
    let spec = ClusterSpec::new(1).flag("--api-token-file", file);
    let cluster = Cluster::start(&spec).await.unwrap();
    let examples = std::env::var("API_FUZZ_EXAMPLES").unwrap_or_else(|_| EXAMPLES.to_owned());
    std::fs::write(cluster.folder().join("openapi.json"), document).unwrap();
    let url = format!("http://{}", cluster.addrs[0].api);
    let config = root.join("cluster-tests/interop/api/schemathesis.toml");
    let run = Command::new(&program)
        .arg("--config-file")
        .arg(config)
        .args(["run", "openapi.json", "--url", &url])
        .args(["--seed", SEED, "--mode", mode])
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
    let status = cluster.status(0).await.expect("the node is alive");
    assert_eq!(status.node_id, 1);
}
