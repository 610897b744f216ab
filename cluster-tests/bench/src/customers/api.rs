//! Sends requests with an API token to one node, over a pool of HTTP connections.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;

use super::outcomes::{Outcome, in_time, outcome_of};
use crate::load::api::HttpConnection;

pub(super) struct Api {
    addr: SocketAddr,
    token: &'static str,
    /// At most one connection for each concurrent caller.
    idle: Mutex<Vec<HttpConnection>>,
}

impl Api {
    pub(super) fn new(addr: SocketAddr, token: &'static str) -> Self {
        let idle = Mutex::default();
        Self { addr, token, idle }
    }

    /// Sends a POST with a body, or a GET. A batch fails if one of its publishes does.
    pub(super) async fn call(&self, path: &str, body: Option<&Value>) -> Outcome {
        let body = body.map(|body| Bytes::from(body.to_string()));
        let exchange = async {
            let response = self.exchange(path, body).await;
            response.map_err(|_| "disconnected".to_owned())
        };
        let response = in_time(exchange).await?;
        outcome_of(&response)?;
        let mut batch = response["outcomes"].as_array().into_iter().flatten();
        batch.try_for_each(outcome_of)
    }

    async fn exchange(&self, path: &str, body: Option<Bytes>) -> io::Result<Value> {
        let idle = self.idle.lock().pop();
        let mut connection = match idle.filter(HttpConnection::is_open) {
            Some(connection) => connection,
            None => HttpConnection::open(self.addr).await?,
        };
        connection.token = Some(self.token.to_owned());
        let (_, response) = connection.exchange(path, body).await?;
        self.idle.lock().push(connection);
        Ok(serde_json::from_slice(&response).unwrap_or_default())
    }
}
