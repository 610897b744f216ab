//! The rejections of a connect, and their CONNECT_ERROR packets.

use roomcast_platform::denials::{self, DenialKind};
use roomcast_platform::logging::LogThrottle;
use roomcast_proto::engineio::Messages;
use roomcast_proto::socketio::Parser;
use roomcast_state::Fence;
use roomcast_types::limits;
use serde_json::json;

use crate::auth::jwt::PREMATURE;
use crate::auth::tokens::VerifyError;
use crate::socketio::Refusal;
use crate::socketio::handler::{Rejection, Unadmitted};

static PREMATURE_TOKENS: LogThrottle = LogThrottle::new();

/// The connection has reached its limit of namespaces.
pub(crate) fn connection_full() -> Rejection {
    let limit = limits::NAMESPACES_PER_SESSION_MAX;
    Rejection {
        message: format!("too many namespaces on one connection: at most {limit}"),
        data: Some(json!({ "code": "connection_full", "namespaces_per_connection": limit })),
    }
}

/// A cluster limit has been reached. The operator must raise it, or the client must use an existing
/// name.
pub(crate) fn full(what: &str, limit_name: &str, limit: u32, has_identity: bool) -> Rejection {
    let share = if has_identity {
        ", and each identity gets only a share"
    } else {
        ""
    };
    Rejection {
        message: format!("too many {what}: {limit_name} is {limit}{share}"),
        data: Some(json!({ "code": format!("{what}_full"), limit_name: limit })),
    }
}

/// The client must retry later.
pub(super) fn overloaded(why: &str) -> Rejection {
    Rejection::new(why).with_data(json!({ "code": "overloaded" }))
}

/// The identity must end another session first.
pub(crate) fn too_many_sessions(limit: u32) -> Rejection {
    Rejection {
        message: format!("this identity already has {limit} sessions, which is the limit"),
        data: Some(json!({ "code": "too_many_sessions", "sessions_per_identity_max": limit })),
    }
}

/// An operator must open the namespace, or the client must connect to another cell.
pub(crate) fn fenced(fence: Fence) -> Rejection {
    Rejection {
        message: Refusal::fenced(fence).message.into_owned(),
        data: Some(json!({ "code": fence.code() })),
    }
}

/// The client needs a fresh token.
pub(crate) fn token_revoked() -> Rejection {
    Rejection {
        message: "the token was revoked, or is older than the cluster's restore: sign in again; \
                  the new token needs a later `iat`"
            .to_owned(),
        data: Some(json!({ "code": "token_revoked" })),
    }
}

/// The client's code must change. The subscriber's pending events are kept.
pub(crate) fn invalid_subscriber(message: String) -> Rejection {
    Rejection {
        message,
        data: Some(json!({ "code": "invalid" })),
    }
}

impl From<VerifyError> for Unadmitted {
    fn from(error: VerifyError) -> Self {
        match error {
            // A Socket.IO client would not retry after a rejection, so only operators are told.
            VerifyError::Rejected {
                code: PREMATURE,
                message,
            } => {
                let caller = denials::DeniedCaller::default();
                denials::record(DenialKind::Connect, caller, PREMATURE, &message);
                PREMATURE_TOKENS.count(PREMATURE, |_, count| {
                    tracing::warn!(
                        count,
                        "clients must retry, because their tokens are not valid yet or name an \
                         unknown key; see `roomcast explain --refused`"
                    );
                });
                Self::Later
            }
            VerifyError::Rejected { code, message } => Self::Rejected(Rejection {
                message,
                data: Some(json!({ "code": code })),
            }),
            VerifyError::Unavailable => Self::Later,
        }
    }
}

impl Rejection {
    /// Records the rejection in the list of denials.
    pub(crate) fn note(&self, namespace: &str, identity: Option<String>) {
        let code = self.data.as_ref().and_then(|data| data["code"].as_str());
        let caller = denials::DeniedCaller {
            namespace: Some(namespace.to_owned()),
            identity,
            ..denials::DeniedCaller::default()
        };
        let code = code.unwrap_or("rejected");
        denials::record(DenialKind::Connect, caller, code, &self.message);
    }

    /// Encodes the rejection as a CONNECT_ERROR packet.
    pub(crate) fn messages(&self, parser: Parser, namespace: &str) -> Messages {
        let data = self.data.as_ref().map(ToString::to_string);
        let data = data.as_ref().map(String::as_bytes);
        parser.connect_error(namespace, &self.message, data)
    }
}
