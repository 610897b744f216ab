//! Sockets in a new namespace, and one in `/`, that report what has happened to them.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wire::{Frame, Packet, Wire};
use serde_json::{Value, json};

use super::Effects;

/// Inputs name the new namespace like this.
pub(super) const OWN: &str = "/OWN";
/// The room that every input targets, and the one that it excludes.
pub(super) const TARGET: &str = "target";
pub(super) const EXCLUDED: &str = "excluded";
pub(super) const OTHER_ROOMS: [&str; 3] = ["a", "b", "c"];
pub(super) const LATER: Duration = Duration::from_secs(20);

/// The rooms of each socket. The first socket sends the input, and the last one is in `/`.
pub(super) type Seating = Vec<Vec<&'static str>>;

/// A room in addition to the given one, or none.
pub(super) fn rooms_with(room: &'static str, rng: &mut StdRng) -> Vec<&'static str> {
    let other = OTHER_ROOMS.get(rng.random_range(0..=OTHER_ROOMS.len()));
    [room].into_iter().chain(other.copied()).collect()
}

pub(super) fn seating(rng: &mut StdRng) -> Seating {
    vec![
        vec!["sender"],
        vec![TARGET],
        vec![TARGET, EXCLUDED],
        vec!["bystander"],
        rooms_with("anywhere", rng),
        vec![TARGET],
    ]
}

pub(super) struct Audience<'a> {
    cluster: &'a Cluster,
    namespace: String,
    pub(super) sockets: Vec<Session>,
}

impl<'a> Audience<'a> {
    /// The name of the new namespace begins with `/own-`.
    pub(super) async fn seat(cluster: &'a Cluster, seating: &Seating, auth: &Value) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let mut audience = Self {
            cluster,
            namespace: format!("/own-{}", COUNT.fetch_add(1, Ordering::Relaxed)),
            sockets: Vec::new(),
        };
        for (number, rooms) in seating.iter().enumerate() {
            let is_last = number + 1 == seating.len();
            let namespace = if is_last { "/" } else { &audience.namespace };
            let wire = Wire::connect(cluster.addrs[0].client, "").await.unwrap();
            let socket = Session::over(wire, namespace, auth).await.unwrap();
            let join = json!({ "namespace": namespace, "rooms": [socket.sid()], "join": rooms });
            audience.post("sockets-join", &join).await;
            audience.sockets.push(socket);
        }
        audience
    }

    /// Replaces [`OWN`] in an input.
    pub(super) fn localize(&self, input: &Value) -> Value {
        serde_json::from_str(&input.to_string().replace(OWN, &self.namespace)).unwrap()
    }

    async fn post(&self, route: &str, body: &Value) {
        let path = format!("/v1/{route}");
        let response = http::post(self.cluster.addrs[0].api, &path, &body.to_string()).await;
        assert_eq!(response.unwrap().status, 200, "{route} {body}");
    }

    /// Lists what has happened to each socket, and which of them `response` names.
    pub(super) async fn effects(mut self, response: &str) -> Effects {
        let mut effects = Effects::new();
        for (number, mut socket) in std::mem::take(&mut self.sockets).into_iter().enumerate() {
            let (namespace, sid) = (socket.connected.namespace.clone(), socket.sid().to_owned());
            let mut note = |effect: &str| effects.insert(format!("socket {number} {effect}"));
            if response.contains(&sid) {
                note("is named in the response");
            }
            let path = format!("/v1/sockets?namespace={namespace}&room={sid}");
            let listed = http::get(self.cluster.addrs[0].api, &path).await.unwrap();
            let listed: Value = serde_json::from_str(&listed.body).unwrap();
            if let Some(rooms) = listed["sockets"][0]["rooms"].as_array() {
                if rooms.contains(&json!("added")) {
                    note("has joined");
                }
                if !rooms.contains(&json!(EXCLUDED)) && number == 2 {
                    note("has left");
                }
            }
            // The log orders this event after the input's effects.
            let end = json!({ "namespace": namespace, "rooms": [sid], "event": "end" });
            self.post("publish", &end).await;
            loop {
                let packet = match socket.wire.frame(LATER).await.unwrap() {
                    Frame::Text(text) => Packet::parse(&text).filter(|it| it.kind == '2'),
                    _ => None,
                };
                match packet {
                    Some(packet) if packet.data[0] == "end" => break,
                    Some(packet) => socket.events.push(packet.data),
                    None => {
                        note("is disconnected");
                        break;
                    }
                }
            }
            let is_notice = |name: &str| name == "left" || name.starts_with("roomcast:");
            let mut names = socket.events.iter().map(|event| event[0].as_str());
            if names.any(|name| !name.is_some_and(is_notice)) {
                note("has received an event");
            }
        }
        effects
    }
}
