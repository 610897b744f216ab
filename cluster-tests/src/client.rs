//! The common interface of all test clients: ordered signals, a state to wait for, and calls with
//! an acknowledgement. [`crate::external`], [`crate::sdk`] and [`crate::raw`] implement it.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::external::ExternalSocket;
use crate::offset::Offset;
use crate::raw::RawClient;
use crate::sdk::SdkSocket;

/// An event from the server.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// The event name.
    pub name: String,
    /// The arguments without the offset. Binary arguments appear as `{"$binary": hex}`.
    pub args: Vec<Value>,
    /// The trailing offset.
    pub offset: Option<String>,
}

/// Something that a client reports. Signals arrive in the order in which they happened.
#[derive(Debug, Clone)]
pub enum Signal {
    /// The server accepted the CONNECT.
    Connected {
        /// Socket id.
        id: String,
        /// Whether the session was recovered.
        recovered: bool,
        /// The `resume` field of the response, if the client exposes it.
        resume: Value,
    },
    /// The transport or the namespace was disconnected.
    Disconnected {
        /// The reason, in the client's own words.
        reason: String,
        /// Whether the client reconnects automatically.
        returns: bool,
    },
    /// An attempt to connect failed.
    ConnectError {
        /// The error, in the client's own words.
        message: String,
        /// Whether the client retries automatically.
        returns: bool,
    },
    /// An event.
    Event(Event),
}

/// A callback that the client's task calls with each signal, in order. It must not block.
pub type Tap = Arc<dyn Fn(&Signal) + Send + Sync>;

/// A summary of a client's signals so far.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// Whether the namespace is connected now.
    pub connected: bool,
    /// Socket id of the latest session.
    pub id: String,
    /// Accepted CONNECTs.
    pub connects: u64,
    /// Connects that recovered a session.
    pub recovered: u64,
    /// Connects that created a session, including the first.
    pub fresh: u64,
    /// Reasons of disconnects, oldest first.
    pub disconnects: Vec<String>,
    /// Messages of failed attempts, oldest first.
    pub connect_errors: Vec<String>,
    /// What made the client give up: `44` or `41`.
    pub gave_up: Option<String>,
    /// The `resume` field of the latest CONNECT.
    pub resume: Value,
}

/// Maintains a [`State`] and forwards signals to a tap.
pub struct Monitor {
    state: watch::Sender<State>,
    tap: Tap,
}

impl std::fmt::Debug for Monitor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Monitor")
            .field("state", &*self.state.borrow())
            .finish_non_exhaustive()
    }
}

impl Monitor {
    /// A monitor of a client that has not connected yet.
    #[must_use]
    pub fn new(tap: Tap) -> Arc<Self> {
        Arc::new(Self {
            state: watch::Sender::new(State::default()),
            tap,
        })
    }

    /// Handles a signal. The tap sees it before any task that waits for the state.
    pub fn signal(&self, signal: &Signal) {
        (self.tap)(signal);
        if matches!(signal, Signal::Event(_)) {
            return;
        }
        self.state.send_modify(|state| apply(state, signal));
    }

    /// Subscribes to the state.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }
}

fn apply(state: &mut State, signal: &Signal) {
    match signal {
        Signal::Connected {
            id,
            recovered,
            resume,
        } => {
            state.connected = true;
            state.id.clone_from(id);
            state.connects += 1;
            state.recovered += u64::from(*recovered);
            state.fresh += u64::from(!*recovered);
            state.resume.clone_from(resume);
        }
        Signal::Disconnected { reason, returns } => {
            state.connected = false;
            state.disconnects.push(reason.clone());
            if !returns {
                state.gave_up = Some(reason.clone());
            }
        }
        Signal::ConnectError { message, returns } => {
            state.connect_errors.push(message.clone());
            if !returns {
                state.gave_up = Some(message.clone());
            }
        }
        Signal::Event(_) => {}
    }
}

/// Why a call was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The call was not sent.
    #[error("not connected")]
    NotConnected,
    /// The connection ended before the acknowledgement.
    #[error("the connection was lost")]
    Lost,
    /// The acknowledgement timed out.
    #[error("no answer in time")]
    Timeout,
}

/// A client of any kind.
#[derive(Debug, Clone)]
pub enum Client {
    /// The official JavaScript client.
    External(ExternalSocket),
    /// Our Rust client.
    Sdk(SdkSocket),
    /// The harness's own raw protocol client.
    Raw(RawClient),
}

