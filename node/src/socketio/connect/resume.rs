//! Asks the log to hand a client's previous session over to its new connection.

use roomcast_cluster::{Attached, OperationError};
use roomcast_platform::clock::unix_time;
use roomcast_platform::edge::is_planted;
use roomcast_platform::metrics;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{Resume, resume};
use roomcast_state::{ResumeRefusal, Session};
use roomcast_types::ids::Pid;
use tokio::time::Instant;

use super::failure::AttachError;
use super::late::SeenState;
use super::new_session::attach_error;
use super::plan::{ResumePlan, SessionPlan, SessionTerms};
use super::{AttachedSocket, Connecting};

/// A resume that has failed, so that its client gets a new session.
#[derive(Clone, Copy)]
pub(super) struct FailedResume {
    pub(super) reason: ResumeRefusal,
    /// The session's generation before the resume.
    pub(super) generation: u64,
    pub(super) pid: Option<Pid>,
}

impl Connecting {
    /// Makes the resume drop the grants of room tokens whose signing key has been removed. Only
    /// nodes know the keys. `by_pid` is the session of the client's `pid`.
    pub(super) async fn note_void_grants(
        &self,
        plan: &mut SessionPlan,
        by_pid: Option<&Session>,
    ) -> Result<(), OperationError> {
        let allowed = plan.resume.as_mut().and_then(|it| it.allowed.as_mut());
        let Some((authenticator, allowed)) = self.authenticator.as_ref().zip(allowed) else {
            return Ok(());
        };
        let identity = plan.terms.identity.as_deref();
        let by_name = match plan.terms.recovery.subscriber() {
            Some(name) => self.find_subscriber(identity, name).await?,
            None => None,
        };
        if let Some(session) = by_name.as_deref().or(by_pid) {
            let grants = session.room_grants().iter();
            let void = grants.filter(|grant| authenticator.is_void(grant));
            allowed.void_grants = void.map(|grant| grant.room.to_string()).collect();
        }
        Ok(())
    }

    /// The outer error ends the attempt. After the inner one, the client gets a new session.
    pub(super) async fn resume(
        &self,
        terms: &SessionTerms,
        plan: &ResumePlan,
        seen: SeenState,
        deadline: Instant,
    ) -> Result<Result<AttachedSocket, FailedResume>, AttachError> {
        let generation = self.seen_generation(terms, seen).await?;
        let _resuming = self.connect_queue.resuming();
        let failed = |reason: ResumeRefusal| {
            metrics::resumes(reason.word()).increment(1);
            Ok(Err(FailedResume {
                reason,
                generation,
                pid: plan.previous.pid,
            }))
        };
        let pid = match (plan.previous.pid, terms.recovery.subscriber()) {
            (Some(pid), _) => pid,
            // A subscriber that resumes by name gets its real `pid` from the operation's result.
            (None, Some(_)) => self.cluster.entropy().pid(),
            (None, None) => return failed(ResumeRefusal::Unknown),
        };
        let kind = Kind::Resume(self.resume_operation(terms, plan, pid, generation));
        let attach = |reply| self.attach_request(terms, pid, None, None, reply);
        let (attached, group) = self.submit_until(deadline, &kind, seen.entry, attach).await;
        match attached {
            Attached::Socket { socket, recovered } => {
                metrics::resumes("recovered").increment(1);
                Ok(Ok(AttachedSocket {
                    local: socket,
                    group,
                    recovered,
                }))
            }
            Attached::NotRecovered(reason) => failed(reason),
            // The session may still be recoverable, for example after a revocation is lifted.
            Attached::Refused(refusal) => Err(attach_error(refusal, &group)),
            Attached::Failed(failure) => Err(failure.into()),
        }
    }

    /// Returns the generation of the client's session, or 0 if this node knows none. Admission can
    /// be slow, so the generation from before it is used if the client has presented its `pid`.
    async fn seen_generation(
        &self,
        terms: &SessionTerms,
        seen: SeenState,
    ) -> Result<u64, OperationError> {
        let Some(name) = terms.recovery.subscriber() else {
            return Ok(seen.session.map_or(0, |(_, generation)| generation));
        };
        let session = self
            .find_subscriber(terms.identity.as_deref(), name)
            .await?;
        Ok(session.map_or(0, |session| match seen.session {
            Some((id, generation)) if id == session.id => generation,
            _ => session.generation,
        }))
    }

    fn resume_operation(
        &self,
        terms: &SessionTerms,
        plan: &ResumePlan,
        pid: Pid,
        generation: u64,
    ) -> Resume {
        let mut offset = plan.previous.offset;
        if is_planted("restore-says-recovered")
            && let Some(resume::Offset::Known(known)) = &mut offset
        {
            let epoch = self.group().replica.epoch();
            (known.epoch, known.index) = (epoch, known.index * u64::from(known.epoch == epoch));
        }
        let token_data = terms.token.as_ref().map(|_| terms.data.json());
        Resume {
            pid: pid.0.to_vec().into(),
            namespace: self.namespace.to_string(),
            identity: terms.identity.clone(),
            offset,
            replayed: plan.previous.replayed,
            moved: false,
            generation,
            seen_index: None,
            subscriber: terms.recovery.subscriber().map(str::to_owned),
            manual: terms.manual,
            has_meta: terms.meta.is_some(),
            has_policy: terms.has_policy,
            allowed: plan.allowed.clone(),
            now_s: unix_time().as_secs(),
            token_data: token_data.unwrap_or_default(),
            token: terms.token.clone(),
        }
    }
}
