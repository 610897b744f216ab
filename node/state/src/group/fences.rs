//! Enforces the fences: rejects operations, disconnects sessions, and stops the aging of a
//! namespace that moves between cells (see `node/state/src/fences/mod.rs`).

use std::sync::Arc;

use roomcast_proto::command::change_fences::Action;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{ChangeFences, Selector, SocketRef};
use roomcast_types::ids::SocketId;

use super::sessions::bytes16;
use super::thin::Touch;
use super::{GroupState, OpContext};
use crate::budget::{Budget, LOOKUPS_PER_UNIT};
use crate::effect::{Effect, OpResult, Refusal};
use crate::features::Feature;
use crate::fences::{Fence, FenceConflict, Fences, Patterns, SplitOrigin};
use crate::namespace::FROZEN;
use crate::session::Presence;
use crate::timers::TimerKey;

/// The shortest time by which the expiry of a frozen session is postponed. Part of the format.
const POSTPONED_MIN_US: u64 = 1_000_000;

impl GroupState {
    /// Returns the group's fences.
    #[doc(hidden)]
    #[must_use]
    pub fn fences(&self) -> &Fences {
        &self.fences
    }

    /// Returns the fence that rejects an operation.
    pub(super) fn fence_of(&self, kind: &Kind) -> Option<Fence> {
        let of_socket = |socket: &Option<SocketRef>| {
            let id = SocketId(bytes16(&socket.as_ref()?.id).ok()?);
            self.fences.of(&self.sessions.get(&id)?.namespace)
        };
        let of_selector = |it: &Option<Selector>| self.fences.of(&it.as_ref()?.namespace);
        match kind {
            Kind::Connect(it) => self.fences.of(&it.namespace),
            Kind::Resume(it) => self.fences.of(&it.namespace),
            Kind::Publish(it) => self.fences.of(&it.namespace),
            Kind::SetData(it) => self.fences.of(&it.namespace),
            Kind::Renew(it) => of_socket(&it.socket),
            Kind::Join(it) => of_socket(&it.socket),
            Kind::Leave(it) => of_socket(&it.socket),
            Kind::SetStatus(it) => of_socket(&it.socket),
            Kind::Acknowledge(it) => of_socket(&it.socket),
            Kind::SocketsJoin(it) => of_selector(&it.sockets),
            Kind::SocketsLeave(it) => of_selector(&it.sockets),
            Kind::DisconnectSockets(it) => of_selector(&it.sockets),
            // A moderator may clean up before a namespace is opened again.
            Kind::DeleteEvent(it) => self
                .fences
                .of(&it.namespace)
                .filter(|it| *it != Fence::Closed),
            // These report what has already happened, or concern the whole group.
            Kind::Away(_)
            | Kind::Disconnect(_)
            | Kind::TrimReplay(_)
            | Kind::AcknowledgeAll(_)
            | Kind::LoseEvent(_)
            | Kind::Revoke(_)
            | Kind::LiftRevocation(_)
            | Kind::ChangeFences(_) => None,
        }
    }

    /// The operation is stale if the fences or the unfinished work of an earlier change forbid it.
    pub(super) fn change_fences(&mut self, change: &ChangeFences) -> Result<OpResult, Refusal> {
        if !self.features().has(Feature::Fences) {
            return Err(Refusal::Invalid);
        }
        self.work += change.namespaces.len() + self.namespaces.len() / LOOKUPS_PER_UNIT;
        let mut fences = self.fences.clone();
        let (patterns, work) = fences.apply(change, self.index).map_err(|it| match it {
            FenceConflict::Malformed => Refusal::Invalid,
            FenceConflict::Full => Refusal::Limit,
            _ => Refusal::Stale,
        })?;
        self.work += work;
        let is_opened = |name: &Arc<str>| fences.of(name).is_none();
        let is_released = |name: &Arc<str>| fences.of(name) == Some(Fence::Elsewhere);
        if change
            .seen_index
            .is_some_and(|seen| seen < self.fences.changed_at)
            || self.backlog.purging.iter().any(is_opened)
            || self
                .backlog
                .excluding
                .keys()
                .any(|it| is_opened(it) || is_released(it))
            || change
                .copied
                .is_some_and(|it| !self.has_offset(it.epoch, it.index))
        {
            return Err(Refusal::Stale);
        }
        self.fences = fences;
        self.enforce_fences(&patterns);
        if change.action() == Action::Purge {
            self.begin_purge(&patterns);
        }
        Ok(OpResult::Done)
    }

