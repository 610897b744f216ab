//! The bodies of `OldRule::UnboundedEntries`, and of the rules that end before it. Their evictions
//! raise no alerts, because they are only replayed.

use std::sync::Arc;

use crate::group::GroupState;
use crate::group::publish::EVENT_BYTES;
use crate::old_rules::OldRule;
use crate::retention::EventMeta;
use crate::work::Allowance;

/// A publish charges at most this many times the keys and events that it can displace.
const CHARGE_RATE: usize = 2;

impl GroupState {
    /// Without shares, an event has no owner, and its rooms keep their order.
    pub(in crate::group) fn old_retain(
        &mut self,
        name: &Arc<str>,
        rooms: &[Arc<str>],
        event: Option<EventMeta>,
        has_key: bool,
    ) {
        if has_key {
            self.old_evict_keys(name, CHARGE_RATE);
        }
        if let Some(mut event) = event {
            if self.data.log.replays(OldRule::NoShares) {
                (event.owner, event.rooms) = (None, rooms.into());
            }
            let displaced = u64::from(event.bytes).div_ceil(EVENT_BYTES) as usize;
            let mut unlimited = Allowance::UNLIMITED;
            let namespace = self.namespace_mut(name);
            namespace.transitions().record(event, &mut unlimited);
            self.old_evict_events(name, CHARGE_RATE * displaced);
        }
        self.reconcile_namespace(name);
    }

    /// Makes every namespace meet its changed size limits at once.
    pub(in crate::group) fn old_fit_all(&mut self, names: &[Arc<str>]) {
        for name in names {
            if self.data.namespaces.get(name).is_some() {
                self.old_evict_events(name, usize::MAX);
                self.old_evict_keys(name, usize::MAX);
                self.reconcile_namespace(name);
            }
        }
    }

    fn old_evict_events(&mut self, name: &str, charges_max: usize) {
        let charges_max = charges_max * usize::from(!self.data.log.replays(OldRule::NoShares));
        let (capacity, now_us) = (self.data.settings.event_capacity(), self.data.log.time_us());
        let mut transitions = self.namespace_mut(name).transitions();
        transitions.old_enforce_size(capacity, charges_max, now_us);
    }

    fn old_evict_keys(&mut self, name: &str, charges_max: usize) {
        let (keys_max, mut unlimited) = (self.data.settings.keys_max, Allowance::UNLIMITED);
        let counts_together = self.data.log.replays(OldRule::NoShares);
        let keys = &mut self.namespace_mut(name).keys;
        if counts_together {
            (keys_max as usize..keys.len()).for_each(|_| keys.drop_oldest());
            return;
        }
        keys.charge_overflow(keys_max, charges_max, &mut unlimited);
        keys.evict_excess(keys_max, &mut unlimited);
    }

    /// Returns the work of a namespace's turn, which does not depend on its durable subscribers.
    pub(in crate::group) fn old_turn_work(&self) -> usize {
        match self.work.replays(OldRule::UnslicedBacklog) {
            true => usize::MAX,
            false => Allowance::of_turn(0).left(),
        }
    }
}
