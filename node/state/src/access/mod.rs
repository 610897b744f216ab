//! Who may connect, and where: revoked tokens and fenced namespaces.
//!
//! - `token`, `room_grant`: what is stored of a token, and what a room token allows a session.
//! - `revocations`: revoked tokens.
//! - `allowed_rooms`: the rooms that a resume may keep.

mod allowed_rooms;
mod revocations;
mod room_grant;
mod token;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use roomcast_proto::command::{self, ChangeFences};
use roomcast_types::ids::SocketId;

pub(crate) use self::allowed_rooms::AllowedRooms;
use self::revocations::RevocationTable;
pub use self::revocations::{RevocationExtent, Revoked};
pub use self::room_grant::RoomGrant;
pub(crate) use self::token::{Token, token_id, truncate};
use crate::effects::Refusal;
use crate::fences::{Fence, FenceConflict, Fences, Patterns, SplitOrigin};
use crate::footprint;
use crate::format::{Decoded, ValueReader, ValueWriter, Wire};
use crate::invariant::{Checked, ensure};
use crate::log::LogHead;
use crate::work::WorkMeter;

/// The revocations and fences of a group, and the namespaces in which a fence has work left.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AccessControl {
    revocations: RevocationTable,
    fences: Fences,
    /// Fenced namespaces that may have connected sessions, with the last session visited.
    excluding: OrdMap<Arc<str>, Option<SocketId>>,
    /// Namespaces whose data is being removed.
    purging: OrdSet<Arc<str>>,
}

impl AccessControl {
    /// Returns the part that a gateway holds.
    pub(crate) fn with_fences(fences: Fences) -> Self {
        Self {
            fences,
            ..Self::default()
        }
    }

    pub(crate) fn revocations(&self) -> &RevocationTable {
        &self.revocations
    }

    /// Revocations are independent of the fences, so callers may change them directly.
    pub(crate) fn revocations_mut(&mut self) -> &mut RevocationTable {
        &mut self.revocations
    }

    /// Returns the token metadata to store with a session, or rejects a revoked token.
    pub(crate) fn check_token(
        &self,
        identity: Option<&str>,
        token: Option<&command::Token>,
    ) -> Result<Option<Box<Token>>, Refusal> {
        let Some(token) = token else {
            return Ok(None);
        };
        let subject = token_id(&token.subject);
        let has_subject = !subject.is_empty() && identity != Some(&*subject);
        let lead_s = token.lead_s;
        let token = Token {
            subject: has_subject.then_some(subject),
            ..Token::new(token)
        };
        if self.revocations.covers(identity, &token, lead_s) {
            return Err(Refusal::TokenRevoked);
        }
        Ok(Some(Box::new(token)))
    }

    pub(crate) fn fences(&self) -> &Fences {
        &self.fences
    }

