//! Asks running nodes for the size of their state. The request names no sender, so the nodes record
//! nothing about it.

use futures_util::future::join_all;
use roomcast_proto::peer as pb;
use tokio::time::timeout;

use super::survey::resolve;
use crate::peers::{MemberTls, QUERY_TIMEOUT, connect_lazily, peer_client, root_cause};

/// Returns the newest measurement among the nodes at these peer addresses. A name can stand for
/// several nodes.
///
/// # Errors
/// One line for each address, if no node has sent a measurement.
pub async fn measure_state(
    addresses: &[String],
    tls: &MemberTls,
) -> Result<pb::MeasureStateResponse, Vec<String>> {
    let at_name = async |name: &String| {
        let mut nodes = resolve(name, QUERY_TIMEOUT).await;
        if nodes.is_empty() {
            nodes.push(name.clone());
        }
        join_all(nodes.iter().map(|address| measure_one(address, tls))).await
    };
    let outcomes = join_all(addresses.iter().map(at_name)).await.concat();
    let newest = outcomes
        .iter()
        .flatten()
        .max_by_key(|it| it.applied)
        .copied();
    newest.ok_or_else(|| outcomes.into_iter().filter_map(Result::err).collect())
}

async fn measure_one(address: &str, tls: &MemberTls) -> Result<pb::MeasureStateResponse, String> {
    let failed = |reason: &str| format!("{address}: {reason}");
    let channel = connect_lazily(address, tls).ok_or_else(|| failed("the address is not valid"))?;
    let mut client = peer_client(channel);
    match timeout(
        QUERY_TIMEOUT,
        client.measure_state(pb::MeasureStateRequest {}),
    )
    .await
    {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(failed(&root_cause(&status))),
        Err(_) => Err(failed("the request timed out")),
    }
}
