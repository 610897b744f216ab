//! Builds the payloads that the Admin UI expects.

use roomcast_platform::clock::unix_ms;
use roomcast_proto::socketio::tree;
use roomcast_state::{LifecycleKind, LifecycleRecord, Session};
use serde_json::{Value, json};

use crate::diagnostics::{NamespaceStats, Totals};

/// Converts a session to an Admin UI socket. The handshake is empty: only the session's node has
/// it.
pub(super) fn socket(session: &Session) -> Value {
    let id = session.id.to_string();
    let mut data = tree::read(&session.data).unwrap_or_default();
    if !data.is_object() {
        data = match data {
            Value::Null => json!({}),
            other => json!({ "data": other }),
        };
    }
    if let Some(identity) = &session.identity {
        data["identity"] = json!(&**identity);
    }
    let rooms = session.rooms().map(|room| &**room);
    let rooms: Vec<&str> = rooms.filter(|room| *room != id).collect();
    json!({
        "id": id,
        "clientId": id.get(..12),
        "transport": "websocket",
        "nsp": &*session.namespace,
        "data": data,
        "handshake": {
            "address": "", "headers": {}, "query": {}, "issued": session.since_ms, "secure": false,
            "time": "", "url": "", "xdomain": false,
        },
        "rooms": rooms,
    })
}

/// The event that announces a socket.
pub(super) const SOCKET_CONNECTED: &str = "socket_connected";

/// Whether a record is a join or a leave.
pub(super) fn is_room(record: &LifecycleRecord) -> bool {
    let kind = &record.kind;
    matches!(
        kind,
        LifecycleKind::Joined { .. } | LifecycleKind::Left { .. }
    )
}

/// Converts a lifecycle record to the name and arguments of an Admin UI event.
pub(super) fn change(
    record: &LifecycleRecord,
    session: Option<&Session>,
) -> Option<(&'static str, Vec<Value>)> {
    let id = record.socket.to_string();
    let (namespace, now) = (&*record.namespace, unix_ms());
    Some(match &record.kind {
        LifecycleKind::Connected | LifecycleKind::Back => {
            (SOCKET_CONNECTED, vec![socket(session?), now.into()])
        }
        LifecycleKind::Joined { room } => {
            ("room_joined", list(json!([namespace, &**room, id, now])))
        }
        LifecycleKind::Left { room } => ("room_left", list(json!([namespace, &**room, id, now]))),
        LifecycleKind::Away => (
            "socket_disconnected",
            list(json!([namespace, id, "transport close", now])),
        ),
        LifecycleKind::Disconnected { reason } => (
            "socket_disconnected",
            list(json!([namespace, id, &**reason, now])),
        ),
        LifecycleKind::Expired => return None,
        LifecycleKind::Updated => {
            let data = socket(session?)["data"].take();
            let update = json!({ "id": id, "nsp": namespace, "data": data });
            ("socket_updated", vec![update])
        }
    })
}

/// A JSON array's elements.
fn list(array: Value) -> Vec<Value> {
    match array {
        Value::Array(elements) => elements,
        one => vec![one],
    }
}

/// Converts a node's totals to the Admin UI's server statistics.
pub(super) fn stats(
    node: u64,
    now: &Totals,
    before: Option<&Totals>,
    namespaces: &[NamespaceStats],
    counts: bool,
) -> Value {
    let at = unix_ms() / 1000 * 1000;
    let grown = |kind: &str, of: fn(&Totals) -> f64| {
        let count = before.map_or(0.0, |before| (of(now) - of(before)).max(0.0));
        json!({ "timestamp": at, "type": kind, "count": count })
    };
    let namespaces: Vec<Value> = namespaces
        .iter()
        .map(|of| {
            let count = if counts { of.connected } else { 0 };
            json!({ "name": of.name, "socketsCount": count })
        })
        .collect();
    json!({
        "serverId": format!("node {node}"),
        "hostname": format!("node {node}"),
        "pid": node,
        "uptime": now.uptime_s,
        "clientsCount": now.sessions,
        "pollingClientsCount": 0,
        "aggregatedEvents": [
            grown("rawConnection", |of| of.opened),
            grown("rawDisconnection", |of| of.closed),
            grown("packetsIn", |of| of.packets_in),
            grown("packetsOut", |of| of.packets_out),
            grown("bytesIn", |of| of.bytes_in),
            grown("bytesOut", |of| of.bytes_out),
        ],
        "namespaces": namespaces,
    })
}
