//! One user's tokens, and the administrator who withdraws its permissions.

use std::cell::{Cell, RefCell};

use roomcast_cluster_tests::jwt;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::ledger::Ledger;
use super::{Access, DESK, NAMESPACE, PRIVATE, ROOMS};
use crate::api;
use crate::world::{random, random_ms, reached};

/// Tokens are valid from long before a run until long after it, however the clocks jump.
const ISSUED_FROM: u64 = 1_799_000_000;
const EXPIRES_AT: u64 = 1_800_500_000;

/// Returns a token for a client of another namespace. It is never revoked.
pub(crate) fn plain_token(identity: &str) -> String {
    jwt::sign(&plain_claims(identity))
}

pub(crate) fn plain_claims(identity: &str) -> Value {
    json!({ "sub": identity, "aud": jwt::AUDIENCE, "iat": ISSUED_FROM, "exp": EXPIRES_AT })
}

pub(super) struct Account<'a> {
    pub(super) access: &'a Access,
    pub(super) name: &'static str,
    pub(super) ledger: RefCell<Ledger>,
    /// The issue time of the user's login tokens, and of its room token.
    pub(super) login: Credential,
    pub(super) room_token: Credential,
    /// Whether the user must not ask to join [`DESK`].
    pub(super) is_being_removed: Cell<bool>,
    /// Whether a join of the user may still be applied.
    pub(super) has_open_join: Cell<bool>,
}

/// A series of tokens, of which each is revoked before the next one is issued.
#[derive(Default)]
pub(super) struct Credential {
    serial: Cell<u64>,
    /// Whether the revocation of the current token has been acknowledged.
    pub(super) is_revoked: Cell<bool>,
}

impl Credential {
    fn issued_at(&self) -> u64 {
        ISSUED_FROM + self.serial.get()
    }

    async fn replace_revoked(&self) {
        self.is_revoked.set(true);
        sleep(random_ms(100..2_000)).await;
        self.serial.update(|serial| serial + 1);
        self.is_revoked.set(false);
    }
}

impl<'a> Account<'a> {
    pub(super) fn new(access: &'a Access, name: &'static str) -> Self {
        Self {
            access,
            name,
            ledger: RefCell::default(),
            login: Credential::default(),
            room_token: Credential::default(),
            is_being_removed: Cell::default(),
            has_open_join: Cell::default(),
        }
    }

    pub(super) fn check(&self, verdict: Result<(), String>) {
        if let Err(error) = verdict {
            self.access.fail(format!("{} {error}", self.name));
        }
    }

    /// Whether the user has received the newest event.
    pub(super) fn has_last(&self) -> bool {
        let events = self.access.events.borrow();
        (events.last()).is_some_and(|(at, _)| self.ledger.borrow().position() >= *at)
    }

    pub(super) fn login_token(&self, team_rooms: &[&str]) -> String {
        let teams = Value::from_iter(team_rooms.iter().filter_map(|it| it.strip_prefix("team:")));
        let issued_at = self.login.issued_at();
        jwt::sign(&json!({ "sub": self.name, "iat": issued_at, "exp": EXPIRES_AT, "teams": teams }))
    }

    fn room_token_id(&self) -> String {
        format!("{}-{}", self.name, self.room_token.serial.get())
    }

    pub(super) fn signed_room_token(&self) -> String {
        jwt::sign(&json!({
            "sub": self.name, "iat": self.login.issued_at(), "exp": EXPIRES_AT,
            "jti": self.room_token_id(),
            "room_grant": { "namespace": NAMESPACE, "room": PRIVATE, "allow": "join" },
        }))
    }

    /// Records that the user has lost these rooms before the next publish begins.
    pub(super) fn has_lost(&self, rooms: &[&'static str]) {
        tracing::debug!(target: "clients", "{} has lost {rooms:?}", self.name);
        let mut ledger = self.ledger.borrow_mut();
        for room in rooms {
            ledger.forbid(room, self.access.begun.get());
        }
    }

    /// Withdraws one permission at a time until the steps are over.
    pub(super) async fn administer(&self) -> Option<()> {
        while self.access.is_busy() {
            sleep(random_ms(200..3_000)).await;
            match random(0..8) {
                _ if self.access.run.clients.are_idle() => {}
                0 => self.revoke_login().await?,
                1..4 => self.revoke_room_token().await?,
                _ => self.remove().await?,
            }
        }
        Some(())
    }

    async fn write(&self, path: &str, body: Value) -> Option<Value> {
        tracing::debug!(target: "clients", "the administrator sends {path} {body}");
        api::write(self.access.run, path, body).await
    }

    async fn revoke_login(&self) -> Option<()> {
        let body = json!({ "identity": self.name, "issued_through": self.login.issued_at() });
        self.write("/v1/revoke", body).await?;
        self.has_lost(&ROOMS);
        reached("identity revoked");
        self.login.replace_revoked().await;
        Some(())
    }

    async fn revoke_room_token(&self) -> Option<()> {
        let body = json!({ "token": self.room_token_id() });
        self.write("/v1/revoke", body).await?;
        self.has_lost(&[PRIVATE]);
        reached("room token revoked");
        self.room_token.replace_revoked().await;
        Some(())
    }

    async fn remove(&self) -> Option<()> {
        if self.has_open_join.get() {
            return Some(());
        }
        self.is_being_removed.set(true);
        let own_room = format!("user:{}", self.name);
        let body = json!({ "namespace": NAMESPACE, "rooms": [own_room], "leave": [DESK] });
        self.write("/v1/sockets-leave", body).await?;
        self.has_lost(&[DESK]);
        sleep(random_ms(0..1_000)).await;
        self.is_being_removed.set(false);
        Some(())
    }
}
