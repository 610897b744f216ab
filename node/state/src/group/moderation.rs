//! Deletes events, and lists and lifts revocations.
//!
//! A deleted event keeps its metadata, and is retained, pinned and dropped like any other. Only
//! readers skip it. A deletion therefore never changes the verdict of a resume or causes a gap,
//! unless only a room rule retained the event. Removing the metadata would require a visit to every
//! session that has left one of the event's rooms. The state no longer needs the payload, so
//! backups omit it, and an erasure removes it from the disks.
//!
//! The notice of a deletion is a publish that also names the event. Replays, history and
//! streams therefore carry it like any other event. Two operations would not be atomic.

use roomcast_proto::command;
use roomcast_proto::command::lift_revocation::Whose;

use super::{GroupState, StateView};
use crate::access::{RevocationExtent, Revoked, token_id};
use crate::effects::{OpResult, Refusal};
use crate::retention::{EventKind, EventMeta};

impl GroupState {
    /// Hides an event from all readers. The operation is stale if the namespace retains no event at
    /// the offset.
    pub(super) fn delete_event(
        &mut self,
        delete: &command::DeleteEvent,
    ) -> Result<OpResult, Refusal> {
        let offset = delete.offset.ok_or(Refusal::Invalid)?;
        self.delete_at(&delete.namespace, offset, EventKind::Deleted)?;
        Ok(OpResult::Done)
    }

    /// Returns a retained or pinned event, even if it is deleted. A notice cannot be deleted,
    /// because the clients that are away would then keep its event.
    pub(super) fn deletable_event(
        &self,
        namespace: &str,
        offset: command::Offset,
    ) -> Result<&EventMeta, Refusal> {
        let position = self.position_of(offset).ok_or(Refusal::Stale)?;
        let namespace = self.data.namespaces.get(namespace);
        let event = namespace.and_then(|namespace| namespace.events.get(position));
        let event = event.filter(|event| event.kind != EventKind::Notice);
        event.ok_or(Refusal::Stale)
    }

    pub(super) fn delete_at(
        &mut self,
        namespace: &str,
        offset: command::Offset,
        kind: EventKind,
    ) -> Result<(), Refusal> {
        let event = self.deletable_event(namespace, offset)?;
        let (position, work) = (event.position, event.work());
        self.work.count(work);
        let now_us = self.data.log.time_us();
        self.change_namespace(namespace, |namespace| {
            namespace.transitions().delete(position, kind, now_us)
        });
        Ok(())
    }

    /// Removes a revocation. The operation is stale if no such revocation is in effect.
    pub(super) fn lift_revocation(
        &mut self,
        lift: &command::LiftRevocation,
    ) -> Result<OpResult, Refusal> {
        let revoked = match &lift.whose {
            Some(Whose::Identity(identity)) => Revoked::Identity(identity.as_str().into()),
            Some(Whose::TokenId(id)) => Revoked::Token(token_id(id)),
            None => return Err(Refusal::Invalid),
        };
        let lifted = self.data.access.revocations_mut().remove(revoked);
        lifted.map(|_| OpResult::Done).ok_or(Refusal::Stale)
    }
}

impl StateView {
    /// Returns the revocation of an identity or a token.
    #[must_use]
    pub fn revocation(&self, revoked: &Revoked) -> Option<RevocationExtent> {
        self.access.revocations().get(revoked)
    }

    /// Iterates over the revocations that follow `after`: first identities, then tokens, by name.
    pub fn revocations(
        &self,
        after: Option<Revoked>,
    ) -> impl Iterator<Item = (&Revoked, &RevocationExtent)> {
        self.access.revocations().after(after)
    }
}
