//! What the node itself tells a client: CONNECT, and the events whose names begin with `roomcast:`.

use std::sync::Arc;

use roomcast_engine::Frames;
use roomcast_proto::offset::ResumeOffset;
use roomcast_proto::socketio::Outgoing;
use roomcast_state::ResumeRefusal;
use serde_json::{Value, json};

use super::disconnect::Kick;
use super::encoded::connect_response;
use super::local::LocalSocket;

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
    pub fn connect_frames(&self, resume: Resume, has_marker: bool, epoch: u64) -> Arc<Frames> {
        let resume = resume.map(|verdict| match verdict {
            Ok(()) => format!(
                r#"{{"ok":true,"from":"{}"}}"#,
                self.delivery.lock().offset(epoch)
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
    pub(crate) fn announce_session(self: &Arc<Self>, resume: Resume, epoch: u64) {
        let prefix = if self.recoverable {
            ""
        } else {
            PLAIN_PID_PREFIX
        };
        let reason = resume.map_or(Some("new"), |verdict| {
            verdict.err().map(ResumeRefusal::word)
        });
        let session = json!({
            "id": &*self.id_text,
            "pid": self.resumable.then(|| format!("{prefix}{}", self.pid.reveal())),
            "recovered": reason.is_none(),
            "reason": reason,
        });
        self.notify("roomcast:session", &session, epoch);
    }

    /// Disconnects a durable subscriber whose name another client has taken.
    pub(crate) fn end_taken_over(self: &Arc<Self>, epoch: u64) {
        self.open_gate();
        self.stop();
        let stamp = self.delivery.lock().offset(epoch);
        let notice = self.notice(
            "roomcast:disconnect",
            &json!({ "reason": "taken_over" }),
            stamp,
        );
        self.finish_with(
            [notice, Frames::of(self.parser.disconnect(&self.namespace))],
            Kick::Takeover,
        );
    }

    /// Sends a notice without waiting for a catch-up. It is never dropped.
    pub fn notify(self: &Arc<Self>, name: &str, value: &Value, epoch: u64) {
        let delivery = &mut *self.delivery.lock();
        if !delivery.is_closed() {
            self.send(delivery, self.notice(name, value, delivery.offset(epoch)));
        }
    }

    /// A notice has the arguments of any other event. Its metadata has no offset: a client that
    /// stored one before its join would skip the events that it is about to request.
    pub(crate) fn notice(&self, name: &str, value: &Value, stamp: ResumeOffset) -> Arc<Frames> {
        let data = match self.meta {
            Some(_) => {
                json!([name, value, {
                    "offset": null, "rooms": [], "origin": "server", "resume": stamp.to_string(),
                }])
            }
            None => json!([name, value]),
        };
        Frames::of(self.parser.event(&Outgoing {
            namespace: &self.namespace,
            data: data.to_string().as_bytes(),
            offset: self.recoverable.then(|| stamp.to_string()).as_deref(),
            id: None,
            attachments: &[],
        }))
    }
}
