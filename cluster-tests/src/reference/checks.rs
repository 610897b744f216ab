//! Checks what the users' clients have seen beside the events, which the oracle checks.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{Login, namespace};
use crate::credentials::Endpoint;
use crate::http;

/// A diff follows its change within 100 ms. The rest allows for a reconnect on a busy machine.
const AGREES_WITHIN: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(100);

impl Login {
    /// Checks that the client has seen no fault, and waits until its presence list equals the list
    /// of an API port.
    ///
    /// # Errors
    /// With the first fault, or with both lists.
    pub async fn check(&self, api: &Endpoint) -> Result<(), String> {
        let (name, deadline) = (&self.user.name, Instant::now() + AGREES_WITHIN);
        loop {
            let observed = self.observed();
            if let Some(fault) = observed.faults.first() {
                return Err(format!(
                    "{name} saw {} faults, first: {fault}",
                    observed.faults.len()
                ));
            }
            let Some(room) = &self.user.watches else {
                return Ok(());
            };
            let (own, listed) = (
                observed.presence.is_away,
                members(api, &self.user.org, room).await,
            );
            if listed.as_ref() == Some(&own) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "{name} sees {own:?} in {room}, and the API {listed:?}"
                ));
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

/// Whether each member of a room is away, by socket id.
async fn members(api: &Endpoint, org: &str, room: &str) -> Option<BTreeMap<String, bool>> {
    let path = format!(
        "/v1/members?namespace={}&room={room}&away=true&limit=500",
        namespace(org)
    );
    let page: Value = serde_json::from_str(&http::get(api, &path).await.ok()?.body).ok()?;
    let entry = |member: &Value| Some((member["id"].as_str()?.to_owned(), member["away"] == true));
    page["members"].as_array()?.iter().map(entry).collect()
}
