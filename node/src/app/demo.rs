//! The handler for the demo page in development mode.

use async_trait::async_trait;
use roomcast_types::ids::NodeId;
use serde_json::json;

use crate::pubsub::Pubsub;
use crate::socketio::{Ack, ConnectRequest, Decision, Event, Handler, Known, Socket, Unadmitted};

/// The built-in handler plus the event `whereami`. That event tells a client which node it is
/// connected to, so that the user can kill that node.
#[derive(Debug, Clone)]
pub(crate) struct Demo {
    /// This node's ID.
    pub(crate) node: NodeId,
    /// This node's process ID.
    pub(crate) process: u32,
    /// Handles all other events.
    pub(crate) pubsub: Pubsub,
}

#[async_trait]
impl Handler for Demo {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        self.pubsub.decide_with(request, known).await
    }

    async fn on_renewed(&self, socket: &Socket) {
        self.pubsub.on_renewed(socket).await;
    }

    fn has_connect_handler(&self) -> bool {
        self.pubsub.has_connect_handler()
    }

    async fn on_connect(&self, socket: &Socket) {
        self.pubsub.on_connect(socket).await;
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        if event.name == "whereami" {
            if let Some(ack) = ack {
                ack.send(json!({ "node": self.node, "pid": self.process }));
            }
            return;
        }
        self.pubsub.on_event(socket, event, ack).await;
    }

    async fn on_disconnect(&self, socket: &Socket, reason: &str) {
        self.pubsub.on_disconnect(socket, reason).await;
    }
}
