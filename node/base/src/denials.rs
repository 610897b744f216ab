//! Whom this node refused lately, and why: a metric has the number, this has the names. It is kept
//! in memory alone and bounded; a flood of refusals pushes out older ones.

use std::collections::VecDeque;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::clock::unix_ms;
use roomcast_core::limits;

/// What was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Refused {
    /// A client's connect to a namespace.
    Connect,
    /// A client's event.
    Event,
    /// A program's request.
    Request,
}

/// Who asked, as far as it was known.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asker {
    /// The namespace.
    pub namespace: Option<String>,
    /// Who it is; where its token was refused, only who it says to be.
    pub identity: Option<String>,
    /// The socket's id.
    pub socket: Option<String>,
    /// The event's name.
    pub event: Option<String>,
}

/// One refusal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denial {
    /// When, in Unix milliseconds.
    pub at_ms: u64,
    /// What.
    pub kind: Refused,
    /// Why, in one word for programs.
    pub code: String,
    /// Why, for people.
    pub message: String,
    /// To whom.
    #[serde(flatten)]
    pub asker: Asker,
}

static LATELY: Mutex<VecDeque<Denial>> = Mutex::new(VecDeque::new());

impl Asker {
    /// Names as long as they are remembered.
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

/// A text of its own: the old one may hold more memory than it shows.
fn cut(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}

/// Remembers a refusal.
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

/// The last ones that are `meant`, newest first.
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
