//! Encodes the response of `Follow`.
//!
//! tonic's encoder keeps a buffer for the largest message of each stream, and only the server could
//! drop it. The handler therefore returns an empty stream, and [`replace_body`] sends this one.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use roomcast_proto::api::Followed;

use crate::api::messages::{self, GRPC_PREFIX_BYTES};
use crate::api::paced::paced;
use crate::socketio::{Code, Follow, Refusal};

/// The extension of a response that has its real body. An extension must be `Clone` and `Sync`.
#[derive(Clone)]
pub(super) struct FollowBody(Arc<Mutex<Body>>);

impl FollowBody {
    /// Streams until the consumer disconnects or an error occurs. After an error, the consumer
    /// resumes from its last offset.
    pub(super) fn new(follow: Follow) -> Self {
        let pool = Arc::clone(follow.page_pool());
        let frames = stream::unfold(Some(follow), |follow| async {
            let mut follow = follow?;
            let (frame, follow) = match follow.next_with_source().await {
                Ok(followed) => (message(&messages::followed(followed)), Some(follow)),
                Err(error) => (trailers(&error.into()), None),
            };
            Some((Ok::<_, Infallible>(frame), follow))
        });
        let stalled = trailers(&Refusal::new(Code::Unavailable, messages::STALLED_STREAM));
        let body = paced(Body::new(StreamBody::new(frames)), &pool, Ok(stalled));
        Self(Arc::new(Mutex::new(body)))
    }
}

pub(super) async fn replace_body(mut response: Response) -> Response {
    if let Some(FollowBody(body)) = response.extensions_mut().remove() {
        *response.body_mut() = std::mem::take(&mut *body.lock());
    }
    response
}

fn message(followed: &Followed) -> Frame<Bytes> {
    let length = followed.encoded_len();
    let mut data = Vec::with_capacity(GRPC_PREFIX_BYTES + length);
    // The message is not compressed.
    data.push(0);
    data.extend((length as u32).to_be_bytes());
    followed.encode(&mut data).expect("a vector grows");
    Frame::data(data.into())
}

fn trailers(refusal: &Refusal) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    let added = messages::refusal_status(refusal).add_header(&mut trailers);
    added.expect("the status message is percent-encoded");
    Frame::trailers(trailers)
}
