//! Room and event names from clients and webhooks, which may be strings or numeric IDs.

use serde::{Deserialize, Deserializer};
use serde_json::Number;

/// The name of a room or an event. A number is converted as JavaScript would: 42 becomes `42`.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "a name must be a string or a number")]
pub(crate) enum Name {
    Text(String),
    Number(Number),
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        match name {
            Name::Text(text) => text,
            Name::Number(number) if number.is_f64() => {
                number.as_f64().unwrap_or_default().to_string()
            }
            Name::Number(number) => number.to_string(),
        }
    }
}

/// Deserializes a list of names. Returns `None` if it is absent or `null`.
pub(crate) fn names<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    let names = Option::<Vec<Name>>::deserialize(from)?;
    Ok(names.map(|names| names.into_iter().map(String::from).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_names_what_its_digits_name() {
        for (json, expected) in [
            ("42", "42"),
            ("42.0", "42"),
            ("-7", "-7"),
            ("1.5", "1.5"),
            ("9007199254740993", "9007199254740993"),
            (r#""42""#, "42"),
        ] {
            let name: Name = serde_json::from_str(json).unwrap();
            assert_eq!(String::from(name), expected);
        }
        for json in ["true", "[42]", "{}"] {
            assert!(serde_json::from_str::<Name>(json).is_err(), "{json}");
        }
    }
}
