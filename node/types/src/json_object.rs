//! Builds a JSON object around users' JSON text, whose long numbers `json!` would round.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

/// A JSON object whose fields are already encoded.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub struct JsonObject(BTreeMap<&'static str, Box<RawValue>>);

impl JsonObject {
    pub fn insert(&mut self, name: &'static str, value: impl Serialize) {
        self.0
            .insert(name, to_raw_value(&value).unwrap_or_default());
    }

    pub fn with(mut self, name: &'static str, value: impl Serialize) -> Self {
        self.insert(name, value);
        self
    }
}

impl fmt::Display for JsonObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}
