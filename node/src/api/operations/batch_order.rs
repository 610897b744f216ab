//! Stops a batch at its first temporary failure within a namespace, so that no later event
//! overtakes the retry.
//!
//! The publishes are submitted without waiting for each other. Each therefore names the key of its
//! predecessor, and apply rejects it if that key is unknown. A permanent rejection stops nothing,
//! because it is never retried.

use std::collections::HashMap;

use roomcast_proto::api::PublishResponse;

use crate::socketio::{Code, Refusal};

/// How far a batch has come in each of its namespaces.
#[derive(Debug, Default)]
pub(super) struct BatchOrder(HashMap<String, Progress>);

/// How far a batch has come in one namespace.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The key of the last submitted publish that has one.
    pub(super) last_key: Option<String>,
    /// The error for the publishes after a temporary failure.
    stopped: Option<Refusal>,
}

impl BatchOrder {
    pub(super) fn of(&mut self, namespace: &str) -> &mut Progress {
        self.0.entry(namespace.to_owned()).or_default()
    }
}

impl Progress {
    /// Rejects a publish that follows a temporary failure.
    pub(super) fn check(&self) -> Result<(), Refusal> {
        self.stopped.clone().map_or(Ok(()), Err)
    }

    pub(super) fn note_failure(&mut self, refusal: &Refusal) {
        let for_successors = match refusal.code {
            Code::Overloaded | Code::Unavailable => refusal.clone(),
            Code::UnknownOutcome => predecessor_failed(),
            _ => return,
        };
        self.stopped.get_or_insert(for_successors);
    }

    /// Notes the outcomes in order, and gives a publish without its predecessor the first error.
    pub(super) fn settle(
        &mut self,
        outcome: Result<PublishResponse, Refusal>,
    ) -> Result<PublishResponse, Refusal> {
        outcome.map_err(|refusal| {
            if refusal == Refusal::out_of_order() {
                return self.stopped.clone().unwrap_or_else(predecessor_failed);
            }
            self.note_failure(&refusal);
            refusal
        })
    }
}

fn predecessor_failed() -> Refusal {
    let message = "an earlier publish of the batch was not applied; retry the failed ones in order";
    Refusal::new(Code::Unavailable, message)
}
