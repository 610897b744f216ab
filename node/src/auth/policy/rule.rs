//! One rule of the policy: whom it applies to, and which events it lets them publish.

use std::fmt;
use std::sync::Arc;

use roomcast_types::rights::Rights;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::pattern::Pattern;
use crate::auth::jwt::{self, Claims};

/// Only the server emits events whose names begin with this.
const RESERVED_PREFIX: &str = "roomcast:";
/// The events that the built-in handler emits. They are reserved where a policy applies.
const HANDLER_EVENTS: [&str; 2] = ["left", "presence"];
/// The claims whose text is a list with spaces (RFC 8693, 4.2). Microsoft Entra ID uses `scp`.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

pub(super) const EVENTS_FORM: &str =
    "needs a list of names in `events`, for example [\"chat\", \"cursor:*\"]";
pub(crate) const SIZE_FORM: &str =
    "needs a positive size in `bytes_max`, for example 4096 or \"4KiB\"";

/// Grants rights in rooms. Rules only add rights, so their order does not matter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    /// The line in the document, counted from 1.
    pub(super) line: usize,
    /// The pattern as written.
    pub(super) key: String,
    pub(super) rooms: Pattern,
    pub(super) rights: Rights,
    pub(super) when: Conditions,
    /// Restricts `publish` and `signal`, whether this rule grants them or a token does.
    pub(super) limits: Option<Arc<EventLimits>>,
    /// How long the rooms retain their events, as written. The conditions do not affect it.
    pub(super) retain: Option<String>,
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

/// The events that a rule or a room token lets a client publish. `None` is a limit that is not
/// stated. Sessions store the limits of room tokens as JSON, so the names never change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct EventLimits {
    /// Exact names, or prefixes followed by `*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) names: Option<Vec<String>>,
    /// The maximum size of the name, the arguments, the attachments and the names in `except`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes_max: Option<usize>,
    /// Whether `except` may name more than the publisher's own socket. By default, it may not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) except: Option<bool>,
    /// Whether an event may be volatile. By default, it may.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) volatile: Option<bool>,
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
    /// No rule grants `publish` or `signal` in the room.
    #[error("the rule does not grant `publish`")]
    Room,
    /// The event would be stored.
    #[error("the event must be volatile, because `signal` allows no others")]
    Stored,
    /// The name is none of these.
    #[error("the event's name must be {}", alternatives(.0))]
    Name(Vec<String>),
    /// The event would be hidden from other members of the room.
    #[error("without `except = true`, `except` may name only the publisher's own socket")]
    Except,
    /// The event would leave no history.
    #[error("the event must not be volatile")]
    Volatile,
    /// The event is larger than this.
    #[error("the event must have at most {0} bytes")]
    Size(usize),
}

impl EventLimits {
    /// Says why the limits are invalid, or contradict the rights that they come with.
    pub(crate) fn validate(&self, rights: Rights) -> Result<(), &'static str> {
        let has_inner_star = |name: &String| name.strip_suffix('*').unwrap_or(name).contains('*');
        let is_invalid = |names: &Vec<String>| names.is_empty() || names.iter().any(has_inner_star);
        if self.names.as_ref().is_some_and(is_invalid) {
            Err(EVENTS_FORM)
        } else if self.bytes_max == Some(0) {
            Err(SIZE_FORM)
        } else if self.volatile == Some(false) && rights.contains(Rights::SIGNAL) {
            Err("has `volatile = false`, but `signal` allows only volatile events")
        } else {
            Ok(())
        }
    }

    /// Whether these limits allow every event that `other` allows.
    pub(super) fn includes(&self, other: &Self) -> bool {
        let has = |own: &[String], name: &String| own.iter().any(|it| fits(it, name));
        let has_names = self.names.as_ref().is_none_or(|own| {
            (other.names.as_ref()).is_some_and(|names| names.iter().all(|name| has(own, name)))
        });
        has_names
            && self.bytes_max.unwrap_or(usize::MAX) >= other.bytes_max.unwrap_or(usize::MAX)
            && (self.except == Some(true) || other.except != Some(true))
            && (self.volatile != Some(false) || other.volatile == Some(false))
    }

    /// Checks that `rights`, within these limits, allow an event.
    pub(super) fn check(&self, rights: Rights, event: EventFacts<'_>) -> Result<(), Violation> {
        if !rights.may_send() {
            return Err(Violation::Room);
        }
        if !rights.contains(Rights::PUBLISH) && !event.is_volatile {
            return Err(Violation::Stored);
        }
        if event.excludes_others && self.except != Some(true) {
            return Err(Violation::Except);
        }
        self.check_unless_stated(&Self::default(), event)
    }

    /// Checks an event's name, size and class, but skips each limit that `own` states.
    pub(super) fn check_unless_stated(
        &self,
        own: &Self,
        event: EventFacts<'_>,
    ) -> Result<(), Violation> {
        let EventFacts { name, bytes, .. } = event;
        let fits = |pattern: &String| fits(pattern, name);
        match (
            self.names.as_ref().filter(|_| own.names.is_none()),
            self.volatile.filter(|_| own.volatile.is_none()),
            self.bytes_max.filter(|_| own.bytes_max.is_none()),
        ) {
            (Some(names), ..) if !names.iter().any(fits) => Err(Violation::Name(names.clone())),
            (_, Some(false), _) if event.is_volatile => Err(Violation::Volatile),
            (.., Some(max)) if bytes > max => Err(Violation::Size(max)),
            _ => Ok(()),
        }
    }
}

/// Whether an event's name equals a pattern, or begins with the text before its `*`.
fn fits(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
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
