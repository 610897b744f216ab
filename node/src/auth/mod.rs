//! Authentication and authorization of clients.
//!
//! - `tokens`: finds a client's token and the keys that verify it.
//! - `jwt`: verifies a JSON Web Token.
//! - `policy`: turns verified claims into permissions.

pub mod jwt;
pub(crate) mod policy;
pub(crate) mod tokens;
