//! A test client that asks for metadata, collects its events and can resume.

use std::collections::BTreeMap;

use super::authorizer::{Guarded, token};
use super::*;

pub(super) struct Client {
    pub(super) wire: Wire,
    pub(super) id: String,
    /// The `pid` and the last offset.
    pub(super) resume: Value,
    received: Vec<Value>,
    io: Io,
    /// The namespace as it appears in packets.
    prefix: String,
    /// The timestamp of each stored event that has arrived live, in a replay or in a history page.
    timestamps: BTreeMap<String, u64>,
}

/// Adds the fields of `more` to an object.
pub(super) fn merged(mut object: Value, more: &Value) -> Value {
    object
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    object
}

pub(super) fn room_token(sub: &str, ends_in_s: i64, id: &str, room: &str, allow: &str) -> String {
    token(
        sub,
        ends_in_s,
        json!({ "jti": id, "room_grant": { "room": room, "allow": allow } }),
    )
}

impl Client {
    /// Returns a client whose connect handler has run, or the code of the rejection.
    pub(super) async fn connect(guarded: &Guarded, auth: &Value) -> Result<Self, String> {
        Self::connect_to(guarded, "/", auth).await
    }

    pub(super) async fn connect_to(
        guarded: &Guarded,
        namespace: &str,
        auth: &Value,
    ) -> Result<Self, String> {
        let prefix = match namespace {
            "/" => String::new(),
            _ => format!("{namespace},"),
        };
        let (wire, reply) = guarded
            .connect_to(&prefix, &merged(json!({ "meta": true }), auth))
            .await;
        let Some(id) = reply["sid"].as_str() else {
            return Err(reply["data"]["code"].as_str().unwrap().to_owned());
        };
        let mut client = Self {
            wire,
            id: id.to_owned(),
            resume: json!({ "pid": reply["pid"] }),
            received: Vec::new(),
            io: guarded.io_of(namespace),
            prefix,
            timestamps: BTreeMap::new(),
        };
        client.ask(json!(["leave", "none"])).await;
        client
            .received
            .retain(|event| event[0] != "roomcast:session");
        Ok(client)
    }

    /// Checks that an event has a timestamp, and that all copies of a stored event agree on it.
    fn check_timestamp(&mut self, meta: &Value) {
        let at = meta["at"].as_u64().unwrap();
        assert!(
            at.abs_diff(roomcast_platform::clock::unix_ms()) < 86_400_000,
            "{meta}"
        );
        if meta["stored"] != false {
            let first = self.timestamps.entry(meta["offset"].to_string());
            assert_eq!(*first.or_insert(at), at, "{meta}");
        }
    }

    /// Reads one packet. Stores an event without `offset` and `at`, and returns an acknowledgement.
    async fn read(&mut self) -> Option<Value> {
        let text = self.wire.next_but_pings().await;
        let mut array: Vec<Value> = serde_json::from_str(&text[text.find('[').unwrap()..]).unwrap();
        if text.starts_with("43") {
            let ack = array.pop()?;
            for entry in ack["events"].as_array().into_iter().flatten() {
                self.check_timestamp(entry);
            }
            return Some(ack);
        }
        self.resume["offset"] = array.pop().unwrap();
        if let Some(meta) = array.last_mut().filter(|last| last["origin"].is_string()) {
            self.check_timestamp(meta);
            meta.as_object_mut().unwrap().remove("at");
        }
        if let Some(offset) = array
            .last_mut()
            .and_then(|meta| meta.as_object_mut()?.remove("offset"))
            && !offset.is_null()
        {
            let stamp =
                crate::pubsub::request::parse_offset(self.resume["offset"].as_str().unwrap());
            assert_eq!(offset, stamp.unwrap().event().to_string());
        }
        self.received.push(array.into());
        None
    }

    pub(super) async fn ask(&mut self, request: Value) -> Value {
        self.send("1", &request).await;
        self.ack().await
    }

    pub(super) async fn send(&mut self, ack_id: &str, request: &Value) {
        let packet = format!("42{}{ack_id}{request}", self.prefix);
        self.wire.send(&packet).await;
    }

    pub(super) async fn ack(&mut self) -> Value {
        loop {
            if let Some(ack) = self.read().await {
                return ack;
            }
        }
    }

    /// Returns `ok`, or the code of the error.
    pub(super) async fn outcome(&mut self, request: Value) -> String {
        let ack = self.ask(request).await;
        ack["error"]["code"].as_str().unwrap_or("ok").to_owned()
    }

    /// Takes the next event with this name.
    pub(super) async fn event(&mut self, name: &str) -> Value {
        loop {
            if let Some(at) = self.received.iter().position(|event| event[0] == name) {
                return self.received.remove(at);
            }
            self.read().await;
        }
    }

    /// Takes all events that have been committed so far.
    pub(super) async fn events(&mut self) -> Vec<Value> {
        self.io.to(&self.id).emit("fence", ()).await.unwrap();
        self.event("fence").await;
        std::mem::take(&mut self.received)
    }
}
