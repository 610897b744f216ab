//! The accepted spellings of each kind of value in a request, whichever path carries it
//! (docs/reference/events.md, "Spellings").
//!
//! The generic functions are for `#[serde(default, deserialize_with = "…")]`. They read raw JSON,
//! so they do not work within `untagged` or `flatten`.

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// The name of a room, an event, a user or a key: a string, or a number that stands for its digits.
#[derive(Debug, Clone)]
pub(crate) struct Name(pub(crate) String);

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        parse_name(Box::<RawValue>::deserialize(from)?.get()).map(Self)
    }
}

fn parse_name<E: Error>(json: &str) -> Result<String, E> {
    if json.starts_with('"') {
        return serde_json::from_str(json).map_err(E::custom);
    }
    // A float would round a long integer to another name.
    if is_digits(json.trim_start_matches('-')) {
        return Ok(json.to_owned());
    }
    let number = serde_json::from_str::<f64>(json).map(|number| number.to_string());
    number.map_err(|_| E::custom("a name must be a string or a number"))
}

/// A list of names, or one name. It is never `null` or `""`. `parse_limits` bounds its length.
#[derive(Debug, Default)]
pub(crate) struct Names(pub(crate) Vec<String>);

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match Box::<RawValue>::deserialize(from)?.get() {
            EMPTY => Err(Error::custom("the name is empty")),
            list if list.starts_with('[') => {
                let names: Vec<Name> = serde_json::from_str(list).map_err(Error::custom)?;
                Ok(Self(names.into_iter().map(|name| name.0).collect()))
            }
            one => Ok(Self(vec![parse_name(one)?])),
        }
    }
}

/// The empty string, as JSON.
pub(crate) const EMPTY: &str = r#""""#;

/// Reads a list of names. Returns `None` for `null`.
pub(crate) fn names<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    Ok(Option::<Names>::deserialize(from)?.map(|names| names.0))
}

/// Reads an optional value. `null` and `""` give the default, like a missing field.
pub(crate) fn optional<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned + Default,
{
    match Box::<RawValue>::deserialize(from)?.get() {
        "null" | EMPTY => Ok(T::default()),
        json => serde_json::from_str(json).map_err(Error::custom),
    }
}

/// Reads an optional [`Name`].
pub(crate) fn name<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(optional::<_, Option<Name>>(from)?.map(|name| name.0))
}

/// Reads an optional count; see [`parse_count`].
pub(crate) fn count<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    scalar(from, parse_count, "a whole number that is not negative")
}

/// Reads a switch that is off by default; see [`parse_switch`].
pub(crate) fn switch<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    Ok(optional_switch(from)?.unwrap_or(false))
}

/// Reads a switch without a default; see [`parse_switch`].
pub(crate) fn optional_switch<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<bool>, D::Error> {
    scalar(from, parse_switch, "true or false")
}

/// Reads an optional JSON value with the parser for its text in a query.
fn scalar<'de, D: Deserializer<'de>, T>(
    from: D,
    parse: fn(&str) -> Option<T>,
    expected: &str,
) -> Result<Option<T>, D::Error> {
    let Some(json) = optional::<_, Option<Box<RawValue>>>(from)? else {
        return Ok(None);
    };
    let text = parse_name::<D::Error>(json.get());
    let value = parse(text.as_deref().unwrap_or(json.get())).map(Some);
    value.ok_or_else(|| Error::custom(format_args!("invalid value, expected {expected}")))
}

/// Parses `10` or `10.0`. A count that is too large for the result becomes the largest one.
pub(crate) fn parse_count(text: &str) -> Option<u32> {
    let digits = text.strip_suffix(".0").unwrap_or(text);
    is_digits(digits).then(|| digits.parse().unwrap_or(u32::MAX))
}

/// Parses `true`, `false`, `1` or `0`. Python and C# write `True` and `False` into a query.
pub(crate) fn parse_switch(text: &str) -> Option<bool> {
    match text {
        "true" | "True" | "1" => Some(true),
        "false" | "False" | "0" => Some(false),
        _ => None,
    }
}

/// The error for a namespace that a caller has probably computed by accident.
pub(crate) const EMPTY_NAMESPACE: &str =
    "namespace is null or empty; expected: a name such as \"/\"";

/// Reads a namespace. Only an absent one means `/`.
pub(crate) fn given_namespace<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    optional::<_, Option<String>>(from)?.ok_or_else(|| Error::custom(EMPTY_NAMESPACE))
}

/// Adds the leading slash to a namespace that lacks it, as `io.of` of the Node.js server does.
pub(crate) fn namespace(name: impl Into<String>) -> String {
    let mut name = name.into();
    if !name.starts_with('/') {
        name.insert(0, '/');
    }
    name
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_numeric_name_equals_its_decimal_string() {
        for (json, expected) in [
            ("42", "42"),
            ("42.0", "42"),
            ("-7", "-7"),
            ("1.5", "1.5"),
            ("25000000000000000001", "25000000000000000001"),
            ("9007199254740993", "9007199254740993"),
            (r#""42""#, "42"),
        ] {
            let name: Name = serde_json::from_str(json).unwrap();
            assert_eq!(name.0, expected);
        }
        for json in ["true", "[42]", "{}"] {
            assert!(serde_json::from_str::<Name>(json).is_err(), "{json}");
        }
    }
}
