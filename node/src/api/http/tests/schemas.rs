//! The OpenAPI schemas that a field's Rust type does not provide: the bounds of values, and the
//! types of other crates. A field selects one with `schemars(with = "…")`.
//!
//! A schema describes only a value's canonical spelling, because generators mishandle unions.

#![allow(dead_code, reason = "only the schemas of these types are used")]

use std::borrow::Cow;

use roomcast_platform::denials;
use roomcast_proto::socketio::args::RESERVED_EVENT_NAMES;
use roomcast_types::limits;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// Defines a type for each literal schema. A schema that is not inline is a named component.
macro_rules! schemas {
    (inline: $inline:literal, $($name:ident $schema:tt)*) => {$(
        pub(crate) struct $name;

        impl JsonSchema for $name {
            fn inline_schema() -> bool {
                $inline
            }

            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    )*};
}

schemas! {
    inline: false,
    Namespace {
        "description": "The namespace, with its leading slash and at most 256 bytes. Default: \
            `/`.",
        "type": "string",
        "pattern": r"^/[^,\x00-\x1f\x7f-\x9f]*$",
        "maxLength": limits::NAMESPACE_NAME_BYTES_MAX,
    }
    RoomName {
        "description": "A room name of at most 255 bytes, unless the cluster has stored another \
            limit.",
        "type": "string",
        "minLength": 1,
        "maxLength": 255,
    }
    EventName {
        "description": "An event name that Socket.IO does not reserve.",
        "type": "string",
        "not": { "enum": RESERVED_EVENT_NAMES },
    }
    Args {
        "description": "The event's arguments. A binary argument is a placeholder such as \
            `{\"_placeholder\":true,\"num\":0}`.",
        "type": ["array", "null"],
        "items": {},
    }
    Attachments {
        "description": "The binary attachments in padded base64, indexed by placeholder number.",
        "type": "array",
        "items": {
            "type": "string",
            "contentEncoding": "base64",
            "pattern": "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
        },
        "maxItems": 10,
    }
    Offset {
        "description": "An opaque position in the Raft log.",
        "type": "string",
        "pattern": r"^[0-9a-z]+\.[0-9a-z]+\.[0-9a-z]+$",
    }
    SocketId { "type": "string", "pattern": "^[A-Za-z0-9_-]{21}[AQgw]$" }
    Key {
        "description": "The idempotency key of a logged event, at most 256 bytes. Retries with the \
            same key produce one event with one offset.",
        "type": ["string", "null"],
        "maxLength": limits::KEY_BYTES_MAX,
    }
    RequestOffset {
        "description": "An offset from a response or from a client. Empty means none.",
        "type": "string",
        "pattern": r"^([0-9a-z]+(\.[0-9a-z]+\.[0-9a-z]+){1,2})?$",
    }
}

schemas! {
    inline: true,
    After { "type": "string", "pattern": r"^([0-9a-z]+(\.[0-9a-z]+\.[0-9a-z]+){1,2})?$" }
    Timeout {
        "description": "How long to wait for acknowledgements, in milliseconds. 0 means the \
            server's default.",
        "type": "integer",
        "minimum": 0,
        "maximum": limits::ANSWER_WAIT_MAX.as_millis() as u64,
    }
}

/// The sockets in any of these rooms. At least one is required, unless `all` is true. A socket's
/// own room is named after its ID.
#[derive(JsonSchema)]
#[schemars(inline)]
pub(crate) struct Target(#[schemars(length(max = limits::TARGET_NAMES_MAX))] Vec<RoomName>);

/// Exclude sockets in any of these rooms.
#[derive(JsonSchema)]
#[schemars(inline)]
pub(crate) struct Except(#[schemars(length(max = limits::TARGET_NAMES_MAX))] Vec<RoomName>);

#[derive(JsonSchema)]
#[schemars(inline)]
pub(crate) struct SomeRooms(
    #[schemars(length(min = 1, max = limits::TARGET_NAMES_MAX))] Vec<RoomName>,
);

// The types of other crates. Because of `remote`, a copy fails to compile when its original
// gains a field or a variant.

#[derive(Deserialize, JsonSchema)]
#[serde(remote = "roomcast_cluster::SettingInForce")]
#[schemars(inline)]
pub(crate) struct Setting {
    key: String,
    value: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(remote = "crate::document::DocumentStatus")]
#[schemars(inline)]
pub(crate) struct DocumentState {
    /// The document's version. 0 if the cluster has never had one.
    version: u64,
    /// When that version was applied, in Unix milliseconds.
    applied_ms: u64,
    /// Why no document is in effect on this node.
    problem: Option<String>,
    /// The lowered limits that wait for a confirmation.
    #[schemars(with = "Vec<LoweredLimit>")]
    pending: Vec<crate::document::PendingLimit>,
    /// Whether the document is encrypted with a cluster secret that is no longer the first.
    has_old_secret: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(remote = "crate::document::PendingLimit")]
#[schemars(inline)]
pub(crate) struct LoweredLimit {
    key: String,
    /// The value before the confirmation.
    value: String,
    /// The value in the document.
    wanted: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(remote = "denials::Denial")]
pub(crate) struct Denial {
    at_ms: u64,
    #[schemars(with = "DenialKind")]
    kind: denials::DenialKind,
    code: String,
    message: String,
    #[serde(flatten)]
    #[schemars(with = "Caller")]
    caller: denials::DeniedCaller,
}

#[derive(Serialize, JsonSchema)]
#[serde(remote = "denials::DenialKind", rename_all = "lowercase")]
enum DenialKind {
    Connect,
    Event,
    Request,
}

#[derive(Deserialize, JsonSchema)]
#[serde(remote = "denials::DeniedCaller")]
struct Caller {
    namespace: Option<String>,
    identity: Option<String>,
    socket: Option<String>,
    event: Option<String>,
}
