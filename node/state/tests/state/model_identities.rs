//! The reference model of token revocation and session eviction.

use roomcast_proto::command::{self, revoke::Whose};
use roomcast_state::{CrowdPolicy, OpResult, Refusal};
use roomcast_types::ids::{Position, SocketId};

use crate::model::Model;

impl Model {
    pub(crate) fn check_token(
        &self,
        identity: &Option<String>,
        token: &Option<command::Token>,
    ) -> Result<(), Refusal> {
        let Some(token) = token else {
            return Ok(());
        };
        let is_revoked = |(revoke, until_us): &(command::Revoke, u64)| {
            let covers = match revoke.whose.as_ref().expect("whose") {
                Whose::Identity(of) => {
                    (Some(of) == identity.as_ref() || *of == token.subject)
                        && token.issued_s <= revoke.issued_s + token.lead_s
                }
                Whose::TokenId(id) => *id == token.id,
            };
            covers && *until_us > self.now_us
        };
        match self.revoked.iter().any(is_revoked) {
            true => Err(Refusal::TokenRevoked),
            false => Ok(()),
        }
    }

    pub(crate) fn revoke(
        &mut self,
        at: Position,
        revoke: &command::Revoke,
    ) -> Result<OpResult, Refusal> {
        let (mut ended, mut revoke) = (Vec::new(), revoke.clone());
        for (id, session) in &self.sessions {
            let token = session.token.as_ref();
            let is_meant = match revoke.whose.as_ref().expect("whose") {
                Whose::Identity(_)
                    if revoke.is_exact && token.is_some_and(|it| it.issued_s > revoke.issued_s) =>
                {
                    false
                }
                Whose::Identity(of) => {
                    session.identity.as_ref() == Some(of)
                        || token.is_some_and(|it| it.subject == *of)
                }
                Whose::TokenId(revoked) => token.is_some_and(|token| token.id == *revoked),
            };
            if is_meant {
                let by_identity = revoke.whose == session.identity.clone().map(Whose::Identity);
                let age = by_identity.then_some((session.namespace.clone(), session.connect));
                revoke.issued_s = revoke.issued_s.max(token.map_or(0, |it| it.issued_s));
                ended.push(((age.is_none(), age), *id));
            }
        }
        ended.sort();
        let ids: Vec<SocketId> = ended.into_iter().map(|(_, id)| id).collect();
        self.close_all(at, &ids, Some("disconnected (token revoked)"));
        if let Some(Whose::TokenId(id)) = &revoke.whose {
            self.revoke_grants(at, id);
        }
        let mut until_us = self.now_us + revoke.kept_ms * 1000;
        // Two revocations of the same tokens merge to the later issue time and the later expiry.
        let now_us = self.now_us;
        self.revoked.retain(|(before, before_until_us)| {
            let is_same = before.whose == revoke.whose && *before_until_us > now_us;
            if is_same {
                revoke.issued_s = revoke.issued_s.max(before.issued_s);
                until_us = until_us.max(*before_until_us);
            }
            !is_same
        });
        self.revoked.push((revoke, until_us));
        Ok(OpResult::Done)
    }

    pub(crate) fn lift(&mut self, lift: &command::LiftRevocation) -> Result<OpResult, Refusal> {
        let whose = lift.whose.clone().map(|whose| match whose {
            command::lift_revocation::Whose::Identity(identity) => Whose::Identity(identity),
            command::lift_revocation::Whose::TokenId(id) => Whose::TokenId(id),
        });
        let mut all = self.revoked.iter();
        let found = all.position(|(it, until_us)| it.whose == whose && *until_us > self.now_us);
        self.revoked.remove(found.ok_or(Refusal::Stale)?);
        Ok(OpResult::Done)
    }

    /// Chooses the sessions to evict for a new one.
    pub(crate) fn choose_evictions(
        &self,
        connect: &command::Connect,
        replaced: Option<SocketId>,
    ) -> Result<Vec<SocketId>, Refusal> {
        let max = self.settings.sessions_per_identity_max as usize;
        if max == 0 || connect.identity.is_none() {
            return Ok(Vec::new());
        }
        let mut own = Vec::new();
        for (id, session) in &self.sessions {
            let is_own = session.namespace == connect.namespace
                && session.identity == connect.identity
                && !matches!(self.closing.get(id), Some(Some(_)))
                && Some(*id) != replaced;
            if is_own {
                let is_connected = self.is_connected(session);
                let rank = (session.subscriber.is_some(), is_connected, session.connect);
                own.push((rank, *id));
            }
        }
        let excess = (own.len() + 1).saturating_sub(max);
        if self.settings.sessions_per_identity_policy == CrowdPolicy::Refuse {
            own.retain(|((is_subscriber, is_connected, _), _)| !is_subscriber && !is_connected);
            if own.len() < excess {
                return Err(Refusal::TooManySessions);
            }
        }
        own.sort();
        Ok(own.into_iter().take(excess).map(|(_, id)| id).collect())
    }

    /// Ends a session and writes its records in order.
    pub(crate) fn end(&mut self, at: Position, id: SocketId, ending: &str) {
        let before = self.sessions.clone();
        self.sessions.remove(&id);
        self.note(at, &before, ending);
        self.noted = Some(self.sessions.clone());
    }
}
