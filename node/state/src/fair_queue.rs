//! A bounded queue in log order in which no publisher can displace the others
//! (docs/internals/design.md, "Shares").
//!
//! The newest items, up to half of each limit, form a plain list and are never evicted. Items that
//! overflow from that list are *charged* to their owners. At a limit, the owner with the highest
//! charge loses its oldest item. A queue that is less than half full therefore keeps no accounts,
//! and a queue with one owner evicts strictly by age.

use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use roomcast_core::ids::Position;

/// The account that an item is charged to: an identity, the empty name for all clients without an
/// identity, or `None` for the server.
pub(super) type Owner = Option<Arc<str>>;

/// An item of a [`FairQueue`]. These values must not change while the item is in a queue.
pub(super) trait Item: Clone {
    fn position(&self) -> Position;
    fn bytes(&self) -> u64;
    fn owner(&self) -> Owner;
}

/// The limits of a queue.
#[derive(Debug, Clone, Copy)]
pub(super) struct Capacity {
    pub(super) count: u64,
    pub(super) bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FairQueue<T: Item> {
    /// These items precede all of `recent`.
    charged: OrdMap<Position, T>,
    charged_bytes: u64,
    accounts: Accounts,
    recent: Vector<T>,
    recent_bytes: u64,
}

/// An account's size and its oldest item. Among equal accounts, the oldest item ranks highest.
type Rank = (u64, Reverse<Position>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Accounts {
    by_owner: OrdMap<Owner, Account>,
    by_count: OrdSet<Rank>,
    by_bytes: OrdSet<Rank>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Account {
    positions: OrdSet<Position>,
    bytes: u64,
}

impl Account {
    /// Returns the ranks by count and by bytes, unless the account is empty.
    fn ranks(&self) -> Option<(Rank, Rank)> {
        let oldest = Reverse(*self.positions.get_min()?);
        Some(((self.positions.len() as u64, oldest), (self.bytes, oldest)))
    }
}

impl Accounts {
    fn change(&mut self, owner: &Owner, change: impl FnOnce(&mut Account)) {
        let account = match self.by_owner.get_mut(owner) {
            Some(account) => account,
            None => self.by_owner.entry(owner.clone()).or_default(),
        };
        if let Some((count, bytes)) = account.ranks() {
            self.by_count.remove(&count);
            self.by_bytes.remove(&bytes);
        }
        change(account);
        if let Some((count, bytes)) = account.ranks() {
            self.by_count.insert(count);
            self.by_bytes.insert(bytes);
        } else {
            self.by_owner.remove(owner);
        }
    }
}

impl<T: Item> Default for FairQueue<T> {
    fn default() -> Self {
        Self {
            charged: OrdMap::new(),
            charged_bytes: 0,
            accounts: Accounts::default(),
            recent: Vector::new(),
            recent_bytes: 0,
        }
    }
}

impl<T: Item> FairQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.charged.len() + self.recent.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn bytes(&self) -> u64 {
        self.charged_bytes + self.recent_bytes
    }

    pub(super) fn charged_count(&self) -> usize {
        self.charged.len()
    }

    pub(super) fn front(&self) -> Option<&T> {
        match self.charged.get_min() {
            Some((_, item)) => Some(item),
            None => self.recent.front(),
        }
    }

    pub(super) fn back(&self) -> Option<&T> {
        let charged = || self.charged.get_max().map(|(_, item)| item);
        self.recent.back().or_else(charged)
    }

    pub(super) fn get(&self, position: Position) -> Option<&T> {
        match self.find_recent(position) {
            Ok(index) => self.recent.get(index),
            Err(_) => self.charged.get(&position),
        }
    }

    pub(super) fn get_mut(&mut self, position: Position) -> Option<&mut T> {
        match self.find_recent(position) {
            Ok(index) => self.recent.get_mut(index),
            Err(_) => self.charged.get_mut(&position),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.charged.values().chain(&self.recent)
    }

    /// Iterates over the items at or after a position.
    pub(super) fn starting_at(&self, first: Position) -> impl Iterator<Item = &T> {
        let charged = self
            .charged
            .range((Bound::Included(first), Bound::Unbounded));
        let start = self.find_recent(first).unwrap_or_else(|index| index);
        let recent = (start..).map_while(|index| self.recent.get(index));
        charged.map(|(_, item)| item).chain(recent)
    }

    /// Iterates over the items after a position.
    pub(super) fn after(&self, after: Position) -> impl Iterator<Item = &T> {
        self.starting_at(after)
            .skip_while(move |item| item.position() == after)
    }

    /// Appends an item, whose position must be the highest.
    pub(super) fn push_back(&mut self, item: T) {
        self.recent_bytes += item.bytes();
        self.recent.push_back(item);
    }

    pub(super) fn pop_front(&mut self) -> Option<T> {
        match self.charged.get_min() {
            Some(&(position, _)) => self.remove_charged(position),
            None => self.pop_recent(),
        }
    }

    /// Removes the items that fail a test. It visits every item.
    pub(super) fn retain(&mut self, stays: impl Fn(&T) -> bool) {
        for item in self.charged.clone().values().filter(|item| !stays(item)) {
            self.remove_charged(item.position());
        }
        self.recent.retain(stays);
        self.recent_bytes = self.recent.iter().map(Item::bytes).sum();
    }

    /// Charges at most `count_max` of the items that lie beyond half of the capacity.
    pub(super) fn charge_overflow(&mut self, capacity: Capacity, mut count_max: usize) {
        while count_max > 0
            && (self.recent_bytes > capacity.bytes / 2
                || self.recent.len() as u64 > capacity.count / 2)
        {
            self.charge(1);
            count_max -= 1;
        }
    }

    /// Charges the next `count` items to their owners, or as many as there are.
    pub(super) fn charge(&mut self, count: usize) {
        for _ in 0..count {
            let Some(item) = self.pop_recent() else {
                return;
            };
            self.accounts.change(&item.owner(), |account| {
                account.positions.insert(item.position());
                account.bytes += item.bytes();
            });
            self.charged_bytes += item.bytes();
            self.charged.insert(item.position(), item);
        }
    }

    /// Removes one item if the queue exceeds its capacity. If no item is charged, that is the
    /// oldest item.
    pub(super) fn evict(&mut self, capacity: Capacity) -> Option<T> {
        let ranks = if self.bytes() > capacity.bytes {
            &self.accounts.by_bytes
        } else if self.len() as u64 > capacity.count {
            &self.accounts.by_count
        } else {
            return None;
        };
        match ranks.get_max() {
            Some(&(_, Reverse(position))) => self.remove_charged(position),
            None => self.pop_recent(),
        }
    }

    fn find_recent(&self, position: Position) -> Result<usize, usize> {
        self.recent
            .binary_search_by(|item| item.position().cmp(&position))
    }

    fn pop_recent(&mut self) -> Option<T> {
        let item = self.recent.pop_front()?;
        self.recent_bytes -= item.bytes();
        Some(item)
    }

    fn remove_charged(&mut self, position: Position) -> Option<T> {
        let item = self.charged.remove(&position)?;
        self.charged_bytes -= item.bytes();
        self.accounts.change(&item.owner(), |account| {
            account.positions.remove(&position);
            account.bytes -= item.bytes();
        });
        Some(item)
    }
}

/// Merges two sequences that are each in log order.
pub(super) fn in_log_order<'a, T: Item + 'a>(
    left: impl Iterator<Item = &'a T>,
    right: impl Iterator<Item = &'a T>,
) -> impl Iterator<Item = &'a T> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || {
        let next = right.peek().map(|item| item.position());
        let earlier = left.next_if(|item| next.is_none_or(|next| item.position() < next));
        earlier.or_else(|| right.next())
    })
}
