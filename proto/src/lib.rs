//! The formats of everything that crosses a process boundary. This crate uses no tokio, clock or
//! randomness.
//!
//! - [`websocket`]: WebSocket frames.
//! - [`engineio`]: Engine.IO packets and handshakes.
//! - [`socketio`]: Socket.IO packets, as JSON or msgpack.
//! - [`offset`], [`base36`]: log positions as clients see them.
//! - [`error`]: decoding errors.
//! - [`version`]: the version that a node states to SDKs.
//!
//! The default feature `protobuf` adds these modules:
//!
//! - [`command`], [`peer`], [`api`], [`backup`]: generated protobuf.
//! - [`ops`]: reads single operations from an encoded batch.
//! - [`kept`]: trims a batch for an archive.
//!
//! Any release can add fields to the generated structs, so end their literals with
//! `..Default::default()`. Generated enums can gain variants, so match them with a wildcard arm.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::string_slice))]

pub mod base36;
pub mod engineio;
pub mod error;
#[cfg(feature = "protobuf")]
pub mod kept;
pub mod offset;
#[cfg(feature = "protobuf")]
pub mod ops;
pub mod socketio;
pub mod version;
pub mod websocket;

pub use error::DecodeError;
pub use offset::Offset;

/// The replicated commands: the format of the log.
#[cfg(feature = "protobuf")]
#[allow(
    missing_debug_implementations,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines
)]
pub mod command {
    tonic::include_proto!("roomcast.command.v1");
}

/// The protocol between nodes, on the peer port.
#[cfg(feature = "protobuf")]
#[allow(
    missing_debug_implementations,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines
)]
pub mod peer {
    tonic::include_proto!("roomcast.peer.v1");
}

/// The protocols of API clients and backends, on the API port.
#[cfg(feature = "protobuf")]
#[allow(
    missing_debug_implementations,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines
)]
pub mod api {
    tonic::include_proto!("roomcast.v1");

    /// The encoded descriptors of this module's files, for gRPC reflection.
    pub const FILE_DESCRIPTOR_SET: &[u8] = tonic::include_file_descriptor_set!("api_descriptors");
}

/// The backup file format.
#[cfg(feature = "protobuf")]
#[allow(
    missing_debug_implementations,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines
)]
pub mod backup {
    tonic::include_proto!("roomcast.backup.v1");
}
