//! The released admission methods of [`Handler`], and the released [`Opener`].
//!
//! A released program implements `admit`, `decide` or `decide_with`, and may call any of them on a
//! handler that it wraps. Their defaults therefore call each other in a ring.

use std::any::type_name;
use std::cell::Cell;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::callbacks::{SharedCallbacks, callbacks};
use super::namespaces::{Namespaces, Resolver};
use super::{Admission, ConnectRequest, Handler, Known, Rejection, SharedHandler, Unadmitted};

tokio::task_local! {
    /// The type and address of the handler whose default `admit` is running. This detects a handler
    /// that implements none of the methods.
    static IN_DEFAULT_ADMIT: (&'static str, usize);
    /// Carries [`Unadmitted::Later`] through `admit`, whose result cannot express it.
    static IS_TEMPORARY: Cell<bool>;
}

/// The default of `Handler::decide`, given the handler's `admit`.
pub(super) async fn decide(
    admitting: BoxFuture<'_, Result<Admission, Rejection>>,
) -> Result<Admission, Unadmitted> {
    let deciding = async {
        match admitting.await {
            Err(_) if IS_TEMPORARY.with(Cell::get) => Err(Unadmitted::Later),
            admitted => admitted.map_err(Unadmitted::Rejected),
        }
    };
    IS_TEMPORARY.scope(Cell::new(false), deciding).await
}

/// The default of `Handler::admit`.
pub(super) async fn admit<H: Handler + ?Sized>(
    handler: &H,
    request: &ConnectRequest<'_>,
) -> Result<Admission, Rejection> {
    let this = (type_name::<H>(), std::ptr::from_ref(handler).addr());
    if IN_DEFAULT_ADMIT.try_with(|outer| *outer == this) == Ok(true) {
        tracing::error!(
            handler = this.0,
            "a handler does not implement `decide_with`"
        );
        return Err(Rejection::internal());
    }
    let deciding = handler.decide_with(request, Known::default());
    match IN_DEFAULT_ADMIT.scope(this, deciding).await {
        Ok(decision) => Ok(decision.admission),
        Err(Unadmitted::Rejected(rejection)) => Err(rejection),
        Err(Unadmitted::Later) => {
            // The variable is unset if the caller is not the default `decide`.
            IS_TEMPORARY
                .try_with(|flag| flag.set(true))
                .unwrap_or_default();
            Err(Rejection::internal())
        }
    }
}

/// Provides handlers for namespaces that are opened while the node runs.
pub trait Opener: Send + Sync + 'static {
    /// Returns the handler of a namespace that is being served, or will be again shortly.
    fn open(&self, name: &str) -> Option<SharedHandler>;

    /// Returns a fallback handler for a namespace that nothing else has opened, because a backend
    /// may still come to serve it.
    fn open_at_last(&self, name: &str) -> Option<SharedHandler>;
}

impl Resolver for Arc<dyn Opener> {
    fn resolve(&self, name: &str) -> Option<SharedCallbacks> {
        self.open(name).map(callbacks)
    }

    fn last_resort(&self, name: &str) -> Option<SharedCallbacks> {
        self.open_at_last(name).map(callbacks)
    }

    fn knows(&self, name: &str) -> bool {
        self.open_at_last(name).is_some()
    }
}

impl Namespaces {
    /// Consults `opener` for namespaces that are not opened by name: once before the patterns, and
    /// again if nothing else matches.
    #[must_use]
    pub fn open_from(self, opener: Arc<dyn Opener>) -> Self {
        self.with_resolver(opener)
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use serde_json::Value;

    use super::*;
    use crate::socketio::testing::handshake;
    use crate::socketio::{Ack, Decision, Event, Socket};

    /// Defines a handler that ignores all events and has the given methods.
    macro_rules! handler {
        ($name:ident { $($method:tt)* }) => {
            struct $name;

            #[async_trait]
            impl Handler for $name {
                $($method)*
                async fn on_connect(&self, _: &Socket) {}
                async fn on_event(&self, _: &Socket, _: Event, _: Option<Ack>) {}
                async fn on_disconnect(&self, _: &Socket, _: &str) {}
            }
        };
    }

    handler!(Current {
        async fn decide_with(
            &self,
            request: &ConnectRequest<'_>,
            _: Known<'_>,
        ) -> Result<Decision, Unadmitted> {
            let mut decision = Decision::default();
            decision.admission.identity = Some(request.namespace.to_owned());
            Ok(decision)
        }
    });
    handler!(Released {
        async fn admit(&self, request: &ConnectRequest<'_>) -> Result<Admission, Rejection> {
            Current.admit(request).await
        }
    });
    handler!(Incomplete {});
    handler!(Overloaded {
        async fn decide_with(
            &self,
            _: &ConnectRequest<'_>,
            _: Known<'_>,
        ) -> Result<Decision, Unadmitted> {
            Err(Unadmitted::Later)
        }
    });

    /// Asks another handler of the same type through the released method.
    struct Nested(Option<Box<Nested>>);

    #[async_trait]
    impl Handler for Nested {
        async fn decide_with(
            &self,
            request: &ConnectRequest<'_>,
            _: Known<'_>,
        ) -> Result<Decision, Unadmitted> {
            let Some(inner) = &self.0 else {
                return Ok(Decision::default());
            };
            let admitted = inner.admit(request).await;
            admitted.map(Decision::from).map_err(Unadmitted::Rejected)
        }
        async fn on_connect(&self, _: &Socket) {}
        async fn on_event(&self, _: &Socket, _: Event, _: Option<Ack>) {}
        async fn on_disconnect(&self, _: &Socket, _: &str) {}
    }

    /// Returns the identity that each of the three methods yields, or `None` for an error.
    async fn identities(handler: &dyn Handler) -> [Option<String>; 3] {
        let request = ConnectRequest {
            namespace: "/ann",
            auth: &Value::Null,
            handshake: &Arc::new(handshake()),
        };
        let decision = handler.decide_with(&request, Known::default()).await;
        [
            decision.ok().map(|decision| decision.admission),
            handler.decide(&request).await.ok(),
            handler.admit(&request).await.ok(),
        ]
        .map(|admission| admission.map(|admission| admission.identity.unwrap_or_default()))
    }

    #[tokio::test]
    async fn the_released_methods_and_decide_with_reach_each_other() {
        let ann = ["/ann"; 3].map(|name| Some(name.to_owned()));
        assert_eq!(identities(&Current).await, ann);
        assert_eq!(identities(&Released).await, ann);
    }

    #[tokio::test]
    async fn a_temporary_failure_stays_temporary_through_the_released_decide() {
        let request = ConnectRequest {
            namespace: "/",
            auth: &Value::Null,
            handshake: &Arc::new(handshake()),
        };
        let outcome = Overloaded.decide(&request).await;
        assert!(matches!(outcome, Err(Unadmitted::Later)), "{outcome:?}");
        let outcome = Incomplete.decide(&request).await;
        assert!(
            matches!(outcome, Err(Unadmitted::Rejected(_))),
            "{outcome:?}"
        );
    }

    #[tokio::test]
    async fn a_handler_may_ask_another_handler_of_its_own_type() {
        let nested = Nested(Some(Box::new(Nested(None))));
        assert!(identities(&nested).await.iter().all(Option::is_some));
    }

    #[tokio::test]
    async fn a_handler_that_does_not_decide_rejects_every_client() {
        assert_eq!(identities(&Incomplete).await, [None, None, None]);
    }
}
