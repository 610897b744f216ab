//! The version that a node states to SDKs, in `roomcast:session` and in the responses of its API
//! port.

/// `MAJOR.MINOR`. A patch release changes nothing that an SDK needs, and any client can read this
/// text, so it does not tell which fixes a node lacks.
pub const STATED: &str = concat!(
    env!("CARGO_PKG_VERSION_MAJOR"),
    ".",
    env!("CARGO_PKG_VERSION_MINOR")
);

/// The HTTP header, which is also the key of the gRPC metadata.
pub const HEADER: &str = "roomcast-version";
