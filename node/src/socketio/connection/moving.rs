//! Moves a connection's sockets from one node to another.
//!
//! The old node freezes the sockets and serializes their state. The new node resumes each socket
//! from the offset that the old node reported. The client notices nothing.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use prost::Message as _;
use roomcast_cluster::{Attach, Attached, Disconnection, Frozen, Opening, PendingAck};
use roomcast_engine::moving::{Adopted, Departed, Left};
use roomcast_engine::{ClientKind, CloseReason, Handshake, SessionHandle};
use roomcast_platform::edge;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{self, Resume, resume};
use roomcast_proto::engineio::Messages;
use roomcast_proto::peer::moved_client::Pair;
use roomcast_proto::peer::{MovedClient, MovedPacket, MovedSocket, MovedToken};
use roomcast_proto::socketio::tree;
use roomcast_types::ids::{Pid, Position};
use roomcast_types::limits;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::client::{ClientConnection, Clients};
use super::open_work::WorkGuard;
use super::slot::Slot;
use crate::auth::jwt::{Claims, SUBJECT, VerifiedToken};
use crate::auth::{Authenticator, SessionToken};
use crate::socketio::connect::late::Opened;
use crate::socketio::connect::{AttachedSocket, Connecting};
use crate::socketio::handler::ServedBy;
use crate::socketio::socket::Socket;
use crate::socketio::socket::extensions::ConnectionState;

impl ClientConnection {
    /// Waits until no socket has work in progress, then freezes all sockets and serializes them.
    pub(crate) async fn leave(&mut self) -> Option<Departed> {
        while !self.is_quiescent() {
            tokio::time::sleep(limits::MOVE_SETTLE_STEP).await;
        }
        let partial = self.partial()?;
        let mut left = FrozenSockets::default();
        let mut moved = Vec::new();
        let slots = self.slots.all();
        for slot in slots.iter().filter(|slot| !slot.is_over()) {
            slot.socket().filter(Socket::send_move_notices)?;
        }
        for slot in slots.iter().filter(|slot| !slot.is_over()) {
            let socket = slot.socket()?;
            left.work.extend(slot.begin_move(&socket));
            let Some(frozen) = socket.local.freeze(socket.group.fanned_out()) else {
                if !left.sockets.is_empty() {
                    // Work started after some sockets were frozen, and freezing cannot be undone.
                    self.session.close(CloseReason::Fenced);
                }
                return None;
            };
            let owner = (self.clients.namespaces).owner(socket.namespace(), Some(&socket));
            moved.push(moved_socket(&socket, frozen, owner));
            left.sockets.push(socket);
        }
        for slot in slots {
            slot.end(Disconnection::Away, CloseReason::Moved.disconnect_reason());
        }
        let mut client = handshake_to_wire(&self.handshake);
        client.parser = self.decoder.parser().name().to_owned();
        client.kind = self.session.client() as u32;
        client.partial = partial;
        client.sockets = moved;
        Some(Departed {
            state: client.encode_to_vec().into(),
            left: Box::new(left),
        })
    }

    /// Whether no socket has work in progress that only this node can finish.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.slots.all().iter().all(|slot| slot.is_quiet())
    }

    /// Returns the packet that still waits for attachments, if any. The outer `None` means that it
    /// cannot be serialized.
    fn partial(&self) -> Option<Option<MovedPacket>> {
        if !self.decoder.is_pending() {
            return Some(None);
        }
        let Messages { text, binary } = self.decoder.partial()?;
        let attachments = binary;
        Some(Some(MovedPacket { text, attachments }))
    }

    /// Restores the packet that still waits for attachments.
    fn assemble(&mut self, partial: MovedPacket) -> Option<()> {
        self.decoder.text(partial.text).ok()?;
        for attachment in partial.attachments {
            self.decoder.binary(attachment).ok()?;
        }
        Some(())
    }
}

