//! The `history` event, which returns a room's events in pages, oldest first.

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_proto::socketio::{args, binary};
use roomcast_types::limits;
use serde::Deserialize;

use super::reply::{Code, Refusal, reply};
use super::request::{self, parse_offset, room_name};
use crate::socketio::{
    Ack, Event, HistoryEntries, HistoryFrom, HistoryQuery, OperationError, Socket,
};
use crate::spelling;

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Options {
    #[serde(default, deserialize_with = "spelling::optional")]
    after: Option<String>,
    #[serde(default, deserialize_with = "spelling::optional")]
    before: Option<String>,
    #[serde(default, deserialize_with = "spelling::count")]
    last: Option<u32>,
    #[serde(default, deserialize_with = "spelling::count")]
    limit: Option<u32>,
}

/// Answers a `history` request. A read can wait, so `authorize` is called after it.
pub(crate) async fn respond(
    socket: &Socket,
    event: &Event,
    ack: Option<Ack>,
    authorize: impl Fn(&str) -> Result<(), Refusal>,
) {
    let Some(ack) = ack else { return };
    let (room, query) = match read(event) {
        Ok(request) => request,
        Err(refusal) => return reply(Some(ack), Err(refusal)),
    };
    let turn = socket.turn_for_page().await;
    let _permit = socket.history_permit().await;
    let suspect = Mutex::new(None);
    let read_page = || async {
        if socket.local.session.is_closed() {
            // A client that has left may have queued many requests.
            return Err(OperationError::Gone.into());
        }
        let page = socket.read_history(&room, query).await;
        authorize(&room)?;
        let mut page = page?;
        *suspect.lock() = socket.fit_page(&room, &mut page);
        Ok(page_json(socket, &room, &page))
    };
    if ack.send_page(read_page).await
        && let Some(suspect) = suspect.into_inner()
    {
        socket.try_page(suspect, turn);
    }
}

fn read(event: &Event) -> Result<(String, HistoryQuery), Refusal> {
    let room = room_name(event)?;
    let options: Options = request::options(event)?;
    let limit = options
        .limit
        .map_or(limits::HISTORY_PAGE_MAX, |it| it as usize);
    if limit == 0 || limit > limits::HISTORY_PAGE_MAX {
        let message = format!("limit must be from 1 to {}", limits::HISTORY_PAGE_MAX);
        return Err(Refusal::new(Code::Invalid, message));
    }
    let from = match (options.after, options.last) {
        (Some(_), Some(_)) => {
            return Err(Refusal::invalid("after and last cannot be used together"));
        }
        (Some(after), None) => HistoryFrom::After(parse_offset(&after)?.event()),
        (None, Some(last)) => HistoryFrom::Last(last as usize),
        (None, None) => HistoryFrom::Oldest,
    };
    let before = options.before.as_deref().map(parse_offset).transpose()?;
    Ok((room, HistoryQuery::new(from, before, limit)?))
}

fn page_json(socket: &Socket, room: &str, page: &HistoryEntries) -> (String, Vec<Bytes>) {
    let mut attachments = Vec::new();
    let events = page.entries.iter();
    let events: Vec<String> = events
        .map(|(offset, event)| {
            let (fields, meta) = (
                event_fields(event, &mut attachments),
                socket.history_meta(room, event),
            );
            format!(r#"{{"offset":"{offset}",{fields}{meta}}}"#)
        })
        .collect();
    let HistoryEntries {
        complete,
        more,
        offset,
        ..
    } = page;
    let response = format!(
        r#"[{{"ok":true,"events":[{}],"complete":{complete},"more":{more},"offset":"{offset}"}}]"#,
        events.join(",")
    );
    (response, attachments)
}

/// Formats one event with its original name and arguments. Its placeholders are renumbered to
/// follow the attachments of the earlier events.
fn event_fields(event: &roomcast_state::Event, attachments: &mut Vec<Bytes>) -> String {
    // A backend may have emitted invalid JSON, or more arguments than a client may send.
    let unreadable = |_| (Bytes::from_static(b"null"), Bytes::from_static(b"[]"));
    let (name, args) = args::apart(&event.event).unwrap_or_else(unreadable);
    let count = event.attachments.len();
    // Otherwise a false placeholder could refer to another event's attachment.
    let args = Bytes::from(binary::without_false_placeholders(&args, count).into_owned());
    let args = binary::renumbered(&args, count, attachments.len());
    attachments.extend(event.attachments.iter().cloned());
    let (name, args) = (
        String::from_utf8_lossy(&name),
        String::from_utf8_lossy(&args),
    );
    let at = event.wall_ms;
    format!(r#""event":{name},"args":{args},"at":{at}"#)
}
