//! `GET /v1/follow`: streams a namespace as server-sent events.
//!
//! An event's `id` is the offset after which a consumer resumes. Only the last item of an offset
//! has an `id`, so a resumed stream skips nothing.

use std::convert::Infallible;
use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::sse::{Event, KeepAlive};
use axum::response::{IntoResponse, Response, Sse};
use futures_util::stream::{self, Stream};
use roomcast_proto::api;
use roomcast_proto::api::followed::What;
use roomcast_proto::api::lifecycle::Kind;
use roomcast_types::limits;
use serde::Serialize;

use super::Permitted;
use super::query;
use super::responses::Sender;
use super::text::{Raw, encoded, non_empty, optional, raw};
use crate::api::http::error::HttpError;
use crate::api::http::parameters::RawQuery;
use crate::api::messages;
use crate::api::paced::paced;
use crate::socketio::Follow;

/// The path of the follow route.
pub(in crate::api::http) const PATH: &str = "/v1/follow";
/// The header that a browser sends when it reconnects.
const LAST_EVENT_ID: &str = "last-event-id";
/// Headers that stop proxies from buffering the stream. nginx holds a response until its buffer is
/// full, and other proxies buffer while they compress.
const NO_BUFFERING: [(&str, &str); 2] = [
    ("x-accel-buffering", "no"),
    ("cache-control", "no-cache, no-transform"),
];

/// The data of `event` in the stream of `follow`: a published event.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "StreamEvent"))]
pub(super) struct Logged {
    offset: String,
    /// All target rooms of the event. The list is empty if the target is the whole namespace.
    rooms: Vec<String>,
    /// The rooms whose members the event excludes.
    except: Vec<String>,
    event: String,
    #[cfg_attr(test, schemars(with = "Vec<Raw>"))]
    args: Raw,
    /// The binary attachments in base64.
    attachments: Vec<String>,
    /// The event's time in Unix milliseconds by the leader's clock. For display only.
    at: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["client", "server"])))]
    origin: String,
    /// The client that published the event, or the user on whose behalf the server has published.
    sender: Option<Sender>,
}

/// The data of `lifecycle` in the stream of `follow`: a change of one socket.
#[derive(Serialize)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(rename = "StreamLifecycle")
)]
pub(super) struct Lifecycle {
    offset: String,
    /// `connected`, `joined`, `left`, `away`, `back`, `disconnected`, `expired` or `updated`.
    /// Ignore other kinds.
    kind: String,
    socket: String,
    identity: Option<String>,
    /// Any JSON.
    data: Option<Raw>,
    /// The room of `joined` and `left`.
    room: Option<String>,
    /// The reason for `disconnected`.
    reason: Option<String>,
}

/// The data of `gap` and `mark` in the stream of `follow`.
#[derive(Serialize)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(rename = "StreamPosition")
)]
pub(super) struct Position {
    offset: String,
}

pub(super) async fn follow(
    Permitted(operations): Permitted,
    headers: HeaderMap,
    raw_query: RawQuery,
) -> Result<impl IntoResponse, HttpError> {
    let last = headers.get(LAST_EVENT_ID);
    let last = last.and_then(|last| last.to_str().ok()).unwrap_or_default();
    let request = query::follow(raw_query, last)?;
    let follow = operations
        .follow(request)
        .inspect_err(|refusal| refusal.count())?;
    let pool = Arc::clone(follow.page_pool());
    let events = Sse::new(stream_events(follow)).keep_alive(KeepAlive::default());
    // An error breaks the connection, so that no consumer takes a part of an event for the whole.
    let stalled = Err(axum::Error::new(messages::STALLED_STREAM));
    let events = events
        .into_response()
        .map(|body| paced(body, &pool, stalled));
    Ok((NO_BUFFERING, events))
}

/// Turns a 503 on the follow route into an empty stream with a retry delay. A browser's
/// `EventSource` never reconnects after a status other than 200.
pub(in crate::api::http) fn retry_when_unavailable(response: Response) -> Response {
    if response.status() != StatusCode::SERVICE_UNAVAILABLE {
        return response;
    }
    let retry_ms = limits::RETRY_AFTER_S * 1000;
    let body = format!(
        ": retry later: this node is unavailable or has too many consumers\nretry: {retry_ms}\n\n"
    );
    let kind = [(header::CONTENT_TYPE, "text/event-stream")];
    (kind, NO_BUFFERING, body).into_response()
}

/// The stream ends on the first error. A browser then reconnects automatically.
fn stream_events(follow: Follow) -> impl Stream<Item = Result<Event, Infallible>> {
    stream::unfold(follow, |mut follow| async {
        let followed = follow.next_with_source().await.ok()?;
        Some((Ok(event(messages::followed(followed))), follow))
    })
}

fn event(followed: api::Followed) -> Event {
    let api::Followed { offset, last, what } = followed;
    let event = if last {
        Event::default().id(&offset)
    } else {
        Event::default()
    };
    let (name, data) = match what {
        Some(What::Event(event)) => ("event", json(&logged(offset, event))),
        Some(What::Lifecycle(record)) => ("lifecycle", json(&lifecycle(offset, record))),
        Some(What::Gap(_)) => ("gap", json(&Position { offset })),
        Some(What::Mark(_)) | None => ("mark", json(&Position { offset })),
    };
    event.event(name).data(data)
}

/// Serializes to one line, because a line break would end the event. In JSON, line breaks occur
/// only as whitespace between tokens.
fn json(value: &impl Serialize) -> String {
    let text = serde_json::to_string(value).expect("strings and numbers serialize to JSON");
    text.replace(['\r', '\n'], " ")
}

fn logged(offset: String, logged: api::followed::Logged) -> Logged {
    let event = logged.event.unwrap_or_default();
    Logged {
        offset,
        rooms: logged.rooms,
        except: logged.except,
        event: event.name,
        args: raw(event.args),
        attachments: encoded(&event.attachments),
        at: logged.at,
        origin: logged.origin,
        sender: logged.sender.map(Sender::from),
    }
}

fn lifecycle(offset: String, record: api::Lifecycle) -> Lifecycle {
    let kind = Kind::try_from(record.kind).unwrap_or_default();
    Lifecycle {
        offset,
        kind: kind.as_str_name().to_lowercase(),
        socket: record.socket,
        identity: record.identity,
        data: optional(record.data),
        room: non_empty(record.room),
        reason: non_empty(record.reason),
    }
}
