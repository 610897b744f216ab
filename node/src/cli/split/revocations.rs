//! Repeats in the new cell the revocations that the old cell has made since the backup.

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
    /// Repeating an identity's revocation also revokes its newer tokens, so a difference between
    /// the clocks must not cause that.
    fn covers(&self, original: &Self) -> bool {
        let reaches = match self.identity {
            Some(_) => self.issued_through >= original.issued_through,
            None => original.expires_in_s.saturating_sub(self.expires_in_s) <= EXPIRY_TOLERANCE_S,
        };
        self.complete && reaches
    }

    async fn send(&self, cell: &ApiClient) -> Result<(), OperatorError> {
        let seconds = self
            .expires_in_s
            .clamp(1, limits::REVOCATION_KEPT_MAX.as_secs());
        let kept = format!("{seconds}s");
        let body = json!({ "identity": self.identity, "token": self.token, "for": kept });
        cell.post("/v1/revoke", &body).await.map(drop)
    }
}

/// Returns the number of revocations that the new cell lacked.
pub(super) async fn repeat(old: &ApiClient, new: &ApiClient) -> Result<usize, OperatorError> {
    let known = read(new).await?;
    let mut missing = read(old).await?;
    missing.retain(|target, it| !known.get(target).is_some_and(|copy| copy.covers(it)));
    let missing = Vec::from_iter(missing.into_values());
    for chunk in missing.chunks(IN_FLIGHT_MAX) {
        try_join_all(chunk.iter().map(|it| it.send(new))).await?;
    }
    Ok(missing.len())
}

async fn read(cell: &ApiClient) -> Result<BTreeMap<Target, Revocation>, OperatorError> {
    let pages = cell.pages::<Page>("/v1/revocations").await?;
    let all = pages.into_iter().flat_map(|page| page.revocations);
    Ok(all
        .map(|it| ((it.identity.clone(), it.token.clone()), it))
        .collect())
}
