//! Chooses how a client can recover its session after a disconnect.

use super::Connecting;
use super::errors::invalid_subscriber;
use super::payload::{ConnectPayload, Subscriber};
use crate::socketio::handler::{Recovery, Rejection};

/// How a client can recover its session.
///
/// A browser without offsets gets a marker in place of the `pid` of CONNECT. Flutter Web reconnects
/// with the handshake of the JavaScript client, which would get offsets. Its library sends that
/// `pid` back, so the marker identifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RecoveryMode {
    /// The session ends with its transport.
    Off { has_marker: bool },
    /// The session outlives its transport, and the client reads its position from event metadata.
    Metadata { has_marker: bool },
    /// The session outlives its transport, and each logged event carries an offset.
    Offsets,
    /// Like `Offsets`, as the durable subscriber with this name.
    Subscriber(String),
    /// Like `Offsets`, in a new session whose connect ends the durable subscriber with this name.
    EndsSubscriber(String),
}

impl RecoveryMode {
    /// Whether events carry offsets.
    pub(super) fn has_offsets(&self) -> bool {
        !matches!(self, Self::Off { .. } | Self::Metadata { .. })
    }

    /// Whether the session outlives its transport.
    pub(super) fn is_resumable(&self) -> bool {
        !matches!(self, Self::Off { .. })
    }

    /// Whether CONNECT has a marker in place of a `pid`.
    pub(super) fn has_marker(&self) -> bool {
        match self {
            Self::Off { has_marker } | Self::Metadata { has_marker } => *has_marker,
            Self::Offsets | Self::Subscriber(_) | Self::EndsSubscriber(_) => false,
        }
    }

    /// The name of the durable subscriber that the client will be.
    pub(super) fn subscriber(&self) -> Option<&str> {
        match self {
            Self::Subscriber(name) => Some(name),
            _ => None,
        }
    }
}

impl Connecting {
    /// Combines the application's `setting` with what the client asks for and supports.
    pub(super) fn choose_recovery(
        &self,
        payload: &ConnectPayload,
        setting: Recovery,
    ) -> Result<RecoveryMode, Rejection> {
        let is_offered = payload.preference.is_granted(setting, true);
        let has_marker = is_offered && self.is_browser();
        match (
            self.gets_offsets(payload, setting),
            payload.subscriber.clone(),
        ) {
            (true, None) => Ok(RecoveryMode::Offsets),
            (true, Some(Subscriber { name, end: false })) => Ok(RecoveryMode::Subscriber(name)),
            (true, Some(Subscriber { name, end: true })) => Ok(RecoveryMode::EndsSubscriber(name)),
            (false, None) if is_offered && payload.meta => {
                Ok(RecoveryMode::Metadata { has_marker })
            }
            (false, None) => Ok(RecoveryMode::Off { has_marker }),
            (false, Some(_)) => Err(invalid_subscriber(
                "a durable subscriber needs recovery, which is off".to_owned(),
            )),
        }
    }

    /// The application's setting and the client's preference decide. Otherwise a returning client
    /// gets what it had, and a new one is detected.
    fn gets_offsets(&self, payload: &ConnectPayload, recovery: Recovery) -> bool {
        let client = self.session.client();
        let uses_offsets = payload.had_offsets.unwrap_or(client.uses_offsets());
        let recovery = match recovery {
            // No Socket.IO 2 library uses offsets, so such a client must ask for them.
            Recovery::Always if self.handshake.is_eio3() => Recovery::Offered,
            recovery => recovery,
        };
        let granted = payload.preference.is_granted(recovery, uses_offsets);
        let (sid, client) = (self.session.sid(), client.label());
        tracing::debug!(?sid, client, wish = ?payload.preference, ?recovery, granted, "recovery");
        granted
    }

    fn is_browser(&self) -> bool {
        let agent = self.handshake.header("user-agent");
        agent.is_some_and(|agent| agent.starts_with("Mozilla/"))
    }
}
