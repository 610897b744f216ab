//! Maps a [`Refusal`] to protobuf, gRPC and HTTP. The code and message are the same in all three,
//! except as [`grpc_code`] describes.

use http::StatusCode;
use roomcast_proto::api;
use tonic::metadata::MetadataValue;
use tonic::{Code as Grpc, Status};

use crate::socketio::{Code, Refusal, error_reason, retry_after_ms};

/// The gRPC metadata key that carries the error code.
pub(super) const CODE_METADATA: &str = "roomcast-code";
/// The gRPC metadata key that carries the error's machine-readable detail.
const REASON_METADATA: &str = "roomcast-reason";
/// The standard key for a retry time. The retry policies of gRPC libraries follow it.
const RETRY_METADATA: &str = "grpc-retry-pushback-ms";

/// Returns a `not_found` error.
pub(crate) fn not_found(message: &'static str) -> Refusal {
    Refusal::new(Code::Other("not_found"), message)
}

/// The error for an event that is deleted or no longer retained.
pub(crate) fn no_such_event() -> Refusal {
    not_found("the namespace retains no event at this offset")
}

/// Returns an `unauthenticated` error.
pub(crate) fn unauthenticated(message: &'static str) -> Refusal {
    Refusal::new(Code::Other("unauthenticated"), message)
}

/// The error of a node that cannot tell what a caller may do. The caller should retry.
pub(crate) fn no_document() -> Refusal {
    let message = "this node has no document yet; a new or restored cluster needs `roomcast apply`";
    Refusal::new(Code::Unavailable, message)
}

/// Returns the code that a gRPC client or a backend gets.
///
/// They connect to one cell, and the SDKs retry `unavailable` in a queue for all namespaces. A
/// namespace that leaves the cell would block that queue forever. HTTP retries follow the route.
pub(crate) fn grpc_code(refusal: &Refusal) -> Code {
    match refusal.needs_other_cell() {
        true => Code::Other("namespace_moving"),
        false => refusal.code,
    }
}

/// Converts an error for use inside a gRPC message.
pub(crate) fn error_of(refusal: &Refusal) -> api::Error {
    error_with(grpc_code(refusal), refusal)
}

/// Converts an error for use inside an HTTP response.
pub(crate) fn http_error_of(refusal: &Refusal) -> api::Error {
    error_with(refusal.code, refusal)
}

fn error_with(code: Code, refusal: &Refusal) -> api::Error {
    api::Error {
        code: code.word().to_owned(),
        message: refusal.message.to_string(),
        retry_after_ms: retry_after_ms(code.word(), &refusal.message),
        reason: error_reason(code.word(), &refusal.message).map(str::to_owned),
    }
}

/// Converts an error to a gRPC status.
///
/// `UNAVAILABLE` is returned only if the operation was not applied. A client that loses its
/// connection generates the same status locally, without [`CODE_METADATA`]. In that case the
/// outcome is unknown.
pub(crate) fn refusal_status(refusal: &Refusal) -> Status {
    let code = grpc_code(refusal);
    let status = match code {
        Code::Invalid | Code::TooLarge => Grpc::InvalidArgument,
        Code::UnknownEvent => Grpc::Unimplemented,
        Code::Forbidden => Grpc::PermissionDenied,
        Code::Overloaded => Grpc::ResourceExhausted,
        Code::Unavailable => Grpc::Unavailable,
        // gRPC defines this status as "may have completed".
        Code::UnknownOutcome | Code::Timeout => Grpc::DeadlineExceeded,
        Code::KeyReused
        | Code::Other("namespace_closed" | "namespace_moving" | "conflict" | "key_expired") => {
            Grpc::FailedPrecondition
        }
        Code::Internal => Grpc::Internal,
        Code::Other("unauthenticated") => Grpc::Unauthenticated,
        Code::Other("not_found") => Grpc::NotFound,
        Code::Other(_) => Grpc::Unknown,
    };
    let mut status = Status::new(status, refusal.message.to_string());
    let code_name = MetadataValue::from_static(code.word());
    status.metadata_mut().insert(CODE_METADATA, code_name);
    if let Some(ms) = retry_after_ms(code.word(), &refusal.message) {
        status.metadata_mut().insert(RETRY_METADATA, ms.into());
    }
    if let Some(reason) = error_reason(code.word(), &refusal.message) {
        let reason = MetadataValue::from_static(reason);
        status.metadata_mut().insert(REASON_METADATA, reason);
    }
    status
}

/// Returns the HTTP status for an error code.
pub(crate) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Invalid => StatusCode::BAD_REQUEST,
        Code::Forbidden => StatusCode::FORBIDDEN,
        Code::UnknownEvent | Code::Other("not_found") => StatusCode::NOT_FOUND,
        Code::KeyReused | Code::Other("namespace_closed" | "conflict" | "key_expired") => {
            StatusCode::CONFLICT
        }
        Code::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::Overloaded | Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::UnknownOutcome | Code::Timeout => StatusCode::GATEWAY_TIMEOUT,
        Code::Other("unauthenticated") => StatusCode::UNAUTHORIZED,
        Code::Internal | Code::Other(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
