//! Reads a room's events from one node.

use serde_json::{Value, json};

use super::model::{Model, NAMESPACE, Page, Query, Room};
use crate::api::{self, Failure};
use crate::cluster::Node;
use crate::load::socket::Socket;
use crate::run::Run;

/// The room and the name of the event that shows where a replay ends.
const END: &str = "end";
const NOTICE: &str = "roomcast:deleted";

fn text(argument: &Value) -> String {
    argument.as_str().unwrap_or_default().to_owned()
}

pub(super) async fn history(
    node: &Node,
    model: &Model,
    room: Room,
    query: Query,
) -> Result<Page, Failure> {
    let path = format!(
        "/v1/history?namespace={NAMESPACE}&room={}&limit=500",
        room.name
    );
    let offset = |number: usize| &model.events[number].offset;
    // This request waits until the node has applied the newest event.
    if let Some(newest) = model.events.last() {
        api::get(node, &format!("{path}&after={}", newest.offset)).await?;
    }
    let path = match query {
        Query::All => path,
        Query::After(start) => format!("{path}&after={}", offset(start)),
        Query::Last(count) => format!("{path}&last={count}"),
        Query::Before { end, count } => format!("{path}&before={}&last={count}", offset(end)),
    };
    let page = api::get(node, &path).await?;
    let events = page["events"].as_array().into_iter().flatten();
    // A notice in any other page stays among the texts, where the model rejects it.
    let may_have_notices = matches!(query, Query::All | Query::After(_));
    let is_notice = |event: &&Value| may_have_notices && event["event"] == NOTICE;
    let (notices, events): (Vec<&Value>, Vec<&Value>) = events.partition(is_notice);
    Ok(Page {
        texts: events.iter().map(|event| text(&event["args"][0])).collect(),
        has_notices: !notices.is_empty(),
        is_complete: page["complete"] == true,
        has_more: page["more"] == true,
    })
}

/// Joins a room with these options in a new session, and collects the replay.
pub(super) async fn replay(
    run: &'static Run,
    node: &Node,
    room: Room,
    options: Value,
) -> Result<Page, Failure> {
    let (host, auth) = (Some(node.host.get()), json!({ "recovery": false }));
    let mut socket = Socket::connect(run, host, NAMESPACE, auth).await?;
    socket.call("join", &[json!(END)]).await?;
    // An end from an abandoned session that arrives after this response also follows the replay.
    let ack = socket.call("join", &[json!(room.name), options]).await?;
    socket.emit(None, "publish", &[json!({ "rooms": [END] }), json!(END)]);
    let (mut texts, mut has_notices) = (Vec::new(), false);
    while let event = socket.next('2').await?.data
        && event[0] != END
    {
        if event[0] == NOTICE {
            has_notices = true;
        } else {
            texts.push(text(&event[1]));
        }
    }
    socket.leave().await;
    Ok(Page {
        texts,
        has_notices,
        is_complete: ack["complete"] == true,
        has_more: false,
    })
}
