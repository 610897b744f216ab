//! Decides whether a client may connect: checks its token, asks the handler, and checks that a
//! session can be set up as the handler has decided.

use roomcast_state::Session;
use roomcast_types::limits;
use serde_json::Value;

use super::Connecting;
use super::failure::ConnectFailure;
use super::lookup::SessionLookup;
use super::payload::ConnectPayload;
use super::recovery::RecoveryMode;
use crate::auth::{AccessRules, SessionToken};
use crate::socketio::handler::callbacks::ConnectAttempt;
use crate::socketio::handler::catch_panic::catch_panic;
use crate::socketio::handler::{Admission, ConnectRequest, Decision, Rejection, Unadmitted};
use crate::socketio::{WeakSocket, WorkGuard};

/// A client that may connect.
pub(super) struct AdmittedClient {
    /// The client's verified token. `None` for a guest, or if the node checks no tokens.
    pub(super) token: Option<SessionToken>,
    pub(super) decision: Decision,
    pub(super) recovery: RecoveryMode,
}

impl Connecting {
    /// Decides under one version of the document. If another version takes effect meanwhile, the
    /// client retries, whatever the decision was. A later switch waits for the returned guard.
    pub(super) async fn admit(
        &self,
        payload: &ConnectPayload,
        lookup: &SessionLookup,
    ) -> Result<(AdmittedClient, Option<WorkGuard>), ConnectFailure> {
        let authenticator = self.authenticator.as_ref();
        let rules =
            authenticator.map(|it| it.rules_for_admission().ok_or(ConnectFailure::Undecided));
        let rules = rules.transpose()?;
        let admitted = self.decide(rules.as_deref(), payload, lookup).await;
        let work = self.begin_work();
        match authenticator.zip(rules) {
            Some((it, rules)) if !it.is_current(&rules) || !(rules.is_latest)() => {
                Err(ConnectFailure::Undecided)
            }
            _ => Ok((admitted?, work)),
        }
    }

    /// Makes a switch of the policy wait for this connect.
    pub(crate) fn begin_work(&self) -> Option<WorkGuard> {
        let requests = &self.handler.open_work()?.requests;
        Some(requests.begin_connect(WeakSocket::of(&self.slot), &self.session))
    }

    async fn decide(
        &self,
        rules: Option<&AccessRules>,
        payload: &ConnectPayload,
        lookup: &SessionLookup,
    ) -> Result<AdmittedClient, ConnectFailure> {
        let not_admitted = |unadmitted| match unadmitted {
            Unadmitted::Rejected(rejection) => ConnectFailure::Rejected {
                rejection,
                identity: self.unverified_subject(&payload.auth),
            },
            Unadmitted::Later => ConnectFailure::Undecided,
        };
        let token = self.authenticate(rules, &payload.auth).await;
        let token = token.map_err(not_admitted)?;
        let decision = self.ask_handler(payload, lookup, token.as_ref()).await;
        let decision = decision.map_err(not_admitted)?;
        match self.check(payload, lookup, token.is_some(), &decision) {
            Ok(recovery) => Ok(AdmittedClient {
                token,
                decision,
                recovery,
            }),
            Err(rejection) => Err(ConnectFailure::Rejected {
                rejection,
                identity: decision.admission.identity,
            }),
        }
    }

    /// Verifies the client's token, if tokens are configured.
    async fn authenticate(
        &self,
        rules: Option<&AccessRules>,
        auth: &Value,
    ) -> Result<Option<SessionToken>, Unadmitted> {
        let rules = rules.filter(|rules| rules.tokens.is_some());
        let Some((authenticator, rules)) = self.authenticator.as_ref().zip(rules) else {
            return Ok(None);
        };
        let token = authenticator.authenticate(
            rules,
            &self.namespace,
            auth,
            &self.handshake,
            self.session.is_in_namespace(),
        );
        Ok(Box::pin(token).await?)
    }

    /// Calls the handler. A panic in it makes the client retry.
    async fn ask_handler(
        &self,
        payload: &ConnectPayload,
        lookup: &SessionLookup,
        token: Option<&SessionToken>,
    ) -> Result<Decision, Unadmitted> {
        // The handler may build the tree of this copy.
        let claims = token.map(|token| Box::new(token.claims().compact()));
        let claims = claims.as_deref();
        // A session that can be resumed has its rooms, and must not reserve new ones.
        let named_rooms = (payload.named_rooms.as_ref()).filter(|_| lookup.previous.is_none());
        let attempt = ConnectAttempt {
            request: ConnectRequest {
                namespace: &self.namespace,
                auth: &payload.auth,
                handshake: &self.handshake,
            },
            claims,
            socket: lookup.expected_id(),
            session: &self.session,
            named_rooms: named_rooms.map(|field| (field, &**self.group())),
        };
        let _share = self.admission_permit(claims).await?;
        let decided = catch_panic("admit", self.handler.admit(&attempt)).await;
        let decided = decided.unwrap_or(Err(Unadmitted::Later));
        let decided = decided.and_then(|mut decision| {
            let identity = &mut decision.admission.identity;
            let subject = claims.and_then(|claims| claims.subject());
            *identity = identity.take().or(subject.map(str::to_owned));
            check_size(&decision.admission).map(|()| decision)
        });
        if matches!(decided, Err(Unadmitted::Later)) {
            self.report_undecided(claims);
        }
        decided
    }

    /// Checks that the client can have what it asks for, and what the handler has decided. Returns
    /// how it will recover.
    fn check(
        &self,
        payload: &ConnectPayload,
        lookup: &SessionLookup,
        has_token: bool,
        decision: &Decision,
    ) -> Result<RecoveryMode, Rejection> {
        let identity = decision.admission.identity.as_deref();
        let recovery = self.choose_recovery(payload, decision.admission.recovery)?;
        let is_own_subscriber =
            |of: &Session| of.subscriber().is_some() && of.identity.as_deref() == identity;
        let is_subscriber = match &payload.subscriber {
            Some(subscriber) => {
                self.check_subscriber(identity, has_token)?;
                !subscriber.end
            }
            // A durable subscriber can resume by its `pid` alone.
            None => lookup.previous.as_deref().is_some_and(is_own_subscriber),
        };
        self.group()
            .with_settings(|settings| decision.check(settings, is_subscriber))?;
        Ok(recovery)
    }

    /// Returns the unverified `sub` of a rejected client's token.
    fn unverified_subject(&self, auth: &Value) -> Option<String> {
        self.authenticator
            .as_ref()?
            .unverified_subject(auth, &self.handshake)
    }
}

/// Checks the size of the identity and the data, which are replicated with the session.
fn check_size(admission: &Admission) -> Result<(), Unadmitted> {
    let identity = admission.identity.as_ref().map_or(0, String::len);
    let data = admission.data.as_ref();
    let data = data.map_or(0, |data| data.to_string().len());
    if identity > limits::IDENTITY_BYTES_MAX || data > limits::MEMBER_DATA_BYTES_MAX {
        tracing::error!(
            identity,
            data,
            "the handler admitted a client with an identity or data above the size limit"
        );
        return Err(Unadmitted::Later);
    }
    Ok(())
}
