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
        // The body may have ended because `over` completed, so `over` is checked after the body.
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if let Some(over) = &mut self.over
            && over.poll_unpin(cx).is_ready()
        {
            self.over = None;
            self.body = Body::empty();
            let trailers = self.trailers.take();
            return Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))));
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use tokio::sync::oneshot;

    use super::*;

    /// Revocation ends the request, so the handler ends the response normally. That can happen on
    /// another thread, at any moment during a poll.
    #[tokio::test]
    async fn a_body_that_ends_during_revocation_still_sends_the_trailers() {
        let (end, ended) = oneshot::channel();
        let mut end = Some(end);
        let body = Body::from_stream(stream::poll_fn(move |_| {
            end.take().unwrap().send(()).unwrap();
            Poll::Ready(None::<Result<Bytes, axum::Error>>)
        }));
        let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 16.into())]);
        let mut body = until(body, ended.map(drop), Some(trailers.clone()));
        let frame = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await;
        let frame = frame.expect("the body ended without trailers").unwrap();
        assert_eq!(frame.into_trailers().unwrap(), trailers);
    }
}
