//! A body that ends when the right to it does.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::HeaderMap;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::{Frame, SizeHint};

/// See the module's text.
struct Until {
    /// Empty once it is over: what feeds it is dropped then.
    body: Body,
    over: Option<BoxFuture<'static, ()>>,
    /// What is said at the end.
    trailers: Option<HeaderMap>,
}

/// The body until `over`, then these trailers.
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
