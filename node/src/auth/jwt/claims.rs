//! The payload of a token.
//!
//! A tree of JSON values can be thirty times as large as its text, and each socket has claims.
//! They are therefore stored as text, and the node parses only the claim that it needs. The public
//! accessors borrow from a tree, so applications get a copy whose tree ends with it.

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, OnceLock};

use roomcast_proto::socketio::tree::Literal;
use serde_json::{Map, Value};

use super::{SUBJECT, id};

/// The claims of a verified token.
#[derive(Clone, Default)]
pub struct Claims {
    /// Sorted by name.
    members: Arc<[Member]>,
    identity: Option<Arc<str>>,
    /// Built by [`Self::all`] and [`Self::get`].
    tree: OnceLock<Map<String, Value>>,
}

/// A top-level claim: its name, followed by its value as JSON.
#[derive(PartialEq, Eq)]
struct Member {
    text: Box<str>,
    name_len: usize,
}

impl Member {
    fn name(&self) -> &str {
        self.text.get(..self.name_len).unwrap_or_default()
    }

    /// A value that is nested too deeply for a token reads as `null`.
    fn value(&self) -> Value {
        let json = self.text.get(self.name_len..).unwrap_or_default();
        serde_json::from_str(json).map_or(Value::Null, |Literal(value)| value)
    }
}

impl Claims {
    /// Wraps the payload of a token whose `sub` claim identifies its user.
    #[must_use]
    pub fn new(all: Map<String, Value>) -> Self {
        Self::identified_by(all, SUBJECT)
    }

    /// Wraps the payload of a token whose user is identified by the claim `name`.
    pub(crate) fn identified_by(all: Map<String, Value>, name: &str) -> Self {
        let member = |(name, value): (&String, &Value)| Member {
            text: format!("{name}{value}").into(),
            name_len: name.len(),
        };
        let mut members: Vec<_> = all.iter().map(member).collect();
        // An application may enable serde_json's `preserve_order`.
        members.sort_unstable_by(|one, other| one.name().cmp(other.name()));
        let claims = Self {
            members: members.into(),
            identity: None,
            tree: all.into(),
        };
        claims.with_identity(name)
    }

    /// Takes the user's identity from the claim `name`.
    pub(super) fn with_identity(self, name: &str) -> Self {
        let identity = self.find(name).and_then(|claim| id::read(&claim));
        let identity = identity.map(Arc::from);
        Self { identity, ..self }
    }

    /// Returns a copy that shares the text, and has no tree.
    pub(crate) fn compact(&self) -> Self {
        Self {
            members: Arc::clone(&self.members),
            identity: self.identity.clone(),
            tree: OnceLock::new(),
        }
    }

    /// The memory of compact claims.
    pub(crate) fn bytes(&self) -> usize {
        let members = self.members.iter();
        let members = members.map(|member| size_of::<Member>() + member.text.len());
        size_of::<Self>() + members.sum::<usize>() + self.subject().map_or(0, str::len)
    }

    /// Returns all claims.
    #[must_use]
    pub fn all(&self) -> &Map<String, Value> {
        self.tree.get_or_init(|| {
            let entry = |member: &Member| (member.name().to_owned(), member.value());
            self.members.iter().map(entry).collect()
        })
    }

    /// Returns the identity of the token's user: the `sub` claim, or the claim that the setting
    /// `jwt_identity_claim` names. An integer is returned in decimal.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        self.identity.as_deref()
    }

    /// Returns a claim by name.
    ///
    /// An exact match takes precedence, because providers use dots and slashes in claim names.
    /// Otherwise dots select nested fields, as in `realm_access.roles`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        find_claim(self.all(), name)
    }

    /// Like [`Self::get`], but keeps no tree.
    pub(crate) fn find(&self, name: &str) -> Option<Cow<'_, Value>> {
        if let Some(tree) = self.tree.get() {
            return find_claim(tree, name).map(Cow::Borrowed);
        }
        let member = |name: &str| {
            let members = &self.members;
            let index = members.binary_search_by(|member| member.name().cmp(name));
            Some(members[index.ok()?].value())
        };
        let nested = |(at, _): (usize, &str)| {
            let outer = member(name.get(..at)?)?;
            find_claim(outer.as_object()?, name.get(at + 1..)?).cloned()
        };
        let found = member(name).or_else(|| name.match_indices('.').find_map(nested));
        found.map(Cow::Owned)
    }

    /// Returns a claim as strings: one for a string or a number, and one per item for a list. Other
    /// values are skipped.
    #[must_use]
    pub fn texts(&self, name: &str) -> Vec<String> {
        let claim = self.find(name).unwrap_or_default();
        items(&claim).iter().filter_map(id::name).collect()
    }

    /// Returns a claim unless it is `null`, which many serializers write for an unset field.
    pub(crate) fn given(&self, name: &str) -> Option<Cow<'_, Value>> {
        self.find(name).filter(|value| !value.is_null())
    }

    /// Whether the claims keep a tree.
    #[cfg(test)]
    pub(crate) fn has_tree(&self) -> bool {
        self.tree.get().is_some()
    }
}

impl PartialEq for Claims {
    fn eq(&self, other: &Self) -> bool {
        self.members == other.members && self.identity == other.identity
    }
}

impl Eq for Claims {}

impl fmt::Debug for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Claims")
            .field("all", self.compact().all())
            .field("identity", &self.identity)
            .finish()
    }
}

/// Returns the items of a list claim, or else the claim itself.
pub(crate) fn items(claim: &Value) -> &[Value] {
    match claim {
        Value::Array(items) => items,
        value => std::slice::from_ref(value),
    }
}

fn find_claim<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    if let Some(value) = object.get(name) {
        return Some(value);
    }
    let dots = name.match_indices('.');
    let mut nested = dots.filter_map(|(at, _)| {
        let inner = object.get(name.get(..at)?)?.as_object()?;
        find_claim(inner, name.get(at + 1..)?)
    });
    nested.next()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn compact_claims_find_what_the_tree_has() {
        let payload = json!({
            "sub": 7, "é\"": [0.1, -0.0, u64::MAX, null, "\n"], "a.b": "exact", "": {},
            "a": { "b": "nested", "c.d": { "e": ["x", 1] } },
            "raw": { "$serde_json::private::RawValue": "[]" },
        });
        let whole = Claims::new(payload.as_object().unwrap().clone());
        let compact = whole.compact();
        for name in [
            "sub", "é\"", "", "a", "a.b", "a.c.d.e", "a.x", "sub.x", "raw", "x",
        ] {
            assert_eq!(compact.find(name).as_deref(), whole.get(name), "{name}");
            assert_eq!(compact.texts(name), whole.texts(name), "{name}");
        }
        assert!(!compact.has_tree() && compact == whole);
        assert_eq!((compact.subject(), compact.all()), (Some("7"), whole.all()));
    }
}
