//! Fills the backend's namespace beyond `retention_count` through one room with a long rule.
//!
//! The limit evicts from the largest room, so the rules of all other rooms must still hold. The
//! large room must report its gap.

use serde_json::json;

use super::Backend;
use super::model::NAMESPACE;
use crate::api;
use crate::cluster::Node;
use crate::world::{fail, reached};

/// The value of `retention_count`. A room that holds less than a quarter of it loses no event to
/// a larger one.
pub(crate) const RETENTION_COUNT: usize = 1_600;
const BATCH_EVENTS: usize = RETENTION_COUNT / 4;
/// Enough for several evictions of the whole older half.
const BATCHES_MAX: usize = 8;
const ROOM: &str = "ballast";

pub(super) fn room_rule() -> String {
    format!("{NAMESPACE}#{ROOM}=1h")
}

impl Backend {
    pub(super) fn needs_ballast(&self) -> bool {
        self.run.cluster.setup.has_size_limit && self.ballast_events < BATCHES_MAX * BATCH_EVENTS
    }

    pub(super) async fn publish_ballast(&mut self) -> Option<()> {
        let event = json!({ "namespace": NAMESPACE, "rooms": [ROOM], "event": "b" });
        let body = json!({ "publishes": vec![event; BATCH_EVENTS] });
        let response = api::write(self.run, "/v1/publish-batch", body).await?;
        let outcomes = response["outcomes"]
            .as_array()
            .expect("a batch has outcomes");
        self.ballast_events += outcomes
            .iter()
            .filter(|it| it["offset"].is_string())
            .count();
        // A node that has applied this event has applied the batch.
        self.publish().await
    }

    pub(super) async fn check_ballast(&self, node: &Node) {
        if self.ballast_events <= RETENTION_COUNT {
            return;
        }
        let path = format!("/v1/history?namespace={NAMESPACE}&room={ROOM}&limit=1");
        let read = async || api::get(node, &path).await.map_err(|it| it.to_string());
        if self.run.until("retention", read).await["complete"] != false {
            let detail = format!("{} reports no gap in a room beyond the limit", node.name);
            fail("retention", detail);
        }
        reached("room rules checked at the size limit");
    }
}
