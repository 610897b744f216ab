//! An HTTP body that ends when a future completes. It ends streams whose token was revoked.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::HeaderMap;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::{Frame, SizeHint};

struct Until {
    /// Replaced with an empty body when `over` completes, which drops the producer.
    body: Body,
    over: Option<BoxFuture<'static, ()>>,
    /// Sent when `over` completes.
    trailers: Option<HeaderMap>,
}

/// Streams `body` until `over` completes, then sends `trailers`.
pub(super) fn until(
    body: Body,
    over: impl Future<Output = ()> + Send + 'static,
    trailers: Option<HeaderMap>,
) -> Body {
    Body::new(Until {
        body,
        over: Some(over.boxed()),
        trailers,
    })
}

impl HttpBody for Until {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(over) = &mut self.over
            && over.poll_unpin(cx).is_ready()
        {
            self.over = None;
            self.body = Body::empty();
            let trailers = self.trailers.take();
            return Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
