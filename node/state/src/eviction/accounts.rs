//! The accounts of a [`super::FairQueue`], which choose the item to evict.
//!
//! Each room and each client identity has an *account*. A *share* is what one publisher has in one
//! room; it counts towards both accounts. The heaviest share of the heaviest account loses its
//! oldest item. Among equal weights, the older item is evicted.
//!
//! A namespace can have an account for each of its events. All accounts therefore share flat
//! collections, and an account with one item needs no allocation of its own.
//!
//! Room accounts alone would let one user evade the rule by publishing to many rooms. Identity
//! accounts alone would let a busy room displace the quiet rooms of the same publisher.
//!
//! - An event weighs its bytes, but at least `retention_bytes / retention_count`. One order of
//!   accounts thus serves both limits.
//! - An event for several rooms is charged to the one that had the most events when it was
//!   published.
//! - Keys have no rooms, so the heaviest publisher loses its oldest key.

use std::cmp::Reverse;
use std::sync::Arc;

use roomcast_types::ids::Position;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::collections::{Keyed, Positions, SortedMap};

/// An item's publisher: an identity, the empty name for all clients without an identity, or `None`
/// for the server.
pub(crate) type Publisher = Option<Arc<str>>;

/// An item of a queue. Only its protection may change, through `FairQueue::change_protection`.
pub(crate) trait Item: Keyed<Key = Position> {
    fn position(&self) -> Position {
        *self.key()
    }

    fn bytes(&self) -> u64;
    fn owner(&self) -> Publisher;
    /// The room that the item is charged to, if any.
    fn room(&self) -> Option<&Arc<str>>;

    fn is_protected(&self) -> bool {
        false
    }
}

/// An account's number. It differs between replicas, and never decides an eviction.
type AccountId = u64;

/// The ids of a share's room and publisher.
type ShareId = (AccountId, AccountId);

/// The publisher of the server's items, which has no account.
const SERVER: AccountId = 0;

/// A share's weight and its oldest item.
type Rank = (u64, Reverse<Position>);

#[derive(Debug, Clone, Default)]
struct Share {
    /// Zero only while the share is being opened or closed.
    weight: u64,
    oldest: Position,
    later: Positions,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Accounts {
    /// The least weight of an item.
    unit: u64,
    weight: u64,
    /// The empty name stands for the whole namespace.
    rooms: SortedMap<Arc<str>, Account>,
    identities: SortedMap<Arc<str>, Account>,
    shares: SortedMap<ShareId, Share>,
    ranking: Ranking,
    last_id: AccountId,
}

#[derive(Debug, Clone, Copy)]
struct Account {
    id: AccountId,
    weight: u64,
    /// Its heaviest share; `None` only while the account is being opened or closed.
    heaviest: Option<Rank>,
}

#[derive(Debug, Clone, Default)]
struct Ranking {
    /// Each account's weight, and the item that it would lose.
    accounts: SortedMap<(Rank, AccountId), ()>,
    /// The shares of each account, except its heaviest.
    lighter_shares: SortedMap<(AccountId, Rank), ()>,
}

impl Accounts {
    pub(crate) fn new(unit: u64) -> Self {
        Self {
            unit,
            ..Self::default()
        }
    }

    pub(super) fn unit(&self) -> u64 {
        self.unit
    }

    /// Counts the shares and the identities. A room has at least one share.
    pub(crate) fn len(&self) -> usize {
        self.shares.len() + self.identities.len()
    }

    /// Frees as much as one item can add, and leaves the accounts unusable. Returns false if they
    /// were empty.
    pub(super) fn free_some(&mut self) -> bool {
        self.rooms.remove_at(0);
        self.identities.remove_at(0);
        for _ in 0..2 {
            self.ranking.accounts.remove_at(0);
            self.ranking.lighter_shares.remove_at(0);
        }
        self.shares.remove_at(0).is_some()
    }

    /// Whether a publisher has an item in a room.
    pub(super) fn has_share(&self, room: &str, owner: Option<&str>) -> bool {
        let room = self.rooms.get(room).map(|it| it.id);
        let owner = match owner {
            Some(name) => self.identities.get(name).map(|it| it.id),
            None => Some(SERVER),
        };
        let id = room.zip(owner);
        id.is_some_and(|id| self.shares.get(&id).is_some())
    }

    /// Returns the weight of all items.
    pub(super) fn weight(&self) -> u64 {
        self.weight
    }

    /// Returns the weight of the heaviest account, and the item that it would lose.
    pub(crate) fn heaviest(&self) -> Option<Rank> {
        self.ranking.accounts.last().map(|((rank, _), ())| *rank)
    }

    pub(crate) fn add(&mut self, item: &impl Item) {
        let unit = self.unit;
        self.change(item, |share| share.add(item, unit));
    }

