//! The reference model of token renewal and room grants.

use roomcast_proto::command;
use roomcast_state::{OpResult, Refusal};
use roomcast_types::ids::Position;

use crate::model::{Model, ModelSession};

impl ModelSession {
    pub(crate) fn replace_token(&mut self, token: &Option<command::Token>, data: &[u8]) {
        self.token.clone_from(token);
        if self.data_from_token {
            self.data = data.to_vec();
        }
    }
}

impl Model {
    pub(crate) fn renew(
        &mut self,
        incarnation: u64,
        renew: &command::Renew,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned(incarnation, &renew.socket)?;
        self.check_token(&self.sessions[&id].identity, &renew.token)?;
        let session = self.sessions.get_mut(&id).expect("owned");
        session.replace_token(&renew.token, &renew.token_data);
        Ok(OpResult::Done)
    }

    /// A session that used a revoked room token loses its grants and its transport.
    pub(crate) fn revoke_grants(&mut self, at: Position, revoked: &str) {
        let mut ids = Vec::new();
        for (id, session) in &mut self.sessions {
            let count = session.grants.len();
            session
                .grants
                .retain(|_, grant| grant.token.as_ref().is_none_or(|token| token.id != revoked));
            ids.extend(vec![*id; count - session.grants.len()]);
        }
        self.close_all(at, &ids, None);
    }

    /// A grant ends with its membership.
    pub(crate) fn drop_unused_grants(&mut self) {
        for session in self.sessions.values_mut() {
            let rooms = session.rooms();
            session.grants.retain(|room, _| rooms.contains(room));
        }
    }
}
