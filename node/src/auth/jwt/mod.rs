//! JSON Web Tokens (RFC 7519): what is in one, and whether it is genuine. Asks nobody: where keys
//! come from is its callers', and so is the time.
//!
//! In reading order: the keys; a token on its way from a text to what it proves; what its claims
//! have to say; a token of our own.

mod crypto;
mod der;
mod jwks;
mod keys;

mod token;

mod rules;

mod claims;

mod sign;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use claims::Claims;
pub(crate) use keys::{Keys, secret_lines};
pub use rules::Expected;
pub(crate) use rules::{EXPIRED, LEEWAY_S, Refused};
pub(crate) use sign::sign;
pub(crate) use token::{Proof, Unproven, Verified};
