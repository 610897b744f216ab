//! Scripted exchanges of literal packets. These methods panic on a timeout or an unexpected
//! message. They respond to Engine.IO pings only where that is stated.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use serde_json::Value;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use super::Wire;

/// After this time, a test concludes that the server does not read.
const BLOCKED_AFTER: Duration = Duration::from_millis(500);
/// After this time, a test concludes that the server sends nothing.
const SILENT_AFTER: Duration = Duration::from_millis(300);

impl Wire {
    /// Sends a text message, including its Engine.IO packet type.
    pub async fn send(&mut self, text: &str) {
        self.write(text).await.expect("the connection is open");
    }

    /// Sends a binary message.
    pub async fn send_binary(&mut self, bytes: &[u8]) {
        self.write(bytes).await.expect("the connection is open");
    }

    /// Whether the server reads this text. If it `should`, the full timeout applies.
    pub async fn is_taken(&mut self, text: &str, should: bool) -> bool {
        let within = if should {
            self.read_timeout
        } else {
            BLOCKED_AFTER
        };
        timeout(within, self.send(text)).await.is_ok()
    }

    /// The next WebSocket message, or `None` when the connection has ended.
    pub async fn message(&mut self) -> Option<Message> {
        let next = timeout(self.read_timeout, self.ws.next()).await;
        next.expect("a message or a close arrives")
            .and_then(Result::ok)
    }

    async fn message_but_pings(&mut self) -> Option<Message> {
        loop {
            match self.message().await {
                Some(Message::Text(text)) if text.as_str() == "2" => self.send("3").await,
                other => return other,
            }
        }
    }

    /// The next message, which must be text.
    pub async fn next(&mut self) -> String {
        expect_text(self.message().await)
    }

    /// Like [`Wire::next`], but responds to pings and skips them.
    pub async fn next_but_pings(&mut self) -> String {
        expect_text(self.message_but_pings().await)
    }

    /// The next message, which must be binary.
    pub async fn next_binary(&mut self) -> Bytes {
        expect_binary(self.message().await)
    }

    /// Like [`Wire::next_binary`], but responds to pings and skips them.
    pub async fn next_binary_but_pings(&mut self) -> Bytes {
        expect_binary(self.message_but_pings().await)
    }

    /// Skips to the next text message. Returns `None` when the connection has ended.
    pub async fn next_or_end(&mut self) -> Option<String> {
        loop {
            match self.message().await? {
                Message::Text(text) => return Some(text.to_string()),
                Message::Close(_) => return None,
                _ => {}
            }
        }
    }

    /// Sends a packet, and returns the payload of the next one, which must begin with `prefix`.
    pub async fn exchange(&mut self, packet: &str, prefix: &str) -> Value {
        self.send(packet).await;
        payload(&self.next().await, prefix)
    }

    /// Sends an event and returns the first argument of its acknowledgement.
    pub async fn ask(&mut self, event: &str) -> Value {
        let args = self.exchange(&format!("421{event}"), "431").await;
        args.get(0).expect("an argument").clone()
    }

    /// Reads the response to a CONNECT, and returns the socket ID. Responds to pings.
    pub async fn connected(&mut self, namespace: &str) -> String {
        let response = payload(&self.next_but_pings().await, &format!("40{namespace},"));
        response["sid"].as_str().expect("a socket ID").to_owned()
    }

    /// The name and arguments of the next event, and its offset. Responds to pings.
    pub async fn event(&mut self) -> (Vec<Value>, String) {
        let event = payload(&self.next_but_pings().await, "42");
        match event.as_array().map(Vec::as_slice) {
            Some([args @ .., Value::String(offset)]) => (args.to_vec(), offset.clone()),
            _ => panic!("{event} has no offset"),
        }
    }

    /// The acknowledgement ID of the next event.
    pub async fn ack_id(&mut self) -> String {
        let text = self.next().await;
        let event = text.strip_prefix("42").and_then(|it| it.split_once('['));
        event.expect("an event").0.to_owned()
    }

    /// Asserts that nothing arrives for a while.
    pub async fn is_silent(&mut self) {
        let next = timeout(SILENT_AFTER, self.ws.next()).await;
        assert!(next.is_err(), "{next:?}");
    }

    /// Performs the closing handshake.
    pub async fn close(mut self) {
        self.ws.close(None).await.expect("the connection is open");
        while let Some(Ok(_)) = self.ws.next().await {}
    }

    /// Skips to the server's close frame, and returns its code and reason.
    pub async fn closed(&mut self) -> (u16, String) {
        while let Some(message) = self.message().await {
            if let Message::Close(Some(close)) = message {
                return (close.code.into(), close.reason.to_string());
            }
        }
        panic!("the connection ended without a close code");
    }

    /// Skips to the end of the connection, with or without a close frame.
    pub async fn ended(mut self) {
        while self.next_or_end().await.is_some() {}
    }
}

fn expect_text(message: Option<Message>) -> String {
    match message.expect("the connection is open") {
        Message::Text(text) => text.to_string(),
        other => panic!("{other:?} instead of text"),
    }
}

fn expect_binary(message: Option<Message>) -> Bytes {
    match message.expect("the connection is open") {
        Message::Binary(bytes) => bytes,
        other => panic!("{other:?} instead of bytes"),
    }
}

fn payload(text: &str, prefix: &str) -> Value {
    match text.strip_prefix(prefix).map(serde_json::from_str) {
        Some(Ok(payload)) => payload,
        _ => panic!("{text} instead of {prefix} and a payload"),
    }
}
