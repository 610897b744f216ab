//! A bounded queue in log order in which no room and no publisher can displace the others.
//!
//! - `accounts`: choose the item to evict.
//!
//! The newest items, up to half of each limit, are never evicted. Older items are *charged* to the
//! [`Accounts`], which choose the item to evict. A queue that is less than half full therefore
//! needs no accounts.
//!
//! Charged items can be *protected*. They have accounts of their own, and are not evicted while
//! they take at most a quarter of the capacity.
//!
//! Items are evicted, so a publish never fails at these limits. Events can leave retention out of
//! order.
//!
//! A namespace's low-water mark only says that no later event has left. Each room's last dropped
//! position decides a resume. If a room has dropped an event from after a session's leave, that
//! position cannot tell whether the room has also dropped earlier events, and the resume counts
//! them as dropped.

mod accounts;

use std::cmp::Reverse;

use roomcast_types::ids::Position;

use self::accounts::Accounts;
pub(crate) use self::accounts::{Item, Publisher};
use crate::collections::Sorted;
use crate::format::{Decoded, ValueReader, ValueWriter};
use crate::invariant::{Checked, ensure};
use crate::work::{Allowance, LOOKUPS_PER_UNIT};

/// The limits of a queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
}

impl Capacity {
    /// Returns the bytes that use as much of the byte limit as one item uses of the count limit.
    pub(crate) fn unit(self) -> u64 {
        (self.bytes / self.count.max(1)).clamp(1, u32::MAX.into())
    }
}

/// The size of a set of items.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Size {
    count: usize,
    bytes: u64,
}

impl Size {
    fn add(&mut self, item: &impl Item) {
        self.count += 1;
        self.bytes += item.bytes();
    }

    fn remove(&mut self, item: &impl Item) {
        self.count -= 1;
        self.bytes -= item.bytes();
    }

    /// Whether the items take more than a fraction of either limit.
    fn exceeds(self, capacity: Capacity, divisor: u64) -> bool {
        self.bytes > capacity.bytes / divisor || self.count as u64 > capacity.count / divisor
    }
}

#[derive(Debug, Clone)]
pub(crate) struct FairQueue<T: Item> {
    /// The charged items come first.
    items: Sorted<T>,
    all: Size,
    uncharged: Size,
    protected: Size,
    /// The accounts of the unprotected items, and those of the protected items.
    accounts: [Accounts; 2],
    /// The former accounts, which a rebuild frees in steps. They are not part of a snapshot.
    discarded: Vec<Accounts>,
    /// Set while the accounts are rebuilt: the items from this position on are in no account. At
    /// position zero, the old accounts have not been discarded yet.
    unweighed: Option<Position>,
    /// The result of [`Self::account_count`] when the current rebuild began.
    former_accounts: usize,
}

/// The accounts are derived from the items.
impl<T: Item + PartialEq> PartialEq for FairQueue<T> {
    fn eq(&self, other: &Self) -> bool {
        self.items == other.items
            && self.unweighed == other.unweighed
            && self.all == other.all
            && self.uncharged == other.uncharged
            && self.protected == other.protected
    }
}

impl<T: Item + Eq> Eq for FairQueue<T> {}

impl<T: Item> Default for FairQueue<T> {
    fn default() -> Self {
        Self::new(Capacity { count: 1, bytes: 1 })
    }
}

impl<T: Item> FairQueue<T> {
    pub(crate) fn new(capacity: Capacity) -> Self {
        Self {
            items: Sorted::default(),
            all: Size::default(),
            uncharged: Size::default(),
            protected: Size::default(),
            accounts: [capacity.unit(); 2].map(Accounts::new),
            discarded: Vec::new(),
            unweighed: None,
            former_accounts: 0,
        }
    }

    pub(crate) fn items(&self) -> &Sorted<T> {
        &self.items
    }

    pub(crate) fn len(&self) -> usize {
        self.all.count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.all.bytes
    }

    pub(crate) fn charged_count(&self) -> usize {
        self.all.count - self.uncharged.count
    }

    pub(crate) fn protected_count(&self) -> usize {
        self.protected.count
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.items.at(0)
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.items.last()
    }

    pub(crate) fn get(&self, position: Position) -> Option<&T> {
        self.items.find(&position).1
    }

    pub(crate) fn get_mut(&mut self, position: Position) -> Option<&mut T> {
        self.items.get_mut(&position)
    }

    pub(crate) fn at_mut(&mut self, index: usize) -> Option<&mut T> {
        self.items.at_mut(index)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.items.iter()
    }

