//! Finds what a check needs if its flags do not give it: a node, its CA and a client token.

use std::time::Duration;

use roomcast_client::Tls;
use roomcast_platform::clock::unix_time;
use roomcast_platform::request::{ApiRequest, request_trusting};
use roomcast_platform::tls::Trust;

use crate::cli::known_cluster::{CLIENT_PORT, KnownCluster, PROBE_TIMEOUT};
use crate::cli::signer::TokenRules;

/// The namespace that the policy of `roomcast init` reserves for checks.
pub(in crate::cli) const NAMESPACE: &str = "/roomcast-check";
/// The claim and the value that admit a token to that namespace.
const CLAIM: (&str, &str) = ("roomcast_check", "yes");
const USER: &str = "roomcast-check";
/// How long a token outlasts the check's duration. It covers the timeouts at both ends.
const TOKEN_MARGIN: Duration = Duration::from_secs(300);

/// The URL of the first node that is ready. If none is, the check of the first one gives a reason.
pub(super) async fn url(cluster: Option<&KnownCluster>) -> String {
    let Some(cluster) = cluster else {
        return format!("http://127.0.0.1:{CLIENT_PORT}");
    };
    let authorities = cluster.authorities().filter(|_| cluster.0.is_derived);
    let trust = authorities.as_ref().map(Trust::system_and_derived);
    let scheme = if trust.is_some() { "https" } else { "http" };
    let addresses = cluster.addresses(cluster.0.listen.client);
    let mut chosen = &addresses[0];
    for address in addresses.iter().filter(|_| addresses.len() > 1) {
        let request = ApiRequest::get("/readyz");
        let response = request_trusting(address, trust.as_ref(), request, PROBE_TIMEOUT).await;
        if response.is_ok_and(|(status, _)| status.is_success()) {
            chosen = address;
            break;
        }
    }
    format!("{scheme}://{chosen}")
}

/// The system's CAs, and those that are derived from the cluster's secret.
pub(super) fn tls(cluster: Option<&KnownCluster>) -> Tls {
    let authorities = cluster.and_then(KnownCluster::authorities);
    let tls = authorities.and_then(|it| Tls::new().with_authorities(it.pem()).ok());
    tls.unwrap_or_default()
}

/// Signs a token for a check of this duration, if the document's signing key is here.
pub(super) fn token(rules: &TokenRules, duration: Duration) -> Result<Option<String>, String> {
    let now = unix_time();
    let expires = now.saturating_add(rules.lifetime(duration.saturating_add(TOKEN_MARGIN)));
    let mut claims = rules.claims(USER);
    claims.insert(CLAIM.0.to_owned(), CLAIM.1.into());
    claims.insert("iat".to_owned(), now.as_secs().into());
    claims.insert("exp".to_owned(), expires.as_secs().into());
    Ok(rules.signer()?.map(|signer| signer.sign(claims)))
}
