//! Builds a namespace's handler from typed functions and middlewares.
//!
//! - `builder`: [`Namespace`], which registers handlers and middlewares.
//! - `handlers`: the function signatures that can serve as handlers.
//! - `call`: the connects and events that middlewares see.
//! - `middleware`: `tower` layers and [`from_fn`].
//! - `routes`: dispatches connects and events at run time.

mod builder;

mod handlers;

mod call;
mod middleware;

mod routes;

#[cfg(test)]
mod tests;

pub use builder::{Namespace, NamespaceError};
pub use call::{Call, Connect, Outcome};
pub use handlers::{
    ConnectHandler, DisconnectHandler, EventHandler, ExpireHandler, FromEvent, IntoOutcome, Reply,
    ServerHandler,
};
pub use middleware::{ConnectNext, EventNext, FromFn, FromFnLayer, Next, from_fn};
pub use routes::Routes;
