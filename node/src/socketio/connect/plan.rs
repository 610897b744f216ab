//! Sorts what is known about an admitted client by its use: for a resume, for a new session, for
//! both, or for this node alone.

use bytes::Bytes;
use roomcast_proto::command::{Allowed, Token};
use roomcast_proto::peer::SenderRooms;
use roomcast_types::ids::SocketId;
use serde_json::Value;

use super::Connecting;
use super::admission::AdmittedClient;
use super::checks::data_claim;
use super::lookup::SessionLookup;
use super::payload::{ConnectPayload, PreviousSession};
use super::recovery::RecoveryMode;
use crate::auth::SessionToken;
use crate::socketio::handler::named_rooms::GrantedRooms;
use crate::socketio::handler::{ChannelOptions, RoomSet, ServedBy};
use crate::socketio::socket::extensions::ConnectionState;

/// How an admitted client gets its session.
pub(super) struct SessionPlan {
    pub(super) terms: SessionTerms,
    /// Set if the client refers to a previous session, and may resume one.
    pub(super) resume: Option<ResumePlan>,
    /// Used without a resume, and after a failed one.
    pub(super) new_session: NewSessionPlan,
}

/// What holds for the client in a resumed and in a new session.
pub(super) struct SessionTerms {
    pub(super) identity: Option<String>,
    /// Identifies the client's token, so that it can be revoked.
    pub(super) token: Option<Token>,
    pub(super) data: MemberData,
    pub(super) recovery: RecoveryMode,
    /// Whether only the `ack` event advances the cursor.
    pub(super) manual: bool,
    /// Set if the client receives event metadata.
    pub(super) meta: Option<SenderRooms>,
    /// Whether the policy applies to the client.
    pub(super) has_policy: bool,
    pub(super) named_rooms: NamedRoomsPlan,
    /// Set if a backend with channels has admitted the client.
    pub(super) channel: Option<ChannelOptions>,
}

/// What member lists show about the client, as JSON or empty.
pub(super) enum MemberData {
    /// The handler's choice, or nothing for a client without a token.
    Chosen(Bytes),
    /// A claim of the token, which a fresh token replaces.
    Claimed(Bytes),
}

/// What becomes of the rooms that a client can name in its connect.
pub(super) enum NamedRoomsPlan {
    /// The client has named none.
    Absent,
    /// The client is told which of them it is in, and joins the others itself.
    Reported,
    /// Like `Reported`, but a new session starts in these.
    Granted(GrantedRooms),
}

/// What only a resume needs.
pub(super) struct ResumePlan {
    pub(super) previous: PreviousSession,
    /// The rooms that the client may be in, or `None` for any. The resume leaves the other rooms
    /// that the client had joined.
    pub(super) allowed: Option<Allowed>,
}

/// What only a new session needs.
pub(super) struct NewSessionPlan {
    pub(super) id: SocketId,
    /// The rooms that the handler has chosen.
    pub(super) rooms: Vec<String>,
    /// Whether the session becomes recoverable only at the end of its connect handler.
    pub(super) awaits_setup: bool,
}

/// What stays on this node, and never enters the log.
pub(super) struct LocalPlan {
    token: Option<SessionToken>,
    served_by: Option<ServedBy>,
}

impl Connecting {
    pub(super) fn plan(
        &self,
        payload: &ConnectPayload,
        lookup: &SessionLookup,
        admitted: AdmittedClient,
    ) -> (SessionPlan, LocalPlan) {
        let AdmittedClient {
            token,
            decision,
            recovery,
        } = admitted;
        let (identity, served_by) = (decision.admission.identity, decision.served_by);
        let previous = payload.previous.filter(|_| recovery.is_resumable());
        let resume = previous.map(|previous| ResumePlan {
            previous,
            allowed: decision.may_stay.map(allowed),
        });
        let has_setup = served_by.is_some() || self.handler.has_connect_handler(&self.namespace);
        let new_session = NewSessionPlan {
            id: lookup.new_id,
            rooms: decision.rooms,
            awaits_setup: has_setup && recovery.is_resumable(),
        };
        let terms = SessionTerms {
            token: (token.as_ref()).map(|token| token.revocation_key(identity.as_deref())),
            identity,
            data: MemberData::of(decision.admission.data, token.as_ref()),
            recovery,
            manual: payload.is_manual(lookup.previous.as_deref()),
            meta: payload.meta.then_some(decision.senders),
            has_policy: decision.has_policy,
            named_rooms: match (&payload.named_rooms, decision.named_rooms) {
                (None, _) => NamedRoomsPlan::Absent,
                (Some(_), None) => NamedRoomsPlan::Reported,
                (Some(_), Some(granted)) => NamedRoomsPlan::Granted(granted),
            },
            channel: decision.channel,
        };
        let plan = SessionPlan {
            terms,
            resume,
            new_session,
        };
        (plan, LocalPlan { token, served_by })
    }
}

fn allowed(rooms: RoomSet) -> Allowed {
    Allowed {
        rooms: rooms.names,
        prefixes: rooms.beginnings,
        void_grants: Vec::new(),
    }
}

impl MemberData {
    fn of(chosen: Option<Value>, token: Option<&SessionToken>) -> Self {
        match (chosen, token) {
            (Some(data), _) => Self::Chosen(data.to_string().into()),
            (None, Some(token)) => Self::Claimed(data_claim(&token.claims())),
            (None, None) => Self::Chosen(Bytes::new()),
        }
    }

    pub(super) fn json(&self) -> Bytes {
        let (Self::Chosen(json) | Self::Claimed(json)) = self;
        json.clone()
    }
}

impl NamedRoomsPlan {
    pub(super) fn granted(&self) -> &[String] {
        match self {
            Self::Granted(rooms) => &rooms.names,
            Self::Absent | Self::Reported => &[],
        }
    }
}

impl LocalPlan {
    /// Returns the state that the socket keeps for as long as it is connected.
    pub(super) fn into_connection(self, auth: &Value) -> ConnectionState {
        let connection = ConnectionState::of(auth.to_string().as_bytes(), self.token);
        if let Some(served_by) = self.served_by {
            connection.extensions.insert(served_by);
        }
        connection
    }
}
