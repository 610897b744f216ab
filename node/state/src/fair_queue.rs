//! A bounded queue in log order in which no room and no publisher can displace the others
//! (docs/internals/design.md, "Shares").
//!
//! The newest items, up to half of each limit, form a plain list and are never evicted. Items that
//! overflow from that list are *charged* to the [`Accounts`], which choose the item to evict. A
//! queue that is less than half full therefore needs no accounts.
//!
//! Charged items can be *protected*. They have accounts of their own, and are not evicted while
//! they take at most a quarter of the capacity.

use std::cmp::Reverse;
use std::ops::Bound;

use imbl::{OrdMap, OrdSet, Vector};
use roomcast_types::ids::Position;

use crate::accounts::{Accounts, Item};
use crate::budget::{Budget, LOOKUPS_PER_UNIT};

/// The limits of a queue.
#[derive(Debug, Clone, Copy)]
pub(super) struct Capacity {
    pub(super) count: u64,
    pub(super) bytes: u64,
}

impl Capacity {
    /// Returns the bytes that use as much of the byte limit as one item uses of the count limit.
    fn unit(self) -> u64 {
        (self.bytes / self.count.max(1)).clamp(1, u32::MAX.into())
    }
}

#[derive(Debug, Clone)]
pub(super) struct FairQueue<T: Item> {
    /// These items precede all of `recent`.
    charged: OrdMap<Position, T>,
    charged_bytes: u64,
    /// The accounts of the charged items that are not protected.
    accounts: Accounts,
    protected: Accounts,
    protected_items: OrdSet<Position>,
    protected_bytes: u64,
    /// Set while the accounts are rebuilt: the items from this position on are in no account. At
    /// position zero, the old accounts have not been discarded yet.
    pub(super) unweighed: Option<Position>,
    recent: Vector<T>,
    recent_bytes: u64,
}

/// The accounts are derived from the items.
impl<T: Item + PartialEq> PartialEq for FairQueue<T> {
    fn eq(&self, other: &Self) -> bool {
        self.charged == other.charged
            && self.recent == other.recent
            && self.unweighed == other.unweighed
            && self.protected_items == other.protected_items
            && (self.charged_bytes, self.recent_bytes) == (other.charged_bytes, other.recent_bytes)
    }
}

impl<T: Item + Eq> Eq for FairQueue<T> {}

impl<T: Item> Default for FairQueue<T> {
    fn default() -> Self {
        Self::new(Capacity { count: 1, bytes: 1 })
    }
}

impl<T: Item> FairQueue<T> {
    pub(super) fn new(capacity: Capacity) -> Self {
        Self {
            charged: OrdMap::new(),
            charged_bytes: 0,
            accounts: Accounts::new(capacity.unit()),
            protected: Accounts::new(capacity.unit()),
            protected_items: OrdSet::new(),
            protected_bytes: 0,
            unweighed: None,
            recent: Vector::new(),
            recent_bytes: 0,
        }
    }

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

    /// Returns the item after a charged one. It is cheaper than [`Self::after`].
    pub(super) fn first_after_charged(&self, position: Position) -> Option<&T> {
        let charged = self.charged.get_next(&position.next());
        charged
            .map(|(_, item)| item)
            .or_else(|| self.recent.front())
    }

    pub(super) fn back(&self) -> Option<&T> {
        let charged = || self.charged.get_max().map(|(_, item)| item);
        self.recent.back().or_else(charged)
    }

