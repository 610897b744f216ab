//! The state of one socket: its phase, its queues, its resume state.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, OnceLock};

use futures_util::task::AtomicWaker;
use parking_lot::{Mutex, MutexGuard};
use roomcast_proto::socketio::Namespace;
use serde_json::{Map, Value};
use tokio::sync::{Notify, broadcast, watch};

use crate::auth::{Credentials, FetchTask, Provider, RetryPolicy};
use crate::event::Notice;
use crate::inbox::InboxQueue;
use crate::options::{Acknowledgement, SocketOptions};
use crate::outgoing::{PendingAcks, SendQueue};
use crate::pubsub::Statuses;
use crate::resume::ResumeState;
use crate::socket_core::first_rooms::FirstRooms;
use crate::socket_core::undecodable::DecodeFailures;
use crate::socket_core::user::{Accepted, Login, User};
use crate::state::{ConnectionState, DisconnectReason};
use crate::transport::Negotiated;

/// A socket's connection phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Disconnected until the application calls `connect`.
    Idle,
    /// Waiting for a transport on which to send CONNECT.
    Wanted,
    /// CONNECT was sent. After a leave on the same transport, events may still arrive that the
    /// server sent before it received the leave.
    Connecting { after_leave: bool },
    /// The server accepted the CONNECT.
    Connected,
    /// The application is leaving. Queued packets are sent first, then DISCONNECT.
    Leaving { then_connect: bool },
}

/// The socket state that the application's handles share with the connection task.
pub(crate) struct SocketCore {
    pub(super) namespace: Namespace,
    pub(super) state: Mutex<State>,
    /// Woken when the inbox receives a notice or ends.
    pub(super) readable: AtomicWaker,
    /// Wakes the connection task.
    pub(super) wake: Arc<Notify>,
    pub(super) negotiated: Arc<Negotiated>,
    pub(crate) retry_policy: RetryPolicy,
    /// The status for new sessions, if the subscription has one. It is locked while a request is
    /// queued, so that a restored status cannot overwrite a newer one.
    pub(crate) status: OnceLock<Mutex<Statuses>>,
    /// When a publish has last logged that it waits.
    pub(crate) wait_logged_at: Mutex<Option<tokio::time::Instant>>,
}

/// The arguments of [`SocketCore::new`].
pub(crate) struct SocketParts {
    pub(crate) namespace: Namespace,
    /// The fixed fields of the CONNECT payload.
    pub(crate) auth: Map<String, Value>,
    /// Supplies the other fields for each connect.
    pub(crate) provider: Option<Provider>,
    pub(crate) retry_policy: RetryPolicy,
    /// The application's options, whose `auth` has been moved to the field above.
    pub(crate) options: SocketOptions,
    pub(crate) wake: Arc<Notify>,
    pub(crate) negotiated: Arc<Negotiated>,
}

/// CONNECT payload fields that come from the options and survive a change of auth.
const OPTION_FIELDS: [&str; 4] = ["recovery", "meta", "ack", "subscriber"];

/// The mutable state of a socket.
pub(super) struct State {
    pub(super) phase: Phase,
    /// The id while connected.
    pub(super) id: Option<String>,
    /// The CONNECT payload without pid, offset and the provider's fields.
    pub(super) auth: Map<String, Value>,
    /// Supplies credentials for each connect.
    pub(super) provider: Option<Provider>,
    /// The provider's credentials for the next connect.
    pub(super) credentials: Credentials,
    /// Whether the provider was already retried because the server reported an expired token.
    pub(super) has_retried_token: bool,
    /// The user of the latest session.
    pub(super) user: Option<User>,
    /// The user of the pending CONNECT.
    pub(super) next_user: User,
    /// The login to which new requests belong.
    pub(super) login: Login,
    /// The first login of the current user. Requests of earlier logins must not be sent.
    pub(super) user_since: Login,
    /// Whether the application has started `login` itself, and has not connected since.
    pub(super) is_logging_in: bool,
    /// The response to the pending CONNECT, while it waits for `roomcast:session`.
    pub(super) accepted: Option<Accepted>,
    /// Whether a node's next event is its `roomcast:session`, because the CONNECT has asked for
    /// metadata.
    pub(super) expects_session: bool,
    /// The rooms in which the first session should start.
    pub(super) first_rooms: FirstRooms,
    /// The number of seconds by which the server's clock is ahead.
    pub(super) clock_skew_s: f64,
    /// Counts connections, to detect an acknowledgement that belongs to an earlier one.
    pub(super) connection: u64,
    /// Whether a DISCONNECT was sent on the current transport.
    pub(super) has_left: bool,
    /// Whether the socket left before the response to its CONNECT, which may still arrive.
    pub(super) has_abandoned_connect: bool,
    /// Packets to send.
    pub(super) outgoing: SendQueue,
    /// Acknowledgements awaited.
    pub(super) acks: PendingAcks,
    /// What the application has not taken yet.
    pub(super) inbox: InboxQueue,
    /// Pid and offset.
    pub(super) resume: ResumeState,
    pub(super) decode_failures: DecodeFailures,
    /// The state that the application can watch.
    pub(super) watch: watch::Sender<ConnectionState>,
    /// Whether the server appends metadata to events on this connection.
    pub(super) has_meta: bool,
    /// The reason to report for the server's next DISCONNECT.
    pub(super) server_reason: DisconnectReason,
    /// Fetches the replacement for an expiring token.
    pub(super) renewal: Option<FetchTask>,
    /// The offset for the next `ack` event. A later offset replaces an unsent one.
    pub(super) handled: Option<String>,
    /// The session's first offset, if the node has reported a loss. Its `ack` confirms the loss.
    pub(super) loss_offset: Option<String>,
    /// The rooms that every resume has listed since a subscription last compared them with its own.
    pub(super) resumed_rooms: Option<BTreeSet<String>>,
    /// The receivers of presence diffs, by room.
    pub(super) presence: HashMap<String, broadcast::Sender<Value>>,
}

