//! What the node itself tells a client: CONNECT, and the events whose names begin with `roomcast:`.
//!
//! `roomcast:disconnect` precedes DISCONNECT, and `roomcast:reconnect` precedes a closed transport.
//! The first is final, whereas a client reconnects after the second. Neither has an offset beyond
//! the outbox.

use std::sync::Arc;

use ring::digest::{SHA256, digest};
use roomcast_engine::{CloseReason, Frames, SessionHandle};
use roomcast_platform::clock::unix_ms;
use roomcast_platform::edge;
use roomcast_proto::offset::ResumeOffset;
use roomcast_proto::socketio::Outgoing;
use roomcast_proto::version;
use roomcast_state::{Numbering, ResumeRefusal};
use roomcast_types::limits;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::delivery::Delivery;
use super::disconnect::Kick;
use super::encoded::connect_response;
use super::local::LocalSocket;

/// Precedes DISCONNECT.
const DISCONNECT: &str = "roomcast:disconnect";

/// Precedes the close of a transport.
const RECONNECT: &str = "roomcast:reconnect";

/// The reason when the API, a backend or a handler disconnects a socket.
pub const SERVER_DISCONNECT: &str = "server_disconnect";

/// Begins every `pid` that a client without offsets receives. A client that presents such a `pid`
/// gets no offsets, whatever its handshake looks like.
pub const PLAIN_PID_PREFIX: &str = "~";

/// Begins a `pid` that names no session. It only keeps offsets off after a reconnect.
pub const MARKER_PID_PREFIX: &str = "~~";

/// The verdict on a resume, or `None` if the client has requested none.
type Resume = Option<Result<(), ResumeRefusal>>;

