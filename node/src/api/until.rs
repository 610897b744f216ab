//! Ends streams and unfinished uploads when a future completes, because their token was revoked or
//! the node has stopped.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::HeaderMap;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};

/// Runs a request. Fails with the output of `over` if that completes while the body is still
/// being received. A handler drops the body before it acts, so such a request has not been applied.
pub(super) async fn upload_until<F: Future, E>(
    request: Request,
    over: impl Future<Output = E>,
    run: impl FnOnce(Request) -> F,
) -> Result<F::Output, E> {
    if request.body().is_end_stream() {
        return Ok(run(request).await);
    }
    let marker = Arc::new(());
    let upload = Arc::downgrade(&marker);
    // The body owns the marker through this closure. `map_frame` would hide the body's length.
    let own_marker = move |error: axum::Error| {
        let _marker = &marker;
        error.into_inner()
    };
    let request = request.map(|body| Body::new(body.map_err(own_marker)));
    let interrupted = over.map(|why| (upload.strong_count() > 0).then_some(why));
    tokio::select! {
        biased;
        Some(why) = interrupted => Err(why),
        output = run(request) => Ok(output),
    }
}

/// How an interrupted stream ends.
pub(super) enum Ending {
    /// Like a complete body.
    Complete,
    /// With these trailers.
    Trailers(HeaderMap),
    /// With an error, so that the caller cannot mistake a part of a file for the whole.
    Aborted,
}

impl Ending {
    /// Ends a gRPC stream with a status.
    pub(super) fn with_status(status: &tonic::Status) -> Self {
        let mut trailers = HeaderMap::new();
        let added = status.add_header(&mut trailers);
        added.expect("the status message is ASCII");
        Self::Trailers(trailers)
    }
}

struct Until {
    /// Replaced with an empty body when `over` completes, which drops the producer.
    body: Body,
    over: Option<BoxFuture<'static, Ending>>,
}

/// Streams `body` until `over` completes.
pub(super) fn until(body: Body, over: impl Future<Output = Ending> + Send + 'static) -> Body {
    let over = Some(over.boxed());
    Body::new(Until { body, over })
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
            && let Poll::Ready(ending) = over.poll_unpin(cx)
        {
            self.over = None;
            self.body = Body::empty();
            return Poll::Ready(match ending {
                Ending::Complete => None,
                Ending::Trailers(trailers) => Some(Ok(Frame::trailers(trailers))),
                Ending::Aborted => Some(Err(axum::Error::new("the API token was revoked"))),
            });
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

    #[tokio::test]
    async fn a_request_whose_body_has_arrived_is_not_interrupted() {
        let (end, ended) = oneshot::channel();
        let handler = |request: Request| async {
            request.into_body().collect().await.unwrap();
            end.send(()).unwrap();
            tokio::task::yield_now().await;
        };
        let outcome = upload_until(Request::new("{}".into()), ended.map(drop), handler).await;
        assert_eq!(outcome, Ok(()));
    }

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
        let ending = Ending::Trailers(trailers.clone());
        let mut body = until(body, ended.map(|_| ending));
        let frame = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await;
        let frame = frame.expect("the body ended without trailers").unwrap();
        assert_eq!(frame.into_trailers().unwrap(), trailers);
    }
}
