//! Detects clients that keep polling a session that no longer exists.
//!
//! The .NET polling client ignores the response status. After an "unknown session" error it polls
//! again immediately, forever. It reconnects only if a request fails, so it gets a truncated body.
//! The response's head must be sent, or a proxy would mark the node as failed.

use std::collections::VecDeque;
use std::io;

use axum::body::{Body, HttpBody};
use futures_util::{StreamExt, TryStreamExt, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{Method, Request, Response};
use parking_lot::Mutex;
use roomcast_engine::Sid;
use roomcast_types::limits;

/// Whether a request looks like a poll of the .NET client, which gives each GET an empty text body.
pub(super) fn ignores_status<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    request.method() == Method::GET
        && content_type.is_some_and(|value| value == "text/plain; charset=utf-8")
}

/// Makes the connection close one byte before the announced end of the response.
pub(super) fn truncate(mut response: Response<Body>) -> Response<Body> {
    let length = response.body().size_hint().lower() + 1;
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    let failure = stream::once(async {
        // hyper flushes the response when its body is pending, but not when its body fails.
        tokio::task::yield_now().await;
        Err(io::Error::other("client keeps polling an unknown session"))
    });
    response.map(|body| {
        let data = body.into_data_stream().map_err(io::Error::other);
        Body::from_stream(data.chain(failure))
    })
}

/// The most recently requested unknown sids, with their request counts.
#[derive(Debug, Default)]
pub(super) struct UnknownSids(Mutex<VecDeque<(Sid, u32)>>);

impl UnknownSids {
    /// Counts a request for an unknown sid. Returns true if the client keeps ignoring the error.
    pub(super) fn record_request(&self, sid: Sid) -> bool {
        let mut sids = self.0.lock();
        if let Some((_, count)) = sids.iter_mut().find(|(known, _)| *known == sid) {
            *count = count.saturating_add(1);
            return *count > limits::UNKNOWN_SID_ANSWERS_MAX;
        }
        if sids.len() == limits::UNKNOWN_SIDS_MAX {
            sids.pop_front();
        }
        sids.push_back((sid, 1));
        false
    }
}