impl Client {
    /// Emits an event and waits for the first argument of its acknowledgement.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn call(
        &self,
        event: &str,
        args: Vec<Value>,
        wait: Duration,
    ) -> Result<Value, CallError> {
        match self {
            Self::External(client) => client.call(event, args, wait).await,
            Self::Sdk(client) => client.call(event, args, wait).await,
            Self::Raw(client) => client.call(event, args, wait).await,
        }
    }

    /// Emits an event without asking for an acknowledgement.
    pub async fn emit(&self, event: &str, args: Vec<Value>) {
        match self {
            Self::External(client) => client.emit(event, args).await,
            Self::Sdk(client) => client.emit(event, args).await,
            Self::Raw(client) => client.emit(event, args).await,
        }
    }

    /// Replaces the CONNECT payload of later connects.
    pub async fn set_auth(&self, auth: Map<String, Value>) {
        match self {
            Self::External(client) => client.set_auth(auth).await,
            Self::Sdk(client) => client.set_auth(auth),
            Self::Raw(client) => client.set_auth(auth),
        }
    }

    /// Closes the transport on the client side. The client reconnects automatically.
    pub async fn cut(&self) {
        match self {
            Self::External(client) => client.cut().await,
            Self::Sdk(client) => client.cut().await,
            Self::Raw(client) => client.cut().await,
        }
    }

    /// Disconnects permanently.
    pub async fn close(&self) {
        match self {
            Self::External(client) => client.close().await,
            Self::Sdk(client) => client.close().await,
            Self::Raw(client) => client.close().await,
        }
    }

    /// Subscribes to the state.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<State> {
        match self {
            Self::External(client) => client.monitor().watch(),
            Self::Sdk(client) => client.monitor().watch(),
            Self::Raw(client) => client.monitor().watch(),
        }
    }

    /// A copy of the state.
    #[must_use]
    pub fn state(&self) -> State {
        self.watch().borrow().clone()
    }

    /// Waits until the state satisfies a condition.
    ///
    /// # Panics
    /// On timeout. The message contains `what`.
    pub async fn wait_for(
        &self,
        what: &str,
        within: Duration,
        mut test: impl FnMut(&State) -> bool,
    ) -> State {
        let mut watch = self.watch();
        let waited = timeout(within, watch.wait_for(|state| test(state))).await;
        if let Ok(Ok(state)) = waited {
            return state.clone();
        }
        panic!("not {what} within {within:?}: {:?}", self.state());
    }

    /// Calls an event of the `pubsub` handler.
    ///
    /// # Errors
    /// When the call is rejected or not acknowledged.
    pub async fn ask(
        &self,
        event: &str,
        args: Vec<Value>,
        wait: Duration,
    ) -> Result<Reply, AskError> {
        Reply::read(self.call(event, args, wait).await?)
    }

    /// Joins a room and returns the offset of the join.
    ///
    /// # Errors
    /// When the call is rejected or not acknowledged.
    pub async fn join(&self, room: &str, wait: Duration) -> Result<Offset, AskError> {
        self.ask("join", vec![json!(room)], wait).await?.offset()
    }
}

/// Why a call to the `pubsub` handler failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// The call was not acknowledged.
    #[error("no answer")]
    Call(#[from] CallError),
    /// The handler rejected the call: `{"ok":false,...}` with this code.
    #[error("refused: {0}")]
    Refused(String),
    /// The acknowledgement does not match the protocol.
    #[error("not an answer: {0}")]
    Malformed(String),
}

impl AskError {
    /// The error code of a rejection.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Refused(code) => Some(code),
            Self::Call(_) | Self::Malformed(_) => None,
        }
    }
}

/// A successful acknowledgement of the `pubsub` handler.
#[derive(Debug, Clone)]
pub struct Reply(pub Value);

impl Reply {
    fn read(answer: Value) -> Result<Self, AskError> {
        let code = || answer.pointer("/error/code").and_then(Value::as_str);
        match answer.get("ok").and_then(Value::as_bool) {
            Some(true) => Ok(Self(answer)),
            Some(false) => Err(code().map_or_else(
                || AskError::Malformed(answer.to_string()),
                |code| AskError::Refused(code.to_owned()),
            )),
            None => Err(AskError::Malformed(answer.to_string())),
        }
    }

    /// The offset in the acknowledgement.
    ///
    /// # Errors
    /// When there is none.
    pub fn offset(&self) -> Result<Offset, AskError> {
        let text = self
            .0
            .get("offset")
            .and_then(Value::as_str)
            .unwrap_or_default();
        Offset::parse(text).ok_or_else(|| AskError::Malformed(self.0.to_string()))
    }
}