    pub(super) fn get(&self, position: Position) -> Option<&T> {
        let recent = || self.recent.get(self.find_recent(position).ok()?);
        self.charged.get(&position).or_else(recent)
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

    /// Removes an item that is charged, or that is the oldest of the others.
    pub(super) fn remove_old(&mut self, position: Position) -> Option<T> {
        self.remove_charged(position).or_else(|| self.pop_recent())
    }

    pub(super) fn remove(&mut self, position: Position) -> Option<T> {
        let Ok(index) = self.find_recent(position) else {
            return self.remove_charged(position);
        };
        let item = self.recent.remove(index);
        self.recent_bytes -= item.bytes();
        Some(item)
    }

    /// Charges the next item that lies beyond half of the capacity, and returns its position.
    pub(super) fn charge_overflow(&mut self, capacity: Capacity) -> Option<Position> {
        if !self.has_overflow(capacity) {
            return None;
        }
        let position = self.recent.front()?.position();
        self.charge(1);
        Some(position)
    }

    pub(super) fn is_charged(&self, position: Position) -> bool {
        self.charged.contains_key(&position)
    }

    /// Grants or ends the protection of a charged item.
    pub(super) fn set_protected(&mut self, position: Position, is_protected: bool) {
        if self.protected_items.contains(&position) != is_protected
            && let Some(item) = self.remove_charged(position)
        {
            if is_protected {
                self.protected_items.insert(position);
                self.protected_bytes += item.bytes();
            }
            if self.is_weighed(position) {
                self.accounts_of(position).add(&item);
            }
            self.charged_bytes += item.bytes();
            self.charged.insert(position, item);
        }
    }

    pub(super) fn protected_count(&self) -> usize {
        self.protected_items.len()
    }

    pub(super) fn protected_items(&self) -> &OrdSet<Position> {
        &self.protected_items
    }

    /// Charges the next `count` items, or as many as there are.
    pub(super) fn charge(&mut self, count: usize) {
        for _ in 0..count {
            let Some(item) = self.pop_recent() else {
                return;
            };
            if self.is_weighed(item.position()) {
                self.accounts.add(&item);
            }
            self.charged_bytes += item.bytes();
            self.charged.insert(item.position(), item);
        }
    }

    /// Whether the protected items take more than a quarter of either limit.
    pub(super) fn protects_too_much(&self, capacity: Capacity) -> bool {
        self.protected_bytes > capacity.bytes / 4
            || self.protected_count() as u64 > capacity.count / 4
    }

    /// Like [`Self::protects_too_much`], but small and large items share one quarter.
    pub(super) fn protects_too_much_weight(&self, capacity: Capacity) -> bool {
        let by_count = capacity.unit().saturating_mul(capacity.count);
        self.protected.weight() > capacity.bytes.min(by_count) / 4
    }

    /// Removes one item if the queue exceeds its capacity. If no item is charged, that is the
    /// oldest item. With `is_exposed`, protected items compete with the others.
    /// [`Self::reweigh_next`] must have finished.
    pub(super) fn evict(&mut self, capacity: Capacity, is_exposed: bool) -> Option<T> {
        if !self.exceeds(capacity) {
            return None;
        }
        let protected = self.protected.heaviest();
        let heaviest = self
            .accounts
            .heaviest()
            .max(protected.filter(|_| is_exposed));
        match heaviest.or(protected) {
            Some((_, Reverse(position))) => self.remove_charged(position),
            None => self.pop_recent(),
        }
    }

    /// Whether no item is left to weigh, to charge or to evict.
    pub(super) fn fits(&self, capacity: Capacity) -> bool {
        self.unweighed.is_none() && !self.has_overflow(capacity) && !self.exceeds(capacity)
    }

    pub(super) fn exceeds(&self, capacity: Capacity) -> bool {
        self.bytes() > capacity.bytes || self.len() as u64 > capacity.count
    }

    fn has_overflow(&self, capacity: Capacity) -> bool {
        self.recent_bytes > capacity.bytes / 2 || self.recent.len() as u64 > capacity.count / 2
    }

    /// Takes one step in rebuilding the accounts, and returns the item that it has added to them.
    /// A capacity that changes the items' weights starts a rebuild.
    pub(super) fn reweigh_next(
        &mut self,
        capacity: Capacity,
        budget: &mut Budget,
    ) -> Option<Position> {
        let unit = capacity.unit();
        if self.accounts.unit() != unit {
            self.unweighed = Some(Position::ZERO);
        }
        let next = self.unweighed.take_if(|_| budget.has_work())?;
        if next == Position::ZERO {
            budget.spend(self.charged_count() / LOOKUPS_PER_UNIT);
            (self.accounts, self.protected) = (Accounts::new(unit), Accounts::new(unit));
        }
        budget.spend(1);
        let item = self.charged.get_next(&next)?.1.clone();
        self.accounts_of(item.position()).add(&item);
        self.unweighed = Some(item.position().next());
        Some(item.position())
    }

    /// Builds the accounts of a queue that was decoded with all of its items unweighed.
    pub(super) fn restore_accounts(&mut self, unweighed: Option<Position>) {
        self.unweighed = unweighed;
        for (position, item) in &self.charged.clone() {
            if self.is_weighed(*position) {
                self.accounts_of(*position).add(item);
            }
        }
    }

    fn is_weighed(&self, position: Position) -> bool {
        self.unweighed.is_none_or(|first| position < first)
    }

    fn accounts_of(&mut self, position: Position) -> &mut Accounts {
        match self.protected_items.contains(&position) {
            true => &mut self.protected,
            false => &mut self.accounts,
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
        if self.is_weighed(position) {
            self.accounts_of(position).remove(&item);
        }
        if self.protected_items.remove(&position).is_some() {
            self.protected_bytes -= item.bytes();
        }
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
