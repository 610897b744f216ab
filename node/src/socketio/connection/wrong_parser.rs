//! Rejects a client that uses another parser than the node, in a form that the client can read.

use roomcast_cluster::connect_response;
use roomcast_engine::{CloseReason, Message, SessionHandle};
use roomcast_proto::socketio::{Assembled, Decoder, Limits, Packet, Parser};
use serde_json::json;

use crate::socketio::handler::Rejection;

/// A larger message closes the connection like any other malformed packet.
const EXAMINED_BYTES_MAX: usize = 64 * 1024;

/// Closes the connection with a CONNECT_ERROR if `message` is a CONNECT of the other parser.
pub(super) fn reject(session: &SessionHandle, own: Parser, message: &Message) {
    let (other, own_name, other_name) = match (own, message) {
        (Parser::Msgpack, Message::Text(_)) => (Parser::Json, "msgpack", "json"),
        (Parser::Json, Message::Binary(_)) => (Parser::Msgpack, "json", "msgpack"),
        _ => return,
    };
    if session.sid().is_eio3() || message.len() > EXAMINED_BYTES_MAX {
        return;
    }
    let mut decoder = Decoder::new(other, Limits::SERVER, EXAMINED_BYTES_MAX);
    let decoded = match message {
        Message::Text(text) => decoder.text(text.clone()),
        Message::Binary(data) => decoder.binary(data.clone()),
    };
    if let Ok(Some(Assembled::Whole { packet, .. })) = decoded
        && let Packet::Connect { namespace, .. } = packet
    {
        let rejection = Rejection::new(format!(
            "this node uses the {own_name} parser; expected: a client with the same parser, or a \
             node with --parser {other_name}"
        ))
        .with_data(json!({ "code": "unsupported_parser" }));
        rejection.note(namespace.as_str(), None);
        let messages = rejection.messages(other, namespace.as_str());
        session.close_after(&connect_response(session, messages), CloseReason::Violation);
    }
}
