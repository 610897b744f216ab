//! Who connects, as it was decided: what the log is told of a client.

use bytes::Bytes;
use roomcast_proto::command::{Allowed, Token};
use serde_json::Value;

use super::auth::Subscriber;
use super::decision::Decision;
use super::handler::{Admission, Rejection};
use crate::auth::jwt::Claims;
use roomcast_core::limits;

/// Who connects, and how.
pub(super) struct Applicant {
    pub(super) identity: Option<String>,
    pub(super) data: Bytes,
    pub(super) recoverable: bool,
    pub(super) subscriber: Option<Subscriber>,
    pub(super) manual: bool,
    /// Rooms that a new session is in at once.
    pub(super) rooms: Vec<String>,
    /// The rooms that it may be in; `None`: any. A resume leaves the others that it joined.
    pub(super) allowed: Option<Allowed>,
    /// What it proved its identity with, so that this can be revoked.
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

    /// The durable subscriber that it is, unless that is to end.
    pub(super) fn subscriber_name(&self) -> Option<String> {
        let subscriber = self.subscriber.as_ref().filter(|of| !of.end)?;
        Some(subscriber.name.clone())
    }
}

/// The claim `data`, for lists. What is too long for them is left out: it is the provider's, and no
/// fault of the client.
pub(super) fn shown_data(claims: &Claims) -> Option<Value> {
    let data = claims.all().get("data")?;
    let fits = data.to_string().len() <= limits::MEMBER_DATA_BYTES_MAX;
    fits.then(|| data.clone())
}

/// What an application says of a client is replicated with its session: it is bounded.
pub(super) fn within_bounds(admission: &Admission) -> Result<(), Rejection> {
    let identity = admission.identity.as_ref().map_or(0, String::len);
    let data = admission.data.as_ref();
    let data = data.map_or(0, |data| data.to_string().len());
    if identity > limits::IDENTITY_BYTES_MAX || data > limits::MEMBER_DATA_BYTES_MAX {
        tracing::error!(
            identity,
            data,
            "an admission with more bytes than may be kept"
        );
        return Err(Rejection::internal());
    }
    Ok(())
}