/// Sockets that are frozen here. Dropping this disconnects them, unless the new node has confirmed
/// the move.
#[derive(Debug, Default)]
struct FrozenSockets {
    sockets: Vec<Socket>,
    work: Vec<WorkGuard>,
}

impl Left for FrozenSockets {
    fn taken(mut self: Box<Self>) {
        self.sockets.clear();
    }
}

impl Drop for FrozenSockets {
    fn drop(&mut self) {
        for socket in &self.sockets {
            // The state machine rejects this if the socket did attach on the new node.
            socket.group.disconnect(&socket.local, &Disconnection::Away);
        }
    }
}

impl Clients {
    /// Takes over a connection that another node has handed off.
    pub(crate) fn adopt(self: &Arc<Self>, state: Bytes, session: SessionHandle) -> Option<Adopted> {
        let moved = MovedClient::decode(state).ok()?;
        session.set_client(ClientKind::numbered(moved.kind));
        let mut client = ClientConnection::new(self, handshake_from_wire(&moved)?, session);
        if moved.parser != client.decoder.parser().name() {
            return None;
        }
        client.has_left = true;
        // Any other client can confirm its next CONNECT with a PONG.
        if client.session.sid().is_eio3() {
            client.opened = Opened::now(&self.cluster());
        }
        client.defer_main_if_unserved();
        if let Some(partial) = moved.partial {
            client.assemble(partial)?;
        }
        let mut reports = Vec::with_capacity(moved.sockets.len());
        for socket in moved.sockets {
            let handler = self.namespaces.find(&socket.namespace)?;
            // A new owner has not admitted this client, which must therefore connect again.
            if socket.owner != self.namespaces.owner(&socket.namespace, None) {
                return None;
            }
            let connecting = client.connecting(&socket.namespace, handler);
            let (report, is_attached) = oneshot::channel();
            reports.push(is_attached);
            edge::spawn(connecting.arrive(socket, report));
        }
        let in_place = async move {
            for is_attached in reports {
                if !is_attached.await.unwrap_or(false) {
                    return false;
                }
            }
            true
        };
        Some(Adopted {
            handler: Box::new(client),
            in_place: Box::pin(in_place),
        })
    }
}

impl Connecting {
    /// Resumes a socket that has moved here. Reports whether it attached before its handler runs.
    async fn arrive(self, mut socket: MovedSocket, report: oneshot::Sender<bool>) {
        let work = self.begin_work();
        if (self.authenticator.as_ref()).is_some_and(|it| it.rules_for_admission().is_none()) {
            // The dropped `report` fails the move.
            return self.slot.fail();
        }
        let token = socket.token.take().zip(self.authenticator.clone());
        let token = token.and_then(|(token, authenticator)| token_from_wire(token, authenticator));
        let connection = ConnectionState::of(&std::mem::take(&mut socket.auth), token);
        if !socket.backend.is_empty() {
            connection.extensions.insert(ServedBy {
                backend: socket.backend.as_str().into(),
                admitted: None,
            });
        }
        if socket.awaits_setup {
            self.slot.continue_setup();
        }
        let (attached, group) = self.resume_moved(socket).await;
        let attached = match attached {
            Attached::Socket { socket, recovered } => AttachedSocket {
                local: socket,
                group,
                recovered,
            },
            other => {
                tracing::debug!(?other, "cannot resume a socket that moved to this node");
                return self.slot.fail();
            }
        };
        let handler = Arc::clone(&self.handler);
        let (slot, socket) = self.into_socket(attached, connection);
        handler.on_moved(&socket);
        if report.send(true).is_err() {
            tracing::trace!("the connection closed before its moved sockets were attached");
        }
        slot.attached(socket, work).await;
    }

