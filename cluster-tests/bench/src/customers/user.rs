//! A customer's user: a socket with its token and its session. Each request has a deadline.

use std::io;
use std::net::SocketAddr;

use roomcast_cluster_tests::jwt::{sign, tomorrow};
use roomcast_load::connector::Connector;
use roomcast_load::packet::{Kind, NumberedEvents, Packet};
use roomcast_load::rejection::Rejection;
use roomcast_load::session::Session;
use roomcast_load::socket::LeanSocket;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::outcomes::{DISCONNECTED, Outcome, in_time};
use super::setup::{ROOM, namespace_of};

/// The name of the events whose number the user keeps.
pub(super) const NUMBERED: &str = "numbered";

pub(super) struct User {
    pub(super) namespace: String,
    /// The user's own fields in each CONNECT.
    pub(super) auth: Value,
    pub(super) connector: Connector,
    pub(super) inbox: Inbox,
    socket: Option<LeanSocket>,
}

/// What a user keeps of its events.
pub(super) struct Inbox {
    pub(super) session: Session,
    /// The numbers of the [`NUMBERED`] events, in the order of arrival.
    pub(super) numbers: Vec<u64>,
    events: NumberedEvents,
}

impl Inbox {
    fn add(&mut self, message: &[u8]) {
        self.session.received(message);
        self.numbers.extend(self.events.delivery(message));
    }
}

impl User {
    pub(super) fn new(customer: usize, user: usize) -> Self {
        let (org, sub) = (customer.to_string(), format!("user-{customer}-{user}"));
        let token = sign(&json!({ "org": org, "sub": sub, "exp": tomorrow() }));
        let namespace = namespace_of(customer);
        Self {
            auth: json!({ "token": token }),
            connector: Connector::default(),
            inbox: Inbox {
                session: Session::default(),
                numbers: Vec::new(),
                events: NumberedEvents::new(&namespace, NUMBERED),
            },
            namespace,
            socket: None,
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.socket.is_some()
    }

    /// Replaces the connection, and returns whether the session was recovered.
    pub(super) async fn connect(&mut self, addr: SocketAddr) -> Outcome<bool> {
        self.socket = None;
        let auth = self.inbox.session.auth(self.auth.clone());
        let connect = LeanSocket::open(&self.connector, addr, &self.namespace, &auth);
        let (socket, payload) = in_time(connect).await?;
        self.socket = Some(socket);
        Ok(self.inbox.session.connected(&payload))
    }

    pub(super) async fn join(&mut self) -> Outcome {
        self.ask(&json!(["join", ROOM])).await
    }

    /// Emits an event, given as its name and its arguments, and waits for the acknowledgement.
    pub(super) async fn ask(&mut self, event: &Value) -> Outcome {
        self.emit(event).await?;
        self.acknowledgement().await
    }

    pub(super) async fn emit(&mut self, event: &Value) -> Outcome {
        let socket = self.socket.as_mut().ok_or(DISCONNECTED)?;
        let sent = socket.emit(&event.to_string()).await;
        sent.map_err(|_| self.disconnect())
    }

    /// Waits for the next acknowledgement.
    pub(super) async fn acknowledgement(&mut self) -> Outcome {
        let socket = self.socket.as_mut().ok_or(DISCONNECTED)?;
        let mut has_response = false;
        let response = async {
            let response = socket.acknowledgement(|event| self.inbox.add(event)).await;
            let is_rejection = |error: &io::Error| Rejection::of(error).is_some();
            has_response = response.as_ref().err().is_none_or(is_rejection);
            response
        };
        let outcome = in_time(response).await;
        if !has_response {
            // A late acknowledgement would pass for that of the next request.
            self.socket = None;
        }
        outcome
    }

    /// Receives events and responds to pings until the deadline.
    pub(super) async fn listen(&mut self, until: Instant) -> Outcome {
        loop {
            let socket = self.socket.as_mut().ok_or(DISCONNECTED)?;
            let Ok(message) = timeout_at(until, socket.next()).await else {
                return Ok(());
            };
            let message = message.unwrap_or_default();
            match Packet::parse(&message).map(|packet| packet.kind) {
                None | Some(Kind::Disconnect) => return Err(self.disconnect()),
                Some(_) => self.inbox.add(&message),
            }
        }
    }

    /// Drops the connection, and returns the code for that.
    fn disconnect(&mut self) -> String {
        self.socket = None;
        DISCONNECTED.to_owned()
    }
}
