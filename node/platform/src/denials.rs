//! A bounded in-memory list of the connects, events and requests that this node recently rejected.
//!
//! Metrics count rejections; this list records who was rejected and why. New records evict the
//! oldest ones.

use std::collections::VecDeque;

use parking_lot::Mutex;
use roomcast_types::limits;
use serde::{Deserialize, Serialize};

use crate::clock::unix_ms;

/// The kind of action that was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DenialKind {
    /// A client's connection to a namespace.
    Connect,
    /// A client's event.
    Event,
    /// An API request.
    Request,
}

/// The known details of a rejected caller.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeniedCaller {
    /// The namespace.
    pub namespace: Option<String>,
    /// The client's identity. If its token was rejected, this is an unverified claim.
    pub identity: Option<String>,
    /// The socket ID.
    pub socket: Option<String>,
    /// The event's name.
    pub event: Option<String>,
}

/// The record of one rejection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denial {
    /// The time of the rejection, in Unix milliseconds.
    pub at_ms: u64,
    /// The kind of action.
    pub kind: DenialKind,
    /// A machine-readable error code.
    pub code: String,
    /// A human-readable reason.
    pub message: String,
    /// The rejected caller.
    #[serde(flatten)]
    pub caller: DeniedCaller,
}

static RECENT: Mutex<VecDeque<Denial>> = Mutex::new(VecDeque::new());

impl DeniedCaller {
    /// Truncates all names to the stored length.
    fn truncate(mut self) -> Self {
        let Self {
            namespace,
            identity,
            socket,
            event,
        } = &mut self;
        for name in [namespace, identity, socket, event].into_iter().flatten() {
            *name = truncate(name, limits::DENIAL_NAME_CHARS_MAX);
        }
        self
    }
}

/// Copies a prefix into a new string, so that the original's larger allocation can be freed.
fn truncate(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}

/// Records a rejection.
pub fn record(kind: DenialKind, caller: DeniedCaller, code: &str, message: &str) {
    let at_ms = unix_ms();
    let denial = Denial {
        at_ms,
        kind,
        code: truncate(code, limits::DENIAL_NAME_CHARS_MAX),
        message: truncate(message, limits::DENIAL_CHARS_MAX),
        caller: caller.truncate(),
    };
    let mut recent = RECENT.lock();
    if recent.len() >= limits::DENIALS_MAX {
        recent.pop_front();
    }
    recent.push_back(denial);
}

/// Returns up to `limit` records that match the filter, newest first.
pub fn recent(limit: usize, filter: impl Fn(&Denial) -> bool) -> Vec<Denial> {
    let recent = RECENT.lock();
    let found = recent.iter().rev().filter(|denial| filter(denial));
    found.take(limit).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denials_are_listed_newest_first_and_the_oldest_are_evicted() {
        let event = "y".repeat(1 << 20);
        let of = |name: &str| DeniedCaller {
            identity: Some(name.to_owned()),
            event: Some(event[..limits::DENIAL_NAME_CHARS_MAX].to_owned()),
            ..DeniedCaller::default()
        };
        let sent = DeniedCaller {
            event: Some(event.clone()),
            ..of("denied")
        };
        let long = "x".repeat(limits::DENIAL_CHARS_MAX + 1);
        for number in 0..=limits::DENIALS_MAX {
            record(DenialKind::Event, sent.clone(), &number.to_string(), &long);
        }
        let own = |denial: &Denial| denial.caller == of("denied");
        let found = recent(2, own);
        let codes: Vec<&str> = found.iter().map(|denial| denial.code.as_str()).collect();
        let newest = limits::DENIALS_MAX;
        assert_eq!(codes, [newest.to_string(), (newest - 1).to_string()]);
        assert_eq!(found[0].message.len(), limits::DENIAL_CHARS_MAX);
        assert!(recent(usize::MAX, own).len() <= limits::DENIALS_MAX);
    }
}
