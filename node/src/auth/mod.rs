//! Authenticates clients by their tokens, and decides what they may do.
//!
//! - `rules`: what one version of the document says about clients.
//! - `authenticator`: holds the current rules, and decides whether a client needs a token.
//! - `session_token`: tracks a socket's token.
//! - `tokens`: finds a client's token, and selects the keys that verify it.
//! - `namespace_query`: keeps a Socket.IO 2 socket from repeating an earlier token.
//! - `jwt`: validates a token's claims and verifies its signature.
//! - `policy`: turns verified claims into rights in rooms.
//! - `room_token`: reads a token that grants rights in one room.
//! - `revocation`: describes which tokens to revoke.
//!
//! This module knows nothing about sockets or handlers. `socketio` and `pubsub` call it.
//!
//! # The path of a token
//!
//! 1. `socketio::connect` receives a CONNECT packet and calls [`Authenticator::authenticate`].
//! 2. [`tokens::TokenVerifier`] takes the token from `auth.token`, the `Authorization` header or a
//!    cookie. A client without a token is a guest, or is rejected.
//! 3. Unless the token is cached, [`jwt`] checks its times and audience. It then verifies the
//!    signature with keys from the document or from the token's OpenID provider.
//! 4. `socketio::connect` passes the verified claims to the namespace's `Handler::decide_with`.
//!    Before any handler, `pubsub::authorizer` rejects a client that the policy excludes.
//! 5. The built-in handler's `pubsub::authorizer` substitutes the claims into the [`policy`]. The
//!    resulting [`policy::Grants`] decide the client's rooms, and authorize each later event.
//! 6. `socketio::connect` writes the session to the log, with the token's `jti` and `iat`. The
//!    state machine rejects a revoked token there.
//! 7. The socket holds a [`SessionToken`]. `socketio::connection` closes the connection when the
//!    token expires or is revoked, and accepts fresh tokens before that. A fresh token passes
//!    steps 3, 5 and 6 too.

mod authenticator;
pub mod jwt;
pub(crate) mod namespace_query;
pub(crate) mod policy;
mod revocation;
mod room_token;
mod rules;
mod session_token;
pub(crate) mod tokens;

pub(crate) use authenticator::Authenticator;
pub use revocation::Revocation;
pub(crate) use revocation::{TokenLifetime, session_key};
pub(crate) use room_token::GrantTerms;
pub(crate) use rules::AccessRules;
pub(crate) use session_token::SessionToken;
