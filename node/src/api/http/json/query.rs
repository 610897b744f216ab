//! Converts the query parameters of the read operations to the protobuf messages.

use roomcast_proto::api;

use crate::api::http::error::HttpError;
use crate::api::http::parameters::{Parameters, RawQuery};
use crate::socketio::Refusal;

pub(super) fn fetch_sockets(given: RawQuery) -> Result<api::FetchSocketsRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let request = api::FetchSocketsRequest {
        namespace: query.namespace()?,
        target: Some(api::Target {
            rooms: query.all("room"),
            all: query.flag("all", false)?,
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
        namespace: query.namespace()?,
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

/// Also returns whether the rooms without members are requested.
pub(super) fn rooms(given: RawQuery) -> Result<(api::RoomsRequest, bool), HttpError> {
    let mut query = Parameters::of(given)?;
    let request = api::RoomsRequest {
        namespace: query.namespace()?,
        after: query.text("after")?,
        limit: query.limit()?,
        search: query.text("search")?,
    };
    let with_events = query.flag("events", false)?;
    query.end()?;
    Ok((request, with_events))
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
        namespace: query.namespace()?,
        room: query.text("room")?,
        from,
        before: query.text("before")?,
        limit: query.limit()?,
        event: String::new(),
    };
    query.end()?;
    Ok(request)
}

/// Returns the namespace and the offset.
pub(super) fn event(given: RawQuery) -> Result<(String, String), HttpError> {
    let mut query = Parameters::of(given)?;
    let request = (query.namespace()?, query.text("offset")?);
    query.end()?;
    Ok(request)
}

/// `last` is the `Last-Event-ID` header. It overrides `after`, which is from the first request.
pub(super) fn follow(given: RawQuery, last: &str) -> Result<api::FollowRequest, HttpError> {
    let mut query = Parameters::of(given)?;
    let after = query.text("after")?;
    let request = api::FollowRequest {
        namespace: query.namespace()?,
        rooms: query.all("room"),
        all: query.flag("all", false)?,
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
