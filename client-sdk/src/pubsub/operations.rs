//! The pubsub operations. Each is one event with an acknowledgement.

use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::error::AckError;
use crate::event::Args;
use crate::pubsub::error::{ErrorCode, PubsubError};
use crate::pubsub::join::JoinOptions;
use crate::pubsub::response::{History, Joined, Members, Published, Response};
use crate::resume::SessionNumber;
use crate::socket::{AckPending, Socket};

/// Longer than the 5 s that a server waits for a leader before it rejects a request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Shorter than the server's default `resume_window` and `key_window`.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The `pubsub` operations of one namespace.
#[derive(Debug, Clone)]
pub struct Pubsub {
    pub(super) socket: Socket,
    timeout: Duration,
    pub(super) retry_timeout: Duration,
}

impl Socket {
    /// The operations of the server's built-in `pubsub` handler on this namespace.
    pub fn pubsub(&self) -> Pubsub {
        Pubsub {
            socket: self.clone(),
            timeout: TIMEOUT,
            retry_timeout: RETRY_TIMEOUT,
        }
    }
}

impl Pubsub {
    /// Sets the timeout for each operation that makes one attempt. The default is 10 s.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the total time for [`Pubsub::publish_with_retry`]. The default is 60 s. It must be
    /// shorter than the time for which the server remembers keys (`key_window`, 5 minutes).
    #[must_use]
    pub fn with_retry_timeout(mut self, timeout: Duration) -> Self {
        self.retry_timeout = timeout;
        self
    }

    /// For a request that is repeated until it succeeds. A repetition on the same connection
    /// queues after the first attempt, so a short timeout would only lengthen a backlog.
    pub(crate) fn patient(self) -> Self {
        self.with_timeout(RETRY_TIMEOUT)
    }

    /// Joins a room and returns the offset of the join. The socket receives all of the room's
    /// events after that offset.
    ///
    /// # Errors
    /// [`PubsubError`], like all operations here.
    pub async fn join(&self, room: &str) -> Result<String, PubsubError> {
        self.request("join", Args::from(room)).await?.offset()
    }

    /// Joins rooms with a starting point or a room token, for the current session.
    ///
    /// # Errors
    /// See [`Pubsub::join`].
    pub async fn join_with<R: Into<String>>(
        &self,
        rooms: impl IntoIterator<Item = R>,
        options: JoinOptions,
    ) -> Result<Joined, PubsubError> {
        let rooms: Vec<String> = rooms.into_iter().map(Into::into).collect();
        self.join_in(None, &rooms, &options).await.0
    }

    /// Also returns the server's retry time.
    pub(crate) async fn join_in(
        &self,
        session: Option<SessionNumber>,
        rooms: &[String],
        options: &JoinOptions,
    ) -> (Result<Joined, PubsubError>, Option<Duration>) {
        // A backend's own handler of `join` gets one room as a string, as from the other SDKs.
        let mut args = match rooms {
            [room] => vec![json!(room)],
            rooms => vec![json!(rooms)],
        };
        args.extend(options.to_json());
        let (response, retry_after) = self.attempt(session, "join", args.into()).await;
        (response.and_then(Response::decode), retry_after)
    }

    /// Leaves a room and returns the offset of the leave. The socket receives none of the room's
    /// events after that offset.
    ///
    /// # Errors
    /// See [`Pubsub::join`].
    pub async fn leave(&self, room: &str) -> Result<String, PubsubError> {
        self.request("leave", Args::from(room)).await?.offset()
    }

    /// Publishes an event to a room or to a [`Publish`] target. When this returns, the event is
    /// durable unless it is volatile.
    ///
    /// # Errors
    /// See [`Pubsub::join`]. [`Pubsub::publish_with_retry`] also handles temporary errors.
    pub async fn publish(
        &self,
        target: impl Into<Publish>,
        event: &str,
        args: impl Into<Args>,
    ) -> Result<Published, PubsubError> {
        let response = self.start_publish(target, event, args)?.wait().await?;
        Ok(Response::read(response)?.published())
    }

