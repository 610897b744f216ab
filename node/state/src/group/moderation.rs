//! Deletes events, and lists and lifts revocations.
//!
//! A deleted event keeps its metadata, and is retained, pinned and dropped like any other. Only
//! readers skip it. A deletion therefore never changes the verdict of a resume or causes a gap,
//! unless only a room rule retained the event. Removing the metadata would require a visit to every
//! session that has left one of the event's rooms. The state no longer needs the payload, so
//! backups omit it, and an erasure removes it from the disks.

use roomcast_proto::command;
use roomcast_proto::command::lift_revocation::Whose;
use roomcast_types::ids::Position;

use super::GroupState;
use crate::access::{RevocationExtent, Revoked, token_id};
use crate::effects::{OpResult, Refusal};
use crate::features::Feature;

impl GroupState {
    /// Hides an event from all readers. The operation is stale if the namespace retains no event at
    /// the offset.
    pub(super) fn delete_event(
        &mut self,
        delete: &command::DeleteEvent,
    ) -> Result<OpResult, Refusal> {
        let is_supported = self.log.has(Feature::UntrustedUsers);
        let offset = delete.offset.filter(|_| is_supported);
        let offset = offset.ok_or(Refusal::Invalid)?;
        let position = Position::new(offset.index, offset.op);
        let namespace = self.namespaces.get(delete.namespace.as_str());
        let event = namespace.and_then(|namespace| namespace.events.get(position));
        if event.is_none() || !self.has_offset(offset.epoch, offset.index) {
            return Err(Refusal::Stale);
        }
        self.work.count(event.map_or(0, |event| event.work()));
        let now_us = self.log.time_us();
        self.change_namespace(&delete.namespace, |namespace| {
            namespace.transitions().delete(position, now_us)
        });
        Ok(OpResult::Done)
    }

    /// Removes a revocation. The operation is stale if no such revocation is in effect.
    pub(super) fn lift_revocation(
        &mut self,
        lift: &command::LiftRevocation,
    ) -> Result<OpResult, Refusal> {
        let is_supported = self.log.has(Feature::UntrustedUsers);
        let revoked = match lift.whose.as_ref().filter(|_| is_supported) {
            Some(Whose::Identity(identity)) => Revoked::Identity(identity.as_str().into()),
            Some(Whose::TokenId(id)) => Revoked::Token(token_id(id)),
            None => return Err(Refusal::Invalid),
        };
        let lifted = self.access.revocations_mut().remove(revoked);
        lifted.map(|_| OpResult::Done).ok_or(Refusal::Stale)
    }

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
