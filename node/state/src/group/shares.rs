//! Each identity's share of the limits that reject a connect: durable subscribers and namespaces.
//!
//! The first half of these limits is open to every identity. The second half is reserved for
//! identities that hold less than 1/32 of the limit. A namespace counts for the identity whose
//! connect created it, until the namespace is empty.

use std::sync::Arc;

use super::GroupState;
use crate::effect::Refusal;
use crate::features::Feature;
use crate::namespace::Namespace;
use crate::subscribers::SubscriberName;

/// A share is a limit divided by this number. Part of the format.
const SHARES: usize = 32;

/// Whether an identity that holds `held` must leave the rest of a limit to others. The first half
/// of a limit is open to every identity.
fn has_full_share(used: usize, limit: usize, held: impl Iterator) -> bool {
    let share = limit.div_ceil(SHARES);
    used >= limit.div_ceil(2) && held.take(share).count() == share
}

impl GroupState {
    /// Whether a namespace can take a new durable subscriber.
    pub(super) fn fits_subscriber(&self, namespace: &Namespace, name: &SubscriberName) -> bool {
        let all = &namespace.subscribers.by_name;
        let limit = self.settings.subscribers_max as usize;
        let first = SubscriberName {
            identity: name.identity.clone(),
            name: Arc::default(),
        };
        let held = all.range(first..);
        let held = held.take_while(|(other, _)| other.identity == name.identity);
        let is_shared = self.features().has(Feature::UntrustedUsers) && name.identity.is_some();
        all.len() < limit && !(is_shared && has_full_share(all.len(), limit, held))
    }

    /// Rejects a client that would create a namespace beyond its share. Clients without an identity
    /// cannot be told apart, so together they only have to leave one share free.
    pub(super) fn check_namespace_share(
        &self,
        name: &str,
        identity: Option<&str>,
    ) -> Result<(), Refusal> {
        if !self.features().has(Feature::UntrustedUsers) || self.is_in_use(name) {
            return Ok(());
        }
        let used = self.namespaces.len() - self.dormant.len();
        let limit = self.settings.namespaces_max as usize;
        let is_full = match identity {
            Some(identity) => {
                let first: (Arc<str>, Arc<str>) = (identity.into(), Arc::default());
                let held = self.creators.range(first..);
                has_full_share(used, limit, held.take_while(|(of, _)| **of == *identity))
            }
            None => used >= limit - limit / SHARES,
        };
        match is_full {
            true => Err(Refusal::NamespacesFull),
            false => Ok(()),
        }
    }

    /// Charges a namespace to the identity that is about to create it.
    pub(super) fn charge_namespace(&mut self, name: &str, identity: Option<&str>) {
        if let Some(identity) = identity
            .filter(|_| self.features().has(Feature::UntrustedUsers) && !self.is_in_use(name))
        {
            let identity: Arc<str> = identity.into();
            let namespace = self.namespace_mut(name);
            namespace.creator = Some(Arc::clone(&identity));
            let name = Arc::clone(&namespace.name);
            self.creators.insert((identity, name));
        }
    }

    /// Whether a namespace counts against `namespaces_max`.
    pub(super) fn is_in_use(&self, name: &str) -> bool {
        let known = self.namespaces.get(name);
        known.is_some_and(|namespace| namespace.dormant_at.is_none())
    }
}
