//! Parses query parameters. Unknown names are errors, and only list parameters may repeat.

use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use roomcast_proto::api;

use crate::api::http::error::HttpError;
use crate::socketio::Refusal;
use crate::spelling;

/// The query as axum extracts it.
pub(in crate::api::http) type RawQuery = Result<Query<Vec<(String, String)>>, QueryRejection>;

/// The query parameters that have not been consumed yet.
pub(in crate::api::http) struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(in crate::api::http) fn of(given: RawQuery) -> Result<Self, HttpError> {
        let Query(pairs) = given?;
        Ok(Self(pairs))
    }

    /// Takes all values of a list parameter.
    fn all(&mut self, name: &str) -> Vec<String> {
        let found = self.0.extract_if(.., |(given, _)| given == name);
        found.map(|(_, value)| value).collect()
    }

    /// Takes a parameter that may occur at most once. An empty value counts as absent.
    pub(in crate::api::http) fn one(&mut self, name: &str) -> Result<Option<String>, Refusal> {
        let mut all = self.all(name);
        match all.len() {
            0 | 1 => Ok(all.pop().filter(|value| !value.is_empty())),
            _ => Err(Refusal::invalid(format!("{name} is given more than once"))),
        }
    }

    fn text(&mut self, name: &str) -> Result<String, Refusal> {
        Ok(self.one(name)?.unwrap_or_default())
    }

    pub(in crate::api::http) fn number(&mut self, name: &str) -> Result<Option<u32>, Refusal> {
        let Some(text) = self.one(name)? else {
            return Ok(None);
        };
        let number = spelling::parse_count(&text);
        let no_number = || Refusal::invalid(format!("{name} is not a valid number"));
        number.map(Some).ok_or_else(no_number)
    }

    pub(in crate::api::http) fn flag(&mut self, name: &str, absent: bool) -> Result<bool, Refusal> {
        match self.one(name)?.as_deref() {
            None => Ok(absent),
            Some(text) => spelling::parse_switch(text)
                .ok_or_else(|| Refusal::invalid(format!("{name} must be true or false"))),
        }
    }

    /// Takes the page size, which must be at least 1. Returns 0 if it is absent.
    pub(in crate::api::http) fn limit(&mut self) -> Result<u32, Refusal> {
        match self.number("limit")? {
            Some(0) => Err(Refusal::invalid("limit must be at least 1")),
            limit => Ok(limit.unwrap_or(0)),
        }
    }

    /// Rejects any remaining parameter, so that a misspelt name is not silently ignored.
    pub(in crate::api::http) fn end(self) -> Result<(), Refusal> {
        match self.0.first() {
            Some((name, _)) => Err(Refusal::invalid(format!(
                "unknown query parameter {name:?}"
            ))),
            None => Ok(()),
        }
    }
}

pub(super) fn fetch_sockets(given: RawQuery) -> Result<api::FetchSocketsRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let request = api::FetchSocketsRequest {
        namespace: query.text("namespace")?,
        target: Some(api::Target {
            rooms: query.all("room"),
            except: query.all("except"),
        }),
        after: query.text("after")?,
        limit: query.limit()?,
        search: query.text("search")?,
    };
    query.end()?;
    Ok(request)
}

pub(super) fn members(given: RawQuery) -> Result<api::MembersRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let request = api::MembersRequest {
        namespace: query.text("namespace")?,
        room: query.text("room")?,
        after: query.text("after")?,
        limit: query.number("limit")?,
        away: query.flag("away", false)?,
    };
    query.end()?;
    Ok(request)
}

pub(super) fn revocations(given: RawQuery) -> Result<api::RevocationsRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let request = api::RevocationsRequest {
        after: query.text("after")?,
        limit: query.limit()?,
    };
    query.end()?;
    Ok(request)
}

pub(super) fn rooms(given: RawQuery) -> Result<api::RoomsRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let request = api::RoomsRequest {
        namespace: query.text("namespace")?,
        after: query.text("after")?,
        limit: query.limit()?,
        search: query.text("search")?,
    };
    query.end()?;
    Ok(request)
}

pub(super) fn history(given: RawQuery) -> Result<api::HistoryRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let from = match (query.one("after")?, query.number("last")?) {
        (Some(_), Some(_)) => {
            return Err(Refusal::invalid("after and last cannot be used together").into());
        }
        (Some(after), None) => Some(api::history_request::From::After(after)),
        (None, Some(last)) => Some(api::history_request::From::Last(last)),
        (None, None) => None,
    };
    let request = api::HistoryRequest {
        namespace: query.text("namespace")?,
        room: query.text("room")?,
        from,
        before: query.text("before")?,
        limit: query.limit()?,
    };
    query.end()?;
    Ok(request)
}

/// `last` is the `Last-Event-ID` header. It overrides `after`, which is from the first request.
pub(super) fn follow(given: RawQuery, last: &str) -> Result<api::FollowRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let after = query.text("after")?;
    let request = api::FollowRequest {
        namespace: query.text("namespace")?,
        rooms: query.all("room"),
        after: if last.is_empty() {
            after
        } else {
            last.to_owned()
        },
        events: query.flag("events", true)?,
        lifecycle: query.flag("lifecycle", true)?,
    };
    query.end()?;
    Ok(request)
}
