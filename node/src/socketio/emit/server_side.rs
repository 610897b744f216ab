//! Events between the application's instances on different nodes, and the delivery of session
//! expiries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use roomcast_cluster::{Application, ServerAnswers, ServerEvent};
use roomcast_proto::socketio::{args, tree};
use roomcast_types::limits;
use serde::Serialize;

use super::token_requests;
use crate::socketio::arguments;
use crate::socketio::connection::client::Clients;
use crate::socketio::handler::catch_panic::catch_panic;
use crate::socketio::handler::{Event, ExpiredSession};
use crate::socketio::io::Io;
use crate::socketio::operation::OperationError;
use crate::socketio::refusal::{Code, Refusal};

impl Io {
    /// Sends an event to the application on every other node, where [`crate::Namespace::on_server`]
    /// handles it.
    ///
    /// The event is not logged and has no ordering guarantee. It is dropped if a queue is full.
    ///
    /// # Errors
    /// `TooLarge`, `EventName` or `Arguments`.
    pub fn server_side_emit<A: Serialize>(
        &self,
        name: &str,
        args: A,
    ) -> Result<(), OperationError> {
        let event = arguments::event_alone(name, &args).map_err(|_| OperationError::Arguments)?;
        self.server_side_emit_raw(event)
    }

    /// Like [`Io::server_side_emit`], but takes a JSON array that starts with the event name.
    ///
    /// # Errors
    /// `TooLarge` or `EventName`.
    pub fn server_side_emit_raw(&self, event: Bytes) -> Result<(), OperationError> {
        let event = self.server_event(event)?;
        self.cluster.emit_to_servers(&event);
        Ok(())
    }

    /// Like [`Io::server_side_emit`], but waits until every other node has acknowledged, or for
    /// `timeout`. A node without a handler replies with the error `unknown_event`.
    ///
    /// # Errors
    /// `TooLarge`, `EventName` or `Arguments`.
    pub async fn server_side_emit_with_ack<A: Serialize>(
        &self,
        name: &str,
        args: A,
        timeout: Duration,
    ) -> Result<ServerAnswers, OperationError> {
        let event = arguments::event_alone(name, &args).map_err(|_| OperationError::Arguments)?;
        self.server_side_emit_with_ack_raw(event, timeout).await
    }

    /// Like [`Io::server_side_emit_with_ack`], but takes a JSON array that starts with the event
    /// name.
    ///
    /// # Errors
    /// `TooLarge` or `EventName`.
    pub async fn server_side_emit_with_ack_raw(
        &self,
        event: Bytes,
        timeout: Duration,
    ) -> Result<ServerAnswers, OperationError> {
        let event = self.server_event(event)?;
        Ok(self.cluster.emit_to_servers_with_ack(&event, timeout).await)
    }

    fn server_event(&self, event: Bytes) -> Result<ServerEvent, OperationError> {
        args::event_name(&event).map_err(|_| OperationError::EventName)?;
        if event.len() > limits::SERVER_EVENT_BYTES_MAX {
            return Err(OperationError::TooLarge);
        }
        Ok(ServerEvent {
            namespace: self.namespace().to_owned(),
            event,
        })
    }
}

impl Application for Clients {
    fn on_server_event(self: Arc<Self>, event: ServerEvent) -> BoxFuture<'static, Bytes> {
        let answered = async move {
            let response = catch_panic("server_event", self.handle(event)).await;
            response.unwrap_or_else(|| Refusal::internal().to_answer().data)
        };
        answered.boxed()
    }

    fn state(&self) -> &http::Extensions {
        self.namespaces.state()
    }

    fn on_expired(
        self: Arc<Self>,
        session: roomcast_state::ExpiredSession,
    ) -> BoxFuture<'static, ()> {
        let expiring = async move {
            let Some(handler) = self.namespaces.find(&session.namespace) else {
                return;
            };
            let io = Io::new(self.cluster(), Arc::clone(&session.namespace));
            let expired = ExpiredSession {
                id: session.id.to_string(),
                namespace: session.namespace.to_string(),
                identity: session.identity.as_deref().map(str::to_owned),
                data: tree::read(&session.data).ok(),
            };
            // A panic has been counted and needs no further handling.
            let _: Option<()> = catch_panic("expire", handler.on_expire(&io, expired)).await;
        };
        expiring.boxed()
    }
}

impl Clients {
    /// Runs the namespace's handler for an event from another node, and returns the
    /// acknowledgement.
    async fn handle(&self, event: ServerEvent) -> Bytes {
        let ServerEvent { namespace, event } = event;
        if let Some(identity) = token_requests::requested_identity(&event) {
            return token_requests::notify_own_clients(&self.cluster(), &namespace, identity).await;
        }
        let unknown = || Refusal::new(Code::UnknownEvent, "this node has no handler for the event");
        let parts = args::event_name(&event).and_then(|name| Ok((name, args::split(&event)?)));
        let (Some(handler), Ok((name, mut args))) = (self.namespaces.find(&namespace), parts)
        else {
            return unknown().to_answer().data;
        };
        args.remove(0);
        let io = Io::new(self.cluster(), namespace.into());
        let event = Event {
            name,
            args,
            attachments: Vec::new(),
        };
        match handler.on_server_event(&io, event).await {
            Ok(Some(response)) if !response.attachments.is_empty() => {
                tracing::error!("an acknowledgement to another node cannot have attachments");
                Refusal::internal().to_answer().data
            }
            Ok(Some(response)) => response.data,
            Ok(None) => Bytes::from_static(b"[]"),
            Err(refusal) => refusal.to_answer().data,
        }
    }
}