    /// Iterates over the items at or after a position.
    pub(crate) fn starting_at(&self, first: Position) -> impl Iterator<Item = &T> {
        self.items.iter_from(self.items.find(&first).0)
    }

    /// Iterates over the items after a position.
    pub(crate) fn after(&self, after: Position) -> impl Iterator<Item = &T> {
        self.items.iter_from(self.items.count_through(&after))
    }

    /// Appends an unprotected item, whose position must be the highest.
    pub(crate) fn push_back(&mut self, item: T) {
        self.all.add(&item);
        self.uncharged.add(&item);
        self.items.push(item);
    }

    pub(crate) fn remove(&mut self, position: Position) -> Option<T> {
        match self.items.find(&position) {
            (index, Some(_)) => self.remove_at(index),
            (_, None) => None,
        }
    }

    pub(crate) fn remove_at(&mut self, index: usize) -> Option<T> {
        let item = self.items.remove_at(index)?;
        if index >= self.charged_count() {
            self.uncharged.remove(&item);
        } else if is_weighed(&item, self.unweighed) {
            self.accounts[usize::from(item.is_protected())].remove(&item);
        }
        if item.is_protected() {
            self.protected.remove(&item);
        }
        self.all.remove(&item);
        Some(item)
    }

    /// Returns the next item to charge, if it lies beyond half of the capacity.
    pub(crate) fn overflow(&self, capacity: Capacity) -> Option<Position> {
        let index = self
            .uncharged
            .exceeds(capacity, 2)
            .then(|| self.charged_count())?;
        self.items.at(index).map(Item::position)
    }

    pub(crate) fn is_charged(&self, position: Position) -> bool {
        matches!(self.items.find(&position), (index, Some(_)) if index < self.charged_count())
    }

    /// Changes the protection of an item that is charged, or that is about to be.
    pub(crate) fn change_protection(&mut self, index: usize, change: impl FnOnce(&mut T)) {
        let is_charged = index < self.charged_count();
        let item = self.items.at_mut(index).expect("the item is in the queue");
        let was_protected = item.is_protected();
        change(item);
        match (was_protected, item.is_protected()) {
            (false, true) => self.protected.add(item),
            (true, false) => self.protected.remove(item),
            _ => return,
        }
        if is_charged && is_weighed(item, self.unweighed) {
            self.accounts[usize::from(was_protected)].remove(item);
            self.accounts[usize::from(!was_protected)].add(item);
        }
    }

    /// Charges the next `count` items, or as many as there are.
    pub(crate) fn charge(&mut self, count: usize) {
        for item in self.items.iter_from(self.charged_count()).take(count) {
            self.uncharged.remove(item);
            if is_weighed(item, self.unweighed) {
                self.accounts[usize::from(item.is_protected())].add(item);
            }
        }
    }

    /// Whether the protected items take more than a quarter of either limit.
    pub(crate) fn protects_too_much(&self, capacity: Capacity) -> bool {
        self.protected.exceeds(capacity, 4)
    }

    /// Returns the weight of the protected items.
    pub(crate) fn protected_weight(&self) -> u64 {
        let [_, protected] = &self.accounts;
        protected.weight()
    }

    /// Removes one item if the queue exceeds its capacity. If no item is charged, that is the
    /// oldest item. With `is_exposed`, protected items compete with the others.
    /// [`Self::reweigh_next`] must have finished.
    pub(crate) fn evict(&mut self, capacity: Capacity, is_exposed: bool) -> Option<T> {
        if !self.exceeds(capacity) {
            return None;
        }
        match self.heaviest(is_exposed) {
            Some(position) => self.remove(position),
            None => self.remove_at(0),
        }
    }

    /// Returns the charged item that [`Self::evict`] would choose.
    pub(crate) fn heaviest(&self, is_exposed: bool) -> Option<Position> {
        let [unprotected, protected] = &self.accounts;
        let protected = protected.heaviest();
        let heaviest = unprotected.heaviest().max(protected.filter(|_| is_exposed));
        heaviest
            .or(protected)
            .map(|(_, Reverse(position))| position)
    }

    /// Whether no item is left to weigh, to charge or to evict.
    pub(crate) fn fits(&self, capacity: Capacity) -> bool {
        self.unweighed.is_none() && !self.uncharged.exceeds(capacity, 2) && !self.exceeds(capacity)
    }

    pub(crate) fn exceeds(&self, capacity: Capacity) -> bool {
        self.all.exceeds(capacity, 1)
    }