    /// Like [`Pubsub::publish`], but returns as soon as the event is queued, so that many can be in
    /// flight. Use [`Pubsub::published`] to wait for the result.
    ///
    /// # Errors
    /// See [`Pubsub::join`]. Nothing was sent.
    pub fn start_publish(
        &self,
        target: impl Into<Publish>,
        event: &str,
        args: impl Into<Args>,
    ) -> Result<AckPending, PubsubError> {
        let args = target.into().request(event, args.into());
        let pending = self.socket.request("publish", args, self.timeout);
        pending.map_err(|error| AckError::from(error).into())
    }

    /// Waits for the result of [`Pubsub::start_publish`].
    ///
    /// # Errors
    /// See [`Pubsub::publish`].
    pub async fn published(&self, pending: AckPending) -> Result<Published, PubsubError> {
        Ok(Response::read(pending.wait().await?)?.published())
    }

    /// The members of a room, a page at a time.
    ///
    /// # Errors
    /// See [`Pubsub::join`].
    pub async fn members(&self, room: &str, query: MembersQuery) -> Result<Members, PubsubError> {
        let args = Args::from([room.into(), query.into_json()]);
        self.request("members", args).await?.members()
    }

    /// The events of a room, a page at a time.
    ///
    /// # Errors
    /// See [`Pubsub::join`].
    pub async fn history(&self, room: &str, query: HistoryQuery) -> Result<History, PubsubError> {
        let args = Args::from([room.into(), query.into_json()]);
        self.request("history", args).await?.history()
    }

    /// Tells the server that everything up to `offset` was handled: it moves the session's
    /// cursor, which retention and durable subscribers go by.
    ///
    /// # Errors
    /// See [`Pubsub::join`].
    pub async fn ack(&self, offset: &str) -> Result<(), PubsubError> {
        self.request("ack", Args::from(offset)).await?;
        Ok(())
    }

    pub(super) async fn request(&self, event: &str, args: Args) -> Result<Response, PubsubError> {
        Response::read(self.send(None, event, args).await?)
    }

    /// Queues a request at once, and returns the wait for its acknowledgement. With `session`, the
    /// request is sent only in that session.
    pub(super) fn send(
        &self,
        session: Option<SessionNumber>,
        event: &str,
        args: Args,
    ) -> impl Future<Output = Result<Args, PubsubError>> + use<> {
        let pending = self.socket.request_in(session, event, args, self.timeout);
        async { Ok(pending.map_err(AckError::from)?.wait().await?) }
    }
}

/// The recipients and options of a publish. A room name converts into it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Publish {
    /// Members of these rooms receive the event once each.
    rooms: Vec<String>,
    /// Members of these rooms are excluded.
    except: Vec<String>,
    /// The idempotency key.
    key: Option<String>,
    /// Not logged, and delivered only to clients that can receive it immediately.
    is_volatile: bool,
}

impl Publish {
    /// Targets the members of `room`.
    pub fn to(room: impl Into<String>) -> Self {
        Self {
            rooms: vec![room.into()],
            ..Self::default()
        }
    }

    /// Also targets the members of `room`.
    #[must_use]
    pub fn and_to(mut self, room: impl Into<String>) -> Self {
        self.rooms.push(room.into());
        self
    }

    /// Excludes the members of `room`.
    #[must_use]
    pub fn except(mut self, room: impl Into<String>) -> Self {
        self.except.push(room.into());
        self
    }

    /// Sets an idempotency key. Retries with the same key log the event only once.
    #[must_use]
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Makes the event volatile: it is not logged or replayed, and it is dropped for clients that
    /// cannot receive it immediately.
    #[must_use]
    pub fn volatile(mut self) -> Self {
        self.is_volatile = true;
        self
    }

    /// Adds a random idempotency key unless there is one.
    pub(super) fn keyed(mut self) -> Result<Self, PubsubError> {
        if self.is_volatile {
            let message = "a volatile event is not logged, so it cannot be retried";
            return Err(PubsubError::new(ErrorCode::Invalid, message));
        }
        self.key
            .get_or_insert_with(|| format!("{:032x}", rand::random::<u128>()));
        Ok(self)
    }

    /// The arguments of the `publish` request.
    pub(super) fn request(self, event: &str, args: Args) -> Args {
        args.prepend(event).prepend(self.into_json())
    }