impl LocalSocket {
    /// Builds the response to CONNECT. It has the real `pid` only if events carry offsets, because
    /// some libraries would take an event's last argument for one.
    pub fn connect_frames(
        &self,
        resume: Resume,
        has_marker: bool,
        numbering: &Numbering,
    ) -> Arc<Frames> {
        let resume = resume.map(|verdict| match verdict {
            Ok(()) => format!(
                r#"{{"ok":true,"from":"{}"}}"#,
                self.delivery.lock().offset(numbering)
            ),
            Err(reason) => format!(r#"{{"ok":false,"reason":"{}"}}"#, reason.word()),
        });
        let pid = match self.recoverable {
            true => Some(self.pid.reveal()),
            false => has_marker.then(|| format!("{MARKER_PID_PREFIX}{}", self.id_text)),
        };
        let resume = resume.as_ref().map(String::as_bytes);
        connect_response(
            &self.session,
            self.parser
                .connect(&self.namespace, &self.id_text, pid.as_deref(), resume),
        )
    }

    /// Repeats the content of CONNECT in an event, because most libraries hide that packet.
    /// `rooms` shows a recovered client the removals that it has missed, and `removed` those of the
    /// server whose notices will follow. If the connect `has_joined` named rooms, the event takes
    /// the place of a join's acknowledgement.
    pub(crate) fn announce_session(
        self: &Arc<Self>,
        resume: Resume,
        rooms: &[Arc<str>],
        removed: &[Arc<str>],
        has_joined: bool,
        numbering: &Numbering,
    ) {
        let prefix = if self.recoverable {
            ""
        } else {
            PLAIN_PID_PREFIX
        };
        let reason = resume.map_or(Some("new"), |verdict| {
            verdict.err().map(ResumeRefusal::word)
        });
        let mut session = json!({
            "id": &*self.id_text,
            "pid": self.resumable.then(|| format!("{prefix}{}", self.pid.reveal())),
            "recovered": reason.is_none(),
            "reason": reason,
            "version": version::STATED,
        });
        if let Some(identity) = &self.identity {
            session["identity_hash"] = identity_hash(identity).into();
        }
        if has_joined {
            session["offset"] = self.delivery.lock().offset(numbering).to_string().into();
        }
        if reason.is_none() || has_joined {
            session["rooms"] = self.shown_rooms(rooms).collect();
        }
        if self.meta.is_some() && self.shown_rooms(removed).next().is_some() {
            session["removed"] = self.shown_rooms(removed).collect();
        }
        self.notify("roomcast:session", &session, numbering);
    }

    /// Disconnects a socket whose session continues, and tells any client the reason. Buffered
    /// frames are dropped, because their offsets can follow events that the client lacks.
    pub(crate) fn end_resumable(self: &Arc<Self>, reason: &str, kick: Kick, numbering: &Numbering) {
        self.open_gate();
        let stamp = self.notice_offset(&mut self.delivery.lock(), numbering);
        self.stop();
        // A catch-up may have delivered more in the meantime.
        let stamp = stamp.max(self.delivery.lock().offset(numbering));
        let notice = self.notice(DISCONNECT, &json!({ "reason": reason }), stamp);
        let disconnect = Frames::of(self.parser.disconnect(&self.namespace));
        self.finish_with([notice, disconnect], kick);
    }

    /// Returns the frames that end a session: the reason for a client with metadata, and then
    /// DISCONNECT. A stopped socket gets none.
    pub fn last_frames(&self, reason: &str, numbering: &Numbering) -> Vec<Arc<Frames>> {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_closed() {
            return Vec::new();
        }
        let notice = self.meta.is_some().then(|| {
            let stamp = self.notice_offset(delivery, numbering);
            self.notice(DISCONNECT, &json!({ "reason": reason }), stamp)
        });
        let disconnect = Frames::of(self.parser.disconnect(&self.namespace));
        notice.into_iter().chain([disconnect]).collect()
    }

    /// Closes the transport, so that the client reconnects. A client with metadata gets the reason.
    pub fn close_with_reason(
        self: &Arc<Self>,
        reason: &str,
        close: CloseReason,
        numbering: &Numbering,
    ) {
        if close == CloseReason::TokenRevoked {
            self.is_revoked
                .store(true, std::sync::atomic::Ordering::Relaxed);
        }
        if self.meta.is_none() || self.is_stopped() {
            return self.session.close(close);
        }
        self.open_gate();
        // The lock keeps later events from preceding the notice and its older offset.
        let delivery = &mut *self.delivery.lock();
        let stamp = self.notice_offset(delivery, numbering);
        let notice = self.notice(RECONNECT, &json!({ "reason": reason }), stamp);
        if close != CloseReason::SlowConsumer {
            self.session.close_after(&notice, close);
        } else if self.session.is_writable() && self.session.try_push(&notice).is_ok() {
            // This reason discards the outbox.
            edge::spawn(close_when_written(self.session.clone(), close));
        } else {
            self.session.close(close);
        }
    }

    /// Sends a notice without waiting for a catch-up. It is never dropped.
    pub fn notify(self: &Arc<Self>, name: &str, value: &Value, numbering: &Numbering) {
        let delivery = &mut *self.delivery.lock();
        if !delivery.is_closed() {
            let stamp = self.notice_offset(delivery, numbering);
            self.send(delivery, self.notice(name, value, stamp));
        }
    }

    fn notice_offset(&self, delivery: &mut Delivery, numbering: &Numbering) -> ResumeOffset {
        match delivery.is_live() {
            true => numbering.offset(self.unlogged_position(delivery)).into(),
            false => delivery.offset(numbering),
        }
    }

    /// A notice has the arguments of any other event.
    pub(crate) fn notice(&self, name: &str, value: &Value, stamp: ResumeOffset) -> Arc<Frames> {
        let data = match self.meta {
            Some(_) => json!([name, value, notice_meta(stamp)]),
            None => json!([name, value]),
        };
        self.notice_frames(&data, stamp)
    }

    pub(super) fn notice_frames(&self, data: &Value, stamp: ResumeOffset) -> Arc<Frames> {
        Frames::of(self.parser.event(&Outgoing {
            namespace: &self.namespace,
            data: data.to_string().as_bytes(),
            offset: self.recoverable.then(|| stamp.to_string()).as_deref(),
            id: None,
            attachments: &[],
        }))
    }
}

/// Lets a client notice that its user has changed. The identity itself can be a backend's secret,
/// such as a session ID. Clients compare hashes across nodes and releases, so it must not change.
fn identity_hash(identity: &str) -> String {
    let hash = digest(&SHA256, format!("roomcast:session {identity}").as_bytes());
    let mut prefix = [0; 16];
    prefix.copy_from_slice(&hash.as_ref()[..16]);
    format!("{:032x}", u128::from_be_bytes(prefix))
}

/// The metadata of a notice has no offset: a client that stored one before its join would skip the
/// events that it is about to request.
pub(super) fn notice_meta(stamp: ResumeOffset) -> Value {
    json!({
        "offset": null, "stored": false, "rooms": [], "origin": "server",
        "resume": stamp.to_string(), "at": unix_ms(),
    })
}

async fn close_when_written(session: SessionHandle, reason: CloseReason) {
    let deadline = Instant::now() + limits::CLOSE_LINGER_DEADLINE;
    while session.outbox_depth().0 > 0 && Instant::now() < deadline {
        sleep(limits::PARTING_STEP).await;
    }
    session.close(reason);
}
