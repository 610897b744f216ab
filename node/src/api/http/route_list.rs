//! Routes as a list, because the tests cannot read the paths of a `Router`.

use axum::Router;
use axum::routing::MethodRouter;

/// Builds a router from a list of routes.
pub(super) fn all<S: Clone + Send + Sync + 'static>(
    routes: Vec<(&'static str, MethodRouter<S>)>,
) -> Router<S> {
    let routes = routes.into_iter();
    routes.fold(Router::new(), |router, (path, method)| {
        router.route(path, method)
    })
}