    /// Measures the accounts. A rebuild keeps their memory reserved.
    pub(crate) fn account_count(&self) -> usize {
        match self.unweighed {
            Some(_) => self.former_accounts,
            None => self.accounts[0].len() + self.accounts[1].len(),
        }
    }

    /// Whether the accounts have a protected item of a publisher in a room. Accounts that are yet
    /// to be discarded do not count, because a replica that read a snapshot lacks them.
    pub(crate) fn has_protected_share(&self, room: &str, owner: Option<&str>) -> bool {
        let [_, protected] = &self.accounts;
        self.unweighed != Some(Position::ZERO) && protected.has_share(room, owner)
    }

    pub(crate) fn begin_rebuild(&mut self) {
        self.former_accounts = self.account_count();
        self.unweighed = Some(Position::ZERO);
    }

    /// Takes one step in rebuilding the accounts, and returns the item that it has added to them.
    /// A capacity that changes the items' weights starts a rebuild.
    pub(crate) fn reweigh_next(
        &mut self,
        capacity: Capacity,
        allowance: &mut Allowance,
    ) -> Option<Position> {
        let unit = capacity.unit();
        if self.accounts[0].unit() != unit {
            self.begin_rebuild();
        }
        let next = self.unweighed.take_if(|_| allowance.is_available())?;
        if next == Position::ZERO {
            allowance.spend(self.charged_count() / LOOKUPS_PER_UNIT);
            let former = std::mem::replace(&mut self.accounts, [unit; 2].map(Accounts::new));
            self.discarded.extend(former);
        }
        self.discarded.retain_mut(Accounts::free_some);
        allowance.spend(1);
        let (index, _) = self.items.find(&next);
        if index >= self.charged_count() {
            self.discarded = Vec::new();
            return None;
        }
        let item = self.items.at(index)?;
        self.accounts[usize::from(item.is_protected())].add(item);
        self.unweighed = Some(item.position().next());
        Some(item.position())
    }

    pub(crate) fn is_rebuilding(&self) -> bool {
        self.unweighed.is_some()
    }

    /// Writes how far a rebuild of the accounts has come.
    pub(crate) fn write_rebuild(&self, out: &mut ValueWriter) {
        out.option(self.unweighed, |out, first| {
            out.position(first);
            out.count(self.former_accounts);
        });
    }

    /// Charges the first items of a decoded queue. [`Self::read_rebuild`] must follow, because it
    /// adds the items to the accounts.
    pub(crate) fn restore_charged(&mut self, count: usize) {
        self.unweighed = Some(Position::ZERO);
        self.charge(count);
    }

    /// Reads what [`Self::write_rebuild`] wrote, and builds the accounts.
    pub(crate) fn read_rebuild(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        let mut unweighed = None;
        if from.format.has_level(9) && from.flag()? {
            unweighed = Some(from.position()?);
            self.former_accounts = from.int32()? as usize;
        }
        self.unweighed = unweighed;
        for is_protected in [false, true] {
            let charged = self.items.iter().take(self.charged_count());
            let weighed = charged.take_while(|item| is_weighed(*item, unweighed));
            let items = weighed.filter(|item| item.is_protected() == is_protected);
            self.accounts[usize::from(is_protected)].add_all(items);
        }
        Ok(())
    }

    /// Checks the sizes and the accounts against the items.
    pub(crate) fn check(&self) -> Checked {
        let [mut all, mut uncharged, mut protected] = [Size::default(); 3];
        let mut weights = [0; 2];
        for (index, item) in self.items.iter().enumerate() {
            all.add(item);
            if item.is_protected() {
                protected.add(item);
            }
            if index >= self.charged_count() {
                ensure!(
                    !item.is_protected(),
                    "{} is protected but not charged",
                    item.position()
                );
                uncharged.add(item);
            } else if is_weighed(item, self.unweighed) {
                weights[usize::from(item.is_protected())] +=
                    item.bytes().max(self.accounts[0].unit());
            }
        }
        ensure!(
            [all, uncharged, protected] == [self.all, self.uncharged, self.protected],
            "the sizes of a queue differ from its items"
        );
        let is_outdated = self.unweighed == Some(Position::ZERO);
        ensure!(
            is_outdated || weights == self.accounts.each_ref().map(Accounts::weight),
            "the accounts of a queue differ from its charged items"
        );
        Ok(())
    }
}

fn is_weighed(item: &impl Item, unweighed: Option<Position>) -> bool {
    unweighed.is_none_or(|first| item.position() < first)
}

/// Merges two sequences that are each in log order.
pub(crate) fn in_log_order<'a, T: Item + 'a>(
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