    /// Adds many items, with one update of the accounts for each share.
    pub(super) fn add_all<'a, T: Item + 'a>(&mut self, items: impl Iterator<Item = &'a T>) {
        let mut items = Vec::from_iter(items.map(|item| (hash_of_share(item), item)));
        items.sort_unstable_by_key(|(hash, _)| *hash);
        let unit = self.unit;
        let is_same_share = |(_, one): &(u64, &T), (_, other): &(u64, &T)| {
            one.room() == other.room() && one.owner() == other.owner()
        };
        let mut runs = Vec::from_iter(items.chunk_by_mut(is_same_share));
        // Ascending names fill the leaves of the tree.
        runs.sort_unstable_by_key(|run| run[0].1.room());
        for run in runs {
            run.sort_unstable_by_key(|(_, item)| item.position());
            self.change(run[0].1, |share| {
                run.iter().for_each(|(_, item)| share.add(*item, unit));
            });
        }
    }

    /// Removes an item that was added.
    pub(crate) fn remove(&mut self, item: &impl Item) {
        let unit = self.unit;
        self.change(item, |share| share.remove(item, unit));
    }

    /// Changes an item's share, and updates the accounts of its room and its publisher.
    fn change(&mut self, item: &impl Item, change: impl FnOnce(&mut Share)) {
        let (room_name, owner) = (item.room().cloned().unwrap_or_default(), item.owner());
        let last_id = &mut self.last_id;
        let room = open(&mut self.rooms, &room_name, last_id);
        let identities = &mut self.identities;
        let identity = owner.as_ref().map(|it| open(identities, it, last_id));
        let id = (room.id, identity.as_ref().map_or(SERVER, |it| it.id));
        let share = self.shares.value_or(&id, Share::default);
        let old = share.rank();
        self.weight -= share.weight;
        change(share);
        self.weight += share.weight;
        let new = share.rank();
        if new.is_none() {
            self.shares.remove(&id);
        }
        if !self.ranking.replace_share(room, old, new) {
            self.rooms.remove(&room_name);
        }
        if let Some((identity, name)) = identity.zip(owner.as_ref())
            && !self.ranking.replace_share(identity, old, new)
        {
            self.identities.remove(name);
        }
    }
}

/// Returns an account, which is opened if necessary.
fn open<'a>(
    accounts: &'a mut SortedMap<Arc<str>, Account>,
    name: &Arc<str>,
    last_id: &mut AccountId,
) -> &'a mut Account {
    accounts.value_or(name, || {
        *last_id += 1;
        Account {
            id: *last_id,
            weight: 0,
            heaviest: None,
        }
    })
}

fn hash_of_share(item: &impl Item) -> u64 {
    let owner = item.owner().map_or(0, |name| xxh3_64(name.as_bytes()));
    xxh3_64_with_seed(item.room().map_or(&[], |name| name.as_bytes()), owner)
}

impl Share {
    fn rank(&self) -> Option<Rank> {
        (self.weight > 0).then_some((self.weight, Reverse(self.oldest)))
    }

    fn add(&mut self, item: &impl Item, unit: u64) {
        let mut oldest = item.position();
        if self.weight > 0 {
            self.later.insert(oldest.max(self.oldest));
            oldest = oldest.min(self.oldest);
        }
        self.oldest = oldest;
        self.weight += item.bytes().max(unit);
    }

    fn remove(&mut self, item: &impl Item, unit: u64) {
        match item.position() == self.oldest {
            true => self.oldest = self.later.pop_first().unwrap_or_default(),
            false => self.later.remove(item.position()),
        }
        self.weight -= item.bytes().max(unit);
    }
}

impl Account {
    fn rank(&self) -> Option<(Rank, AccountId)> {
        Some(((self.weight, self.heaviest?.1), self.id))
    }
}

impl Ranking {
    /// Replaces one share of an account. Returns false if the account is empty afterwards.
    fn replace_share(
        &mut self,
        account: &mut Account,
        old: Option<Rank>,
        new: Option<Rank>,
    ) -> bool {
        if let Some(rank) = account.rank() {
            self.accounts.remove(&rank);
        }
        if let Some(old) = old {
            account.weight -= old.0;
            if account.heaviest == Some(old) {
                account.heaviest = self.take_heaviest(account);
            } else {
                self.lighter_shares.remove(&(account.id, old));
            }
        }
        if let Some(new) = new {
            account.weight += new.0;
            if let Some(lighter) = account.heaviest.min(Some(new)) {
                self.lighter_shares.insert(((account.id, lighter), ()));
            }
            account.heaviest = account.heaviest.max(Some(new));
        }
        if let Some(rank) = account.rank() {
            self.accounts.insert((rank, ()));
        }
        account.weight > 0
    }

    fn take_heaviest(&mut self, account: &Account) -> Option<Rank> {
        let bound = (account.id, (u64::MAX, Reverse(Position::ZERO)));
        let bound = Some(bound).filter(|_| account.weight > 0)?;
        let index = self.lighter_shares.count_through(&bound).checked_sub(1)?;
        let ((_, heaviest), ()) = self.lighter_shares.remove_at(index)?;
        Some(heaviest)
    }
}
