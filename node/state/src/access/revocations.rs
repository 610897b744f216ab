//! Tokens that were revoked before their expiry.
//!
//! Revoking a token writes an entry to each group. The operation ends all sessions that were opened
//! with the token, including away sessions. Later connects and resumes with the token are rejected
//! as `token_revoked`.
//!
//! Revoking an identity covers all tokens that were issued for it up to now. Issue times have a
//! resolution of one second, so a token that is issued in the same second is rejected too. The
//! issue time comes from the issuer's clock. That clock may be ahead, so every session of the
//! identity ends, and the revocation extends to the latest issue time among their tokens. Each
//! group sees only its own sessions. The node therefore repeats the revocation with the latest time
//! until all groups agree. A node that knows a clock to be ahead also makes tokens count as older.
//! A token without an issue time counts as issued before the revocation. If an application has
//! given a session another identity than its token names, a revocation of either one applies.
//!
//! A restore loses the revocations that followed its backup, so it revokes all earlier tokens. That
//! revocation has the reserved token ID [`BEFORE_RESTORE`]. Every snapshot format can thus store
//! it, and operators can list and lift it like any other.
//!
//! The log contains a token's time and ID, never the token itself. A revocation is forgotten after
//! the tokens that it covers have expired, measured in log time. No revocation is forgotten earlier
//! unless it is lifted, because that would readmit a revoked client.

use std::ops::Bound;
use std::sync::{Arc, LazyLock};

use imbl::{OrdMap, OrdSet};

use super::token::Token;
use crate::effects::Refusal;
use crate::format::{SnapshotError, ValueReader, ValueWriter, wire_enum, wire_struct};
use crate::invariant::{Checked, ensure};
use crate::work::Allowance;

/// The most revocations that a group stores. Further ones are rejected, because evicting one would
/// make a revoked token valid again. Part of the format.
const REVOCATIONS_MAX: usize = 100_000;

/// The ID that stands for all tokens up to the revocation's issue time. Part of the format.
const BEFORE_RESTORE: &str = "roomcast:before-restore";
/// The issue time of that revocation until the restored cluster has started.
const UNDATED: u64 = u64::MAX;

static ALL_TOKENS: LazyLock<Revoked> = LazyLock::new(|| Revoked::Token(BEFORE_RESTORE.into()));

/// The tokens that a revocation applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Revoked {
    /// The tokens of this identity.
    Identity(Arc<str>),
    /// The token with this id.
    Token(Arc<str>),
}

/// The extent of a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RevocationExtent {
    /// Tokens issued at or before this Unix second are revoked.
    pub issued_s: u64,
    /// The log time at which the revocation expires, in microseconds.
    pub until_us: u64,
}

/// All revocations of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RevocationTable {
    of: OrdMap<Revoked, RevocationExtent>,
    /// The same revocations, ordered by expiry.
    by_end: OrdSet<(u64, Revoked)>,
}

impl RevocationTable {
    pub(crate) fn len(&self) -> usize {
        self.of.len()
    }

    /// Adds a revocation, or extends an existing one. `has_memory` says whether a new one fits.
    pub(crate) fn add(
        &mut self,
        revoked: Revoked,
        revocation: RevocationExtent,
        has_memory: bool,
    ) -> Result<(), Refusal> {
        let RevocationExtent { issued_s, until_us } = revocation;
        let before = self.of.get(&revoked).copied();
        let is_full = self.of.len() - usize::from(self.of.contains_key(&*ALL_TOKENS))
            >= REVOCATIONS_MAX
            || !has_memory;
        if before.is_none() && is_full && revoked != *ALL_TOKENS {
            return Err(Refusal::RevocationsFull);
        }
        if let Some(before) = before {
            self.by_end.remove(&(before.until_us, revoked.clone()));
        }
        let reaches = before.map_or(revocation, |before| RevocationExtent {
            issued_s: before.issued_s.max(issued_s),
            until_us: before.until_us.max(until_us),
        });
        self.by_end.insert((reaches.until_us, revoked.clone()));
        self.of.insert(revoked, reaches);
        Ok(())
    }

