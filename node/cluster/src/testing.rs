//! Shared test fixtures: sessions without a transport, sockets and events.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_engine::outbox::{Batch, Written};
use roomcast_engine::{Counters, Frames, OutboxLimits, SessionHandle, Sid};
use roomcast_proto::command::{Founding, command::Body};
use roomcast_proto::socketio::Parser;
use roomcast_state::{Event, Source};
use roomcast_types::ids::{Entropy, Pid, Position, SocketId};

use crate::socket::{CatchUps, LocalSocket, SocketInfo};

/// A session whose outbox takes `frames_max` frames and is never written.
pub(crate) fn session(frames_max: usize) -> SessionHandle {
    let limits = OutboxLimits {
        bytes_max: 1 << 20,
        frames_max,
    };
    let sid = Sid::generate(1, &Entropy::from_seed(1));
    SessionHandle::new(sid, limits, Arc::new(Counters::default()), None)
}

/// Drains a session's outbox, without control frames.
pub(crate) fn outbox(session: &SessionHandle) -> Vec<Arc<Frames>> {
    let mut batch = std::collections::VecDeque::new();
    session.outbox().try_take(&mut batch, 0);
    batch.into()
}

/// Drains a session's outbox and returns the packet texts.
pub(crate) fn texts(session: &SessionHandle) -> Vec<String> {
    let frames = outbox(session);
    let text = |frames: &Arc<Frames>| String::from_utf8(frames.packets().0.to_vec()).unwrap();
    frames.iter().map(text).collect()
}

/// The id whose sixteen bytes are all `n`.
pub(crate) fn id(n: u8) -> SocketId {
    SocketId([n; 16])
}

/// A transport that reads only when the test tells it to.
pub(crate) struct Reader {
    pub(crate) session: SessionHandle,
    taken: Batch,
}

impl Reader {
    pub(crate) fn new(session: SessionHandle) -> Self {
        let taken = Batch::new();
        Self { session, taken }
    }

    /// Takes up to `count` frames as written, and returns their texts.
    pub(crate) fn read(&mut self, count: usize) -> Vec<String> {
        let mut read = Vec::new();
        while read.len() < count {
            if self.taken.is_empty() && !self.session.outbox().try_take(&mut self.taken, 0) {
                break;
            }
            let frames = self.taken.pop_front().unwrap();
            let bytes = frames.len();
            self.session.outbox().written(Written { frames: 1, bytes });
            read.push(String::from_utf8(frames.packets().0.to_vec()).unwrap());
        }
        read
    }
}

/// Records where catch-ups would start, without running them.
#[derive(Debug, Default)]
pub(crate) struct Begun {
    pub(crate) starts: Mutex<Vec<Position>>,
    pub(crate) fanned_out: Mutex<Position>,
}

impl CatchUps for Begun {
    fn fanned_out(&self) -> Position {
        *self.fanned_out.lock()
    }

    fn catch_up(&self, _socket: Arc<LocalSocket>, start: Position) {
        self.starts.lock().push(start);
    }
}

/// Socket `n` of namespace `/`, owned by incarnation 7, with recovery unless `n` is above 99.
pub(crate) fn identity(n: u8) -> SocketInfo {
    SocketInfo {
        meta: None,
        id: id(n),
        pid: Pid([n; 16]),
        namespace: "/".into(),
        identity: None,
        recoverable: n < 100,
        resumable: n < 100,
        parser: Parser::Json,
        generation: 1,
        owner: 7,
        catch_ups: Arc::new(Begun::default()),
    }
}

/// A socket that is live from the start of the log, and its session.
pub(crate) fn live(n: u8) -> (Arc<LocalSocket>, SessionHandle) {
    let session = session(1000);
    let socket = LocalSocket::live(identity(n), session.clone(), Position::ZERO);
    (Arc::new(socket), session)
}

/// Frames with arbitrary text.
pub(crate) fn text(text: impl Into<String>) -> Arc<Frames> {
    Frames::text(Bytes::from(text.into()))
}

/// A logged event `["e"]` of namespace `/`.
pub(crate) fn event(position: Position, rooms: &[&str], except: &[&str]) -> Event {
    let names = |names: &[&str]| names.iter().map(|name| Arc::from(*name)).collect();
    Event {
        position,
        namespace: "/".into(),
        rooms: names(rooms),
        except: names(except),
        event: Bytes::from_static(br#"["e"]"#),
        attachments: Vec::new(),
        source: Source::SERVER,
        wall_ms: 0,
        request: None,
    }
}

/// The numbering of a log without jumps.
pub(crate) fn numbering(epoch: u64) -> roomcast_state::Numbering {
    roomcast_state::Numbering::default().with_epoch(epoch)
}

/// A snapshot in the form that `StateMachine::restore_from` takes.
pub(crate) fn loaded(
    snapshot: Bytes,
) -> futures_util::future::BoxFuture<'static, Result<Bytes, roomcast_raft::RestoreError>> {
    Box::pin(std::future::ready(Ok(snapshot)))
}

/// The first command of a log.
pub(crate) fn founding(feature_level: u32) -> Bytes {
    crate::propose::encode(Body::Founding(Founding {
        epoch: 9,
        table: roomcast_state::default_table(1),
        settings: Some(Default::default()),
        feature_level,
        ..Founding::default()
    }))
}
