//! Sends an API request to other nodes and decodes their JSON responses.

use futures_util::future::join_all;
use serde::de::DeserializeOwned;

use super::problems::Unreached;
use crate::adapter::Adapter;
use roomcast_core::ids::NodeId;
use roomcast_core::limits;

/// Queries every other node. Returns the responses, and the nodes that did not respond.
pub(super) async fn ask<T: DeserializeOwned>(
    adapter: &Adapter,
    path: &str,
) -> (Vec<T>, Vec<Unreached>) {
    let nodes = adapter.other_nodes();
    let answers = nodes.into_iter().map(|node| ask_one(adapter, node, path));
    let (mut answered, mut unreached) = (Vec::new(), Vec::new());
    for answer in join_all(answers).await {
        match answer {
            Ok(answer) => answered.push(answer),
            Err(missing) => unreached.push(missing),
        }
    }
    (answered, unreached)
}

/// Queries one other node.
pub(super) async fn ask_one<T: DeserializeOwned>(
    adapter: &Adapter,
    node: NodeId,
    path: &str,
) -> Result<T, Unreached> {
    let unreached = |message: String| Unreached { node, message };
    let asked = adapter.ask_node(node, path.to_owned(), None, limits::ASK_ALL_TIMEOUT);
    let answer = asked.await.map_err(|error| unreached(error.to_string()))?;
    if answer.status != 200 {
        return Err(unreached(format!(
            "node {node} responded with status {}",
            answer.status
        )));
    }
    serde_json::from_slice(&answer.body)
        .map_err(|error| unreached(format!("node {node} sent an invalid response: {error}")))
}
