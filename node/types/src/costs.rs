//! The marker by which `make guard` counts the instructions of hot paths.

/// Runs the work whose instructions are counted: [`OPERATIONS`] repetitions of a hot path. Each
/// test in a module named `costs` calls this once, after its set-up.
#[inline(never)]
pub fn counted<T>(work: impl FnOnce() -> T) -> T {
    work()
}

/// How often a cost test repeats the operation that it measures.
pub const OPERATIONS: usize = 1000;