    /// Brings the existing namespaces into line with their changed fences.
    fn enforce_fences(&mut self, patterns: &Patterns<'_>) {
        let names = self.namespaces.keys().filter(|name| patterns.cover(name));
        let thawed_us = self.log_time_us + self.settings.resume_window_us();
        for name in names.cloned().collect::<Vec<_>>() {
            self.work += 1;
            let (namespace, fence) = (&self.namespaces[&name], self.fences.of(&name));
            if fence.is_some() && namespace.sessions.len() > namespace.away.len() {
                self.backlog.excluding.entry(Arc::clone(&name)).or_default();
            }
            let is_frozen = fence.is_some_and(|fence| fence != Fence::Closed);
            if is_frozen != (namespace.frozen_until_us == FROZEN) {
                let until_us = if is_frozen { FROZEN } else { thawed_us };
                self.change_namespace(&name, |it| it.frozen_until_us = until_us);
            }
        }
    }

    /// Disconnects sessions of fenced namespaces, within the entry's budget.
    pub(super) fn exclude_sessions(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let mut names = self.backlog.excluding.keys();
        if names.any(|name| self.fences.of(name) == Some(Fence::Leaving)) {
            // A client's last offset may name this entry.
            self.fences.settled_at = self.index;
        }
        while let Some((name, last)) = self.backlog.excluding.get_min().cloned()
            && self.budget.has_work()
        {
            let (before, fence) = (self.work, self.fences.of(&name));
            let namespace = self.namespaces.get(&name);
            let next = namespace.and_then(|it| it.sessions.after(last).next().copied());
            match next.zip(fence) {
                Some((socket, fence)) => {
                    self.exclude(ctx, socket, fence, effects);
                    self.backlog.excluding.insert(name, next)
                }
                None => self.backlog.excluding.remove(&name),
            };
            self.budget.spend(1 + self.work - before);
        }
    }

    fn exclude(
        &mut self,
        mut ctx: OpContext,
        socket: SocketId,
        fence: Fence,
        effects: &mut Vec<Effect>,
    ) {
        self.settle_closure(ctx, socket, effects);
        if self.is_socket_connected(&socket) {
            ctx.incarnation = self.sessions[&socket].owner;
            effects.push(Effect::Excluded {
                position: ctx.position,
                socket,
                owner: ctx.incarnation,
                fence,
            });
            self.go_away(ctx, socket, effects);
        }
    }

    /// Returns the entry of the latest step of a split, or 0 if the namespace has been in none. An
    /// older session may have continued in another cell, before the namespace was forced open.
    pub(super) fn last_split_step(&self, namespace: &str) -> u64 {
        match self.namespaces.get(namespace) {
            Some(it) if it.frozen_until_us > 0 => self.fences.settled_at,
            _ => 0,
        }
    }

    /// Rearms the due timer of a session whose namespace is frozen. Returns false otherwise.
    pub(super) fn postpone_expiry(&mut self, socket: &SocketId) -> bool {
        let session = self.sessions.get(socket);
        let namespace = session.and_then(|it| self.namespaces.get(&it.namespace));
        let until_us = namespace.map_or(0, |it| it.frozen_until_us);
        if until_us <= self.log_time_us {
            return false;
        }
        let window_us = self.settings.resume_window_us().max(POSTPONED_MIN_US);
        let expires_us = until_us.min(self.log_time_us + window_us);
        self.session_mut(socket).presence = Presence::Away { expires_us };
        self.touch(socket, || Touch::Owner);
        self.timers.arm(expires_us, TimerKey::Session(*socket));
        true
    }

    /// Like [`Self::begin_restored_log`], for the new cell of a split. Leaving namespaces become
    /// arriving. All others are purged, and belong to the old cell.
    #[doc(hidden)]
    pub fn begin_split_log(&mut self, shared_through: u64, wall_ms: u64) {
        let (epoch, uncertain_before) = (self.epoch(), self.uncertain_before());
        self.begin_restored_log(shared_through, wall_ms);
        let Some(epoch) = epoch.filter(|_| self.features().has(Feature::Fences)) else {
            return;
        };
        self.fences.split_off(SplitOrigin {
            epoch,
            index: shared_through,
            restored_at: self.index,
            uncertain_before,
        });
        // The restore has disconnected all sessions.
        self.backlog.excluding.clear();
        self.begin_purge(&Patterns::all());
        while !self.backlog.purging.is_empty() {
            self.budget = Budget::of_entry(None);
            self.continue_purges(&mut Vec::new());
            (self.budget, self.work) = (Budget::default(), 0);
        }
        self.commit_records();
    }
}
