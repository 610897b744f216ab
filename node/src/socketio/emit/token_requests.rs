//! Asks a user's clients on all nodes to renew their tokens.
//!
//! The request travels as a server event whose payload is not a valid event. No application can
//! send that.

use bytes::Bytes;
use roomcast_cluster::{Cluster, ServerEvent};
use roomcast_types::limits;
use serde_json::json;
use tokio::time::Instant;

use crate::socketio::io::Io;
use crate::socketio::refusal::{Code, Refusal};
use crate::socketio::socket::Socket;

/// Precedes the identity in the payload.
const PREFIX: &str = "renew-tokens:";

/// The acknowledgement of a node that has notified its clients.
const DONE: &[u8] = b"[true]";

impl Io {
    /// Sends `roomcast:token_expiring` to the connected clients of an identity in this namespace.
    /// A client that ignores it keeps its token until that expires or is revoked.
    ///
    /// # Errors
    /// `unknown_outcome` if a node has not confirmed the request. The other nodes have notified
    /// their clients, and the call can be repeated.
    pub(crate) async fn request_token_renewal(&self, identity: &str) -> Result<(), Refusal> {
        let max = limits::IDENTITY_BYTES_MAX;
        if !(1..=max).contains(&identity.len()) {
            return Err(Refusal::invalid(format!(
                "identity must have 1 to {max} bytes"
            )));
        }
        let cluster = &self.cluster;
        let request = ServerEvent {
            namespace: self.namespace().to_owned(),
            event: format!("{PREFIX}{identity}").into(),
        };
        let (own, others) = tokio::join!(
            notify_own_clients(cluster, self.namespace(), identity),
            cluster.emit_to_servers_with_ack(&request, limits::TOKEN_REQUEST_DEADLINE),
        );
        let (mut acks, mut failed) = (others.answers, others.missing);
        acks.insert(cluster.consensus().node_id(), own);
        acks.retain(|_, ack| ack[..] != *DONE);
        failed.extend(acks.into_keys());
        if failed.is_empty() {
            return Ok(());
        }
        let message = format!(
            "the nodes {failed:?} have not confirmed the request for new tokens: they are \
             unreachable; all other nodes have notified their clients"
        );
        Err(Refusal::new(Code::UnknownOutcome, message))
    }
}

/// Returns the identity if the payload of a server event is a request for new tokens.
pub(super) fn requested_identity(payload: &[u8]) -> Option<&str> {
    std::str::from_utf8(payload.strip_prefix(PREFIX.as_bytes())?).ok()
}

/// Notifies the user's clients on this node, and returns the acknowledgement.
pub(super) async fn notify_own_clients(
    cluster: &Cluster,
    namespace: &str,
    identity: &str,
) -> Bytes {
    let group = cluster.group_of(namespace);
    let Some(sockets) = group.user_sockets(namespace, identity).await else {
        return Bytes::from_static(b"[false]");
    };
    for slot in sockets.iter().filter_map(|socket| socket.listener()) {
        slot.request_token();
    }
    Bytes::from_static(DONE)
}

impl Socket {
    /// Asks the client for a new token, if it has connected with one.
    pub(crate) fn request_token(&self) {
        let Some(token) = &self.connection.session_token else {
            return;
        };
        let left = token.deadline().saturating_duration_since(Instant::now());
        let notice = json!({ "expires_in_ms": left.as_millis(), "reason": "requested" });
        self.local
            .notify("roomcast:token_expiring", &notice, &self.group.numbering());
    }
}
