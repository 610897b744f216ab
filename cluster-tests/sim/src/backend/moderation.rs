//! Publishes an event on behalf of a user, and deletes it with a notice.
//!
//! The deletion is repeated until its outcome is known. At every node, the room must then have
//! exactly one notice, and the event must be gone.

use serde_json::{Value, json};

use super::Backend;
use super::model::NAMESPACE;
use crate::api;
use crate::world::{fail, pick, reached};

/// It has no retention rule, so its events soon expire.
const ROOM: &str = "moderated";
const USER: &str = "troll";

impl Backend {
    pub(super) async fn moderate(&mut self) -> Option<()> {
        self.moderated_events += 1;
        let body = json!({
            "namespace": NAMESPACE, "rooms": [ROOM], "event": "spam",
            "key": format!("spam-{}", self.moderated_events), "sender": { "identity": USER },
        });
        let published = api::write(self.run, "/v1/publish", body).await?;
        let offset = published["offset"].as_str().expect("it has an offset");
        let event_path = format!("/v1/event?namespace={NAMESPACE}&offset={offset}");
        if let Some(event) = self.get(&event_path).await
            && (event["origin"] != "server" || event["sender"]["identity"] != USER)
        {
            fail("moderation", format!("{offset} is read as {event}"));
        }

        let body = json!({ "namespace": NAMESPACE, "offset": offset });
        let is_found = !api::write(self.run, "/v1/delete-event", body)
            .await?
            .is_null();
        self.publish().await?;
        let newest = &self.model.events.last().expect("it is published").offset;
        let history = format!("/v1/history?namespace={NAMESPACE}&room={ROOM}&after=");
        // The first request waits until the node has applied the deletion.
        let paths = [format!("{history}{newest}"), format!("{history}{offset}")];
        if let Some(page) = self.get_last(&paths).await {
            check_notices(offset, is_found, &page);
        }
        if let Some(event) = self.get_last(&[paths[0].clone(), event_path]).await {
            fail(
                "moderation",
                format!("the deleted {offset} is read: {event}"),
            );
        }
        Some(())
    }

    async fn get(&self, path: &str) -> Option<Value> {
        self.get_last(&[path.to_owned()]).await
    }

    /// Sends requests to one node. Returns the last response, unless one of them fails.
    async fn get_last(&self, paths: &[String]) -> Option<Value> {
        let node = pick(&self.run.cluster.running())?;
        let requests = async {
            let mut response = Value::Null;
            for path in paths {
                response = api::get(&node, path).await?;
            }
            Ok(response)
        };
        api::served_by(self.run, &node, requests).await.ok()
    }
}

/// A deletion that does not find its event may still have had an earlier, successful attempt.
fn check_notices(offset: &str, is_found: bool, page: &Value) {
    let events = page["events"].as_array().expect("a page has events");
    let is_notice = |event: &Value| {
        event["event"] == "roomcast:deleted" && event["args"] == json!([{ "offset": offset }])
    };
    let is_required = is_found && page["complete"] == true && page["more"] == false;
    match &events[..] {
        [] if !is_required => {}
        [event] if is_notice(event) => reached("deletion announced once"),
        _ => fail("moderation", format!("{offset} is followed by {page}")),
    }
}
