//! Everything through which a node reaches sockets, threads and signals, or ends its process.
//!
//! The simulation (docs/internals/testing.md) replaces this module's implementation, so that it can
//! run unmodified nodes in one thread. It replaces files, clocks and randomness in libc instead.
//!
//! - `real`: the operating system.
//! - `simulated`: forwards to the simulator. Only the feature `simulation` compiles it.

#[cfg(not(feature = "simulation"))]
mod real;
#[cfg(feature = "simulation")]
mod simulated;

#[cfg(not(feature = "simulation"))]
pub use real::*;
#[cfg(feature = "simulation")]
pub use simulated::*;

/// Counts that the simulation reached a rare situation. Other builds never evaluate the condition.
#[macro_export]
macro_rules! probe {
    ($name:literal) => {
        $crate::edge::reached($name)
    };
    ($name:literal, $condition:expr) => {
        if $crate::edge::IS_SIMULATED && $condition {
            $crate::edge::reached($name);
        }
    };
}
