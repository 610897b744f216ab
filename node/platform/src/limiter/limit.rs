//! The type of the table's rows.

use std::marker::PhantomData;
use std::sync::Arc;

use super::fairness::Fairness;
use super::{Limiter, Owner};
use crate::metrics;

/// One row of [`super::table`], whose owners are of the type `O`.
#[derive(Debug)]
pub struct Limit<O: ?Sized> {
    pub(super) row: Row,
    pub(super) owner: PhantomData<fn(&O)>,
}

#[derive(Debug)]
#[cfg_attr(not(test), expect(dead_code, reason = "the manual shows the texts"))]
pub(super) struct Row {
    /// The label in the metric.
    pub(super) name: &'static str,
    pub(super) metric: ExcessMetric,
    /// What one unit is.
    pub(super) counts: &'static str,
    pub(super) capacity: Size,
    pub(super) fairness: Fairness,
    /// What the caller does with work above the owner's share.
    pub(super) action: &'static str,
    /// The file that does so, below `node/`.
    pub(super) file: &'static str,
}

/// A limiter's capacity.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(not(test), expect(dead_code, reason = "the manual shows the texts"))]
pub(super) enum Size {
    Fixed(usize),
    /// The value of the setting with this key.
    Setting(&'static str),
    /// This many of the 32 parts of the memory limit.
    MemoryParts(usize),
    /// A function of another size, and its description.
    Derived(fn(usize) -> usize, &'static str),
}

/// The metric that counts each rejection and each wait.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(not(test), expect(dead_code, reason = "the manual shows the texts"))]
pub(super) enum ExcessMetric {
    /// `roomcast_limits_reached_total`: one owner asks for too much.
    LimitsReached,
    /// `roomcast_overloads_total`: a resource of the node is scarce.
    Overloads,
    /// `roomcast_waits_total`: little of this work runs at once, so waiting is no sign of trouble.
    Waits,
    /// The limiter counts nothing. The text names the metric in which its caller counts.
    ByCaller(&'static str),
}

impl Row {
    pub(super) fn count_excess(&self) {
        match self.metric {
            ExcessMetric::LimitsReached => metrics::limits_reached(self.name).increment(1),
            ExcessMetric::Overloads => metrics::overloads(self.name).increment(1),
            ExcessMetric::Waits => metrics::waits(self.name).increment(1),
            ExcessMetric::ByCaller(_) => {}
        }
    }
}

impl<O: Owner + ?Sized> Limit<O> {
    /// Creates the limiter of a row with a fixed capacity.
    ///
    /// # Panics
    /// The row needs [`Self::limiter_from`].
    #[must_use]
    pub fn limiter(&'static self) -> Arc<Limiter<O>> {
        let Size::Fixed(capacity) = self.row.capacity else {
            panic!("the capacity of {} is not fixed", self.row.name);
        };
        Limiter::new(self, capacity)
    }

    /// Creates the limiter of a row whose capacity depends on `base`: a setting's value, the bytes
    /// of one part of the memory, or the size that the row names.
    #[must_use]
    pub fn limiter_from(&'static self, base: usize) -> Arc<Limiter<O>> {
        Limiter::new(self, self.capacity_from(base))
    }

    pub(super) fn capacity_from(&self, base: usize) -> usize {
        match self.row.capacity {
            Size::Fixed(capacity) => capacity,
            Size::Setting(_) => base,
            Size::MemoryParts(parts) => parts * base,
            Size::Derived(derive, _) => derive(base),
        }
    }
}
