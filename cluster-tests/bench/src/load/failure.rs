//! Names the failure of a request, so that a report can count equal ones.

use std::io;
use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};

use roomcast_load::rejection::Rejection;

/// The server's code or the system's error, or `None` if the connection has ended.
pub(crate) fn code_of(error: &io::Error) -> Option<String> {
    match (Rejection::of(error), error.kind()) {
        (Some(rejection), _) => Some(rejection.code()),
        (None, BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof) => None,
        (None, _) => {
            let text = error.to_string();
            text.split(" (os error").next().map(str::to_owned)
        }
    }
}
