//! [`SubscriptionBuilder`]: the settings of a subscription.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::{fmt, io};

use futures_util::{FutureExt, TryFutureExt};
use serde_json::{Value, json};

use crate::auth::Auth;
use crate::client::Client;
use crate::options::{Acknowledgement, SocketOptions};
use crate::pubsub::Statuses;
use crate::socket::Socket;
use crate::subscription::stream::Settings;
use crate::subscription::{Checkpoint, OffsetStore, Subscription, SubscriptionError};

/// Configures a [`Subscription`]. [`Client::subscribe`] creates it.
#[must_use]
pub struct SubscriptionBuilder {
    client: Client,
    namespace: String,
    rooms: BTreeSet<String>,
    after: Option<String>,
    status: Option<Value>,
    auth: Auth,
    options: SocketOptions,
    settings: Settings,
}

impl Client {
    /// Starts to configure a namespace's socket, with a [`Subscription`] as its receiving side.
    /// A client has one socket per namespace. A program that only sends drops the subscription.
    pub fn subscribe(&self, namespace: &str) -> SubscriptionBuilder {
        SubscriptionBuilder {
            client: self.clone(),
            namespace: namespace.to_owned(),
            rooms: BTreeSet::new(),
            after: None,
            status: None,
            auth: Auth::from(json!({})),
            options: SocketOptions::default(),
            settings: Settings::default(),
        }
    }
}

impl SubscriptionBuilder {
    /// Adds rooms that every session joins through the built-in handler.
    pub fn rooms<R: Into<String>>(mut self, rooms: impl IntoIterator<Item = R>) -> Self {
        self.rooms.extend(rooms.into_iter().map(Into::into));
        self
    }

    /// Adds rooms that need a room token. The client calls `provider` with the name of a room in
    /// every new session, and after half of each token's time. At most 64 calls run at once.
    ///
    /// `Ok(None)` denies the room, and ends the stream with [`SubscriptionError::Join`]. A call
    /// that fails or takes longer than `connect_timeout` is logged, and repeated with `backoff`.
    ///
    /// Each of these rooms has its own replay, so replayed events are ordered only within a room.
    /// After a [`Gap`](crate::Gap), an event that was published to several rooms can be repeated.
    pub fn token_rooms<R, P, F, E>(
        mut self,
        rooms: impl IntoIterator<Item = R>,
        provider: P,
    ) -> Self
    where
        R: Into<String>,
        P: Fn(String) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Option<String>, E>> + Send + 'static,
        E: fmt::Display,
    {
        let provider = Arc::new(provider);
        for room in rooms {
            let room: String = room.into();
            let (provider, name) = (provider.clone(), room.clone());
            let fetch = move || provider(name.clone()).map_err(|it| it.to_string()).boxed();
            self.settings.providers.insert(room, Arc::new(fetch));
        }
        self
    }

    /// Starts with the newest `count` retained events of each room, unless there is a checkpoint or
    /// an [offset](Self::after). Without the `history` permission, the join fails.
    pub fn last(mut self, count: u32) -> Self {
        self.settings.last = count;
        self
    }

    /// Sets the status that member lists show. [`Pubsub::set_status`](crate::Pubsub::set_status)
    /// changes it, and every new session of the same user gets the latest value.
    pub fn status(mut self, status: impl Into<Value>) -> Self {
        self.status = Some(status.into());
        self
    }

    /// Starts with the rooms' retained events after `offset`, unless the store has a checkpoint. By
    /// default, the subscription starts at its first join.
    pub fn after(mut self, offset: impl Into<String>) -> Self {
        self.after = Some(offset.into());
        self
    }

    /// Sets the credentials. With a provider, the client also renews the token before it expires.
    pub fn auth(mut self, auth: impl Into<Auth>) -> Self {
        self.auth = auth.into();
        self
    }

    /// Sets the socket's options. For a durable subscriber, and with [`Acknowledgement::Manual`],
    /// the subscription acknowledges events to the server after they were handled.
    pub fn options(mut self, options: SocketOptions) -> Self {
        self.options = options;
        self
    }

    /// Continues from the checkpoint in `store`, and saves the progress there.
    pub fn store(mut self, store: impl OffsetStore) -> Self {
        self.settings.store = Some(Arc::new(store));
        self
    }

    /// Saves the checkpoint after this many events, and whenever no event is waiting. At most this
    /// many events are delivered again after a crash. The default is 1.
    pub fn save_every(mut self, events: usize) -> Self {
        self.settings.unsaved_max = events.saturating_sub(1);
        self
    }

    /// Loads the checkpoint and starts to connect. [`Subscription::ready`] waits for the result.
    /// If you call that or `recv` directly afterwards, the first connect names the rooms, which
    /// saves a commit and a round trip.
    ///
    /// # Errors
    /// [`SubscriptionError::Store`], [`SubscriptionError::Client`].
    pub async fn open(self) -> Result<(Socket, Subscription), SubscriptionError> {
        let stored = self.load().await.map_err(SubscriptionError::Store)?;
        let Self {
            mut options,
            mut settings,
            ..
        } = self;
        let mut checkpoint = stored.unwrap_or_else(|| Checkpoint::new(self.namespace, self.after));
        checkpoint.set_rooms(&self.rooms, settings.providers.keys().cloned().collect());
        // Only a store can tell a new subscriber from one that the server has forgotten.
        settings.expects_session =
            options.resume.is_some() || options.subscriber.is_some() && settings.store.is_none();
        options.resume = checkpoint.token().or(options.resume);
        // Within this process, an event is never delivered twice, whatever the server is told.
        let acknowledgement = std::mem::take(&mut options.acknowledgement);
        settings.sends_acks =
            acknowledgement == Acknowledgement::Manual || options.subscriber.is_some();
        if let Some(auth) = options.auth.as_object_mut() {
            auth.insert("meta".to_owned(), true.into());
            if settings.sends_acks {
                auth.insert("ack".to_owned(), "manual".into());
            }
        }
        let (socket, inbox) = self
            .client
            .socket_as(self.auth, &checkpoint.namespace, options)?;
        if let Some(status) = self.status {
            let core = socket.core();
            core.status
                .get_or_init(|| Statuses::new(core.login(), status).into());
        }
        Ok((
            socket.clone(),
            Subscription::new(socket, inbox, checkpoint, settings),
        ))
    }

    async fn load(&self) -> io::Result<Option<Checkpoint>> {
        let Some(store) = &self.settings.store else {
            return Ok(None);
        };
        match store.load_boxed().await? {
            Some(stored) if stored.namespace != self.namespace => Err(io::Error::other(format!(
                "the checkpoint belongs to namespace {}; expected: {}",
                stored.namespace, self.namespace
            ))),
            stored => Ok(stored),
        }
    }
}

impl fmt::Debug for SubscriptionBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubscriptionBuilder")
            .field("namespace", &self.namespace)
            .field("rooms", &self.rooms)
            .finish_non_exhaustive()
    }
}
