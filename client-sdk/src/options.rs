//! Options for clients and sockets, and their defaults.

use std::fmt;
use std::time::Duration;

use serde_json::Value;

use crate::backoff::BackoffOptions;
use crate::endpoint::EndpointOrder;
use crate::event::ResumeToken;

/// Options for a client and its connection.
#[derive(Clone)]
pub struct ClientOptions {
    /// The order of the endpoints.
    pub order: EndpointOrder,
    /// The delays between connection attempts.
    pub backoff: BackoffOptions,
    /// The total timeout for the TCP, WebSocket and Engine.IO handshakes. The default is 20 s, as
    /// in the official clients.
    pub connect_timeout: Duration,
    /// Extra query parameters for the handshake, for example `recovery=1` for namespaces where
    /// recovery is opt-in.
    pub query: Vec<(String, String)>,
    /// Extra headers for the handshake request, for example `authorization`.
    pub headers: Vec<(http::HeaderName, http::HeaderValue)>,
    /// The maximum size of a message from the server. A larger one closes the connection. The
    /// default exceeds the largest event that a server can be configured to allow (4 MB).
    pub message_bytes_max: usize,
    /// The maximum number of attachments in one incoming event.
    pub attachments_max: usize,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            order: EndpointOrder::default(),
            backoff: BackoffOptions::default(),
            connect_timeout: Duration::from_secs(20),
            query: Vec::new(),
            headers: Vec::new(),
            message_bytes_max: 8 << 20,
            attachments_max: 256,
        }
    }
}

impl fmt::Debug for ClientOptions {
    /// Omits headers and query, which may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientOptions")
            .field("order", &self.order)
            .field("backoff", &self.backoff)
            .field("connect_timeout", &self.connect_timeout)
            .field("message_bytes_max", &self.message_bytes_max)
            .field("attachments_max", &self.attachments_max)
            .finish_non_exhaustive()
    }
}

/// Options for one socket, which is one namespace on the connection.
#[derive(Clone)]
pub struct SocketOptions {
    /// The application's part of the CONNECT payload, a JSON object. As in the official clients,
    /// its fields override the client's own `pid` and `offset`.
    pub auth: Value,
    /// `false` asks the server for a session that cannot be resumed: no pid, no offsets.
    pub recovery: bool,
    /// The name of a durable subscriber, which identifies it across processes.
    ///
    /// The server retains its events until they are acknowledged, within the limits for
    /// subscribers. A subscriber starts at the position of its first connect. After each connect,
    /// [`Connected::resume`](crate::Connected::resume) reports where it continues or why it
    /// restarts. `"end": true` in `auth` removes the subscriber. Without a store, a new subscriber
    /// begins with a [`Gap`](crate::Gap), because it looks like one that has expired.
    pub subscriber: Option<String>,
    /// When an event counts as handled.
    pub acknowledgement: Acknowledgement,
    /// A session to resume, from an earlier connection or process.
    pub resume: Option<ResumeToken>,
    /// The maximum number of events in the inbox. At the limit, the client stops reading for all of
    /// its namespaces until the application takes an event.
    pub inbox_events_max: usize,
    /// The maximum number of unsent emits. Further emits fail with `BufferFull`.
    pub emits_buffered_max: usize,
    /// The maximum total bytes of unsent emits. Further emits fail with `BufferFull`.
    pub emit_bytes_buffered_max: usize,
}

impl Default for SocketOptions {
    fn default() -> Self {
        Self {
            auth: Value::Object(serde_json::Map::new()),
            recovery: true,
            subscriber: None,
            acknowledgement: Acknowledgement::default(),
            resume: None,
            inbox_events_max: 1024,
            emits_buffered_max: 1024,
            emit_bytes_buffered_max: 8 << 20,
        }
    }
}

impl fmt::Debug for SocketOptions {
    /// Omits auth and pid, which are secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SocketOptions")
            .field("recovery", &self.recovery)
            .field("subscriber", &self.subscriber)
            .field("acknowledgement", &self.acknowledgement)
            .field("inbox_events_max", &self.inbox_events_max)
            .field("emits_buffered_max", &self.emits_buffered_max)
            .field("emit_bytes_buffered_max", &self.emit_bytes_buffered_max)
            .finish_non_exhaustive()
    }
}

/// When the server may consider an event delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acknowledgement {
    /// When the client has received the event. A reconnect neither loses nor repeats events.
    #[default]
    OnHandOver,
    /// When the application has [handled](crate::Subscription::commit) the event. The subscription
    /// of a durable subscriber always works this way.
    Manual,
}
