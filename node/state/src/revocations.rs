//! Tokens that were revoked before their expiry (docs/design.md, "Revocation").

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use roomcast_proto::command;
use roomcast_proto::command::revoke::Whose;

use super::codec::{Reader, Writer};
use super::effect::{Effect, OpResult, Refusal};
use super::group::{GroupState, LEVEL_OF_RIGHTS, Moment};
use super::identified::{Token, token_id};
use super::lifecycle::Ending;
use super::snapshot::SnapshotError;
use super::sockets::TOUCHED_MAX;
use roomcast_core::ids::SocketId;

/// The most revocations that a group stores. Further ones are rejected, because evicting one would
/// make a revoked token valid again. Part of the format.
const REVOCATIONS_MAX: usize = 100_000;
/// The longest time for which a revocation is stored, in milliseconds. Part of the format.
const KEPT_MS_MAX: u64 = 366 * 24 * 60 * 60 * 1000;

/// The tokens that a revocation applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Revoked {
    /// The tokens of this identity.
    Identity(Arc<str>),
    /// The token with this id.
    Token(Arc<str>),
}

/// The extent of a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Revocation {
    /// Tokens issued at or before this Unix second are revoked.
    issued_s: u64,
    /// The log time at which the revocation expires, in microseconds.
    until_us: u64,
}

/// All revocations of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Revocations {
    of: OrdMap<Revoked, Revocation>,
    /// The same revocations, ordered by expiry.
    by_end: OrdSet<(u64, Revoked)>,
}

impl Revocations {
    /// Adds a revocation, or extends an existing one.
    fn add(&mut self, revoked: Revoked, revocation: Revocation) -> Result<(), Refusal> {
        let Revocation { issued_s, until_us } = revocation;
        let before = self.of.get(&revoked).copied();
        if before.is_none() && self.of.len() >= REVOCATIONS_MAX {
            return Err(Refusal::RevocationsFull);
        }
        if let Some(before) = before {
            self.by_end.remove(&(before.until_us, revoked.clone()));
        }
        let reaches = before.map_or(revocation, |before| Revocation {
            issued_s: before.issued_s.max(issued_s),
            until_us: before.until_us.max(until_us),
        });
        self.by_end.insert((reaches.until_us, revoked.clone()));
        self.of.insert(revoked, reaches);
        Ok(())
    }

    /// Removes the expired revocations.
    pub(super) fn expire(&mut self, now_us: u64) {
        while self.by_end.get_min().is_some_and(|(end, _)| *end <= now_us)
            && let Some((_, revoked)) = self.by_end.remove_min()
        {
            self.of.remove(&revoked);
        }
    }

    fn covers(&self, identity: Option<&str>, token: &Token) -> bool {
        if self.of.is_empty() {
            return false;
        }
        let of_identity = identity.and_then(|identity| {
            let revoked = Revoked::Identity(Arc::from(identity));
            self.of.get(&revoked)
        });
        let one = Revoked::Token(Arc::clone(&token.id));
        of_identity.is_some_and(|revocation| token.issued_s <= revocation.issued_s)
            || !token.id.is_empty() && self.of.contains_key(&one)
    }

    /// Writes the revocations to a snapshot, in key order.
    pub(super) fn write(&self, out: &mut Writer) {
        out.count(self.of.len());
        for (revoked, Revocation { issued_s, until_us }) in &self.of {
            let (kind, name) = match revoked {
                Revoked::Identity(identity) => (0, identity),
                Revoked::Token(id) => (1, id),
            };
            out.byte(kind);
            out.text(name);
            out.int(*issued_s);
            out.int(*until_us);
        }
    }

    /// Reads what [`Self::write`] wrote.
    pub(super) fn read(from: &mut Reader<'_>) -> Result<Self, SnapshotError> {
        let mut all = Self::default();
        for _ in 0..from.count()? {
            let revoked = match from.byte()? {
                0 => Revoked::Identity(from.text()?),
                1 => Revoked::Token(from.text()?),
                _ => return Err(SnapshotError::Invalid("revocation")),
            };
            let revocation = Revocation {
                issued_s: from.int()?,
                until_us: from.int()?,
            };
            let added = all.add(revoked, revocation);
            added.map_err(|_| SnapshotError::Invalid("revocation"))?;
        }
        Ok(all)
    }
}

impl GroupState {
    /// Counts the revocations in effect.
    #[must_use]
    pub fn revocation_count(&self) -> usize {
        self.revocations.of.len()
    }

    /// Whether a token of this identity was revoked.
    #[must_use]
    pub fn is_revoked(&self, identity: Option<&str>, token: &command::Token) -> bool {
        self.check_token(identity, Some(token)).is_err()
    }

    /// Returns the token metadata to store with a session, or rejects a revoked token.
    pub(super) fn check_token(
        &self,
        identity: Option<&str>,
        token: Option<&command::Token>,
    ) -> Result<Option<Box<Token>>, Refusal> {
        let Some(token) = token.filter(|_| self.feature_level >= LEVEL_OF_RIGHTS) else {
            return Ok(None);
        };
        let token = Token::new(token);
        if self.revocations.covers(identity, &token) {
            return Err(Refusal::TokenRevoked);
        }
        Ok(Some(Box::new(token)))
    }

    pub(super) fn revoke(
        &mut self,
        moment: Moment,
        revoke: &command::Revoke,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let whose = revoke.whose.as_ref().ok_or(Refusal::Invalid)?;
        if self.feature_level < LEVEL_OF_RIGHTS || revoke.kept_ms == 0 {
            return Err(Refusal::Invalid);
        }
        let (revoked, ended) = self.revoked(whose, revoke.issued_s)?;
        if ended.len() > TOUCHED_MAX {
            return Err(Refusal::Limit);
        }
        let kept_us = revoke.kept_ms.min(KEPT_MS_MAX) * 1000;
        let revocation = Revocation {
            issued_s: revoke.issued_s,
            until_us: self.log_time_us.saturating_add(kept_us),
        };
        self.revocations.add(revoked, revocation)?;
        for socket in ended {
            let session = self
                .session_by_id(&socket)
                .expect("the session was just found");
            if session.is_connected() {
                effects.push(Effect::Revoked {
                    position: moment.position,
                    socket,
                    owner: session.owner,
                });
            }
            let ending = Ending::Disconnected("token revoked");
            self.end_session(moment.position, &socket, ending, effects);
        }
        Ok(OpResult::Done)
    }

    /// Returns the target of a revocation and the sessions that it ends. Revoking an identity also
    /// ends its sessions without a token, but not those with a newer token.
    fn revoked(&self, whose: &Whose, issued_s: u64) -> Result<(Revoked, Vec<SocketId>), Refusal> {
        let is_older = |id: &SocketId| {
            let session = self.session_by_id(id);
            let token = session.and_then(|session| session.token.as_ref());
            token.is_none_or(|token| token.issued_s <= issued_s)
        };
        match whose {
            Whose::Identity(name) | Whose::TokenId(name) if name.is_empty() => {
                Err(Refusal::Invalid)
            }
            Whose::Identity(identity) => {
                let sessions = self.identified.of_identity(identity).filter(is_older);
                let sessions = sessions.collect();
                Ok((Revoked::Identity(identity.as_str().into()), sessions))
            }
            Whose::TokenId(id) => {
                let id = token_id(id);
                let sessions = self.identified.of_token(&id).collect();
                Ok((Revoked::Token(id), sessions))
            }
        }
    }
}
