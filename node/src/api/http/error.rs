//! The API port's error responses: `{"ok":false,"error":{"code","message"}}`.

use axum::Json;
use axum::extract::rejection::{JsonRejection, QueryRejection};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use roomcast_cluster::CommandError;
use roomcast_platform::printable;
use roomcast_types::limits;
use serde_json::json;

use crate::api::messages;
use crate::socketio::{Refusal, error_json, retry_after_ms};

/// An HTTP error response.
#[derive(Debug)]
pub(crate) struct HttpError {
    status: StatusCode,
    code: &'static str,
    message: String,
}

impl HttpError {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }

    /// The response to a request that may have been applied. A 503 would deny that.
    pub(super) fn unknown_outcome(message: String) -> Self {
        Self::new(StatusCode::GATEWAY_TIMEOUT, "unknown_outcome", message)
    }
}

/// The fallback for an unknown path.
pub(super) async fn unknown_path() -> HttpError {
    HttpError::new(
        StatusCode::NOT_FOUND,
        "not_found",
        "the API has no such path",
    )
}

/// The fallback for a method that the path does not support.
pub(super) async fn unsupported_method() -> HttpError {
    HttpError::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "invalid",
        "this path does not support the request method",
    )
}

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        let status = messages::http_status(refusal.code);
        Self::new(status, refusal.code.word(), refusal.message)
    }
}

/// The reason why an admin command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AdminError {
    /// The command is invalid, for example for an unknown group or node. HTTP 400.
    #[error("{0}")]
    Invalid(String),
    /// A temporary failure, such as a missing leader or quorum. Retry later or on another node.
    /// HTTP 503.
    #[error("{0}")]
    Unavailable(String),
    /// An internal error. HTTP 500.
    #[error("{0}")]
    Failed(String),
}

impl From<AdminError> for HttpError {
    fn from(error: AdminError) -> Self {
        let (status, code) = match error {
            AdminError::Invalid(_) => (StatusCode::BAD_REQUEST, "invalid"),
            AdminError::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            AdminError::Failed(_) => (StatusCode::INTERNAL_SERVER_ERROR, "failed"),
        };
        Self::new(status, code, error.to_string())
    }
}

impl From<CommandError> for HttpError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Refused(reason) => AdminError::Invalid(reason).into(),
            CommandError::Unavailable(reason) => AdminError::Unavailable(reason).into(),
            CommandError::UnknownOutcome(reason) => Self::unknown_outcome(reason),
        }
    }
}

impl From<JsonRejection> for HttpError {
    fn from(rejection: JsonRejection) -> Self {
        let (status, code) = match rejection.status() {
            StatusCode::PAYLOAD_TOO_LARGE => {
                let message = format!(
                    "the request's body is too large; expected: at most {} bytes, or {} for an \
                     admin route",
                    roomcast_types::limits::API_REQUEST_BYTES_MAX,
                    super::routes::BODY_BYTES_MAX
                );
                return Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message);
            }
            StatusCode::UNSUPPORTED_MEDIA_TYPE => (StatusCode::UNSUPPORTED_MEDIA_TYPE, "invalid"),
            // Invalid JSON or JSON of the wrong shape. The message says which.
            _ => (StatusCode::BAD_REQUEST, "invalid"),
        };
        Self::new(status, code, rejection.body_text())
    }
}

impl From<QueryRejection> for HttpError {
    fn from(rejection: QueryRejection) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid", rejection.body_text())
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let message = printable::shortened(self.message.into());
        let error = error_json(self.code, &message);
        let body = json!({ "ok": false, "error": error });
        let mut response = (self.status, Json(body)).into_response();
        let headers = response.headers_mut();
        match self.status {
            StatusCode::SERVICE_UNAVAILABLE => {
                let seconds = retry_after_ms(self.code, &message).map(|ms| ms / 1000);
                let seconds = seconds.unwrap_or(limits::RETRY_AFTER_S);
                headers.insert(header::RETRY_AFTER, seconds.into());
            }
            StatusCode::UNAUTHORIZED => {
                let bearer = HeaderValue::from_static("Bearer");
                headers.insert(header::WWW_AUTHENTICATE, bearer);
            }
            _ => {}
        }
        response
    }
}
