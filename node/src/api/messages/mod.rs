//! The messages of programs outside (`roomcast_proto::api`) and the types of this crate, one turned
//! into the other. What comes in is checked here, and an error names the field, whichever door it
//! came through.

mod answers;
mod event;
mod follow;
mod lists;
mod refusal;
mod report;
mod target;

pub(crate) use answers::{answers, server_answers};
pub(crate) use event::{Payload, event_of, handled_event_of, json, payload};
pub(crate) use follow::followed;
pub(crate) use lists::{member, remote_socket};
pub(crate) use refusal::{error_of, http_status, not_found, refusal_status, unauthenticated};
pub use report::BackendReport;
pub(crate) use target::{
    class, data, limit, names, namespace, offset, room, socket_id, target, timeout,
};

#[cfg(test)]
mod tests;
