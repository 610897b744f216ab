//! [`JoinOptions`]: the starting point and the room token of a join.

use std::fmt;

use serde_json::{Map, Value};

/// The options of [`Pubsub::join_with`](crate::Pubsub::join_with). A replay needs the `history`
/// permission.
#[derive(Clone, Default)]
#[non_exhaustive]
#[must_use]
pub struct JoinOptions {
    pub(crate) after: Option<String>,
    pub(crate) last: u32,
    pub(crate) token: Option<String>,
}

impl JoinOptions {
    /// No replay and no token.
    pub fn new() -> Self {
        Self::default()
    }

    /// Replays the retained events after `offset`, before the live ones.
    pub fn after(mut self, offset: impl Into<String>) -> Self {
        self.after = Some(offset.into());
        self
    }

    /// Replays the newest `count` events of each room, unless there is an [offset](Self::after).
    pub fn last(mut self, count: u32) -> Self {
        self.last = count;
        self
    }

    /// Sets the room token of a single room. To stay, join with a new token before it expires.
    /// [`token_rooms`](crate::SubscriptionBuilder::token_rooms) does that automatically.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Omits unused options. Without any, the request has no second argument.
    pub(super) fn to_json(&self) -> Option<Value> {
        let options = [
            ("after", self.after.clone().map(Value::from)),
            ("last", (self.last > 0).then(|| self.last.into())),
            ("token", self.token.clone().map(Value::from)),
        ];
        let used: Map<_, _> = options
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?)))
            .collect();
        (!used.is_empty()).then(|| used.into())
    }
}

impl fmt::Debug for JoinOptions {
    /// Omits the token, which is a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinOptions")
            .field("after", &self.after)
            .field("last", &self.last)
            .finish_non_exhaustive()
    }
}
