//! Who connects, as it was decided: what the log is told of a client.

use bytes::Bytes;
use roomcast_proto::command::{Allowed, Token};
use serde_json::Value;

use super::auth::Subscriber;
use super::handler::{Admission, Decision, Rejection};
use crate::auth::jwt::Claims;
use roomcast_core::limits;

/// The parameters of an admitted client that go into its `Connect` or `Resume` operation.
pub(super) struct Applicant {
    pub(super) identity: Option<String>,
    pub(super) data: Bytes,
    pub(super) recoverable: bool,
    pub(super) subscriber: Option<Subscriber>,
    pub(super) manual: bool,
    /// The rooms that a new session starts in.
    pub(super) rooms: Vec<String>,
    /// The rooms that the client may be in, or `None` for any. A resume leaves the other rooms that
    /// the client had joined.
    pub(super) allowed: Option<Allowed>,
    /// Identifies the client's token, so that it can be revoked.
    pub(super) token: Option<Token>,
}

impl Applicant {
    pub(super) fn new(
        decision: Decision,
        recoverable: bool,
        subscriber: Option<Subscriber>,
        manual: bool,
    ) -> Self {
        let Admission { identity, data, .. } = decision.admission;
        Self {
            identity,
            data: data.map_or_else(Bytes::new, |data| data.to_string().into()),
            recoverable,
            subscriber,
            manual,
            rooms: decision.rooms,
            allowed: decision.may_stay.map(|rooms| Allowed {
                rooms: rooms.names,
                prefixes: rooms.beginnings,
            }),
            token: None,
        }
    }

    /// Returns the name of the durable subscriber, unless the client asks to end it.
    pub(super) fn subscriber_name(&self) -> Option<String> {
        let subscriber = self.subscriber.as_ref().filter(|of| !of.end)?;
        Some(subscriber.name.clone())
    }
}

/// Returns the `data` claim for member lists. An oversized claim is omitted rather than rejected,
/// because the provider set it, not the client.
pub(super) fn shown_data(claims: &Claims) -> Option<Value> {
    let data = claims.all().get("data")?;
    let fits = data.to_string().len() <= limits::MEMBER_DATA_BYTES_MAX;
    fits.then(|| data.clone())
}

/// Checks the size of the identity and the data, which are replicated with the session.
pub(super) fn within_bounds(admission: &Admission) -> Result<(), Rejection> {
    let identity = admission.identity.as_ref().map_or(0, String::len);
    let data = admission.data.as_ref();
    let data = data.map_or(0, |data| data.to_string().len());
    if identity > limits::IDENTITY_BYTES_MAX || data > limits::MEMBER_DATA_BYTES_MAX {
        tracing::error!(
            identity,
            data,
            "the handler admitted a client with an identity or data above the size limit"
        );
        return Err(Rejection::internal());
    }
    Ok(())
}
