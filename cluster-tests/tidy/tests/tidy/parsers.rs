//! Every use of serde's JSON parsers in shipped code has a reason why its memory is bounded.

use super::{Source, expect_none, has_word, sources};

/// Calls that can build a tree or a list of any size.
const PARSERS: [&str; 9] = [
    "serde_json::from_",
    "serde_json::Deserializer::",
    "Json::from_bytes",
    "plain::read",
    "read_unbounded",
    "Value::deserialize",
    "Value>::deserialize",
    "parse::<Value>",
    "parse::<serde_json::Value>",
];

/// Folders that read only the operator's input, the node's files or the cluster's responses.
const TRUSTED: [&str; 4] = [
    "node/src/cli/",
    "node/src/config/",
    "node/src/kubernetes/",
    "node/platform/src/files/",
];

/// The other files that parse JSON, and the number of their lines that do.
const REVIEWED: &[(&str, usize)] = &[
    // The bounded readers, and parsers of single tokens.
    ("proto/src/socketio/args.rs", 1),
    ("proto/src/socketio/json.rs", 3),
    ("proto/src/socketio/plain.rs", 3),
    ("proto/src/socketio/tree.rs", 3),
    // Strings, raw text, flat structs, and lists that `parse_limits` bounds.
    ("node/src/api/http/json/batch.rs", 1),
    ("node/src/api/messages/target.rs", 1),
    ("node/src/diagnostics/backups.rs", 1),
    ("node/src/diagnostics/explain.rs", 2),
    ("node/src/pubsub/request.rs", 1),
    ("node/src/socketio/connection/cursor.rs", 1),
    ("node/src/spelling.rs", 4),
    ("proto/src/engineio/handshake.rs", 1),
    // At most 16 KiB of text.
    ("node/src/auth/jwt/mod.rs", 1),
    ("node/src/auth/jwt/claims.rs", 1),
    ("node/src/auth/room_token.rs", 1),
    ("node/src/socketio/socket/mod.rs", 1),
    // The application chooses the type, or has sent the body.
    ("node/src/api/http/json/object.rs", 2),
    ("node/src/backend/webhook/message.rs", 4),
    ("node/src/backend/webhook/response.rs", 8),
    ("node/src/socketio/arguments/read.rs", 1),
    // Responses of other nodes and of identity providers.
    ("node/platform/src/denials.rs", 1),
    ("node/src/api/http/admin.rs", 1),
    ("node/src/api/http/settings.rs", 2),
    ("node/src/app/provider_keys.rs", 1),
    ("node/src/auth/jwt/jwks.rs", 1),
    ("node/src/auth/tokens/fetch.rs", 1),
    ("node/src/diagnostics/gateways.rs", 1),
    ("node/src/diagnostics/remote.rs", 1),
    // Messages between holders of the cluster's secret, and the document that they have encrypted.
    ("node/src/document/documents.rs", 1),
    ("node/src/document/operator.rs", 1),
    ("node/src/document/propagation.rs", 1),
    ("node/src/document/service.rs", 1),
    // The Rust client reads its own files, and messages within `message_bytes_max`.
    ("client-sdk/src/event.rs", 1),
    ("client-sdk/src/pubsub/presence.rs", 1),
    ("client-sdk/src/pubsub/response.rs", 1),
    ("client-sdk/src/subscription/store.rs", 1),
    ("client-sdk/src/wire.rs", 1),
];

/// Counts the calls of parsers, and the derived types that build a tree.
fn parser_count(source: &Source) -> usize {
    let (mut count, mut is_derived, mut previous) = (0, false, "");
    for (_, line) in source.shipped() {
        if line.contains("#[derive(") {
            is_derived = has_word(line, "Deserialize");
        }
        let is_buffered = line.contains("serde(")
            && ["untagged", "flatten", "tag"]
                .iter()
                .any(|word| has_word(line, word));
        let is_tree = has_word(line, "Value") && !previous.contains("tree::literal");
        let calls = line.replace("RawValue", "");
        let is_call = PARSERS.iter().any(|parser| calls.contains(parser));
        count += usize::from(is_call || is_derived && (is_buffered || is_tree));
        is_derived &= !line.ends_with(['}', ';']);
        previous = line;
    }
    count
}

#[test]
fn every_json_parser_is_reviewed() {
    let mut complaints = Vec::new();
    for source in sources() {
        let is_in = |folders: &[&str]| folders.iter().any(|folder| source.path.starts_with(folder));
        let is_shipped =
            is_in(&["node/", "proto/", "client-sdk/"]) && source.path.contains("/src/");
        if !is_shipped || source.is_test() || is_in(&TRUSTED) {
            continue;
        }
        let reviewed = REVIEWED.iter().find(|(path, _)| *path == source.path);
        let (found, reviewed) = (
            parser_count(&source),
            reviewed.map_or(0, |(_, count)| *count),
        );
        if found != reviewed {
            complaints.push(format!(
                "{}: {found} lines parse JSON, but {reviewed} are reviewed; use `tree::read` for a \
                 client's JSON, or list the file under its reason in {}",
                source.path,
                file!()
            ));
        }
    }
    expect_none(&complaints);
}
