//! A minimal long-polling client. It sends one request at a time, and the load balancer may route
//! each to a different node.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::{BodyExt, Limited};
use roomcast_base::https;
use roomcast_client::Endpoint;
use roomcast_proto::engineio::{self, OpenPacket, payload};
use roomcast_proto::socketio::{Limits, Namespace, Packet, decode, encode};
use serde_json::Value;

use super::target::{CheckError, Target};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than a node holds a poll open, which is until the next ping.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 8 << 20;
const PACKETS_MAX: usize = 10_000;

pub(super) struct Polling {
    http: https::Client,
    /// The request URL. After the handshake it includes the session ID.
    url: String,
    namespace: Namespace,
    /// The acknowledgement ID of the last event that was sent.
    id: u64,
    /// Packets that were received but not yet read.
    arrived: VecDeque<Packet>,
    /// Events that arrived while waiting for an acknowledgement.
    events: VecDeque<Packet>,
}

impl Polling {
    /// Performs the handshake and connects to the namespace.
    pub(super) async fn connect(target: &Target) -> Result<Self, CheckError> {
        let endpoint: Endpoint = target.url.parse()?;
        // The endpoint is displayed as `ws://…` or `wss://…`.
        let endpoint = endpoint.to_string().replacen("ws", "http", 1);
        let is_secured = endpoint.starts_with("https");
        // Like the WebSocket client, this client tests the direct path to the cluster.
        let http = https::Client::new(is_secured, None, https::Proxies::none(), CONNECT_TIMEOUT);
        let mut polling = Self {
            http: http.map_err(broken)?,
            url: format!("{endpoint}?EIO=4&transport=polling"),
            namespace: Namespace::new(&target.namespace).map_err(broken)?,
            id: 0,
            arrived: VecDeque::new(),
            events: VecDeque::new(),
        };
        let response = polling.request(None).await?;
        let engineio::Packet::Open(open) =
            engineio::Packet::decode_text(response).map_err(invalid_protocol)?
        else {
            return Err(broken("the response is not an Engine.IO handshake"));
        };
        let open = OpenPacket::decode(&open).map_err(invalid_protocol)?;
        polling.url = format!("{}&sid={}", polling.url, open.sid);

        let auth = target.auth().to_string();
        let connect = encode::connect_request(&polling.namespace, Some(auth.as_bytes()));
        polling.send(connect).await?;
        loop {
            match polling.next().await? {
                Packet::Connect { .. } => return Ok(polling),
                Packet::ConnectError { data, .. } => {
                    return Err(target.rejection(&serde_json::from_slice(&data).map_err(broken)?));
                }
                _ => {}
            }
        }
    }

    /// Emits an event of the built-in handler and waits for its acknowledgement.
    pub(super) async fn emit_with_ack(
        &mut self,
        name: &str,
        args: &Value,
    ) -> Result<(), CheckError> {
        self.id += 1;
        let mut data = vec![Value::from(name)];
        data.extend(args.as_array().into_iter().flatten().cloned());
        let event = Packet::Event {
            namespace: self.namespace.clone(),
            id: Some(self.id),
            data: Value::from(data).to_string().into(),
            attachments: 0,
        };
        self.send(encode::packet(&event)).await?;
        loop {
            let response = match self.next().await? {
                Packet::Ack { id, data, .. } if id == self.id => data,
                other => {
                    self.events.push_back(other);
                    continue;
                }
            };
            let response: Value = serde_json::from_slice(&response).map_err(broken)?;
            let error = |field: &str| response[0]["error"][field].as_str();
            return match (response[0]["ok"].as_bool(), error("code"), error("message")) {
                (Some(true), ..) => Ok(()),
                // The same form as the errors of the WebSocket client.
                (_, Some(code), Some(message)) => Err(broken(format!("{code}: {message}"))),
                _ => Err(broken(format!("the event {name} failed: {}", response[0]))),
            };
        }
    }

    /// The arguments of the next event with this name.
    pub(super) async fn event(&mut self, name: &str) -> Result<Vec<Value>, CheckError> {
        loop {
            let packet = match self.events.pop_front() {
                Some(packet) => packet,
                None => self.next().await?,
            };
            let Packet::Event { data, .. } = packet else {
                continue;
            };
            // Other clients in the room may publish JSON that `Value` cannot represent.
            let mut args: Vec<Value> = serde_json::from_slice(&data).unwrap_or_default();
            if args.first().is_some_and(|first| first == name) {
                args.remove(0);
                return Ok(args);
            }
        }
    }

    /// Closes the Engine.IO session.
    pub(super) async fn close(self) -> Result<(), CheckError> {
        self.send(engineio::Packet::Close.encode_text()).await
    }

    /// Returns the next packet, and polls the server if none is buffered.
    async fn next(&mut self) -> Result<Packet, CheckError> {
        loop {
            if let Some(packet) = self.arrived.pop_front() {
                return Ok(packet);
            }
            let response = self.request(None).await?;
            for packet in payload::decode(&response, PACKETS_MAX).map_err(invalid_protocol)? {
                match packet {
                    engineio::Packet::Ping(data) => {
                        self.send(engineio::Packet::Pong(data).encode_text())
                            .await?;
                    }
                    engineio::Packet::Message(text) => {
                        let packet =
                            decode::decode(text, &Limits::CLIENT).map_err(invalid_protocol)?;
                        self.arrived.push_back(packet);
                    }
                    engineio::Packet::Close => {
                        return Err(broken("the server closed the connection"));
                    }
                    _ => {}
                }
            }
        }
    }

    async fn send(&self, packet: Bytes) -> Result<(), CheckError> {
        self.request(Some(packet)).await.map(drop)
    }

    /// Sends a POST with `body`, or a GET if there is none.
    async fn request(&self, body: Option<Bytes>) -> Result<Bytes, CheckError> {
        let method = match body {
            Some(_) => Method::POST,
            None => Method::GET,
        };
        let request = Request::builder()
            .method(method)
            .uri(&self.url)
            .header(header::CONTENT_TYPE, "text/plain;charset=UTF-8")
            .body(body.unwrap_or_default())
            .map_err(broken)?;
        let exchange = async {
            let response = self.http.send(request).await.map_err(broken)?;
            let status = response.status();
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
            let body = body.collect().await.map_err(broken)?.to_bytes();
            match status.is_success() {
                true => Ok(body),
                false => {
                    let text = String::from_utf8_lossy(&body);
                    Err(broken(format!("status {status}: {}", text.trim())))
                }
            }
        };
        let timed_out = |_| CheckError::Late {
            what: "the long-polling response",
            within: RESPONSE_TIMEOUT,
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, exchange)
            .await
            .map_err(timed_out)?
    }
}

fn broken(why: impl ToString) -> CheckError {
    CheckError::Broken {
        transport: "long-polling",
        why: why.to_string(),
    }
}

fn invalid_protocol(error: roomcast_proto::DecodeError) -> CheckError {
    broken(format!("the response is not valid Socket.IO: {error}"))
}
