//! Who published an event: the server or a client.

use bytes::Bytes;
use prost::Message as _;
use roomcast_proto::socketio::{binary, plain};
use roomcast_proto::{api, command};
use roomcast_types::ids::SocketId;
use roomcast_types::json_object::JsonObject;

/// The publisher of an event. The default is an unknown client, so that an event never passes for
/// the server's by omission.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Source {
    pub by_server: bool,
    /// An encoded [`command::Sender`], or empty.
    pub sender: Bytes,
}

impl Source {
    pub const SERVER: Self = Self {
        by_server: true,
        sender: Bytes::new(),
    };

    pub fn client(id: SocketId, identity: Option<&str>, data: Bytes) -> Self {
        let sender = command::Sender {
            id: Bytes::copy_from_slice(&id.0),
            identity: identity.map(str::to_owned),
            data,
        };
        Self {
            by_server: false,
            sender: sender.encode_to_vec().into(),
        }
    }

    /// Returns the value of `origin` on the wire.
    pub fn origin(&self) -> &'static str {
        if self.by_server { "server" } else { "client" }
    }

    /// Returns the client that published the event, if it is known.
    pub fn sender(&self) -> Option<api::Sender> {
        let sender = command::Sender::decode(self.sender.clone()).ok()?;
        Some(api::Sender {
            id: SocketId(sender.id[..].try_into().ok()?).to_string(),
            identity: sender.identity,
            data: plain::without_undefined(&String::from_utf8_lossy(&sender.data)).into_owned(),
        })
    }

    /// Returns the sender as a Socket.IO client sees it. In a packet with attachments, data that
    /// imitates a placeholder would be read as one, so such data is withheld.
    pub fn sender_json(&self) -> Option<JsonObject> {
        let api::Sender { id, identity, data } = self.sender()?;
        let data = Some(Bytes::from(data)).filter(|data| !binary::has_false_placeholder(data, 0));
        let data = data.and_then(|data| plain::compact(&data));
        Some(
            JsonObject::default()
                .with("identity", identity)
                .with("id", id)
                .with("data", data),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_client_has_a_sender_and_only_the_server_has_its_origin() {
        for (source, origin) in [(Source::SERVER, "server"), (Source::default(), "client")] {
            assert_eq!((source.origin(), source.sender()), (origin, None));
        }
        let id = SocketId([1; 16]);
        let client = Source::client(id, Some("ada"), Bytes::from_static(b"[12]"));
        assert_eq!(client.origin(), "client");
        let json = client.sender_json().unwrap().to_string();
        for part in [r#""identity":"ada""#, "[12]", &id.to_string()] {
            assert!(json.contains(part), "{json}");
        }
    }
}
