//! Publishes events to rooms, singly or as an ordered batch.

use std::mem::take;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, future};
use roomcast_platform::admission::RunningWork;
use roomcast_platform::edge;
use roomcast_proto::api::{
    self, PublishBatchResponse, PublishRequest, PublishResponse,
    publish_batch_response::{Outcome, outcome},
};
use roomcast_state::Source;
use roomcast_types::limits;
use tokio::task::unconstrained;

use super::batch_order::{BatchOrder, Progress};
use super::{Operations, to_refusal};
use crate::api::messages;
use crate::socketio::{EventClass, Io, OperationError, OperationResult, Refusal};
use crate::spelling;

/// The reason why the state machine rejects a publish that passed validation here.
const INVALID: &str = "the cluster has reached its limit of namespaces";

/// A request costs as much CPU time as this many events from a socket.
const REQUEST_UNITS: usize = 4;

/// A publish that has been submitted.
type Issued = BoxFuture<'static, Result<PublishResponse, Refusal>>;

impl Operations {
    /// Publishes one event.
    pub(crate) async fn publish(
        &self,
        mut request: PublishRequest,
    ) -> Result<PublishResponse, Refusal> {
        let io = self.io(take(&mut request.namespace))?;
        io.take_turn(REQUEST_UNITS).await;
        Self::issue(io, request, None)?.await
    }

    /// Waits until a batch of about `count` publishes may run. `namespace` is that of the first.
    /// Returns `None` while this node waits for its cluster.
    ///
    /// # Errors
    /// `overloaded` if the namespace's earlier batches take too long.
    pub(crate) async fn admit_batch(
        &self,
        namespace: Option<String>,
        count: usize,
    ) -> Result<Option<RunningWork>, Refusal> {
        let Some(io) = self.io.get() else {
            return Ok(None);
        };
        let namespace = namespace.and_then(|name| messages::namespace(name).ok());
        let namespace = namespace.as_deref().unwrap_or("/");
        let io = io.of(match self.caller.namespaces() {
            // The batch must not occupy the gate of a namespace that its token lacks.
            Some(own) if !own.cover(namespace) => own.patterns()[0].as_str(),
            _ => namespace,
        });
        let units = count.clamp(1, limits::BATCH_OPS_MAX);
        let work = io.admission().batches.enter(io.namespace(), units).await;
        let work = work.ok_or(OperationError::Overloaded)?;
        io.take_turn(REQUEST_UNITS + units / 4).await;
        Ok(Some(work))
    }

    /// Publishes events in order, without waiting between them. An entry that could not be parsed
    /// gets an error at its position in the response. See [`BatchOrder`] for temporary failures.
    ///
    /// # Errors
    /// `invalid` if the batch has too many entries.
    pub(crate) async fn publish_batch(
        &self,
        requests: Vec<Result<PublishRequest, Refusal>>,
        work: Option<RunningWork>,
        error_of: fn(&Refusal) -> api::Error,
    ) -> Result<PublishBatchResponse, Refusal> {
        if requests.len() > limits::PUBLISH_BATCH_MAX {
            let max = limits::PUBLISH_BATCH_MAX;
            let message = format!("publishes must have at most {max} entries");
            return Err(Refusal::invalid(message));
        }
        let mut order = BatchOrder::default();
        let issued = requests.into_iter().map(|request| {
            let (namespace, issued) = match request {
                Ok(mut request) => {
                    let namespace = spelling::namespace(take(&mut request.namespace));
                    let issued = self.issue_next(&namespace, request, order.of(&namespace));
                    (namespace, issued)
                }
                Err(refusal) => (String::new(), Err(refusal)),
            };
            (
                namespace,
                issued.unwrap_or_else(|refusal| future::err(refusal).boxed()),
            )
        });
        // Submit all entries in order before awaiting the first.
        let issued: Vec<(String, Issued)> = issued.collect();
        // The publishes continue if the caller leaves, so a task keeps their place at the gate.
        let outcomes = edge::spawn(async move {
            let (_work, mut outcomes) = (work, Vec::with_capacity(issued.len()));
            let mut order = BatchOrder::default();
            for (namespace, publish) in issued {
                let outcome = unconstrained(publish).await;
                outcomes.push(order.of(&namespace).settle(outcome));
            }
            outcomes
        });
        let outcomes = outcomes.await.or(Err(OperationError::UnknownOutcome))?;
        let outcomes = outcomes.into_iter().map(|outcome| Outcome {
            outcome: Some(match outcome {
                Ok(published) => outcome::Outcome::Published(published),
                Err(refusal) => outcome::Outcome::Error(error_of(&refusal)),
            }),
        });
        Ok(PublishBatchResponse {
            outcomes: outcomes.collect(),
        })
    }

