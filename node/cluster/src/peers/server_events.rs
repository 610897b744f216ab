//! Events from the application on one node to the application on the other nodes.
//!
//! They bypass the Raft log, so a full queue or a broken stream loses them. The affected node is
//! then reported as missing.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use roomcast_platform::edge;
use roomcast_platform::late::Late;
use roomcast_platform::metrics;
use roomcast_state::ExpiredSession;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::Semaphore;

use crate::fanout::requests::Requests;

/// An event between applications: its namespace, and a JSON array, name first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerEvent {
    pub namespace: String,
    pub event: Bytes,
}

/// Runs this node's application handlers. Implemented by a higher layer.
pub trait Application: fmt::Debug + Send + Sync + 'static {
    /// Runs the handler of a server event. Returns the acknowledgement as a JSON array.
    fn on_server_event(self: Arc<Self>, event: ServerEvent) -> BoxFuture<'static, Bytes>;

    /// The state that the handlers share, keyed by type.
    fn state(&self) -> &http::Extensions;

    /// Runs the handler for a session that expired while it was disconnected.
    fn on_expired(self: Arc<Self>, session: ExpiredSession) -> BoxFuture<'static, ()>;
}

/// The other nodes' acknowledgements of a server event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerAnswers {
    /// JSON arrays, by node.
    pub answers: BTreeMap<NodeId, Bytes>,
    /// The nodes that did not acknowledge in time.
    pub missing: Vec<NodeId>,
}

/// Dispatches incoming server events, and tracks the acknowledgements of outgoing ones.
#[derive(Debug)]
pub struct ServerEvents {
    application: Late<Weak<dyn Application>>,
    /// One permit per running handler.
    running: Arc<Semaphore>,
    /// The open requests to the applications on other nodes.
    pub(crate) requests: Requests<NodeId, Bytes>,
}

impl ServerEvents {
    pub(crate) fn new(node: NodeId, first_request: u64) -> Self {
        Self {
            application: Late::new(),
            running: Arc::new(Semaphore::new(limits::SERVER_EVENTS_RUNNING_MAX)),
            requests: Requests::new(node, first_request),
        }
    }

    /// Starts to handle events from other nodes.
    pub fn serve(&self, application: Weak<dyn Application>) {
        self.application.set(application);
    }

    /// The application, once it is registered.
    pub fn application(&self) -> Option<Arc<dyn Application>> {
        self.application.get().and_then(Weak::upgrade)
    }

    /// Spawns the application's handler and passes its acknowledgement to `after`. Drops the event
    /// if too many handlers are running or no application is registered.
    pub(crate) fn handle(&self, event: ServerEvent, after: impl FnOnce(Bytes) + Send + 'static) {
        let application = self.application();
        let permit = Arc::clone(&self.running).try_acquire_owned();
        let (Some(application), Ok(permit)) = (application, permit) else {
            metrics::relay_dropped("server_event").increment(1);
            return;
        };
        edge::spawn(async move {
            after(application.on_server_event(event).await);
            drop(permit);
        });
    }
}
