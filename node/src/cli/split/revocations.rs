//! Repeats in the new cell the revocations that the old cell has made or lifted since the backup.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use roomcast_types::limits;
use serde::Deserialize;
use serde_json::json;

use crate::cli::api_client::ApiClient;
use crate::cli::error::OperatorError;

/// Concurrent requests. The moving namespaces are paused until all are done.
const IN_FLIGHT_MAX: usize = 16;
/// Two copies of a revocation can expire this many seconds apart, because the clocks differ.
const EXPIRY_TOLERANCE_S: u64 = 60;

/// An identity, or the ID of a token.
type Target = (Option<String>, Option<String>);

#[derive(Deserialize)]
struct Page {
    revocations: Vec<Revocation>,
}

#[derive(Deserialize)]
struct Revocation {
    identity: Option<String>,
    token: Option<String>,
    issued_through: Option<u64>,
    expires_in_s: u64,
    complete: bool,
}

impl Revocation {
    /// Whether this copy rejects a token that the original admits. An incomplete original lists
    /// only its earliest time.
    fn exceeds(&self, original: Option<&Self>) -> bool {
        original.is_none_or(|it| it.complete && self.issued_through > it.issued_through)
    }

    /// Whether this copy rejects all that the original rejects, for as long.
    fn covers(&self, original: &Self) -> bool {
        self.complete
            && self.issued_through >= original.issued_through
            && original.expires_in_s.saturating_sub(self.expires_in_s) <= EXPIRY_TOLERANCE_S
    }

    async fn send(&self, cell: &ApiClient) -> Result<(), OperatorError> {
        let seconds = self
            .expires_in_s
            .clamp(1, limits::REVOCATION_KEPT_MAX.as_secs());
        let body = json!({
            "identity": self.identity,
            "token": self.token,
            "issued_through": self.issued_through,
            "for": format!("{seconds}s"),
        });
        cell.post("/v1/revoke", &body).await.map(drop)
    }

    async fn lift(&self, cell: &ApiClient) -> Result<(), OperatorError> {
        let body = json!({ "identity": self.identity, "token": self.token });
        match cell.post("/v1/lift-revocation", &body).await {
            // It has expired, or an operator has lifted it too.
            Err(OperatorError::Refused { status: 404, .. }) => Ok(()),
            result => result.map(drop),
        }
    }
}

/// Makes the new cell's revocations equal to the old cell's, and returns how many have changed.
pub(super) async fn repeat(old: &ApiClient, new: &ApiClient) -> Result<usize, OperatorError> {
    // The new cell is read first, so that a revocation which reaches both meanwhile is not lifted.
    let copies = read(new).await?.into_iter();
    let mut missing = read(old).await?;
    let (excess, copies): (Vec<_>, Vec<_>) =
        copies.partition(|(target, copy)| copy.exceeds(missing.get(target)));
    let copies = BTreeMap::from_iter(copies);
    for chunk in excess.chunks(IN_FLIGHT_MAX) {
        try_join_all(chunk.iter().map(|(_, copy)| copy.lift(new))).await?;
    }
    let lifted = excess
        .iter()
        .filter(|(target, _)| !missing.contains_key(target))
        .count();
    missing.retain(|target, it| !copies.get(target).is_some_and(|copy| copy.covers(it)));
    let missing = Vec::from_iter(missing.into_values());
    for chunk in missing.chunks(IN_FLIGHT_MAX) {
        try_join_all(chunk.iter().map(|it| it.send(new))).await?;
    }
    Ok(lifted + missing.len())
}

async fn read(cell: &ApiClient) -> Result<BTreeMap<Target, Revocation>, OperatorError> {
    let pages = cell.pages::<Page>("/v1/revocations").await?;
    let all = pages.into_iter().flat_map(|page| page.revocations);
    Ok(all
        .map(|it| ((it.identity.clone(), it.token.clone()), it))
        .collect())
}
