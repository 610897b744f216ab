//! One rule of the policy file: whom it applies to, and which events it lets them publish.

use std::fmt;
use std::sync::Arc;

use roomcast_types::rights::Rights;
use serde_json::Value;

use super::pattern::Pattern;
use crate::auth::jwt::{self, Claims};

/// Only the server emits events whose names begin with this.
const RESERVED_PREFIX: &str = "roomcast:";
/// The events that the built-in handler emits. They are reserved where a policy applies.
const HANDLER_EVENTS: [&str; 2] = ["left", "presence"];
/// The claims whose text is a list with spaces (RFC 8693, 4.2). Microsoft Entra ID uses `scp`.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// Grants rights in rooms. Rules only add rights, so their order does not matter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    /// The line in the file, counted from 1.
    pub(super) line: usize,
    /// The pattern as written.
    pub(super) key: String,
    pub(super) rooms: Pattern,
    pub(super) rights: Rights,
    pub(super) when: Conditions,
    /// Restricts the `publish` right of this rule.
    pub(super) limits: Option<Arc<EventLimits>>,
}

/// Says which clients may connect, or may be durable subscribers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClientRule {
    pub(super) line: usize,
    /// A token must meet one of these. `false` has none, and `true` has one without conditions.
    pub(super) alternatives: Vec<Conditions>,
}

impl ClientRule {
    /// Whether the rule rejects some tokens.
    pub(super) fn restricts(&self) -> bool {
        self.alternatives.iter().all(|when| !when.0.is_empty())
    }

    /// Says why the rule rejects a token.
    pub(super) fn problem(&self, claims: &Claims) -> Option<String> {
        if self.alternatives.is_empty() {
            return Some("it is false".to_owned());
        }
        let unmet = self.alternatives.iter().map(|when| when.unmet(claims));
        let unmet: Vec<_> = unmet.collect::<Option<_>>()?;
        let texts: Vec<_> = unmet.iter().map(ToString::to_string).collect();
        Some(texts.join(", or "))
    }
}

/// The conditions of a rule. All of them must hold.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Conditions(pub(super) Vec<Condition>);

/// Holds if a claim equals one of the values, or is a list that contains one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Condition {
    pub(super) claim: String,
    /// Values are compared as text, because providers send `true` as well as `"true"`.
    pub(super) values: Vec<String>,
}

impl Conditions {
    /// Returns the first condition that does not hold.
    pub(super) fn unmet(&self, claims: &Claims) -> Option<&Condition> {
        self.0.iter().find(|Condition { claim, values }| {
            let value = claims.find(claim).unwrap_or_default();
            let items = jwt::items(&value);
            let mut texts: Vec<_> = items.iter().filter_map(jwt::id::name).collect();
            let flags = items.iter().filter_map(Value::as_bool);
            texts.extend(flags.map(|flag| flag.to_string()));
            if SCOPE_CLAIMS.contains(&claim.as_str())
                && let Value::String(scopes) = &*value
            {
                texts.extend(scopes.split(' ').map(str::to_owned));
            }
            !texts.iter().any(|text| values.contains(text))
        })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the claim `{}` must be {}",
            self.claim,
            alternatives(&self.values)
        )
    }
}

/// The events that a rule lets a client publish.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct EventLimits {
    /// Exact names, or prefixes followed by `*`. `None` allows every name.
    pub(super) names: Option<Vec<String>>,
    /// The maximum size of the name, the arguments, the attachments and the names in `except`.
    pub(super) bytes_max: Option<usize>,
    /// Whether `except` may name only the publisher's own socket.
    pub(super) forbids_except: bool,
    /// Whether every event must be stored.
    pub(super) forbids_volatile: bool,
}

/// The properties of a publish that a rule can restrict.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EventFacts<'a> {
    pub(crate) name: &'a str,
    pub(crate) bytes: usize,
    /// Whether `except` names anything but the publisher's own socket.
    pub(crate) excludes_others: bool,
    pub(crate) is_volatile: bool,
}

/// Why a client may not publish an event. A later variant is closer to being allowed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Violation {
    /// No rule grants `publish` in the room.
    #[error("the rule does not grant `publish`")]
    Room,
    /// The name is none of these.
    #[error("the event's name must be {}", alternatives(.0))]
    Name(Vec<String>),
    /// The event would be hidden from other members of the room.
    #[error("`except` may name only the publisher's own socket")]
    Except,
    /// The event would leave no history.
    #[error("the event must not be volatile")]
    Volatile,
    /// The event is larger than this.
    #[error("the event must have at most {0} bytes")]
    Size(usize),
}

impl EventLimits {
    /// `volatile = false`, and no other limit.
    pub(super) fn only_stored() -> Self {
        Self {
            forbids_volatile: true,
            ..Self::default()
        }
    }

    pub(super) fn check(&self, event: EventFacts<'_>) -> Result<(), Violation> {
        let EventFacts { name, bytes, .. } = event;
        let fits = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        };
        match (&self.names, self.bytes_max) {
            (Some(names), _) if !names.iter().any(fits) => Err(Violation::Name(names.clone())),
            _ if self.forbids_except && event.excludes_others => Err(Violation::Except),
            _ if self.forbids_volatile && event.is_volatile => Err(Violation::Volatile),
            (_, Some(max)) if bytes > max => Err(Violation::Size(max)),
            _ => Ok(()),
        }
    }
}

/// Rejects a name that no client may publish, because receivers trust that the server sent it.
pub(crate) fn check_event_name(name: &str, has_policy: bool) -> Result<(), String> {
    match name.starts_with(RESERVED_PREFIX) || has_policy && HANDLER_EVENTS.contains(&name) {
        true => Err(format!(
            "the event name {name:?} is reserved for the server"
        )),
        false => Ok(()),
    }
}

fn alternatives(texts: &[String]) -> String {
    let quoted: Vec<_> = texts.iter().map(|text| format!("{text:?}")).collect();
    quoted.join(" or ")
}
