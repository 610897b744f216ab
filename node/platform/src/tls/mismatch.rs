//! Explains to both ends why two nodes cannot authenticate each other.

use std::io;

use rustls::{AlertDescription, Error};

const OTHER_SECRET: &str = "the other node has another secret, or none; each node's `secret` must \
    list the first secret of every other node";
const OTHER_PROTOCOL: &str =
    "the other end is not a node's peer port, or runs Roomcast 0.4.0 or earlier";

/// Replaces a TLS error with its likely cause.
pub(super) fn explain(error: io::Error) -> io::Error {
    let cause = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(
            Error::InvalidCertificate(_) | Error::AlertReceived(AlertDescription::AccessDenied),
        ) => OTHER_SECRET,
        Some(
            Error::NoApplicationProtocol
            | Error::AlertReceived(AlertDescription::NoApplicationProtocol)
            | Error::InvalidMessage(_),
        ) => OTHER_PROTOCOL,
        _ => return error,
    };
    io::Error::new(error.kind(), cause)
}