    /// Submits the next publish of a batch.
    fn issue_next(
        &self,
        namespace: &str,
        request: PublishRequest,
        progress: &mut Progress,
    ) -> Result<Issued, Refusal> {
        progress.check()?;
        let key = request.key.clone().filter(|key| !key.is_empty());
        let io = self.io(namespace.to_owned());
        let issued = io.and_then(|io| Self::issue(io, request, progress.last_key.clone()));
        let mut issued = issued.inspect_err(|refusal| progress.note_failure(refusal))?;
        // This node rejects a publish at once if it is too large, or if the queue is full.
        let outcome = unconstrained(&mut issued).now_or_never();
        match &outcome {
            Some(Err(refusal)) if *refusal != Refusal::out_of_order() => {
                progress.note_failure(refusal);
            }
            _ => progress.last_key = key.or(progress.last_key.take()),
        }
        Ok(outcome.map_or(issued, |outcome| future::ready(outcome).boxed()))
    }

    /// With `after_key`, the publish is applied only after the one with that key.
    fn issue(
        io: Io,
        request: PublishRequest,
        after_key: Option<String>,
    ) -> Result<Issued, Refusal> {
        let target = messages::target(request.target)?;
        io.check_target(&target)?;
        let class = messages::class(request.class)?;
        if class != EventClass::Logged {
            io.check_writable()?;
        }
        check_key(class, request.key.as_deref())?;
        let event = messages::payload(request.event)?;
        let mut broadcast = io.publish(target).key(request.key);
        if let Some(sender) = request.sender {
            broadcast = broadcast.published_by(on_behalf_of(sender)?);
        }
        let emitted = broadcast.emit_as(class, event.json, event.attachments);
        match emitted.map_err(|error| to_refusal(&io, error, INVALID))? {
            Some(logged) => {
                let logged = logged.after_keys(Vec::from_iter(after_key));
                let result = logged.aged(request.age_ms).start_with_causes();
                Ok(async move { to_response(&io, result.await?) }.boxed())
            }
            None => Ok(future::ok(PublishResponse::default()).boxed()),
        }
    }
}

fn to_response(io: &Io, result: OperationResult) -> Result<PublishResponse, Refusal> {
    match result {
        Ok(done) => Ok(PublishResponse {
            offset: done.offset.to_string(),
            duplicate: done.is_duplicate,
            complete: None,
        }),
        Err(error) => Err(to_refusal(io, error, INVALID)),
    }
}

/// The limits are those of a client's own identity and data.
fn on_behalf_of(sender: api::Sender) -> Result<Source, Refusal> {
    let (identity, max) = (
        sender.identity.unwrap_or_default(),
        limits::IDENTITY_BYTES_MAX,
    );
    if !(1..=max).contains(&identity.len()) {
        let message = format!("the sender's identity must have 1 to {max} bytes");
        return Err(Refusal::invalid(message));
    }
    if !sender.id.is_empty() {
        return Err(Refusal::invalid("the sender's id must be empty"));
    }
    let data = messages::data(sender.data)?;
    Ok(Source::on_behalf_of(identity, data.into()))
}

fn check_key(class: EventClass, key: Option<&str>) -> Result<(), Refusal> {
    if class != EventClass::Logged && key.is_some_and(|key| !key.is_empty()) {
        return Err(Refusal::invalid("key is allowed only for logged events"));
    }
    messages::check_key(key)
}
