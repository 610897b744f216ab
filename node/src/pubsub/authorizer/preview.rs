//! Counts the connected sockets of this node that would lose something through another document.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::task::yield_now;

use super::Authorizer;
use super::settle::BATCH_SOCKETS;
use crate::auth::jwt::key_name;
use crate::auth::policy::Permissions;
use crate::auth::tokens::JwtSettings;
use crate::auth::{AccessRules, GrantTerms};
use crate::socketio::{Socket, WeakSocket};

/// The number of different losses that a node names. An operator reads no more before a decision.
const LOSSES_MAX: usize = 50;
const FURTHER_LOSSES: &str = "further rights or keys are withdrawn";

/// The rules in effect, and those of a document that is not.
struct Comparison<'a> {
    old: &'a AccessRules,
    policy: &'a Permissions,
    jwt: &'a JwtSettings,
    is_same_policy: bool,
}

impl Authorizer {
    /// Returns a sentence for each kind of loss, with the number of sockets that it affects.
    pub(crate) async fn preview(
        &self,
        policy: &Arc<Permissions>,
        jwt: &JwtSettings,
    ) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        let Some(old) = self.0.authenticator.rules() else {
            return counts;
        };
        let comparison = Comparison {
            is_same_policy: old.policy == *policy,
            old: &old,
            policy,
            jwt,
        };
        for batch in self.weak_sockets().chunks(BATCH_SOCKETS) {
            let sockets = batch.iter().filter_map(WeakSocket::upgrade);
            for socket in sockets.filter(|it| !self.0.authenticator.is_exempt(it.namespace())) {
                let losses = comparison.of_tokens(&socket).into_iter();
                let mut has_further = false;
                for loss in losses.chain(comparison.of_policy(&socket)) {
                    match counts.len() < LOSSES_MAX || counts.contains_key(&loss) {
                        true => *counts.entry(loss).or_default() += 1,
                        false => has_further = true,
                    }
                }
                if has_further {
                    *counts.entry(FURTHER_LOSSES.to_owned()).or_default() += 1;
                }
            }
            yield_now().await;
        }
        counts
    }
}

impl Comparison<'_> {
    fn of_tokens(&self, socket: &Socket) -> BTreeSet<String> {
        let Some(token) = &socket.connection.session_token else {
            return BTreeSet::new();
        };
        let mut grants = socket.room_grants();
        grants.retain(|grant| !token.authenticator().is_void(grant));
        let terms = grants.iter().filter_map(|it| GrantTerms::read(it.terms()));
        let keys = terms.filter_map(|terms| terms.key_missing_from(self.jwt));
        let of_grants = keys.map(|key| format!("key {} of a room token is removed", key_name(key)));
        let of_login = token.outdated_by(self.jwt).map(|it| it.to_string());
        of_grants.chain(of_login).collect()
    }

    fn of_policy(&self, socket: &Socket) -> Vec<String> {
        let (old, new, namespace) = (self.old, self.policy, socket.namespace());
        let claims = socket.shared_claims();
        let claims = claims.as_deref();
        if old.allows_unlisted && !new.lists(namespace) {
            return Vec::new();
        }
        let about = |what: &str| {
            let title = new.title(namespace).or_else(|| old.policy.title(namespace));
            let title = title.as_deref().unwrap_or("a namespace without a table");
            vec![format!("{title} {what}")]
        };
        if claims.is_none() && self.jwt.is_given() && !new.takes_guests(namespace) {
            return about("no longer admits guests");
        }
        if self.is_same_policy {
            return Vec::new();
        }
        if new.excludes(namespace, claims) {
            return about("no longer admits");
        }
        if !Authorizer::is_tracked(socket) {
            return Vec::new();
        }
        let Ok(Some(grants)) = new.grants(namespace, claims) else {
            return about("no longer admits");
        };
        let is_subscriber = socket.with_session(|it| it.subscriber().is_some()) == Some(true);
        if is_subscriber && !new.allows_subscriber(namespace, claims) {
            return about("no longer admits a durable subscriber");
        }
        match old.covers(namespace) {
            true => old.policy.lost_rights(namespace, claims, &grants),
            false => about("restricts a namespace that was open"),
        }
    }
}
