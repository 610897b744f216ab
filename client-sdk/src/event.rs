//! The data that the application exchanges with a socket: arguments, events and state changes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Weak;

use bytes::Bytes;
use roomcast_proto::socketio::tree;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::error::EmitError;
use crate::state::{Connected, DisconnectReason};

/// The arguments of an event or an acknowledgement: JSON values, and binary attachments that
/// the values refer to by placeholders.
///
/// ```
/// use roomcast_client::Args;
/// use serde_json::json;
///
/// let args = Args::new().json("photo.png").binary(&b"\x89PNG"[..]);
/// assert_eq!(args.values()[1], json!({"_placeholder": true, "num": 0}));
/// let args: Args = [json!("hello"), json!(1)].into();
/// assert_eq!(args.values().len(), 2);
/// ```
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Args {
    /// The arguments in order, with a placeholder for each attachment.
    values: Vec<Value>,
    /// In the order of the placeholders' numbers.
    attachments: Vec<Bytes>,
    /// The text that is sent in place of a value, by the index of that value.
    texts: BTreeMap<usize, String>,
}

impl Args {
    /// No arguments.
    pub fn new() -> Self {
        Self::default()
    }

    /// Builds arguments from received parts. Placeholders stay in `values`.
    pub(crate) fn from_parts(values: Vec<Value>, attachments: Vec<Bytes>) -> Self {
        Self {
            values,
            attachments,
            texts: BTreeMap::new(),
        }
    }

    /// Appends a JSON argument.
    #[must_use]
    pub fn json(mut self, value: impl Into<Value>) -> Self {
        self.values.push(value.into());
        self
    }

    /// Appends a JSON argument that is sent exactly as written. A [`Value`], such as the one that
    /// [`Args::values`] has for it, rounds numbers that do not fit 64 bits.
    #[must_use]
    pub fn raw_json(mut self, json: &RawValue) -> Self {
        self.texts.insert(self.values.len(), json.get().to_owned());
        self.json(tree::read_unbounded(json.get().as_bytes()).unwrap_or_default())
    }

    /// Inserts an argument before all others.
    pub(crate) fn prepend(mut self, value: impl Into<Value>) -> Self {
        self.values.insert(0, value.into());
        self.texts = self
            .texts
            .into_iter()
            .map(|(index, text)| (index + 1, text))
            .collect();
        self
    }

    /// Returns the arguments as a JSON array, and the attachments.
    pub(crate) fn encode(mut self) -> (String, Vec<Bytes>) {
        let values = self.values.iter().enumerate();
        let texts: Vec<String> = values
            .map(|(index, value)| {
                self.texts
                    .remove(&index)
                    .unwrap_or_else(|| value.to_string())
            })
            .collect();
        (format!("[{}]", texts.join(",")), self.attachments)
    }

    /// Appends a binary argument.
    #[must_use]
    pub fn binary(mut self, bytes: impl Into<Bytes>) -> Self {
        let placeholder = self.attach(bytes);
        self.values.push(placeholder);
        self
    }

    /// Adds an attachment without an argument and returns its placeholder, to be put anywhere
    /// inside a JSON argument.
    pub fn attach(&mut self, bytes: impl Into<Bytes>) -> Value {
        let number = self.attachments.len();
        self.attachments.push(bytes.into());
        json!({"_placeholder": true, "num": number})
    }

    /// The arguments.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// The attachments.
    pub fn attachments(&self) -> &[Bytes] {
        &self.attachments
    }

    /// Returns the arguments and the attachments.
    pub fn into_parts(self) -> (Vec<Value>, Vec<Bytes>) {
        (self.values, self.attachments)
    }
}

impl From<Vec<Value>> for Args {
    fn from(values: Vec<Value>) -> Self {
        Self::from_parts(values, Vec::new())
    }
}

impl<const N: usize> From<[Value; N]> for Args {
    fn from(values: [Value; N]) -> Self {
        Vec::from(values).into()
    }
}

impl From<Value> for Args {
    fn from(value: Value) -> Self {
        vec![value].into()
    }
}

impl From<&str> for Args {
    fn from(text: &str) -> Self {
        Value::from(text).into()
    }
}

/// One event from the server.
#[derive(Debug, Clone)]
pub struct Event {
    /// The event's name.
    pub name: String,
    /// The arguments without name and offset; a placeholder stands for each attachment.
    pub args: Vec<Value>,
    /// The binary attachments, by the numbers of the placeholders.
    pub attachments: Vec<Bytes>,
    /// The offset from which a resume continues after this event. `None` without recovery, and for
    /// events that request an acknowledgement, which are not replayed. It is the event's position
    /// in the log, unless a join replayed the event.
    pub offset: Option<String>,
    /// Present if the server expects an acknowledgement.
    pub ack: Option<Responder>,
}

/// The socket through which a [`Responder`] sends.
pub(crate) trait SendAck: Send + Sync {
    /// Queues the acknowledgement of the event `id`, which arrived on `connection`.
    fn send_ack(&self, connection: u64, id: u64, args: Args) -> Result<(), EmitError>;
}

/// Acknowledges one event from the server. The server ignores all but the first acknowledgement.
#[derive(Debug, Clone)]
pub struct Responder {
    /// Weak, because a responder is stored in the inbox, which the core owns.
    core: Weak<dyn SendAck>,
    /// The number of the connection on which the event arrived.
    connection: u64,
    /// The event's ack id.
    id: u64,
}

impl Responder {
    pub(crate) fn new(core: Weak<dyn SendAck>, connection: u64, id: u64) -> Self {
        Self {
            core,
            connection,
            id,
        }
    }

    /// Queues the acknowledgement.
    ///
    /// # Errors
    /// [`EmitError::StaleAck`] if the connection on which the event arrived has closed. Otherwise
    /// the same as for an emit.
    pub fn send(&self, args: impl Into<Args>) -> Result<(), EmitError> {
        let core = self.core.upgrade().ok_or(EmitError::StaleAck)?;
        core.send_ack(self.connection, self.id, args.into())
    }
}

/// An item of an [`Inbox`](crate::Inbox). Notices arrive in the order in which they happened.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Notice {
    /// The namespace is connected. If `recovered` is true, the missed events follow. (The Node.js
    /// Socket.IO server sends them before this notice.)
    Connected(Connected),
    /// An event.
    Event(Event),
    /// The namespace is no longer connected. See [`DisconnectReason::is_final`].
    Disconnected {
        /// The reason for the disconnection.
        reason: DisconnectReason,
    },
    /// The [`Auth`](crate::Auth) provider failed. It is retried after a backoff.
    AuthFailed {
        /// The provider's error, or a note that it timed out.
        error: String,
    },
    /// The server rejected the CONNECT. As with the official clients, there is no further attempt
    /// until [`Socket::connect`](crate::Socket::connect) is called. If the payload's `data.code` is
    /// `token_expired` or `token_revoked`, an auth provider has already been retried once.
    ConnectError {
        /// The server's reason, usually `{"message": ...}`.
        data: Value,
    },
}

/// The values needed to resume a session on any connection, from any process. This is a bearer
/// secret: it is enough to take the session over.
#[derive(Clone, PartialEq, Eq)]
pub struct ResumeToken {
    /// The session's private id, from the server's CONNECT. Without it, a durable subscriber starts
    /// from `offset`, and any other client starts a new session.
    pub pid: Option<String>,
    /// The offset of the last event that the application has handled, if any.
    pub offset: Option<String>,
}

impl fmt::Debug for ResumeToken {
    /// Omits the pid, which must not be logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResumeToken")
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}
