//! Whether the token that a client brings is genuine. What it allows is for others to say.
//!
//! In reading order: where a client has its token; who verifies it; a provider's keys, and how they
//! are fetched; what was verified before.

mod source;

mod tokens;

mod fetch;
mod provider;

mod proven;

use std::time::Duration;

pub(crate) use crate::auth::jwt::Verified;
pub(crate) use tokens::{Tokens, Unverified};

/// How long a token is still accepted after it has expired, to allow for clock skew.
pub(crate) const LEEWAY: Duration = Duration::from_secs(crate::auth::jwt::LEEWAY_S);
