//! What a token says of its bearer.

use serde_json::{Map, Value};

/// The claims of a verified token.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Claims(Map<String, Value>);

impl Claims {
    /// Wraps the payload of a token.
    #[must_use]
    pub fn new(all: Map<String, Value>) -> Self {
        Self(all)
    }

    /// Returns all claims.
    #[must_use]
    pub fn all(&self) -> &Map<String, Value> {
        &self.0
    }

    /// Returns the `sub` claim, which identifies the token's user.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        self.0.get("sub")?.as_str()
    }

    /// Returns a claim by name.
    ///
    /// An exact match takes precedence, because providers use dots and slashes in claim names.
    /// Otherwise dots select nested fields, as in `realm_access.roles`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        find(&self.0, name)
    }

    /// Returns a claim as strings: one for a string or a number, and one per item for a list. Other
    /// values are skipped.
    #[must_use]
    pub fn texts(&self, name: &str) -> Vec<String> {
        match self.get(name) {
            Some(Value::Array(items)) => items.iter().filter_map(text).collect(),
            Some(value) => text(value).into_iter().collect(),
            None => Vec::new(),
        }
    }
}

fn find<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    if let Some(value) = object.get(name) {
        return Some(value);
    }
    let dots = name.match_indices('.');
    let mut ways = dots.filter_map(|(at, _)| {
        let inner = object.get(name.get(..at)?)?.as_object()?;
        find(inner, name.get(at + 1..)?)
    });
    ways.next()
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_claim_is_found_by_its_whole_name_or_by_its_path() {
        let Value::Object(all) = json!({
            "sub": "u42", "teams": ["red", 7, null, ["x"]], "level": 3, "admin": true,
            "https://acme.example/roles": ["a"], "realm_access": { "roles": ["b"], "x.y": "c" },
        }) else {
            unreachable!()
        };
        let claims = Claims::new(all);
        assert_eq!(claims.subject(), Some("u42"));
        for (name, texts) in [
            ("teams", &["red", "7"][..]),
            ("level", &["3"]),
            ("admin", &[]),
            ("https://acme.example/roles", &["a"]),
            ("realm_access.roles", &["b"]),
            ("realm_access.x.y", &["c"]),
            ("realm_access", &[]),
            ("nothing", &[]),
        ] {
            assert_eq!(claims.texts(name), texts, "{name}");
        }
    }
}
