//! Parses the server's responses: `{"ok":true,…}` or `{"ok":false,"error":…}`.

use std::time::SystemTime;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::event::Args;
use crate::offset::Offset;
use crate::pubsub::error::{ErrorCode, PubsubError};
use crate::typed::{Attachment, decode, decode_value, from_unix_ms};

/// The result of a join with a starting point.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
#[must_use = "events are missing unless `complete` is true"]
pub struct Joined {
    /// The rooms' events after this offset follow, once and in order.
    pub offset: String,
    /// Whether every event after the starting point is replayed. False without a starting point.
    #[serde(default)]
    pub complete: bool,
}

/// The result of a successful publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The event's position in the log. For a volatile event, this offset names no event.
    pub offset: Option<String>,
    /// Whether the idempotency key was seen before. If so, `offset` is that of the first publish.
    pub is_duplicate: bool,
}

/// A page of a room's members, at one position of the log.
#[derive(Debug, Clone, PartialEq)]
pub struct Members {
    /// The position for which the list is exact.
    pub offset: String,
    /// The total number of matching members, on all pages.
    pub count: u64,
    /// The page.
    pub members: Vec<Member>,
    /// Where the next page starts, if there is one.
    pub next: Option<String>,
}

/// One member of a room.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// The socket's id.
    pub id: String,
    /// `connected`, or `away` while the session is disconnected but recoverable.
    pub state: String,
    /// When the member entered this state, in the server's format.
    pub since: Value,
    /// The member's identity, if it has one.
    pub identity: Value,
    /// Data that server-side handlers attached to the socket.
    pub data: Value,
}

impl Member {
    /// False while the member is disconnected, but can still recover its session.
    pub fn is_connected(&self) -> bool {
        self.state == "connected"
    }

    /// The member's identity, if it has one.
    pub fn identity(&self) -> Option<&str> {
        self.identity.as_str()
    }

    /// When the member last connected or lost its connection.
    pub fn since(&self) -> Option<SystemTime> {
        from_unix_ms(self.since.as_u64()?)
    }

    /// Decodes `data`. Use an `Option` if it can be absent.
    ///
    /// # Errors
    /// The value has another type.
    pub fn decode_data<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode_value(&self.data)
    }
}

/// A page of a room's events, oldest first.
#[derive(Debug, Clone, PartialEq)]
pub struct History {
    /// The events.
    pub events: Vec<LoggedEvent>,
    /// Whether all of the room's events after the requested start are still retained.
    pub complete: bool,
    /// Whether the limit truncated the page. With `before`: whether older events are retained.
    pub more: bool,
    /// Where the next page or a live view starts.
    pub offset: String,
    /// Binary attachments, by the numbers of the placeholders in the events' arguments.
    pub attachments: Vec<Bytes>,
}

impl History {
    /// The bytes of a binary argument. `None` if the publisher only imitated a placeholder.
    pub fn attachment(&self, attachment: Attachment) -> Option<&Bytes> {
        self.attachments.get(attachment.num)
    }
}

/// One event of a room's history.
#[derive(Debug, Clone, PartialEq)]
pub struct LoggedEvent {
    /// The event's position in the log.
    pub offset: String,
    /// The event's name.
    pub event: String,
    /// The event's arguments.
    pub args: Vec<Value>,
    /// When the event was logged, in the server's format.
    pub at: Value,
}

impl LoggedEvent {
    /// Decodes the arguments as a tuple, like [`Event::decode`](crate::Event::decode).
    ///
    /// # Errors
    /// The number or the types of the arguments differ.
    pub fn decode<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode(&self.args)
    }

    /// The event's offset as a comparable value. `None` if the server is not Roomcast.
    pub fn position(&self) -> Option<Offset> {
        Offset::parse(&self.offset)
    }

    /// When the event was logged.
    pub fn time(&self) -> Option<SystemTime> {
        from_unix_ms(self.at.as_u64()?)
    }
}

/// A successful response.
#[derive(Debug)]
pub(crate) struct Response {
    fields: Value,
    attachments: Vec<Bytes>,
}

impl Response {
    /// Parses an acknowledgement, and converts an error response to `Err`.
    pub(crate) fn read(args: Args) -> Result<Self, PubsubError> {
        let (values, attachments) = args.into_parts();
        let fields = values.into_iter().next().unwrap_or_default();
        match fields.get("ok").and_then(Value::as_bool) {
            Some(true) => Ok(Self {
                fields,
                attachments,
            }),
            Some(false) => {
                let error = fields.get("error").unwrap_or(&Value::Null);
                let text = |key| error.get(key).and_then(Value::as_str).unwrap_or_default();
                Err(PubsubError::new(text("code").into(), text("message")))
            }
            None => Err(malformed("ok")),
        }
    }

    pub(crate) fn decode<T: DeserializeOwned>(self) -> Result<T, PubsubError> {
        serde_json::from_value(self.fields).map_err(|error| {
            let message = format!("the server's response is invalid: {error}");
            PubsubError::new(ErrorCode::Invalid, message)
        })
    }

    pub(crate) fn offset(&self) -> Result<String, PubsubError> {
        text(&self.fields, "offset").ok_or_else(|| malformed("offset"))
    }

    pub(crate) fn published(&self) -> Published {
        Published {
            offset: text(&self.fields, "offset"),
            is_duplicate: is_true(&self.fields, "duplicate"),
        }
    }

    pub(crate) fn members(mut self) -> Result<Members, PubsubError> {
        let offset = self.offset()?;
        let count = self.fields.get("count").and_then(Value::as_u64);
        let members = take_array(&mut self.fields, "members")
            .into_iter()
            .map(|mut member| {
                Some(Member {
                    id: text(&member, "id")?,
                    state: text(&member, "state")?,
                    since: take(&mut member, "since"),
                    identity: take(&mut member, "identity"),
                    data: take(&mut member, "data"),
                })
            })
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| malformed("members"))?;
        Ok(Members {
            offset,
            count: count.ok_or_else(|| malformed("count"))?,
            members,
            next: text(&self.fields, "next"),
        })
    }

    pub(crate) fn history(mut self) -> Result<History, PubsubError> {
        let offset = self.offset()?;
        let events = take_array(&mut self.fields, "events")
            .into_iter()
            .map(|mut event| {
                Some(LoggedEvent {
                    offset: text(&event, "offset")?,
                    event: text(&event, "event")?,
                    args: take_array(&mut event, "args"),
                    at: take(&mut event, "at"),
                })
            })
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| malformed("events"))?;
        Ok(History {
            events,
            complete: is_true(&self.fields, "complete"),
            more: is_true(&self.fields, "more"),
            offset,
            attachments: self.attachments,
        })
    }
}

/// The error for a response that does not say whether the request succeeded.
fn malformed(member: &str) -> PubsubError {
    let message = format!("field {member:?} of the server's response is missing or invalid");
    PubsubError::new(ErrorCode::UnknownOutcome, message)
}

fn text(value: &Value, key: &str) -> Option<String> {
    value.get(key)?.as_str().map(str::to_owned)
}

fn is_true(value: &Value, key: &str) -> bool {
    value.get(key).and_then(Value::as_bool).unwrap_or(false)
}

fn take(value: &mut Value, key: &str) -> Value {
    value.get_mut(key).map(Value::take).unwrap_or_default()
}

fn take_array(value: &mut Value, key: &str) -> Vec<Value> {
    match take(value, key) {
        Value::Array(elements) => elements,
        _ => Vec::new(),
    }
}