    async fn resume_moved(&self, moved: MovedSocket) -> (Attached, Arc<roomcast_cluster::Group>) {
        let pid = Pid(<[u8; 16]>::try_from(&moved.pid[..]).unwrap_or_default());
        let resume = Resume {
            pid: moved.pid,
            namespace: moved.namespace,
            identity: moved.identity.clone(),
            offset: Some(resume::Offset::Known(command::Offset {
                epoch: moved.epoch,
                index: moved.index,
                op: moved.op,
            })),
            replayed: (moved.replayed_index != 0).then_some(command::Position {
                index: moved.replayed_index,
                op: moved.replayed_op,
            }),
            moved: true,
            generation: moved.generation,
            ..Resume::default()
        };
        let pending_acks = moved.asked.into_iter().zip(moved.asked_ids);
        let pending_acks = pending_acks.map(|(request, id)| PendingAck { id, request });
        let opening = Opening::Moved {
            pending_acks: pending_acks.collect(),
            channel: moved.channel.map(|channel| (moved.backend.into(), channel)),
        };
        let attach = |reply| Attach {
            session: self.session.clone(),
            namespace: Arc::clone(&self.namespace),
            identity: moved.identity.as_deref().map(Arc::from),
            recoverable: moved.recoverable,
            resumable: moved.resumable,
            meta: moved.meta.clone(),
            has_policy: moved.has_policy,
            pid,
            id: None,
            opening: opening.clone(),
            reply,
        };
        let deadline = Instant::now() + limits::OPERATION_DEADLINE;
        self.submit_until(deadline, &Kind::Resume(resume), None, attach)
            .await
    }
}

fn moved_socket(socket: &Socket, frozen: Frozen, owner: String) -> MovedSocket {
    let local = &socket.local;
    let served_by: Option<ServedBy> = socket.connection.extensions.get();
    let served_by = served_by.filter(|by| by.admitted.is_none());
    let point = local.within_replay();
    let (sent, replayed) =
        point.map_or((frozen.delivered, Position::ZERO), |it| (it.join, it.event));
    let numbering = socket.group.numbering();
    let (sent, replayed) = (numbering.offset(sent), numbering.offset(replayed));
    MovedSocket {
        namespace: local.namespace.to_string(),
        pid: local.pid.0.to_vec().into(),
        identity: local.identity.as_deref().map(str::to_owned),
        recoverable: local.recoverable,
        resumable: local.resumable,
        generation: local.generation,
        epoch: sent.epoch,
        index: sent.index,
        op: sent.op,
        replayed_index: replayed.index,
        replayed_op: replayed.op,
        asked: frozen
            .pending_acks
            .iter()
            .map(|open| open.request)
            .collect(),
        asked_ids: frozen.pending_acks.iter().map(|open| open.id).collect(),
        auth: socket.connection.auth_text(),
        token: socket
            .connection
            .session_token
            .as_deref()
            .map(token_to_wire),
        backend: served_by.map_or_else(String::new, |by| by.backend.to_string()),
        channel: local.channel(),
        meta: local.meta.as_ref().map(|access| access.by_policy()),
        has_policy: local.announces_removals_as_left(),
        awaits_setup: socket.awaits_setup(),
        owner,
    }
}

fn token_to_wire(session_token: &SessionToken) -> MovedToken {
    let token = session_token.token();
    let claims = serde_json::to_vec(token.claims.compact().all()).expect("values are JSON");
    MovedToken {
        claims: claims.into(),
        expires_s: token.expires_s,
        issued_s: token.issued_s,
        id: token.id.clone(),
        signer: token.signer,
        age_ms: u64::try_from(session_token.age().as_millis()).unwrap_or(u64::MAX),
    }
}

fn token_from_wire(moved: MovedToken, authenticator: Authenticator) -> Option<SessionToken> {
    let Ok(Value::Object(all)) = tree::read(&moved.claims) else {
        return None;
    };
    let tokens = authenticator.tokens();
    let identity_claim = tokens.as_ref().map_or(SUBJECT, |it| it.identity_claim());
    let token = VerifiedToken {
        claims: Arc::new(Claims::identified_by(all, identity_claim).compact()),
        expires_s: moved.expires_s,
        issued_s: moved.issued_s,
        // The log has accepted this token, and revokes it by its own issue time.
        lead_s: 0,
        id: moved.id,
        signer: moved.signer,
    };
    let age = Duration::from_millis(moved.age_ms);
    Some(SessionToken::new(authenticator, Arc::new(token), None, age))
}

