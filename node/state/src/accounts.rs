//! The accounts of a [`crate::fair_queue::FairQueue`], which choose the item to evict
//! (docs/internals/design.md, "Shares").
//!
//! Each room and each client identity has an *account*. A *share* is what one publisher has in one
//! room; it counts towards both accounts. The heaviest share of the heaviest account loses its
//! oldest item. Among equal weights, the older item is evicted.
//!
//! A namespace can have an account for each of its events. All accounts therefore share flat
//! collections, and an account with one item has no entry in two of them.

use std::cmp::Reverse;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use roomcast_types::ids::Position;

/// An item's publisher: an identity, the empty name for all clients without an identity, or `None`
/// for the server.
pub(super) type Owner = Option<Arc<str>>;

/// An item of a queue. These values must not change while the item is in a queue.
pub(super) trait Item: Clone {
    fn position(&self) -> Position;
    fn bytes(&self) -> u64;
    fn owner(&self) -> Owner;
    /// The room that the item is charged to, if any.
    fn room(&self) -> Option<Arc<str>>;
}

/// An account's number. It differs between replicas, and never decides an eviction.
type AccountId = u64;

/// The ids of a share's room and publisher.
type ShareId = (AccountId, AccountId);

/// The publisher of the server's items, which has no account.
const SERVER: AccountId = 0;

/// A share's weight and its oldest item.
type Rank = (u64, Reverse<Position>);

/// The items of each share, except its oldest.
type LaterItems = OrdSet<(ShareId, Position)>;

#[derive(Debug, Clone, Default)]
pub(super) struct Accounts {
    /// The least weight of an item.
    unit: u64,
    weight: u64,
    /// The empty name stands for the whole namespace.
    rooms: OrdMap<Arc<str>, Account>,
    identities: OrdMap<Arc<str>, Account>,
    shares: OrdMap<ShareId, Rank>,
    later_items: LaterItems,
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
    accounts: OrdSet<(Rank, AccountId)>,
    /// The shares of each account, except its heaviest.
    lighter_shares: OrdSet<(AccountId, Rank)>,
}

impl Accounts {
    pub(super) fn new(unit: u64) -> Self {
        Self {
            unit,
            ..Self::default()
        }
    }

    pub(super) fn unit(&self) -> u64 {
        self.unit
    }

    /// Returns the weight of all items.
    pub(super) fn weight(&self) -> u64 {
        self.weight
    }

    /// Returns the weight of the heaviest account, and the item that it would lose.
    pub(super) fn heaviest(&self) -> Option<Rank> {
        self.ranking.accounts.get_max().map(|(rank, _)| *rank)
    }

    pub(super) fn add(&mut self, item: &impl Item) {
        let (position, weight) = (item.position(), self.weigh(item));
        self.weight += weight;
        self.change(item, |share, old, later_items| match old {
            None => Some((weight, Reverse(position))),
            Some((total, Reverse(oldest))) => {
                later_items.insert((share, position.max(oldest)));
                Some((total + weight, Reverse(position.min(oldest))))
            }
        });
    }

    /// Removes an item that was added.
    pub(super) fn remove(&mut self, item: &impl Item) {
        let (position, weight) = (item.position(), self.weigh(item));
        self.weight -= weight;
        self.change(item, |share, old, later_items| {
            let (total, Reverse(oldest)) = old.filter(|(total, _)| *total > weight)?;
            let &(_, next) = later_items.get_next(&(share, position))?;
            later_items.remove(&(share, next));
            let oldest = if oldest == position { next } else { oldest };
            Some((total - weight, Reverse(oldest)))
        });
    }

    fn weigh(&self, item: &impl Item) -> u64 {
        item.bytes().max(self.unit)
    }

    /// Changes an item's share, and updates the accounts of its room and its publisher.
    fn change(
        &mut self,
        item: &impl Item,
        change: impl FnOnce(ShareId, Option<Rank>, &mut LaterItems) -> Option<Rank>,
    ) {
        let (room_name, owner) = (item.room().unwrap_or_default(), item.owner());
        let last_id = &mut self.last_id;
        let room = open(&mut self.rooms, &room_name, last_id);
        let identities = &mut self.identities;
        let identity = owner.as_ref().map(|it| open(identities, it, last_id));
        let share = (room.id, identity.as_ref().map_or(SERVER, |it| it.id));
        let old = self.shares.get(&share).copied();
        let new = change(share, old, &mut self.later_items);
        match new {
            Some(rank) => self.shares.insert(share, rank),
            None => self.shares.remove(&share),
        };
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
    accounts: &'a mut OrdMap<Arc<str>, Account>,
    name: &Arc<str>,
    last_id: &mut AccountId,
) -> &'a mut Account {
    accounts.entry(Arc::clone(name)).or_insert_with(|| {
        *last_id += 1;
        Account {
            id: *last_id,
            weight: 0,
            heaviest: None,
        }
    })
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
                self.lighter_shares.insert((account.id, lighter));
            }
            account.heaviest = account.heaviest.max(Some(new));
        }
        self.accounts.extend(account.rank());
        account.weight > 0
    }

    fn take_heaviest(&mut self, account: &Account) -> Option<Rank> {
        let bound = (account.id, (u64::MAX, Reverse(Position::ZERO)));
        let bound = Some(bound).filter(|_| account.weight > 0)?;
        let heaviest = *self.lighter_shares.get_prev(&bound)?;
        self.lighter_shares.remove(&heaviest);
        Some(heaviest.1)
    }
}
