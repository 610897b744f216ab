//! What a client keeps between its connections, to recover its session.

use roomcast_proto::offset::Offset;
use serde_json::Value;

use crate::packet::offset_of;

/// The client's side of one session.
#[derive(Debug, Clone, Default)]
pub struct Session {
    pid: Option<String>,
    /// The last offset that the client has received.
    pub offset: Option<Offset>,
}

impl Session {
    /// The payload of the next CONNECT: the client's own fields, and those of the recovery.
    #[must_use]
    pub fn auth(&self, mut fields: Value) -> String {
        if let Some(pid) = &self.pid {
            fields["pid"] = pid.as_str().into();
            if let Some(offset) = self.offset {
                fields["offset"] = offset.to_string().into();
            }
        }
        fields.to_string()
    }

    /// Whether the next connect asks for a recovery.
    #[must_use]
    pub fn is_recoverable(&self) -> bool {
        self.pid.is_some()
    }

    /// Takes the server's CONNECT payload. Returns whether the session was recovered.
    pub fn connected(&mut self, payload: &str) -> bool {
        let payload: Value = serde_json::from_str(payload).unwrap_or_default();
        let pid = payload["pid"].as_str();
        let is_recovered = pid.is_some() && pid == self.pid.as_deref();
        if !is_recovered {
            (self.pid, self.offset) = (pid.map(str::to_owned), None);
        }
        is_recovered
    }

    /// Keeps and returns the offset of an event, if it has one.
    pub fn received(&mut self, message: &[u8]) -> Option<Offset> {
        let offset = offset_of(message);
        self.offset = offset.or(self.offset);
        offset
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_recovered_session_keeps_its_offset() {
        let mut session = Session::default();
        let auth = |session: &Session| serde_json::from_str::<Value>(&session.auth(json!({})));
        assert!(!session.connected(r#"{"sid":"s"}"#));
        assert!(!session.connected(r#"{"sid":"s","pid":"a"}"#));
        assert!(session.received(br#"42["m",1,"1.2.0"]"#).is_some());
        assert!(session.received(br#"42["m","text"]"#).is_none());
        assert!(session.connected(r#"{"sid":"s","pid":"a"}"#));
        let recovery = json!({ "pid": "a", "offset": "1.2.0" });
        assert_eq!(auth(&session).unwrap(), recovery);
        assert!(!session.connected(r#"{"sid":"t","pid":"b"}"#));
        assert_eq!(auth(&session).unwrap(), json!({ "pid": "b" }));
    }
}
