//! [`Handlers`]: passes the items of a subscription to typed async functions.

use std::collections::HashMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, resume_unwind};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;

use crate::subscription::{Gap, Message, Subscription, SubscriptionError};

/// The result of a handler. An error stops [`Handlers::run`], or is a gap for a client's event.
pub type HandlerResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

type Call<'a> = BoxFuture<'a, HandlerResult>;
/// Gives the message back if its arguments do not match.
type Typed<'a> = Box<dyn FnMut(Message) -> Result<Call<'a>, Box<Message>> + Send + 'a>;
type Fallback<'a> = Box<dyn FnMut(Message) -> Call<'a> + Send + 'a>;

/// Async functions for the events of a [`Subscription`]. They run one at a time, in order.
///
/// ```no_run
/// # use roomcast_client::{Handlers, Subscription, SubscriptionError};
/// # async fn example(subscription: Subscription) -> Result<(), SubscriptionError> {
/// let handlers = Handlers::new(|gap| async move {
///     println!("reloading, because {gap}");
///     Ok(())
/// });
/// let handlers = handlers.on("moved", |(x, y): (f64, f64), _message| async move {
///     println!("now at {x}, {y}");
///     Ok(())
/// });
/// handlers.run(subscription).await
/// # }
/// ```
#[must_use]
pub struct Handlers<'a> {
    on_gap: Box<dyn FnMut(Gap) -> Call<'a> + Send + 'a>,
    by_name: HashMap<String, Typed<'a>>,
    fallback: Option<Fallback<'a>>,
}

impl<'a> Handlers<'a> {
    /// Starts with the one handler that every application needs: that for a failed resume.
    pub fn new<F>(mut on_gap: impl FnMut(Gap) -> F + Send + 'a) -> Self
    where
        F: Future<Output = HandlerResult> + Send + 'a,
    {
        Self {
            on_gap: Box::new(move |gap| on_gap(gap).boxed()),
            by_name: HashMap::new(),
            fallback: None,
        }
    }

    /// Sets the handler for an event name. `T` is a tuple of the arguments, as for
    /// [`Event::decode`](crate::Event::decode).
    ///
    /// An event with other arguments goes to the fallback. Without a fallback, it is a [`Gap`]. It
    /// counts as handled even if the gap's handler fails, so that it cannot block the application.
    pub fn on<T, F>(
        mut self,
        name: &str,
        mut handler: impl FnMut(T, Message) -> F + Send + 'a,
    ) -> Self
    where
        T: DeserializeOwned,
        F: Future<Output = HandlerResult> + Send + 'a,
    {
        let typed = move |message: Message| match message.decode() {
            Ok(args) => Ok(handler(args, message).boxed()),
            Err(error) => {
                tracing::warn!(event = message.name, %error, "event has unexpected arguments");
                Err(Box::new(message))
            }
        };
        self.by_name.insert(name.to_owned(), Box::new(typed));
        self
    }

    /// Sets the handler for events that no other handler accepts. By default, an event whose name
    /// has no handler is skipped.
    pub fn fallback<F>(mut self, mut handler: impl FnMut(Message) -> F + Send + 'a) -> Self
    where
        F: Future<Output = HandlerResult> + Send + 'a,
    {
        self.fallback = Some(Box::new(move |message| handler(message).boxed()));
        self
    }

    /// Handles events until the client is closed.
    ///
    /// If a handler fails or panics on a client's event, that is logged and the event becomes a
    /// [`Gap`], so that no user can block a room. It is handled if the gap's handler succeeds.
    ///
    /// # Errors
    /// Any error of the subscription except a gap, or a handler's error. The item of a failed
    /// handler is not saved as handled, so it is delivered again after a restart.
    pub async fn run(mut self, mut subscription: Subscription) -> Result<(), SubscriptionError> {
        while let Some(item) = subscription.recv().await {
            let message = match item {
                Ok(message) => message,
                Err(SubscriptionError::Gap(gap)) => {
                    let call = (self.on_gap)(gap);
                    call.await.map_err(SubscriptionError::Handler)?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let is_from_client = message.meta.as_ref().is_some_and(|it| !it.is_from_server());
            let outcome = match AssertUnwindSafe(self.handle(message)).catch_unwind().await {
                Ok(outcome) => outcome,
                Err(_) if is_from_client => Some(Err("it panicked".into())),
                Err(panic) => resume_unwind(panic),
            };
            let result = match outcome {
                Some(Err(error)) if is_from_client => {
                    tracing::warn!(%error, "a handler failed on a client's event");
                    (self.on_gap)(skipped("handler_failed")).await
                }
                Some(result) => result,
                None => {
                    let result = (self.on_gap)(skipped("unexpected_arguments")).await;
                    subscription.commit().await?;
                    result
                }
            };
            result.map_err(SubscriptionError::Handler)?;
        }
        Ok(())
    }

    /// Returns `None` if the event has a handler, but no handler accepts its arguments.
    async fn handle(&mut self, message: Message) -> Option<HandlerResult> {
        let handler = self.by_name.get_mut(&message.name);
        let has_handler = handler.is_some();
        let accepted = match handler {
            Some(handler) => handler(message),
            None => Err(Box::new(message)),
        };
        match (accepted, &mut self.fallback) {
            (Ok(call), _) => Some(call.await),
            (Err(message), Some(fallback)) => Some(fallback(*message).await),
            (Err(_), None) => (!has_handler).then_some(Ok(())),
        }
    }
}

/// The gap that stands for one event.
fn skipped(reason: &str) -> Gap {
    Gap {
        reason: reason.to_owned(),
        rooms_complete: false,
    }
}

impl fmt::Debug for Handlers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Handlers")
            .field(&self.by_name.keys())
            .finish()
    }
}
