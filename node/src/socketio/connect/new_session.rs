//! Asks the log for a new session, for a client that has none or could not resume its own.

use roomcast_cluster::{Attached, Group, OperationError};
use roomcast_proto::command::Connect;
use roomcast_proto::command::op::Kind;
use roomcast_state::{Refusal, ResumeRefusal};
use roomcast_types::ids::Pid;
use tokio::time::Instant;

use super::failure::AttachError;
use super::late::SeenState;
use super::plan::{MemberData, SessionPlan};
use super::recovery::RecoveryMode;
use super::resume::FailedResume;
use super::{AttachedSocket, Connecting};

impl Connecting {
    /// Creates the session. If it does not fit with its named rooms, it starts without them.
    pub(super) async fn create_session(
        &self,
        plan: &SessionPlan,
        failed: Option<FailedResume>,
        seen: SeenState,
        deadline: Instant,
    ) -> Result<AttachedSocket, AttachError> {
        let (terms, id) = (&plan.terms, Some(plan.new_session.id));
        let mut named_rooms = terms.named_rooms.granted();
        loop {
            let pid = self.cluster.entropy().pid();
            let connect = self.connect_operation(plan, named_rooms, failed, pid);
            // Any other connect affects no existing session.
            let may_be_late = connect.subscriber.is_some() || connect.identity.is_some();
            let (kind, entry) = (Kind::Connect(connect), seen.entry.filter(|_| may_be_late));
            let rejection = failed.map(|it| it.reason);
            let attach = |reply| self.attach_request(terms, pid, id, rejection, reply);
            let (attached, group) = self.submit_until(deadline, &kind, entry, attach).await;
            let error = match attached {
                Attached::Socket { socket, recovered } => {
                    return Ok(AttachedSocket {
                        local: socket,
                        group,
                        recovered,
                    });
                }
                Attached::Refused(refusal) => attach_error(refusal, &group),
                Attached::Failed(failure) => failure.into(),
                Attached::NotRecovered(_) => OperationError::Unavailable.into(),
            };
            match error {
                AttachError::TooManyRooms(_)
                | AttachError::MemoryFull
                | AttachError::Failed(OperationError::Overloaded)
                    if !named_rooms.is_empty() =>
                {
                    named_rooms = &[];
                }
                error => return Err(error),
            }
        }
    }

    fn connect_operation(
        &self,
        plan: &SessionPlan,
        named_rooms: &[String],
        failed: Option<FailedResume>,
        pid: Pid,
    ) -> Connect {
        let terms = &plan.terms;
        let (subscriber, end_subscriber) = match &terms.recovery {
            RecoveryMode::EndsSubscriber(name) => (Some(name.as_str()), true),
            other => (other.subscriber(), false),
        };
        let dropped = failed.filter(|it| it.reason == ResumeRefusal::Dropped);
        let previous_pid = dropped.and_then(|it| Some(it.pid?.0.to_vec().into()));
        Connect {
            id: plan.new_session.id.0.to_vec().into(),
            pid: pid.0.to_vec().into(),
            namespace: self.namespace.to_string(),
            identity: terms.identity.clone(),
            data: terms.data.json(),
            data_from_token: matches!(terms.data, MemberData::Claimed(_)),
            recoverable: terms.recovery.is_resumable(),
            rooms: first_rooms(plan, named_rooms),
            subscriber: subscriber.map(str::to_owned),
            manual: terms.manual,
            end_subscriber,
            token: terms.token.clone(),
            seen_index: None,
            seen_generation: failed.map_or(0, |it| it.generation),
            has_meta: terms.meta.is_some(),
            awaits_setup: plan.new_session.awaits_setup,
            previous_pid: previous_pid.unwrap_or_default(),
        }
    }
}

/// Returns the handler's rooms, the named ones, and the room that a backend gives each socket.
fn first_rooms(plan: &SessionPlan, named_rooms: &[String]) -> Vec<String> {
    let prefix = plan.terms.channel.as_ref().map(|it| &it.room_prefix);
    let prefix = prefix.filter(|prefix| !prefix.is_empty());
    let own = prefix.map(|prefix| format!("{prefix}{}", plan.new_session.id));
    let rooms = plan.new_session.rooms.iter().chain(named_rooms);
    rooms.cloned().chain(own).collect()
}

/// Adds the value of the limit that has rejected a connect or a resume.
pub(super) fn attach_error(refusal: Refusal, group: &Group) -> AttachError {
    group.with_settings(|limits| match refusal {
        Refusal::NamespacesFull => AttachError::NamespacesFull(limits.namespaces_max),
        Refusal::SubscribersFull => AttachError::SubscribersFull(limits.subscribers_max),
        Refusal::TooManySessions => AttachError::TooManySessions(limits.sessions_per_identity_max),
        Refusal::Limit => AttachError::TooManyRooms(limits.rooms_per_socket_max),
        Refusal::Overloaded => AttachError::MemoryFull,
        Refusal::Fenced(fence) => AttachError::Fenced(fence),
        Refusal::TokenRevoked => AttachError::TokenRevoked,
        Refusal::Stale => AttachError::Late,
        refusal => {
            tracing::warn!(?refusal, "the state machine rejected a connect");
            OperationError::Unavailable.into()
        }
    })
}
