//! Fuzzes the HTTP API from the current OpenAPI document and from a released one. No request may
//! cause a server error, and every response must match the document.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::prerequisite::installed;
use serde_json::Value;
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
    close_objects(&mut document["components"]["schemas"]);
    fuzz(&document.to_string(), "all").await;
}

/// That document forbids unknown fields. Requests that it forbids may be valid today.
#[tokio::test]
#[ignore = "needs Python packages"]
async fn default_responses_conform_to_the_document_of_0_3_0() {
    let document = include_str!("../../released/6f87ef0/openapi.json");
    fuzz(document, "positive").await;
}

/// Forbids unknown fields, so that a field that the document omits fails the test.
fn close_objects(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(close_objects),
        Value::Object(keywords) => {
            keywords.values_mut().for_each(close_objects);
            if keywords.contains_key("properties") {
                let additional = keywords.entry("additionalProperties");
                additional.or_insert(false.into());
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
