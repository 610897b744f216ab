//! From the application on one node to the application on the others, outside the log: an event
//! that a full queue or a broken stream loses is lost, and its answer is missed by name.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;

use super::requests::Requests;
use roomcast_base::late::Late;
use roomcast_base::metrics;
use roomcast_core::ids::NodeId;
use roomcast_core::limits;
use roomcast_state::ExpiredSession;

/// An event between applications: its namespace, and a JSON array, name first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServerEvent {
    pub(crate) namespace: String,
    pub(crate) event: Bytes,
}

/// Who runs this node's application; set by the floor above.
pub(crate) trait Application: fmt::Debug + Send + Sync + 'static {
    /// Runs its handler; the answer is a JSON array.
    fn on_server_event(self: Arc<Self>, event: ServerEvent) -> BoxFuture<'static, Bytes>;

    /// What its handlers share, by type.
    fn state(&self) -> &http::Extensions;

    /// Runs its handler for a session that ended while it was away.
    fn on_expired(self: Arc<Self>, session: ExpiredSession) -> BoxFuture<'static, ()>;
}

/// What came back from the other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerAnswers {
    /// JSON arrays, by node.
    pub answers: BTreeMap<NodeId, Bytes>,
    /// Nodes that have not answered in time.
    pub missing: Vec<NodeId>,
}

/// This node's application, and what it has asked of the others.
#[derive(Debug)]
pub(crate) struct ServerEvents {
    application: Late<Weak<dyn Application>>,
    /// One permit per handler at work.
    running: Arc<Semaphore>,
    /// What the applications of other nodes were asked.
    pub(crate) asked: Requests<NodeId, Bytes>,
}

impl ServerEvents {
    pub(crate) fn new(node: NodeId, first_question: u64) -> Self {
        Self {
            application: Late::new(),
            running: Arc::new(Semaphore::new(limits::SERVER_EVENTS_RUNNING_MAX)),
            asked: Requests::new(node, first_question),
        }
    }

    /// From now on events of other nodes are handled.
    pub(crate) fn serve(&self, application: Weak<dyn Application>) {
        self.application.set(application);
    }

    /// The application, once there is one.
    pub(crate) fn application(&self) -> Option<Arc<dyn Application>> {
        self.application.get().and_then(Weak::upgrade)
    }

    /// Runs the application's handler beside whatever else it does, and then what comes `after`.
    /// Above the bound, or before there is an application, the event is dropped.
    pub(crate) fn handle(&self, event: ServerEvent, after: impl FnOnce(Bytes) + Send + 'static) {
        let application = self.application();
        let permit = Arc::clone(&self.running).try_acquire_owned();
        let (Some(application), Ok(permit)) = (application, permit) else {
            metrics::relay_dropped("server_event").increment(1);
            return;
        };
        tokio::spawn(async move {
            after(application.on_server_event(event).await);
            drop(permit);
        });
    }
}