    /// Applies a change, and returns the names that it selects. The change is stale if the fences
    /// or the unfinished work of an earlier change forbid it.
    pub(crate) fn change_fences<'a>(
        &mut self,
        change: &'a ChangeFences,
        log: &LogHead,
        work: &mut WorkMeter,
    ) -> Result<Patterns<'a>, Refusal> {
        let mut fences = self.fences.clone();
        let (patterns, units) =
            fences
                .apply(change, log.index(), log.level())
                .map_err(|conflict| match conflict {
                    FenceConflict::Malformed => Refusal::Invalid,
                    FenceConflict::Full => Refusal::Limit,
                    _ => Refusal::Stale,
                })?;
        work.count(units);
        let is_opened = |name: &Arc<str>| fences.of(name).is_none();
        let is_released = |name: &Arc<str>| fences.of(name) == Some(Fence::Elsewhere);
        if change
            .seen_index
            .is_some_and(|seen| seen < self.fences.changed_at)
            || self.purging.iter().any(is_opened)
            || self
                .excluding
                .keys()
                .any(|name| is_opened(name) || is_released(name))
            || change
                .copied
                .is_some_and(|copied| !log.has_entry(copied.epoch, copied.index))
        {
            return Err(Refusal::Stale);
        }
        self.fences = fences;
        Ok(patterns)
    }

    /// Turns the fences of a backup into those of a split's new cell. The restore has disconnected
    /// all sessions.
    pub(crate) fn split_off(&mut self, origin: SplitOrigin) {
        self.fences.split_off(origin);
        self.excluding.clear();
    }

    /// Queues a fenced namespace, so that its sessions are disconnected.
    pub(crate) fn begin_exclusion(&mut self, name: &Arc<str>) {
        self.excluding.entry(Arc::clone(name)).or_default();
    }

    /// Must be called in each entry that may disconnect sessions, because a client's last offset
    /// may name that entry.
    pub(crate) fn note_exclusions(&mut self, index: u64) {
        let mut names = self.excluding.keys();
        if names.any(|name| self.fences.of(name) == Some(Fence::Leaving)) {
            self.fences.settled_at = index;
        }
    }

    /// Returns a namespace whose sessions are being disconnected, and the last session visited.
    pub(crate) fn next_exclusion(&self) -> Option<(Arc<str>, Option<SocketId>)> {
        self.excluding.get_min().cloned()
    }

    pub(crate) fn continue_exclusion(&mut self, name: Arc<str>, visited: SocketId) {
        self.excluding.insert(name, Some(visited));
    }

    pub(crate) fn finish_exclusion(&mut self, name: &str) {
        self.excluding.remove(name);
    }

    /// Whether a purge of these patterns removes a namespace.
    pub(crate) fn is_purged_by(&self, patterns: &Patterns<'_>, name: &str) -> bool {
        patterns.cover(name)
            && matches!(self.fences.of(name), Some(Fence::Closed | Fence::Elsewhere))
    }

    pub(crate) fn begin_purge(&mut self, name: &Arc<str>) {
        self.purging.insert(Arc::clone(name));
    }

    /// Returns the next namespace to purge. Purges wait until all clients are disconnected.
    pub(crate) fn next_purge(&self) -> Option<Arc<str>> {
        self.purging
            .get_min()
            .filter(|_| self.excluding.is_empty())
            .cloned()
    }

    pub(crate) fn finish_purge(&mut self, name: &str) {
        self.purging.remove(name);
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.excluding.is_empty() || !self.purging.is_empty()
    }

    /// Counts the namespaces that are being disconnected or purged.
    pub(crate) fn backlog_count(&self) -> usize {
        let others = self
            .excluding
            .keys()
            .filter(|name| !self.purging.contains(*name));
        self.purging.len() + others.count()
    }

    pub(crate) fn revocation_bytes(&self) -> u64 {
        footprint::REVOCATION * self.revocations.len() as u64
    }

    /// Checks the revocations, and that no open namespace is being disconnected or purged.
    pub(crate) fn check(&self) -> Checked {
        for name in self.excluding.keys().chain(&self.purging) {
            ensure!(
                self.fences.of(name).is_some(),
                "{name} is open, but is being disconnected or purged"
            );
        }
        self.revocations.check()
    }

    pub(crate) fn write_revocations(&self, out: &mut ValueWriter) {
        self.revocations.write(out);
    }

    pub(crate) fn read_revocations(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.revocations = RevocationTable::read(from)?;
        Ok(())
    }

    pub(crate) fn write_fences(&self, out: &mut ValueWriter) {
        self.fences.put(out);
    }

    pub(crate) fn read_fences(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.fences = Wire::get(from)?;
        Ok(())
    }

    pub(crate) fn write_backlog(&self, out: &mut ValueWriter) {
        Vec::from_iter(self.excluding.clone()).put(out);
        Vec::from_iter(self.purging.clone()).put(out);
    }

    pub(crate) fn read_backlog(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.excluding
            .extend(Vec::<(Arc<str>, Option<SocketId>)>::get(from)?);
        self.purging.extend(from.list(ValueReader::text)?);
        Ok(())
    }
}