    fn into_json(mut self) -> Value {
        let is_plain = self.except.is_empty() && self.key.is_none() && !self.is_volatile;
        if is_plain && self.rooms.len() == 1 {
            return self.rooms.remove(0).into();
        }
        let mut target = Map::new();
        target.insert("rooms".to_owned(), json!(self.rooms));
        if !self.except.is_empty() {
            target.insert("except".to_owned(), json!(self.except));
        }
        if let Some(key) = self.key {
            target.insert("key".to_owned(), key.into());
        }
        if self.is_volatile {
            target.insert("volatile".to_owned(), true.into());
        }
        target.into()
    }
}

impl<S: Into<String>> From<S> for Publish {
    fn from(room: S) -> Self {
        Self::to(room)
    }
}

/// Selects a page of a room's members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MembersQuery {
    /// Also list members that are disconnected but recoverable.
    pub away: bool,
    /// Start after this id, which is the `next` of the previous page.
    pub after: Option<String>,
    /// The maximum page size, by default 1,000. 0 returns only the count.
    pub limit: Option<u32>,
}

impl MembersQuery {
    fn into_json(self) -> Value {
        let mut query = Map::new();
        if self.away {
            query.insert("away".to_owned(), true.into());
        }
        if let Some(after) = self.after {
            query.insert("after".to_owned(), after.into());
        }
        insert_limit(&mut query, self.limit);
        query.into()
    }
}

/// Selects a page of a room's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryQuery {
    start: HistoryStart,
    limit: Option<u32>,
}

/// Where a page of history starts.
#[derive(Debug, Clone, PartialEq, Eq)]
enum HistoryStart {
    Oldest,
    After(String),
    Before(String),
    /// With the newest n events.
    Last(u32),
}

impl HistoryQuery {
    /// Starts with the oldest retained event.
    pub fn oldest() -> Self {
        Self {
            start: HistoryStart::Oldest,
            limit: None,
        }
    }

    /// Starts with the first event after `offset`.
    pub fn after(offset: impl Into<String>) -> Self {
        Self {
            start: HistoryStart::After(offset.into()),
            limit: None,
        }
    }

    /// The newest events before `offset`, still oldest first. To scroll further back, pass the
    /// page's [`offset`](History::offset) while [`more`](History::more) is true.
    pub fn before(offset: impl Into<String>) -> Self {
        Self {
            start: HistoryStart::Before(offset.into()),
            limit: None,
        }
    }

    /// The newest `count` events.
    pub fn last(count: u32) -> Self {
        Self {
            start: HistoryStart::Last(count),
            limit: None,
        }
    }

    /// Sets the maximum page size, up to 500.
    #[must_use]
    pub fn limit(mut self, limit: u32) -> Self {
        self.limit = Some(limit);
        self
    }

    fn into_json(self) -> Value {
        let mut query = Map::new();
        match self.start {
            HistoryStart::Oldest => {}
            HistoryStart::After(offset) => {
                query.insert("after".to_owned(), offset.into());
            }
            HistoryStart::Before(offset) => {
                query.insert("before".to_owned(), offset.into());
            }
            HistoryStart::Last(count) => {
                query.insert("last".to_owned(), count.into());
            }
        }
        insert_limit(&mut query, self.limit);
        query.into()
    }
}

fn insert_limit(query: &mut Map<String, Value>, limit: Option<u32>) {
    if let Some(limit) = limit {
        query.insert("limit".to_owned(), limit.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_target_is_a_string_and_others_are_objects() {
        assert_eq!(Publish::from("r").into_json(), json!("r"));
        assert_eq!(
            Publish::to("a")
                .and_to("b")
                .except("c")
                .key("k")
                .volatile()
                .into_json(),
            json!({"rooms": ["a", "b"], "except": ["c"], "key": "k", "volatile": true})
        );
        let keyed = Publish::to("a").key("k").into_json();
        assert_eq!(keyed, json!({"rooms": ["a"], "key": "k"}));
    }

    #[test]
    fn queries_contain_only_what_was_asked() {
        assert_eq!(MembersQuery::default().into_json(), json!({}));
        let count = MembersQuery {
            limit: Some(0),
            ..MembersQuery::default()
        };
        assert_eq!(count.into_json(), json!({"limit": 0}));
        assert_eq!(HistoryQuery::oldest().into_json(), json!({}));
        let after = HistoryQuery::after("o").limit(5).into_json();
        assert_eq!(after, json!({"after": "o", "limit": 5}));
        assert_eq!(HistoryQuery::last(3).into_json(), json!({"last": 3}));
    }
}
