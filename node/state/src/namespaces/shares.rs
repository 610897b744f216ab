//! Each identity's share of the limits that reject a connect: durable subscribers and namespaces.
//!
//! The first half of these limits is open to every identity. The second half is reserved for
//! identities that hold less than 1/32 of the limit. A namespace counts for the identity whose
//! connect created it, until the namespace is empty.

use std::sync::Arc;

use super::NamespaceTable;
use super::namespace::NamespaceState;
use crate::effects::Refusal;
use crate::group_settings::GroupSettings;
use crate::old_rules::{FeatureLevel, OldRule};
use crate::sessions::SubscriberName;
use crate::settings::Settings;

/// A share is a limit divided by this number. Part of the format.
const SHARES: usize = 32;

/// Whether an identity that holds `held` must leave the rest of a limit to others. The first half
/// of a limit is open to every identity.
fn has_full_share(used: usize, limit: usize, held: impl Iterator) -> bool {
    let share = limit.div_ceil(SHARES);
    used >= limit.div_ceil(2) && held.take(share).count() == share
}

impl NamespaceState {
    /// Whether the namespace can take a new durable subscriber.
    pub(crate) fn fits_subscriber(
        &self,
        name: &SubscriberName,
        settings: &Settings,
        level: FeatureLevel,
    ) -> bool {
        let all = self.sessions.subscribers();
        let limit = settings.subscribers_max as usize;
        if level.replays(OldRule::NoShares) {
            return all.len() < limit;
        }
        let first = SubscriberName {
            identity: name.identity.clone(),
            name: Arc::default(),
        };
        let held = all.range(first..);
        let held = held.take_while(|(other, _)| other.identity == name.identity);
        let is_shared = name.identity.is_some();
        all.len() < limit && !(is_shared && has_full_share(all.len(), limit, held))
    }
}

impl NamespaceTable {
    /// Rejects a new namespace beyond `namespaces_max`. Dormant namespaces do not count: they hold
    /// only last dropped positions and have their own limit.
    pub(crate) fn check_count(&self, name: &str, settings: &Settings) -> Result<(), Refusal> {
        if self.in_use_count() < settings.namespaces_max as usize || self.is_in_use(name) {
            Ok(())
        } else {
            Err(Refusal::NamespacesFull)
        }
    }

    /// Rejects a client that would create a namespace beyond its share. Clients without an identity
    /// cannot be told apart, so together they only have to leave one share free.
    pub(crate) fn check_share(
        &self,
        name: &str,
        identity: Option<&str>,
        settings: &Settings,
        level: FeatureLevel,
    ) -> Result<(), Refusal> {
        if level.replays(OldRule::NoShares) {
            return Ok(());
        }
        if self.is_in_use(name) {
            return Ok(());
        }
        let (used, limit) = (self.in_use_count(), settings.namespaces_max as usize);
        let is_full = match identity {
            Some(identity) => {
                let first: (Arc<str>, Arc<str>) = (identity.into(), Arc::default());
                let held = self.creators.range(first..);
                has_full_share(used, limit, held.take_while(|(of, _)| **of == *identity))
            }
            None => used >= limit - limit / SHARES,
        };
        if is_full {
            Err(Refusal::NamespacesFull)
        } else {
            Ok(())
        }
    }

    /// Creates or wakes a namespace that is not in use, and charges it to an identity.
    pub(crate) fn charge_to(
        &mut self,
        name: &str,
        identity: Option<&str>,
        settings: &GroupSettings,
        level: FeatureLevel,
    ) {
        if level.replays(OldRule::NoShares) {
            return;
        }
        if let Some(identity) = identity
            && !self.is_in_use(name)
        {
            let identity: Arc<str> = identity.into();
            let namespace = self.get_or_create(name, settings, level);
            namespace.creator = Some(Arc::clone(&identity));
            let name = Arc::clone(&namespace.name);
            self.creators.insert((identity, name));
        }
    }

    /// Whether a namespace counts against `namespaces_max`.
    fn is_in_use(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|namespace| !namespace.is_dormant())
    }

    fn in_use_count(&self) -> usize {
        self.by_name.len() - self.dormant.len()
    }
}
