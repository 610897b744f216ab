//! The settings that a node no longer has. Each is an error that says what applies instead,
//! because ignoring it would silently change a node's behaviour.

use super::error::{ConfigError, Origin};
use super::key::{Key, Section};

const SECRET: &str = "the nodes authenticate each other with `secret`";

/// The name of each setting, and what applies instead.
pub(super) const REMOVED: &[(&str, &str)] = &[
    (
        "backend_policies",
        "name each namespace's owner in `backends` of the cluster's document, cluster.toml",
    ),
    ("backend_wait", "clients wait for a backend for 10s"),
    (
        "connects_per_connection",
        "production allows 100 per second",
    ),
    ("cors_max_age", "browsers cannot reuse a preflight response"),
    ("firewalled_ports", "no port is open without credentials"),
    ("jwt_recheck", "a connection always needs a valid token"),
    ("max_payload", "the limit is event_bytes_max plus 64KiB"),
    ("outbox_bytes_max", "a send queue holds 1MiB"),
    ("outbox_frames_max", "a send queue holds 4096 frames"),
    ("page_dir", "the demo page uses client_bundle_dir"),
    (
        "path_slash",
        "a `path` without its last slash makes it optional",
    ),
    ("peer_tls", SECRET),
    ("peer_tls_ca_file", SECRET),
    ("peer_tls_cert_file", SECRET),
    ("peer_tls_key_file", SECRET),
    (
        "policy_file",
        "append the policy's tables to the cluster's document, cluster.toml",
    ),
    ("room_name_bytes_max", "a cluster keeps its stored limit"),
    ("snapshot_every_entries", "nodes schedule their snapshots"),
    ("strict", "a recognized mistake is always an error"),
    ("trace_endpoint", "set OTEL_EXPORTER_OTLP_ENDPOINT"),
    (
        "trace_one_in",
        "set OTEL_TRACES_SAMPLER=traceidratio and OTEL_TRACES_SAMPLER_ARG",
    ),
    (
        "webhook_timeout",
        "an attempt gets half of webhook_deadline",
    ),
];

/// Why a node has no setting `name`, as the end of a sentence that starts with it.
pub(crate) fn replacement(name: &str) -> Option<String> {
    if Key::find(&name.replace('_', "-")).is_some_and(|key| key.section == Section::Document) {
        return Some(format!(
            "has moved to the cluster's document: write `{name} = …` at the top of cluster.toml, \
             and run `roomcast apply`, or start a single node with --document"
        ));
    }
    let (_, instead) = REMOVED.iter().find(|(removed, _)| *removed == name)?;
    Some(format!("was removed: {instead}"))
}

/// The error for the setting `name`, if it was removed or has moved.
pub(super) fn error(name: &str, origin: &Origin) -> Option<ConfigError> {
    Some(ConfigError {
        key: name.to_owned(),
        origin: Some(origin.clone()),
        wrong: replacement(name)?,
        right: "no value".to_owned(),
    })
}
