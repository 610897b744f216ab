//! The API that backends and operators call on a node's API port.
//!
//! - `messages`: conversions between protobuf messages and the node's types.
//! - `caller`: the namespaces that a request may use.
//! - `operations`: the data operations that both protocols share.
//! - `paced`: sends an event stream at its consumer's pace.
//! - `until`: ends a stream when its token is revoked or the node stops.
//! - `http`: the HTTP routes, their access control and the listener.
//! - `grpc`: the gRPC services.

pub(crate) mod caller;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod messages;
pub(crate) mod operations;
mod paced;
mod until;
