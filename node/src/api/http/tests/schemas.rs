//! The OpenAPI schemas that a field's Rust type does not provide: the bounds and spellings of
//! values, and the types of other crates. A field selects one with `schemars(with = "…")`.

#![allow(dead_code, reason = "only the schemas of these types are used")]

use std::borrow::Cow;

use roomcast_platform::denials;
use roomcast_proto::socketio::args::RESERVED_EVENT_NAMES;
use roomcast_types::ids::NodeId;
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
        "description": "The namespace, with its leading slash and at most 256 bytes. Empty means \
            `/`.",
        "type": "string",
        "pattern": r"^(/[^,\x00-\x1f\x7f-\x9f]*)?$",
        "maxLength": limits::NAMESPACE_NAME_BYTES_MAX,
    }
    OtherNamespace {
        "description": "A namespace without its leading slash, or null for `/`.",
        "type": ["string", "null"],
        "pattern": r"^[^,\x00-\x1f\x7f-\x9f]*$",
        "maxLength": limits::NAMESPACE_NAME_BYTES_MAX - 1,
    }
    RoomName {
        "description": "A room name of at most `room_name_bytes_max` bytes (255 by default).",
        "type": "string",
        "minLength": 1,
        "maxLength": 255,
    }
    RequestRoom {
        "description": "A room's name. A number stands for its digits.",
        "type": ["string", "number"],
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
        "type": ["string", "number", "null"],
        "maxLength": limits::KEY_BYTES_MAX,
    }
    Absent { "description": "The same as a missing value.", "enum": [null, ""] }
    OtherCount {
        "description": "A count as a string. An empty or null count is missing.",
        "type": ["string", "null"],
        "pattern": r"^([0-9]+(\.0)?)?$",
    }
    OtherSwitch {
        "description": "Another spelling of true or false. An empty or null switch is missing.",
        "enum": [0, 1, "0", "1", "true", "false", "True", "False", "", null],
    }
}

schemas! {
    inline: true,
    Empty { "const": "" }
    Name { "type": ["string", "number"] }
    OptionalName { "type": ["string", "number", "null"] }
    After { "type": "string", "pattern": r"^([0-9a-z]+(\.[0-9a-z]+\.[0-9a-z]+){1,2})?$" }
}

#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(crate) enum Either<A, B> {
    First(A),
    Second(B),
}

pub(crate) type AnyNamespace = Either<Namespace, OtherNamespace>;
pub(crate) type Event = Either<EventName, f64>;
pub(crate) type Patterns = Either<Vec<Name>, Name>;
pub(crate) type Switch = Either<bool, OtherSwitch>;
pub(crate) type OrAbsent<T> = Either<T, Absent>;

/// The sockets in any of these rooms. Default: every socket of the namespace. A socket's own room
/// is named after its ID.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(crate) enum Target {
    List(#[schemars(length(max = limits::TARGET_NAMES_MAX))] Vec<RequestRoom>),
    One(RequestRoom),
}

/// Exclude sockets in any of these rooms.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(crate) enum Except {
    List(#[schemars(length(max = limits::TARGET_NAMES_MAX))] Vec<RequestRoom>),
    One(RequestRoom),
    Absent(Absent),
}

#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(crate) enum SomeRooms {
    List(#[schemars(length(min = 1, max = limits::TARGET_NAMES_MAX))] Vec<RequestRoom>),
    One(RequestRoom),
}

/// How long to wait for acknowledgements, in milliseconds. 0 means the server's default.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(crate) enum Timeout {
    Number(#[schemars(range(max = limits::ANSWER_WAIT_MAX.as_millis() as u64))] u32),
    Other(OtherCount),
}

#[derive(JsonSchema)]
#[schemars(untagged)]
pub(crate) enum RequestOffset {
    Plain(Offset),
    /// The offset that a client received with an event that a join replayed, or with the
    /// acknowledgement of a join. No response has this form.
    OfJoin(#[schemars(pattern(r"^[0-9a-z]+(\.[0-9a-z]+){4}$"))] String),
    Empty(Empty),
}

/// Declares that a value matches only one variant of an untagged enum.
pub(crate) fn exclusive(schema: &mut Schema) {
    let variants = schema.remove("anyOf").unwrap();
    schema.insert("oneOf".to_owned(), variants);
}

// The types of other crates. Because of `remote`, a copy fails to compile when its original
// gains a field or a variant.

#[derive(Deserialize, JsonSchema)]
#[serde(remote = "roomcast_cluster::SettingInForce")]
#[schemars(inline)]
pub(crate) struct Setting {
    key: String,
    value: String,
    /// The node whose configuration set the value. Null if it was set at bootstrap or is unknown.
    node: Option<NodeId>,
    /// When the value took effect, in Unix milliseconds, or null if unknown.
    since_ms: Option<u64>,
    /// The value in the responding node's own configuration, if it differs.
    here: Option<String>,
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