fn handshake_to_wire(handshake: &Handshake) -> MovedClient {
    let query = handshake.query.iter().map(|(name, value)| Pair {
        name: name.clone(),
        value: Bytes::copy_from_slice(value.as_bytes()),
    });
    let headers = handshake.headers.iter().map(|(name, value)| Pair {
        name: name.as_str().to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
    });
    MovedClient {
        query: query.collect(),
        headers: headers.collect(),
        remote: handshake.remote.to_string(),
        ..MovedClient::default()
    }
}

fn handshake_from_wire(client: &MovedClient) -> Option<Handshake> {
    let remote: SocketAddr = client.remote.parse().ok()?;
    let mut headers = HeaderMap::new();
    for Pair { name, value } in &client.headers {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        let value = HeaderValue::from_bytes(value).ok()?;
        headers.try_append(name, value).ok()?;
    }
    let text = |value: &Bytes| String::from_utf8(value.to_vec()).ok();
    let query = client.query.iter();
    let query: Option<Vec<_>> = query
        .map(|pair| Some((pair.name.clone(), text(&pair.value)?)))
        .collect();
    Some(Handshake::new(query?, &headers, remote))
}

impl Socket {
    /// Whether the session continues on a later connection, in which case this disconnect should
    /// not be reported. A move to another node can still fail, so this waits for the outcome in the
    /// log.
    pub(crate) async fn continues_elsewhere(&self, reason: &str) -> bool {
        let has_moved = reason == CloseReason::Moved.disconnect_reason();
        let deadline = Instant::now() + limits::OPERATION_DEADLINE;
        while has_moved && self.is_undecided() && Instant::now() < deadline {
            tokio::time::sleep(limits::MOVE_WATCH_STEP).await;
        }
        self.is_superseded().await
    }

    /// Waits, with a timeout, until the replicated state has this socket's disconnect.
    pub(crate) async fn wait_until_away(&self) {
        let mut applied = self.group.applied();
        let away = async { while self.is_undecided() && applied.changed().await.is_ok() {} };
        tokio::time::timeout(limits::READ_WAIT_DEADLINE, away)
            .await
            .ok();
    }

    /// Whether the replicated state still has the socket connected here.
    fn is_undecided(&self) -> bool {
        self.group.with_state(|state| {
            let generation = state.own_session(&self.local.id).map(|it| it.generation);
            generation == Some(self.local.generation) && state.is_connected(&self.local.id)
        })
    }
}

impl Slot {
    /// Whether the slot has no work in progress that only this node can finish.
    fn is_quiet(&self) -> bool {
        self.is_over() || self.is_idle() && self.socket().is_some_and(|s| s.local.is_quiet())
    }
}

#[cfg(test)]
mod tests {
    use roomcast_platform::clock::unix_time;

    use super::*;
    use crate::auth::jwt::testing::{SECRET, claims_at, token_by_secret};

    #[test]
    fn a_handshake_round_trips_through_the_wire_format() {
        let mut headers = HeaderMap::new();
        headers.append("cookie", HeaderValue::from_static("a=b"));
        headers.append("x-api-key", HeaderValue::from_static("k1"));
        headers.append("x-forwarded-for", HeaderValue::from_bytes(b"\xff").unwrap());
        let query = vec![
            ("token".to_owned(), "ü".to_owned()),
            (String::new(), String::new()),
        ];
        let handshake = Handshake::new(query, &headers, ([127, 0, 0, 1], 7).into());
        let came = handshake_from_wire(&handshake_to_wire(&handshake)).unwrap();
        assert_eq!(came.query, handshake.query);
        assert_eq!(came.headers, handshake.headers);
        assert_eq!(came.header("x-api-key"), Some("k1"));
        assert_eq!(came.remote, handshake.remote);
        assert!(came.headers["cookie"].is_sensitive());
        let nowhere = MovedClient::default();
        assert!(handshake_from_wire(&nowhere).is_none(), "no address");
    }