    pub(crate) fn get(&self, revoked: &Revoked) -> Option<RevocationExtent> {
        self.of.get(revoked).copied()
    }

    pub(crate) fn after(
        &self,
        after: Option<Revoked>,
    ) -> impl Iterator<Item = (&Revoked, &RevocationExtent)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.of.range((start, Bound::Unbounded))
    }

    pub(crate) fn remove(&mut self, revoked: Revoked) -> Option<RevocationExtent> {
        let revocation = self.of.remove(&revoked)?;
        self.by_end.remove(&(revocation.until_us, revoked));
        Some(revocation)
    }

    /// Removes the expired revocations, within an allowance.
    pub(crate) fn expire(&mut self, now_us: u64, allowance: &mut Allowance) {
        while allowance.is_available()
            && self.by_end.get_min().is_some_and(|(end, _)| *end <= now_us)
            && let Some((_, revoked)) = self.by_end.remove_min()
        {
            allowance.spend(1);
            self.of.remove(&revoked);
        }
    }

    /// Revokes all tokens, until [`Self::date_restore`] limits that to the earlier ones.
    pub(crate) fn note_restore(&mut self, until_us: u64) {
        let issued_s = UNDATED;
        let added = self.add(
            ALL_TOKENS.clone(),
            RevocationExtent { issued_s, until_us },
            true,
        );
        debug_assert!(added.is_ok(), "no limit applies to this revocation");
    }

    /// Accepts the tokens from this Unix second on.
    pub(crate) fn date_restore(&mut self, started_s: u64) {
        if let Some(revocation) = self.of.get_mut(&*ALL_TOKENS)
            && revocation.issued_s == UNDATED
        {
            revocation.issued_s = started_s.saturating_sub(1);
        }
    }

    /// `lead_s` says how far the clock of the token's issuer may have been ahead.
    pub(crate) fn covers(&self, identity: Option<&str>, token: &Token, lead_s: u64) -> bool {
        if self.of.is_empty() {
            return false;
        }
        let users = identity.into_iter().chain(token.subject.as_deref());
        let of_users = users.filter_map(|user| self.of.get(&Revoked::Identity(user.into())));
        let one = Revoked::Token(Arc::clone(&token.id));
        let mut by_time = of_users.chain(self.of.get(&*ALL_TOKENS));
        by_time.any(|revocation| token.issued_s.saturating_sub(lead_s) <= revocation.issued_s)
            || !token.id.is_empty() && self.of.contains_key(&one)
    }

    /// Writes the revocations to a snapshot, in key order.
    pub(crate) fn write(&self, out: &mut ValueWriter) {
        out.count(self.of.len());
        for (revoked, RevocationExtent { issued_s, until_us }) in &self.of {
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
    pub(crate) fn read(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        let mut all = Self::default();
        for _ in 0..from.count()? {
            let revoked = match from.byte()? {
                0 => Revoked::Identity(from.text()?),
                1 => Revoked::Token(from.text()?),
                _ => return Err(SnapshotError::Invalid("revocation")),
            };
            let revocation = RevocationExtent {
                issued_s: from.int()?,
                until_us: from.int()?,
            };
            let added = all.add(revoked, revocation, true);
            added.map_err(|_| SnapshotError::Invalid("revocation"))?;
        }
        Ok(all)
    }

    /// Checks that the order of expiry lists each revocation once.
    pub(crate) fn check(&self) -> Checked {
        let is_listed = |(until_us, revoked): &(u64, Revoked)| {
            self.get(revoked)
                .is_some_and(|revocation| revocation.until_us == *until_us)
        };
        ensure!(
            self.by_end.len() == self.of.len() && self.by_end.iter().all(is_listed),
            "the revocations differ from their order of expiry"
        );
        Ok(())
    }
}

wire_struct! { RevocationExtent { issued_s, until_us } }
wire_enum! { Revoked { 0 => Identity(name), 1 => Token(id) } }
