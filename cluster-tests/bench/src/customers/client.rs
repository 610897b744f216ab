//! A client with a customer's token. It keeps its session's ID and offset, as Socket.IO's does.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use roomcast_cluster_tests::jwt::{sign, tomorrow};
use roomcast_cluster_tests::session::offset_of;
use roomcast_load::socket::LeanSocket;
use roomcast_testkit::wire::Packet;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::outcomes::{Outcome, in_time, outcome_of};
use super::setup::{ROOM, namespace_of};

const DISCONNECTED: &str = "disconnected";
/// The name of the events whose first argument the client keeps.
pub(super) const NUMBERED: &str = "numbered";

pub(super) struct Client {
    pub(super) namespace: String,
    /// The payload of the next CONNECT.
    pub(super) auth: Value,
    /// The numbers of the [`NUMBERED`] events, in the order of arrival.
    pub(super) received: Vec<u64>,
    /// The local address of its connections, unless the system chooses it.
    pub(super) source: Option<Ipv4Addr>,
    socket: Option<LeanSocket>,
    last_id: u64,
}

impl Client {
    pub(super) fn new(customer: usize, user: usize) -> Self {
        let (org, sub) = (customer.to_string(), format!("user-{customer}-{user}"));
        let token = sign(&json!({ "org": org, "sub": sub, "exp": tomorrow() }));
        Self {
            namespace: namespace_of(customer),
            auth: json!({ "token": token }),
            received: Vec::new(),
            source: None,
            socket: None,
            last_id: 0,
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.socket.is_some()
    }

    /// Replaces the connection, and returns whether the session was recovered.
    pub(super) async fn connect(&mut self, addr: SocketAddr) -> Outcome<bool> {
        self.socket = None;
        let outcome = in_time(self.open(addr)).await;
        if outcome.is_err() {
            self.socket = None;
        }
        outcome
    }

    async fn open(&mut self, addr: SocketAddr) -> Outcome<bool> {
        let socket = match self.source {
            Some(source) => LeanSocket::handshake_from(source, addr).await,
            None => LeanSocket::handshake(addr).await,
        };
        self.socket = Some(socket.map_err(handshake_code)?);
        let connect = format!("40{},{}", self.namespace, self.auth);
        self.write(&connect).await?;
        let response = self.read().await?;
        if response.kind != '0' {
            let code = response.text("/data/code").or(response.text("/message"));
            return Err(code.unwrap_or("malformed").to_owned());
        }
        let is_recovered = response.data["resume"]["ok"] == true;
        self.auth["pid"] = response.data["pid"].clone();
        if !is_recovered {
            self.auth["offset"] = Value::Null;
        }
        Ok(is_recovered)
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
        self.last_id += 1;
        let text = format!("42{},{}{event}", self.namespace, self.last_id);
        self.write(&text).await
    }

    /// Waits for the next acknowledgement.
    pub(super) async fn acknowledgement(&mut self) -> Outcome {
        let response = in_time(self.read()).await;
        if response.is_err() {
            // A late acknowledgement would pass for that of the next request.
            self.socket = None;
        }
        outcome_of(&response?.data[0])
    }

    /// Receives events and responds to pings until the deadline.
    pub(super) async fn listen(&mut self, until: Instant) -> Outcome {
        while let Ok(packet) = timeout_at(until, self.read()).await {
            packet?;
        }
        Ok(())
    }

    async fn write(&mut self, text: &str) -> Outcome {
        let socket = self.socket.as_mut().ok_or(DISCONNECTED)?;
        let sent = socket.send(text.as_bytes()).await;
        sent.map_err(|_| self.disconnect())
    }

    /// Handles events, and returns the next other packet.
    async fn read(&mut self) -> Outcome<Packet> {
        loop {
            let socket = self.socket.as_mut().ok_or(DISCONNECTED)?;
            let message = socket.next().await.unwrap_or_default();
            let packet = Packet::parse(&String::from_utf8_lossy(&message));
            let Some(packet) = packet.filter(|packet| packet.kind != '1') else {
                return Err(self.disconnect());
            };
            if packet.kind != '2' {
                return Ok(packet);
            }
            if let Some(offset) = offset_of(&packet.data) {
                self.auth["offset"] = json!(offset.to_string());
            }
            if packet.data[0] == NUMBERED {
                self.received.extend(packet.data[1].as_u64());
            }
        }
    }

    /// Drops the connection, and returns the code for that.
    fn disconnect(&mut self) -> String {
        self.socket = None;
        DISCONNECTED.to_owned()
    }
}

/// The status line of a rejected handshake, or the operating system's error.
fn handshake_code(error: io::Error) -> String {
    let text = error.to_string();
    text.lines().next().unwrap_or_default().to_owned()
}