    #[test]
    fn a_handshake_with_more_headers_than_a_header_map_holds_is_rejected() {
        let header = |number| Pair {
            name: format!("h{number}"),
            value: Bytes::new(),
        };
        let client = MovedClient {
            headers: (0..40_000).map(header).collect(),
            remote: "127.0.0.1:7".to_owned(),
            ..MovedClient::default()
        };
        assert!(handshake_from_wire(&client).is_none());
    }

    fn authenticator() -> Authenticator {
        Authenticator::with_secrets(SECRET)
    }

    fn moved_token(expires_s: u64) -> MovedToken {
        MovedToken {
            claims: r#"{"sub":"ada"}"#.into(),
            expires_s,
            issued_s: Some(1),
            id: None,
            age_ms: 5,
            signer: 1,
        }
    }

    #[tokio::test]
    async fn a_moved_token_keeps_its_signer() {
        let moved = MovedToken {
            signer: 7,
            ..moved_token(9)
        };
        let token = token_from_wire(moved, authenticator()).unwrap();
        assert_eq!(token_to_wire(&token).signer, 7);
    }

    #[tokio::test]
    async fn a_token_that_never_expires_has_a_distant_deadline() {
        // A token whose signing key is unknown has a near deadline.
        let claims = claims_at(unix_time().as_secs(), serde_json::json!({}));
        let verifier = authenticator().tokens().unwrap();
        let verified = verifier.verify(&token_by_secret(&claims)).await;
        let signer = verified.ok().unwrap().signer;
        for expires_s in [i64::MAX as u64, u64::MAX] {
            let moved = MovedToken {
                signer,
                issued_s: None,
                ..moved_token(expires_s)
            };
            let token = token_from_wire(moved, authenticator()).unwrap();
            let next_year = Instant::now() + Duration::from_secs(366 * 86_400);
            assert!(token.deadline() > next_year);
        }
    }

    #[test]
    fn fuzz_moved_clients() {
        use crate::socketio::testing::Node;
        use crate::socketio::{Namespace, Namespaces};
        use crate::testing::{fuzz_runtime, mutated};

        let runtime = fuzz_runtime();
        let _entered = runtime.enter();
        let node = runtime.block_on(Node::start(
            Namespaces::closed().open("/", Namespace::new().build().unwrap()),
        ));
        let pair = Pair {
            name: "cookie".to_owned(),
            value: "a=b".into(),
        };
        let text = r#"52-["e",{"_placeholder":true,"num":0},{"_placeholder":true,"num":1}]"#;
        let valid = MovedClient {
            query: vec![pair.clone()],
            headers: vec![pair],
            remote: "127.0.0.1:7".to_owned(),
            partial: Some(MovedPacket {
                text: text.into(),
                attachments: vec!["a".into()],
            }),
            sockets: vec![MovedSocket {
                namespace: "/".to_owned(),
                pid: vec![1; 16].into(),
                index: 5,
                asked: vec![1],
                asked_ids: vec![2],
                auth: "{}".into(),
                ..MovedSocket::default()
            }],
            parser: roomcast_proto::socketio::Parser::Json.name().to_owned(),
            kind: 1,
        };
        let authenticator = authenticator();
        roomcast_types::fuzz::run(200, |mutator| {
            let token = mutated(&moved_token(9), mutator);
            let token = token_from_wire(token, authenticator.clone());
            let _ = token.map(|token| (token.deadline(), token.age()));
            let state = mutator.protobuf(&valid.encode_to_vec()).into();
            let session = crate::socketio::testing::session(10);
            let adopted = node.acceptor().adopt(state, session);
            adopted
                .map(|adopted| runtime.block_on(adopted.in_place))
                .is_some()
        });
        runtime.block_on(node.end());
    }
}
