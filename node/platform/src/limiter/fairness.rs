//! The rules that divide a capacity among owners.

use roomcast_types::limits::is_within_share;

/// Decides whether an owner may have more of a resource.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fairness {
    /// Each owner may hold the capacity, whatever the others hold.
    Each,
    /// Each owner may hold the capacity divided by this number, rounded up.
    Fraction(usize),
    /// An owner may hold four times what then remains free.
    ///
    /// An owner that holds nothing gets any amount while a unit is free. The owners can therefore
    /// exceed the capacity by one permit, and no request is too large.
    Fair,
    /// Like `Fair`, but an owner that holds something cannot grow beyond this many units.
    FairUpTo(usize),
    /// Like `Fair`, for units that are in use before their owner is known. The request therefore
    /// does not reduce what is free, and an owner's first unit always passes.
    FairAfterUse,
}

impl Fairness {
    /// Whether an owner that holds `held` units may have `amount` more.
    pub(super) fn admits(self, capacity: usize, free: usize, held: usize, amount: usize) -> bool {
        let wanted = held + amount;
        let is_fair = |free: usize| is_within_share(wanted as u64, free as u64);
        match self {
            Self::Each => wanted <= capacity,
            Self::Fraction(divisor) => wanted <= capacity.div_ceil(divisor),
            Self::Fair | Self::FairUpTo(_) if held == 0 => free > 0,
            Self::Fair => is_fair(free.saturating_sub(amount)),
            Self::FairUpTo(max) => wanted <= max && is_fair(free.saturating_sub(amount)),
            Self::FairAfterUse => wanted <= 1 || is_fair(free),
        }
    }

    /// Whether an owner's share depends on what the other owners hold.
    pub(super) fn has_common_capacity(self) -> bool {
        !matches!(self, Self::Each | Self::Fraction(_))
    }
}
