//! The operations on a session's tokens: renewal, and the grants of room tokens.
//!
//! A join with a room token stores a *grant* in the session: the permissions, the expiry, and the
//! token's time and ID. The grant ends with the membership, so `rooms_per_socket_max` bounds their
//! number. A resume keeps a room that has an unexpired grant. The resume carries its node's clock
//! to decide the expiry, because log time stands still while the cluster is down. While the client
//! is connected, a timer on its node makes it leave. Only nodes know the signing keys, so a resume
//! also names the grants whose key was removed.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_types::ids::{Position, SocketId};

use super::sessions::REVOCATION_MS_MAX;
use super::thin::Touch;
use super::{GroupState, OpContext};
use crate::access::{RoomGrant, Token};
use crate::effects::{Effect, OpResult, Refusal};
use crate::records::LifecycleKind;
use crate::sessions::{Closure, Session};

impl GroupState {
    pub(super) fn renew(
        &mut self,
        ctx: OpContext,
        renew: &command::Renew,
    ) -> Result<OpResult, Refusal> {
        let session = self.owned_session(ctx, renew.socket.as_ref())?;
        let token = self
            .data
            .access
            .check_token(session.identity.as_deref(), renew.token.as_ref())?;
        let id = session.id;
        self.replace_token(ctx.position, &id, token, &renew.token_data);
        Ok(OpResult::Done)
    }

    /// Replaces a session's token at a resume or a renewal, and any data from the previous token.
    pub(super) fn replace_token(
        &mut self,
        position: Position,
        socket: &SocketId,
        token: Option<Box<Token>>,
        data: &[u8],
    ) {
        let session = &self.data.sessions[socket];
        let has_new_data = session.data_from_token && session.data != data;
        self.data.sessions.replace_token(socket, token);
        self.touch(socket, || Touch::Data);
        if has_new_data {
            self.data.sessions.get_mut(socket).data = Bytes::copy_from_slice(data);
            self.record_change_by_id(position, socket, LifecycleKind::Updated);
        }
    }

    /// Returns the grants of a join, or rejects a revoked room token.
    pub(super) fn check_grants(
        &self,
        session: &Session,
        join: &command::Join,
    ) -> Result<Vec<RoomGrant>, Refusal> {
        let Some(grant) = &join.grant else {
            return Ok(Vec::new());
        };
        let token = self
            .data
            .access
            .check_token(session.identity.as_deref(), grant.token.as_ref())?;
        let mut token = *token.ok_or(Refusal::Invalid)?;
        // Only a session's own token keeps its subject.
        token.subject = None;
        let grants = join.rooms.iter().map(|room| RoomGrant {
            room: room.as_str().into(),
            permissions: grant.permissions.as_str().into(),
            expires_s: grant.expires_s,
            token: token.clone(),
        });
        Ok(grants.collect())
    }

    /// Stores a grant in place of the room's previous one.
    pub(super) fn add_grant(&mut self, socket: &SocketId, grant: RoomGrant) {
        self.remove_grant(socket, &grant.room);
        self.touch(socket, || Touch::Room(Arc::clone(&grant.room)));
        self.data.sessions.add_grant(socket, grant);
    }

    pub(super) fn remove_grant(&mut self, socket: &SocketId, room: &str) {
        if let Some(grant) = self.data.sessions.remove_grant(socket, room) {
            self.touch(socket, || Touch::Room(grant.room));
        }
    }

    /// Revokes every token that is issued before the restored log starts, and every grant. Sessions
    /// remain, and resume with new tokens.
    ///
    /// All members must restore equal states, so the time comes from the `Founding` command.
    pub fn revoke_before_restore(&mut self) {
        let until_us = self
            .data
            .log
            .time_us()
            .saturating_add(REVOCATION_MS_MAX * 1000);
        self.data.access.revocations_mut().note_restore(until_us);
        let of_session = |session: &Arc<Session>| {
            let grants = session.room_grants().iter();
            Vec::from_iter(grants.map(|grant| (session.id, Arc::clone(&grant.room))))
        };
        for (socket, room) in Vec::from_iter(self.data.sessions.iter().flat_map(of_session)) {
            self.remove_grant(&socket, &room);
        }
        self.count_sessions();
    }

    /// Removes the grants of a revoked room token, and closes the transports of their sessions.
    ///
    /// Apply does not know whether the policy allows the room too. The next resume decides that.
    pub(super) fn revoke_grants(
        &mut self,
        ctx: OpContext,
        token: &Arc<str>,
        effects: &mut Vec<Effect>,
    ) {
        let grants = self.data.sessions.lookup().grants_of_token(token);
        let count = grants.len();
        for (socket, room) in grants {
            // A session that cannot recover may have ended with its previous grant.
            if self.data.sessions.contains(&socket) {
                self.work.count(1);
                self.remove_grant(&socket, &room);
                self.close_or_defer(ctx, (socket, count), Closure::GrantRevoked, effects);
            }
        }
    }
}

/// Returns the rooms whose grants a resume drops, because their signing keys were removed.
pub(super) fn void_grants(resume: &command::Resume) -> &[String] {
    resume.allowed.as_ref().map_or(&[], |it| &it.void_grants)
}