impl SocketCore {
    /// Creates a socket that connects as soon as there is a transport.
    pub(crate) fn new(parts: SocketParts) -> Self {
        let SocketParts {
            mut auth, options, ..
        } = parts;
        let is_subscriber = options.subscriber.is_some();
        if !options.recovery {
            auth.entry("recovery").or_insert(Value::Bool(false));
        }
        if options.acknowledgement == Acknowledgement::Manual {
            auth.entry("ack").or_insert("manual".into());
        }
        if let Some(subscriber) = options.subscriber {
            auth.entry("ack").or_insert("received".into());
            auth.entry("subscriber").or_insert(subscriber.into());
        }
        let state = State {
            phase: Phase::Wanted,
            decode_failures: DecodeFailures::default(),
            id: None,
            auth,
            provider: parts.provider,
            credentials: Credentials::NotRequested,
            has_retried_token: false,
            user: None,
            next_user: User::default(),
            login: 0,
            user_since: 0,
            is_logging_in: false,
            accepted: None,
            expects_session: false,
            first_rooms: FirstRooms::default(),
            clock_skew_s: 0.0,
            connection: 0,
            has_left: false,
            has_abandoned_connect: false,
            outgoing: SendQueue::new(options.emits_buffered_max, options.emit_bytes_buffered_max),
            acks: PendingAcks::default(),
            inbox: InboxQueue::new(options.inbox_events_max),
            resume: ResumeState::new(options.resume, options.acknowledgement, is_subscriber),
            watch: watch::Sender::new(ConnectionState::Connecting { error: None }),
            has_meta: false,
            server_reason: DisconnectReason::ServerDisconnect,
            renewal: None,
            handled: None,
            loss_offset: None,
            resumed_rooms: None,
            presence: HashMap::new(),
        };
        Self {
            namespace: parts.namespace,
            state: Mutex::new(state),
            readable: AtomicWaker::new(),
            wake: parts.wake,
            negotiated: parts.negotiated,
            retry_policy: parts.retry_policy,
            status: OnceLock::new(),
            wait_logged_at: Mutex::new(None),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl fmt::Debug for SocketCore {
    /// Omits the state, because auth and pid must not be logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SocketCore")
            .field("namespace", &self.namespace)
            .finish_non_exhaustive()
    }
}

impl State {
    /// Replaces the application's credentials for the next CONNECT.
    pub(super) fn set_auth(&mut self, auth: Map<String, Value>) {
        self.auth
            .retain(|key, _| OPTION_FIELDS.contains(&key.as_str()));
        self.auth.extend(auth);
        self.provider = None;
        self.start_login();
        self.credentials = Credentials::NotRequested;
    }

    /// Handles the disconnection of a connected socket. Unsent emits stay queued.
    pub(super) fn on_lost(&mut self, phase: Phase, reason: DisconnectReason) {
        self.phase = phase;
        self.id = None;
        self.acks.fail_sent();
        if phase == Phase::Idle {
            self.fail_session_requests();
        }
        self.outgoing.drop_acks();
        self.renewal = None;
        self.watch.send_replace(match reason.is_final() {
            true => ConnectionState::Disconnected(reason.clone()),
            false => ConnectionState::Connecting {
                error: Some(reason.to_string()),
            },
        });
        self.inbox.push_state(Notice::Disconnected { reason });
    }

    /// Fails the requests that wait for their session, after the socket has stopped trying.
    pub(super) fn fail_session_requests(&mut self) {
        self.acks.fail_other_sessions(None, &mut self.outgoing);
    }

    /// Shows in the watch why a socket that wants to connect is not connected yet.
    pub(super) fn show_failure(&self, error: &str) {
        if self.phase == Phase::Wanted {
            let error = Some(error.to_owned());
            self.watch
                .send_replace(ConnectionState::Connecting { error });
        }
    }

    /// Shows in the watch that the application has stopped an active socket.
    pub(super) fn show_stopped(&self) {
        if self.phase != Phase::Idle {
            let reason = DisconnectReason::ClientDisconnect;
            self.watch
                .send_replace(ConnectionState::Disconnected(reason));
        }
    }

    /// Finishes a leave: drops queued packets and fails pending acknowledgements.
    pub(super) fn settle(&mut self, phase: Phase) {
        self.phase = phase;
        self.credentials = Credentials::NotRequested;
        self.id = None;
        self.renewal = None;
        self.outgoing.clear();
        self.acks.close();
    }
}

/// The phase that follows a leave.
pub(super) fn after_leave(then_connect: bool) -> Phase {
    if then_connect {
        Phase::Wanted
    } else {
        Phase::Idle
    }
}
