//! Enforces the fences: rejects operations, disconnects sessions, and stops the aging of a
//! namespace that moves between cells (see `node/state/src/fences/mod.rs`).

use roomcast_proto::command::change_fences::Action;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{ChangeFences, Selector, SocketRef};
use roomcast_types::ids::SocketId;

use super::sessions::bytes16;
use super::thin::Touch;
use super::{GroupState, OpContext, StateView};
use crate::effects::{Effect, OpResult, Refusal};
use crate::fences::{Fence, Fences, Patterns, SplitOrigin};
use crate::namespaces::FROZEN;
use crate::sessions::Presence;
use crate::work::{LOOKUPS_PER_UNIT, WorkMeter};

/// The shortest time by which the expiry of a frozen session is postponed. Part of the format.
const POSTPONED_MIN_US: u64 = 1_000_000;

impl GroupState {
    /// Returns the fence that rejects an operation.
    pub(super) fn fence_of(&self, kind: &Kind) -> Option<Fence> {
        let of_socket = |socket: &Option<SocketRef>| {
            let id = SocketId(bytes16(&socket.as_ref()?.id).ok()?);
            self.data
                .access
                .fences()
                .of(&self.data.sessions.get(&id)?.namespace)
        };
        let of_selector =
            |it: &Option<Selector>| self.data.access.fences().of(&it.as_ref()?.namespace);
        // A moderator may clean up before a namespace is opened again.
        let of_deletion = |namespace: &str| {
            let fence = self.data.access.fences().of(namespace);
            fence.filter(|fence| *fence != Fence::Closed)
        };
        match kind {
            Kind::DeleteEvent(it) => of_deletion(&it.namespace),
            Kind::Publish(it) if it.deletes.is_some() => of_deletion(&it.namespace),
            Kind::Connect(it) => self.data.access.fences().of(&it.namespace),
            Kind::Resume(it) => self.data.access.fences().of(&it.namespace),
            Kind::Publish(it) => self.data.access.fences().of(&it.namespace),
            Kind::SetData(it) => self.data.access.fences().of(&it.namespace),
            Kind::Renew(it) => of_socket(&it.socket),
            Kind::Join(it) => of_socket(&it.socket),
            Kind::Leave(it) => of_socket(&it.socket),
            Kind::SetStatus(it) => of_socket(&it.socket),
            Kind::Acknowledge(it) => of_socket(&it.socket),
            Kind::SocketsJoin(it) => of_selector(&it.sockets),
            Kind::SocketsLeave(it) => of_selector(&it.sockets),
            Kind::DisconnectSockets(it) => of_selector(&it.sockets),
            // These report what has already happened, or concern the whole group.
            Kind::Away(_)
            | Kind::Disconnect(_)
            | Kind::TrimReplay(_)
            | Kind::Trial(_)
            | Kind::CompleteSetup(_)
            | Kind::AcknowledgeAll(_)
            | Kind::LoseEvent(_)
            | Kind::Revoke(_)
            | Kind::LiftRevocation(_)
            | Kind::ChangeFences(_) => None,
        }
    }

    pub(super) fn change_fences(&mut self, change: &ChangeFences) -> Result<OpResult, Refusal> {
        self.work
            .count(change.namespaces.len() + self.data.namespaces.len() / LOOKUPS_PER_UNIT);
        let patterns = self
            .data
            .access
            .change_fences(change, &self.data.log, &mut self.work)?;
        self.enforce_fences(&patterns);
        if change.action() == Action::Purge {
            self.begin_purge(&patterns);
        }
        Ok(OpResult::Done)
    }

    /// Brings the existing namespaces into line with their changed fences.
    fn enforce_fences(&mut self, patterns: &Patterns<'_>) {
        let names = self.data.namespaces.iter().map(|namespace| &namespace.name);
        let names = Vec::from_iter(names.filter(|name| patterns.cover(name)).cloned());
        let thawed_us = self.data.log.time_us() + self.data.settings.resume_window_us();
        for name in names {
            self.work.count(1);
            let (namespace, fence) = (
                &self.data.namespaces[&name],
                self.data.access.fences().of(&name),
            );
            if fence.is_some() && namespace.sessions.len() > namespace.sessions.away().len() {
                self.data.access.begin_exclusion(&name);
            }
            let is_frozen = fence.is_some_and(|fence| fence != Fence::Closed);
            if is_frozen != (namespace.frozen_until_us == FROZEN) {
                let until_us = if is_frozen { FROZEN } else { thawed_us };
                self.change_namespace(&name, |it| it.frozen_until_us = until_us);
            }
        }
    }

    /// Disconnects sessions of fenced namespaces, within the entry's allowance.
    pub(super) fn exclude_sessions(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        self.data.access.note_exclusions(self.data.log.index());
        while let Some((name, last)) = self.data.access.next_exclusion()
            && self.work.backlog.is_available()
        {
            let namespace = self.data.namespaces.get(&name);
            let next = namespace
                .and_then(|namespace| namespace.sessions.all().after(last).next().copied());
            self.backlog_step(|state| match next.zip(state.fences().of(&name)) {
                Some((socket, fence)) => {
                    state.exclude(ctx, socket, fence, effects);
                    state.data.access.continue_exclusion(name, socket);
                }
                None => state.data.access.finish_exclusion(&name),
            });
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
            ctx.incarnation = self.data.sessions[&socket].owner;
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
        match self.data.namespaces.get(namespace) {
            Some(it) if it.frozen_until_us > 0 => self.data.access.fences().settled_at,
            _ => 0,
        }
    }

    /// Rearms the due timer of a session whose namespace is frozen. Returns false otherwise.
    pub(super) fn postpone_expiry(&mut self, socket: &SocketId) -> bool {
        let session = self.data.sessions.get(socket);
        let namespace = session.and_then(|it| self.data.namespaces.get(&it.namespace));
        let until_us = namespace.map_or(0, |it| it.frozen_until_us);
        if until_us <= self.data.log.time_us() {
            return false;
        }
        let window_us = self.data.settings.resume_window_us().max(POSTPONED_MIN_US);
        let expires_us = until_us.min(self.data.log.time_us() + window_us);
        self.data.sessions.change(socket, |session| {
            session.presence = Presence::Away { expires_us }
        });
        self.touch(socket, || Touch::Owner);

        true
    }

    /// Like [`Self::begin_restored_log`], for the new cell of a split. Leaving namespaces become
    /// arriving. All others are purged, and belong to the old cell.
    pub fn begin_split_log(&mut self, shared_through: u64, wall_ms: u64) {
        let (epoch, uncertain_before) = (self.epoch(), self.uncertain_before());
        self.begin_restored_log(shared_through, wall_ms);
        let Some(epoch) = epoch else {
            return;
        };
        self.data.access.split_off(SplitOrigin {
            epoch,
            index: shared_through,
            restored_at: self.data.log.index(),
            uncertain_before,
        });

        self.begin_purge(&Patterns::all());
        while self.data.access.has_backlog() {
            self.work = WorkMeter::of_entry(self.data.log.level(), None);
            self.continue_purges(&mut Vec::new());
        }
        self.work = WorkMeter::default();
        self.commit_records();
    }
}

impl StateView {
    /// Returns the group's fences.
    #[must_use]
    pub fn fences(&self) -> &Fences {
        self.access.fences()
    }
}
