//! Clients that make one short visit through the load balancer, and report how it went.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Reference, namespace};
use crate::session::Session;
use crate::tunnel::Tunnel;

/// Longer than the deadline of an operation, so that the server decides the outcome.
const VISIT_WITHIN: Duration = Duration::from_secs(7);
/// Longer than any visit.
const TOKEN_LIFETIME: Duration = Duration::from_secs(60);

/// Opens a new connection for each visit.
#[derive(Debug)]
pub struct Visitor {
    reference: Reference,
    tunnel: Tunnel,
}

impl Visitor {
    /// # Errors
    /// When a tunnel cannot listen.
    pub async fn of(reference: &Reference, addr: SocketAddr) -> io::Result<Self> {
        Ok(Self {
            reference: reference.clone(),
            tunnel: Tunnel::open(addr, reference.credentials()).await?,
        })
    }

    /// Logs in as a user of `org`, and publishes one event. Returns whether both have succeeded.
    pub async fn publishes(&self, org: &str, user: &str) -> bool {
        let claims = json!({ "sub": user, "org": org });
        let auth = json!({ "token": self.reference.token(&claims, TOKEN_LIFETIME) });
        let visit = async {
            let mut session = self.connect(&namespace(org), &auth).await?;
            let offset = session.publish(json!("chat:visits"), "visit", &[]).await;
            // The session need not wait for a resume.
            let disconnect = format!("41{},", namespace(org));
            session.wire.try_send(disconnect).await;
            offset.ok()
        };
        matches!(timeout(VISIT_WITHIN, visit).await, Ok(Some(_)))
    }

    /// Does what any host on the internet can: it asks for namespaces, without a valid token.
    pub async fn intrudes(&self, org: &str, round: usize) {
        let names = ["/".to_owned(), format!("/{round}"), namespace(org)];
        let auths = [json!({}), json!({ "token": "a.b.c" })];
        let visit = self.connect(&names[round % 3], &auths[round % 2]);
        let session = timeout(VISIT_WITHIN, visit).await;
        assert!(!matches!(session, Ok(Some(_))), "a stranger has connected");
    }

    async fn connect(&self, namespace: &str, auth: &Value) -> Option<Session> {
        let wire = Wire::connect(self.tunnel.addr, "").await.ok()?;
        Session::over(wire, namespace, auth).await.ok()
    }
}
