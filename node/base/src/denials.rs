//! A bounded in-memory list of the connects, events and requests that this node recently rejected.
//!
//! Metrics count rejections; this list records who was rejected and why. New records evict the
//! oldest ones.

use std::collections::VecDeque;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::clock::unix_ms;
use roomcast_core::limits;

/// The kind of action that was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Refused {
    /// A client's connection to a namespace.
    Connect,
    /// A client's event.
    Event,
    /// An API request.
    Request,
}

/// The known details of a rejected caller.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asker {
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
    pub kind: Refused,
    /// A machine-readable error code.
    pub code: String,
    /// A human-readable reason.
    pub message: String,
    /// The rejected caller.
    #[serde(flatten)]
    pub asker: Asker,
}

static LATELY: Mutex<VecDeque<Denial>> = Mutex::new(VecDeque::new());

impl Asker {
    /// Truncates all names to the stored length.
    fn cut(mut self) -> Self {
        let Self {
            namespace,
            identity,
            socket,
            event,
        } = &mut self;
        for name in [namespace, identity, socket, event].into_iter().flatten() {
            *name = cut(name, limits::DENIAL_NAME_CHARS_MAX);
        }
        self
    }
}

/// Copies a prefix into a new string, so that the original's larger allocation can be freed.
fn cut(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}

/// Records a rejection.
pub fn note(kind: Refused, asker: Asker, code: &str, message: &str) {
    let at_ms = unix_ms();
    let denial = Denial {
        at_ms,
        kind,
        code: cut(code, limits::DENIAL_NAME_CHARS_MAX),
        message: cut(message, limits::DENIAL_CHARS_MAX),
        asker: asker.cut(),
    };
    let mut lately = LATELY.lock();
    if lately.len() >= limits::DENIALS_MAX {
        lately.pop_front();
    }
    lately.push_back(denial);
}

/// Returns up to `limit` records that match the filter, newest first.
pub fn lately(limit: usize, meant: impl Fn(&Denial) -> bool) -> Vec<Denial> {
    let lately = LATELY.lock();
    let found = lately.iter().rev().filter(|denial| meant(denial));
    found.take(limit).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_comes_first_and_the_oldest_goes() {
        let event = "y".repeat(1 << 20);
        let of = |name: &str| Asker {
            identity: Some(name.to_owned()),
            event: Some(event[..limits::DENIAL_NAME_CHARS_MAX].to_owned()),
            ..Asker::default()
        };
        let sent = Asker {
            event: Some(event.clone()),
            ..of("denied")
        };
        let long = "x".repeat(limits::DENIAL_CHARS_MAX + 1);
        for number in 0..=limits::DENIALS_MAX {
            note(Refused::Event, sent.clone(), &number.to_string(), &long);
        }
        let own = |denial: &Denial| denial.asker == of("denied");
        let found = lately(2, own);
        let codes: Vec<&str> = found.iter().map(|denial| denial.code.as_str()).collect();
        let newest = limits::DENIALS_MAX;
        assert_eq!(codes, [newest.to_string(), (newest - 1).to_string()]);
        assert_eq!(found[0].message.len(), limits::DENIAL_CHARS_MAX);
        assert!(lately(usize::MAX, own).len() <= limits::DENIALS_MAX);
    }
}
