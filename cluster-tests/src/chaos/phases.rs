//! The phases of a run, and the faults that each phase allows.
//!
//! Flips begin in the last sixth of a short run, and after the first sixth of a long one. The last
//! two thirds of a long run are steady.

use std::time::Duration;

use super::Fault;

/// A run of at least this length has a steady phase.
pub const LONG_RUN: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Every fault except flipped bits.
    General,
    /// Bits flip. No disk is lost, because it could have the last intact copy.
    Damage,
    /// Bits flip, and no process ends. A restart would hide a leak, and would find the damage
    /// before the background verification does.
    Steady,
}

impl Phase {
    pub(super) fn at(elapsed: Duration, period: Duration, has_flips: bool) -> Self {
        let is_long = period >= LONG_RUN;
        let damage_from = if is_long { period / 6 } else { period * 5 / 6 };
        if is_long && elapsed >= period / 3 {
            Self::Steady
        } else if has_flips && elapsed >= damage_from {
            Self::Damage
        } else {
            Self::General
        }
    }

    pub(super) fn allows(self, fault: Fault) -> bool {
        match fault {
            Fault::FlipBits => self != Self::General,
            Fault::Kill | Fault::Drain => self != Self::Steady,
            Fault::Pause => true,
            _ => fault < Fault::Kill || self == Self::General,
        }
    }
}
