//! The reference model of the shares of events, keys and durable subscribers.

use std::cmp::Reverse;

use roomcast_types::ids::Position;

use crate::model::Model;
use crate::steps::NAMESPACES;

/// The part of an event or a key that decides its eviction.
#[derive(Debug, Clone)]
pub(crate) struct Charge {
    pub(crate) owner: String,
    pub(crate) room: String,
    pub(crate) is_charged: bool,
    /// Whether a room rule covers it.
    pub(crate) is_protected: bool,
}

/// Charges the items outside the newest half of the limits, and returns the index of the item to
/// evict. The items are in log order, each with its bytes.
fn victim(
    mut items: Vec<(usize, u64, &mut Charge)>,
    count_max: u64,
    bytes_max: u64,
) -> Option<usize> {
    let (mut count, mut bytes) = (0, 0);
    for (_, size, charge) in items.iter_mut().rev() {
        (count, bytes) = (count + 1, bytes + *size);
        charge.is_charged |= count > count_max / 2 || bytes > bytes_max / 2;
    }
    items.retain(|(.., charge)| charge.is_charged && (count > count_max || bytes > bytes_max));
    let weight_of = |is_part: &dyn Fn(&Charge) -> bool| -> u64 {
        let part = items.iter().filter(|(.., charge)| is_part(charge));
        part.map(|(_, size, _)| (bytes_max / count_max).max(*size).max(1))
            .sum()
    };
    // Each account proposes the oldest item of its heaviest share.
    let proposal = |is_part: &dyn Fn(&Charge) -> bool| {
        let part = items.iter().filter(|(.., charge)| is_part(charge));
        let shares = part.map(|(index, _, of)| {
            let weight = weight_of(&|it| is_part(it) && it.owner == of.owner && it.room == of.room);
            (Reverse(weight), *index)
        });
        Some((Reverse(weight_of(is_part)), shares.min()?.1))
    };
    let protected = items.iter().filter(|(.., it)| it.is_protected);
    let is_exposed = protected.clone().count() as u64 > count_max / 4
        || protected.map(|(_, size, _)| size).sum::<u64>() > bytes_max / 4
        || items.iter().all(|(.., it)| it.is_protected);
    let exposed = items
        .iter()
        .filter(|(.., it)| is_exposed || !it.is_protected);
    let proposals = exposed.flat_map(|(.., of)| {
        let is_peer = |it: &Charge| it.is_protected == of.is_protected;
        let of_room = proposal(&|it| is_peer(it) && it.room == of.room);
        let of_identity = proposal(&|it| is_peer(it) && it.owner == of.owner);
        [of_room, of_identity.filter(|_| of.owner != "server")]
    });
    proposals.flatten().min().map(|(_, index)| index)
}

impl Model {
    /// Evicts events and keys until every namespace is within its limits.
    pub(crate) fn evict(&mut self) {
        for namespace in NAMESPACES {
            while let Some(index) = self.event_to_evict(namespace) {
                self.events[index].beyond = true;
                self.judge();
            }
            for of_server in [true, false] {
                while let Some(index) = self.key_to_evict(namespace, of_server) {
                    self.keys.remove(index);
                }
            }
        }
    }

    /// In a full namespace, a deleted event makes room for its notice.
    pub(crate) fn evict_at(&mut self, position: Position) {
        let event = self.events.iter_mut().find(|it| it.position == position);
        event.expect("it was published").beyond = true;
        self.judge();
    }

    fn event_to_evict(&mut self, namespace: &str) -> Option<usize> {
        for index in 0..self.events.len() {
            self.events[index].charge.is_protected = self.is_covered(&self.events[index], 0);
        }
        let events = self.events.iter_mut().enumerate();
        let events = events.filter(|(_, event)| event.namespace == namespace && !event.beyond);
        let items = events.map(|(index, event)| (index, event.bytes, &mut event.charge));
        victim(
            items.collect(),
            self.settings.retention_count,
            self.settings.retention_bytes,
        )
    }

    fn key_to_evict(&mut self, namespace: &str, of_server: bool) -> Option<usize> {
        let keys = self.keys.iter_mut().enumerate();
        let keys = keys
            .filter(|(_, key)| key.name.0 == namespace && (key.name.1 == "server") == of_server);
        let items = keys.map(|(index, key)| (index, 0, &mut key.charge));
        victim(items.collect(), self.settings.keys_max.into(), 0)
    }

    pub(crate) fn fits_subscriber(&self, namespace: &str, identity: &Option<String>) -> bool {
        let all = self.sessions.values();
        let all = all.filter(|it| it.namespace == namespace && it.subscriber.is_some());
        let own = all
            .clone()
            .filter(|it| identity.is_some() && it.identity == *identity);
        let (all, own, limit) = (
            all.count(),
            own.count(),
            self.settings.subscribers_max as usize,
        );
        all < limit && (2 * all < limit || 32 * own < limit)
    }

    /// Whether an identity may connect to a namespace, given the namespaces that it has created.
    pub(crate) fn fits_namespace(&self, namespace: &String, identity: &Option<String>) -> bool {
        let all = self.namespaces();
        let own = all
            .iter()
            .filter(|name| identity.is_some() && self.creators[**name] == *identity);
        let limit = self.settings.namespaces_max as usize;
        all.contains(namespace) || 2 * all.len() < limit || 32 * own.count() < limit
    }

    /// Records the creator of a namespace, if the namespace does not exist yet.
    pub(crate) fn create(&mut self, namespace: &String, identity: Option<String>) {
        self.judge();
        if !self.namespaces().contains(namespace) {
            self.creators.insert(namespace.clone(), identity);
        }
    }
}
