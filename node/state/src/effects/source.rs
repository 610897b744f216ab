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

    /// The server, on behalf of a user.
    pub fn on_behalf_of(identity: String, data: Bytes) -> Self {
        let sender = command::Sender {
            id: Bytes::new(),
            identity: Some(identity),
            data,
        };
        Self {
            by_server: true,
            sender: sender.encode_to_vec().into(),
        }
    }

    /// Returns the value of `origin` on the wire.
    pub fn origin(&self) -> &'static str {
        if self.by_server { "server" } else { "client" }
    }

    /// Returns the client that published the event, or the user on whose behalf the server did.
    pub fn sender(&self) -> Option<api::Sender> {
        let sender = command::Sender::decode(self.sender.clone()).ok()?;
        let id = match sender.id[..].try_into() {
            Ok(id) => SocketId(id).to_string(),
            Err(_) if self.by_server && sender.identity.is_some() => String::new(),
            Err(_) => return None,
        };
        Some(api::Sender {
            id,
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

    #[test]
    fn an_event_on_behalf_of_a_user_has_the_origin_of_the_server_and_no_socket() {
        let source = Source::on_behalf_of("ada".into(), Bytes::new());
        let sender = source.sender().unwrap();
        let shown = (source.origin(), &*sender.id, sender.identity.as_deref());
        assert_eq!(shown, ("server", "", Some("ada")));
    }
}
