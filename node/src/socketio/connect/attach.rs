//! Gives an admitted client its session: tries the resume, and falls back to a new session.

use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster::{Attach, Attached, Completion, Group, LocalSocket, Opening, OperationError};
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{Connect, Resume};
use roomcast_state::ResumeRefusal;
use roomcast_types::ids::{Pid, SocketId};
use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Connecting;
use super::failure::AttachError;
use super::late::{SeenEntry, SeenState};
use super::plan::{NamedRoomsPlan, SessionPlan, SessionTerms};

/// The pause before a connect that found no leader is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A socket that has its session. Its client has been sent CONNECT, or will be by its backend.
pub(crate) struct AttachedSocket {
    pub(crate) local: Arc<LocalSocket>,
    pub(crate) group: Arc<Group>,
    /// Whether the socket continues a previous session.
    pub(crate) recovered: bool,
}

impl Connecting {
    /// Makes one attempt, within the shares of the client's customer and user.
    pub(super) async fn attach(
        &self,
        plan: &SessionPlan,
        seen: SeenState,
    ) -> Result<AttachedSocket, AttachError> {
        let (terms, customer) = (&plan.terms, self.customer.as_ref());
        let pending = customer.map(|(customer, counted)| counted.reserve(*customer));
        if matches!(pending, Some(None)) {
            return Err(AttachError::CustomerFull);
        }
        let _share = self.connect_permit(terms.identity.as_deref()).await;
        let deadline = Instant::now() + limits::OPERATION_DEADLINE;
        let _queued = self.connect_queue.begin();
        let rooms = plan.new_session.rooms.len() + terms.named_rooms.granted().len();
        let _work = self.session.account().first_work(1 + rooms / 2);
        if self.session.is_closed() {
            return Err(OperationError::Unavailable.into());
        }

        let mut failed = None;
        if let Some(resume) = &plan.resume {
            match self.resume(terms, resume, seen, deadline).await? {
                Ok(attached) => return Ok(attached),
                Err(failure) => failed = Some(failure),
            }
        }
        self.connect_queue.yield_to_resumes().await;
        self.create_session(plan, failed, seen, deadline).await
    }

    /// Tells the fan-out how to set the socket up. A new session has an `id`, and may follow a
    /// rejected resume.
    pub(super) fn attach_request(
        &self,
        terms: &SessionTerms,
        pid: Pid,
        id: Option<SocketId>,
        resume_rejection: Option<ResumeRefusal>,
        reply: oneshot::Sender<Attached>,
    ) -> Attach {
        Attach {
            session: self.session.clone(),
            namespace: Arc::clone(&self.namespace),
            identity: terms.identity.as_deref().map(Arc::from),
            recoverable: terms.recovery.has_offsets(),
            resumable: terms.recovery.is_resumable(),
            meta: terms.meta.clone(),
            has_policy: terms.has_policy,
            pid,
            id,
            opening: Opening::Connect {
                resume_rejection,
                is_gated: terms.channel.is_some(),
                is_subscriber: terms.recovery.subscriber().is_some(),
                has_marker: terms.recovery.has_marker(),
                names_rooms: !matches!(terms.named_rooms, NamedRoomsPlan::Absent),
                joins_rooms: matches!(terms.named_rooms, NamedRoomsPlan::Granted(_)),
            },
            reply,
        }
    }

    /// Submits an operation, and retries while there is no leader, until the deadline passes or the
    /// client disconnects. Each submission of a connect or a resume gets the index of `seen`.
    ///
    /// A socket that has already been attached is always returned. Otherwise no task would ever
    /// disconnect it.
    pub(crate) async fn submit_until(
        &self,
        deadline: Instant,
        kind: &Kind,
        seen: Option<SeenEntry>,
        attach: impl Fn(oneshot::Sender<Attached>) -> Attach,
    ) -> (Attached, Arc<Group>) {
        loop {
            let group = Arc::clone(self.group());
            let (reply, mut attached) = oneshot::channel();
            let mut kind = kind.clone();
            if let Kind::Connect(Connect { seen_index, .. })
            | Kind::Resume(Resume { seen_index, .. }) = &mut kind
            {
                *seen_index = seen.map(|entry| entry.index_in(&group));
            }
            group.submit(kind, Completion::Attach(Box::new(attach(reply))));
            let answered = tokio::select! {
                biased;
                answered = &mut attached => answered.ok(),
                _ = self.session.closed() => None,
                () = tokio::time::sleep_until(deadline) => None,
            };
            // Close before the last check, so that the fan-out knows that no receiver is waiting.
            attached.close();
            let attached = answered
                .or_else(|| attached.try_recv().ok())
                .unwrap_or(Attached::Failed(OperationError::UnknownOutcome));
            let retry = matches!(attached, Attached::Failed(OperationError::Unavailable))
                && Instant::now() + RETRY_PAUSE < deadline
                && !self.session.is_closed();
            if !retry {
                return (attached, group);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
