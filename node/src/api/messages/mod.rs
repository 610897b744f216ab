//! Converts between the API's protobuf messages (`roomcast_proto::api`) and this crate's types.
//!
//! - `answers`: acknowledgements.
//! - `event`: events and their attachments.
//! - `follow`: the items of a follow stream.
//! - `lists`: sockets and room members.
//! - `refusal`: errors, as gRPC and HTTP statuses.
//! - `report`: the status of a backend.
//! - `target`: namespaces, rooms, page sizes, delivery classes and timeouts.
//!
//! Input is validated here, so an error names the same field over HTTP, gRPC and a backend stream.

mod answers;
mod event;
mod follow;
mod lists;
mod refusal;
mod report;
mod target;

pub(crate) use answers::{answers, server_answers};
pub(crate) use event::{EventArguments, event_of, handled_event_of, json, payload, text};
pub(crate) use follow::followed;
pub(crate) use lists::{member, remote_socket};
pub(crate) use refusal::{
    error_of, grpc_code, http_error_of, http_status, no_document, no_such_event, not_found,
    refusal_status, unauthenticated,
};
pub(crate) use report::BackendReport;
pub(crate) use target::{
    audience, check_key, check_name, class, data, event_offset, limit, names, namespace, offset,
    resume_offset, room, socket_id, target, timeout,
};

#[cfg(test)]
mod tests;

/// The flag and the length before a gRPC message.
pub(crate) const GRPC_PREFIX_BYTES: usize = 5;

/// Why the node has ended an event stream whose consumer did not read.
pub(crate) const STALLED_STREAM: &str =
    "the consumer has stalled while this node's memory was scarce";
