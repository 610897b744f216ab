//! Parses query parameters. Unknown names are errors, and only list parameters may repeat.

use axum::extract::Query;
use axum::extract::rejection::QueryRejection;

use super::error::HttpError;
use crate::socketio::Refusal;
use crate::spelling;

/// The query as axum extracts it.
pub(super) type RawQuery = Result<Query<Vec<(String, String)>>, QueryRejection>;

/// A query that is being parsed.
pub(super) struct Parameters {
    /// The parameters that have not been consumed yet.
    pairs: Vec<(String, String)>,
    /// The names that the route accepts. They are recorded only while an error is possible.
    known: Vec<&'static str>,
}

impl Parameters {
    pub(super) fn of(given: RawQuery) -> Result<Self, HttpError> {
        let Query(pairs) = given?;
        let known = Vec::new();
        Ok(Self { pairs, known })
    }

    /// Takes all values of a list parameter.
    pub(super) fn all(&mut self, name: &'static str) -> Vec<String> {
        let found = self.pairs.extract_if(.., |(given, _)| given == name);
        let values = found.map(|(_, value)| value).collect();
        if !self.pairs.is_empty() {
            self.known.push(name);
        }
        values
    }

    /// Takes a parameter that may occur at most once. An empty value counts as absent.
    pub(super) fn one(&mut self, name: &'static str) -> Result<Option<String>, Refusal> {
        let mut all = self.all(name);
        match all.len() {
            0 | 1 => Ok(all.pop().filter(|value| !value.is_empty())),
            _ => Err(Refusal::invalid(format!("{name} is given more than once"))),
        }
    }

    pub(super) fn text(&mut self, name: &'static str) -> Result<String, Refusal> {
        Ok(self.one(name)?.unwrap_or_default())
    }

    /// Takes the namespace of an operation. Only an absent one means `/`.
    pub(super) fn namespace(&mut self) -> Result<String, Refusal> {
        let is_empty = |(name, value): &(String, String)| name == "namespace" && value.is_empty();
        match self.pairs.iter().any(is_empty) {
            true => Err(Refusal::invalid(spelling::EMPTY_NAMESPACE)),
            false => self.text("namespace"),
        }
    }

    pub(super) fn number(&mut self, name: &'static str) -> Result<Option<u32>, Refusal> {
        let Some(text) = self.one(name)? else {
            return Ok(None);
        };
        let number = spelling::parse_count(&text);
        let no_number = || Refusal::invalid(format!("{name} is not a valid number"));
        number.map(Some).ok_or_else(no_number)
    }

    pub(super) fn flag(&mut self, name: &'static str, absent: bool) -> Result<bool, Refusal> {
        match self.one(name)?.as_deref() {
            None => Ok(absent),
            Some(text) => spelling::parse_switch(text)
                .ok_or_else(|| Refusal::invalid(format!("{name} must be true or false"))),
        }
    }

    /// Takes the page size, which must be at least 1. Returns 0 if it is absent.
    pub(super) fn limit(&mut self) -> Result<u32, Refusal> {
        match self.number("limit")? {
            Some(0) => Err(Refusal::invalid("limit must be at least 1")),
            limit => Ok(limit.unwrap_or(0)),
        }
    }

    /// Rejects any remaining parameter, so that a misspelt name is not silently ignored.
    pub(super) fn end(self) -> Result<(), Refusal> {
        match self.pairs.first() {
            Some((name, _)) => Err(Refusal::invalid(format!(
                "unknown query parameter {name:?}; expected: {}",
                self.known.join(", ")
            ))),
            None => Ok(()),
        }
    }
}
