//! The result of one run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// A hash of every byte that was sent or written, with its time.
    pub(crate) trace: String,
    pub(crate) simulated_ms: u64,
    pub(crate) violation: Option<Violation>,
    /// The faults and the operator's actions.
    pub(crate) timeline: Vec<String>,
    /// How often each kind of fault or operation took effect.
    pub(crate) faults: BTreeMap<String, u64>,
    pub(crate) probes: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Violation {
    /// A promise such as `P4`, or the name of another check.
    pub(crate) promise: String,
    pub(crate) detail: String,
}
