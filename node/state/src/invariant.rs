//! The result of a component's invariant check. Only tests and the simulation run the checks.

/// The error describes the first invariant that does not hold.
pub(crate) type Checked = Result<(), String>;

/// Returns an error with a formatted message unless a condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}
pub(crate) use ensure;
