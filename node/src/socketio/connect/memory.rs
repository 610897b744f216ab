//! Bounds a connect's `auth` before it is parsed, and counts it until the connect has ended.

use roomcast_engine::account::Account;
use roomcast_platform::memory::Reservation;
use roomcast_platform::metrics;
use roomcast_proto::socketio::tree;
use roomcast_types::limits::AUTH_ALLOWANCE_BYTES;
use serde_json::json;

use crate::socketio::handler::{Rejection, Unadmitted};

/// The tree has the strings, and a middleware, a backend or a webhook gets a copy.
const TEXT_COPIES: usize = 2;

/// Returns the memory for `auth`, or `None` if it needs no reservation.
///
/// A long text has already waited for memory as an upload, and now delays further uploads. A large
/// tree can come from a short text, so it must fit into the pool.
pub(crate) fn reserve_auth(
    auth: &[u8],
    account: &Account,
) -> Result<Option<Reservation>, Unadmitted> {
    let (pool, overhead) = (&account.memory().requests, tree::overhead(auth));
    let bytes = overhead.saturating_add(TEXT_COPIES * auth.len());
    if overhead <= AUTH_ALLOWANCE_BYTES {
        let is_long = auth.len() > AUTH_ALLOWANCE_BYTES;
        return Ok(is_long.then(|| pool.charge(&account.owner(), bytes)));
    }
    if let Err(error) = tree::check_size::<serde_json::Error>(auth) {
        metrics::connects("too_large").increment(1);
        let rejection = Rejection::new(format!("auth is too large: {error}"));
        return Err(rejection.with_data(json!({ "code": "too_large" })).into());
    }
    let Some(memory) = pool.try_reserve(&account.owner(), bytes) else {
        metrics::connects("overloaded").increment(1);
        return Err(Unadmitted::Later);
    };
    Ok(Some(memory))
}
