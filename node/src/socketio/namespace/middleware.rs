//! Middlewares for connects and events: `tower` layers, and an adapter for async functions.

use std::fmt;
use std::future::Future;
use std::task::{Context, Poll};

use tower::util::{BoxCloneSyncService, ServiceExt};
use tower::{Layer, Service};

use super::call::{Call, Connect};
use crate::socketio::Answer;
use crate::socketio::handler::{Admission, Rejection};
use crate::socketio::refusal::Refusal;

/// The middleware stack for connects.
pub(super) type ConnectService = BoxCloneSyncService<Connect, Admission, Rejection>;
/// The middleware stack for events, which ends in their handlers.
pub(super) type EventService = BoxCloneSyncService<Call, Option<Answer>, Refusal>;

/// The [`Next`] of a connect middleware.
pub type ConnectNext = Next<Connect, Admission, Rejection>;
/// The [`Next`] of an event middleware.
pub type EventNext = Next<Call, Option<Answer>, Refusal>;

/// The remaining middlewares and the handler. See [`from_fn`].
pub struct Next<Request, Response, Error>(BoxCloneSyncService<Request, Response, Error>);

impl<Request, Response, Error> Next<Request, Response, Error> {
    /// Passes the request on. A middleware that does not call this must reject, acknowledge or drop
    /// the request itself.
    ///
    /// # Errors
    /// The error of a later middleware or of the handler.
    pub async fn run(self, request: Request) -> Result<Response, Error> {
        self.0.oneshot(request).await
    }
}

impl<Request, Response, Error> fmt::Debug for Next<Request, Response, Error> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Next")
    }
}

/// Creates a middleware from an async function, like `use` in Socket.IO.
///
/// ```
/// use roomcast::{Call, Connect, ConnectNext, EventNext, Namespace, Refusal, Rejection, from_fn};
///
/// let chat = Namespace::new()
///     .connect_layer(from_fn(|mut connect: Connect, next: ConnectNext| async move {
///         let name = connect.auth["name"].as_str().ok_or(Rejection::new("who are you?"))?;
///         connect.admission.identity = Some(name.to_owned());
///         next.run(connect).await
///     }))
///     .event_layer(from_fn(|call: Call, next: EventNext| async move {
///         if call.socket.identity() == Some("guest") && call.event.name == "publish" {
///             return Err(Refusal::forbidden("guests may not publish"));
///         }
///         next.run(call).await
///     }));
/// ```
pub fn from_fn<F>(middleware: F) -> FromFnLayer<F> {
    FromFnLayer(middleware)
}

/// The `tower` layer that [`from_fn`] returns.
#[derive(Clone)]
pub struct FromFnLayer<F>(F);

impl<F> fmt::Debug for FromFnLayer<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FromFnLayer")
    }
}

impl<F: Clone, S> Layer<S> for FromFnLayer<F> {
    type Service = FromFn<F, S>;

    fn layer(&self, inner: S) -> Self::Service {
        FromFn {
            middleware: self.0.clone(),
            inner,
        }
    }
}

/// The `tower` service that a [`FromFnLayer`] creates.
#[derive(Clone)]
pub struct FromFn<F, S> {
    middleware: F,
    inner: S,
}

impl<F, S> fmt::Debug for FromFn<F, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FromFn")
    }
}

impl<F, S, Request, R> Service<Request> for FromFn<F, S>
where
    S: Service<Request> + Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
    F: Fn(Request, Next<Request, S::Response, S::Error>) -> R,
    R: Future<Output = Result<S::Response, S::Error>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = R;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        // `Next::run` polls the inner service, if the function calls it.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> R {
        let next = Next(BoxCloneSyncService::new(self.inner.clone()));
        (self.middleware)(request, next)
    }
}

/// Wraps a service in a layer, and converts the layer's errors to the service's error type.
pub(super) fn wrap<L, Request, Response, Error>(
    layer: &L,
    inner: BoxCloneSyncService<Request, Response, Error>,
) -> BoxCloneSyncService<Request, Response, Error>
where
    L: Layer<BoxCloneSyncService<Request, Response, Error>>,
    L::Service: Service<Request, Response = Response> + Clone + Send + Sync + 'static,
    <L::Service as Service<Request>>::Error: Into<Error>,
    <L::Service as Service<Request>>::Future: Send + 'static,
    Request: 'static,
    Response: 'static,
    Error: 'static,
{
    BoxCloneSyncService::new(layer.layer(inner).map_err(Into::into))
}
