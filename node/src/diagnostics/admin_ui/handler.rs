//! Authenticates Admin UI clients and executes their commands.

use std::sync::Arc;

use async_trait::async_trait;
use roomcast_platform::edge;
use roomcast_proto::socketio::tree;
use serde_json::{Value, json};

use super::updates::Updates;
use crate::config::Scope;
use crate::diagnostics::Diagnostics;
use crate::socketio::{
    Ack, Admission, Broadcast, ConnectRequest, Decision, Event, Handler, Io, Known, Operation,
    Recovery, Rejection, Socket, Unadmitted,
};

/// The features that the Admin UI may offer.
const FEATURES: [&str; 9] = [
    "EMIT",
    "JOIN",
    "LEAVE",
    "DISCONNECT",
    "MJOIN",
    "MLEAVE",
    "MDISCONNECT",
    "AGGREGATED_EVENTS",
    "ALL_EVENTS",
];

/// Checks whether a password, which is an API token, currently grants a scope.
type ScopeCheck = dyn Fn(&str, Scope) -> bool + Send + Sync;

/// The handler of the Admin UI's namespace.
pub(crate) struct AdminUi {
    diagnostics: Arc<Diagnostics>,
    is_granted: Arc<ScopeCheck>,
}

impl AdminUi {
    pub(crate) fn new(
        diagnostics: Arc<Diagnostics>,
        is_granted: impl Fn(&str, Scope) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            diagnostics,
            is_granted: Arc::new(is_granted),
        }
    }

    fn is_granted(&self, auth: &Value, scope: Scope) -> bool {
        (self.is_granted)(password(auth), scope)
    }
}

fn password(auth: &Value) -> &str {
    auth["password"].as_str().unwrap_or_default()
}

#[async_trait]
impl Handler for AdminUi {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        if !self.is_granted(request.auth, Scope::Operate) {
            // The Admin UI matches on this text and shows its login form.
            return Err(Unadmitted::Rejected(Rejection::new("invalid credentials")));
        }
        Ok(Decision::from(Admission {
            recovery: Recovery::Off,
            ..Admission::default()
        }))
    }

    async fn on_connect(&self, socket: &Socket) {
        let features = json!({ "supportedFeatures": FEATURES });
        let (is_granted, page) = (Arc::clone(&self.is_granted), socket.clone());
        let is_authorized = move || is_granted(password(page.auth()), Scope::Operate);
        let updates = Updates::new(socket, Arc::clone(&self.diagnostics));
        updates.send("config", vec![features]);
        edge::spawn(updates.run(is_authorized));
    }

    async fn on_event(&self, socket: &Socket, event: Event, _: Option<Ack>) {
        let scope = match event.name.as_str() {
            "emit" => Scope::Publish,
            _ => Scope::Sockets,
        };
        let who = socket.auth()["username"].as_str().unwrap_or_default();
        if !self.is_granted(socket.auth(), scope) {
            let scope = scope.name();
            return tracing::warn!(
                who,
                scope,
                "Admin UI command rejected: the token lacks the required scope"
            );
        }
        match operation(&socket.io(), &event) {
            Ok(operation) => {
                tracing::info!(who, what = event.name, "executing an Admin UI command");
                operation.forget();
            }
            Err(wrong) => tracing::warn!(
                who,
                wrong,
                "Admin UI command rejected: the command is invalid"
            ),
        }
    }

    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

/// Converts an Admin UI command into an operation.
fn operation(io: &Io, event: &Event) -> Result<Operation, &'static str> {
    let arg = |at: usize| {
        let text = event.args.get(at);
        text.map_or(Ok(Value::Null), |text| tree::read(text))
            .map_err(|_| "an argument has too many values")
    };
    let name = |at: usize| match arg(at)? {
        Value::String(name) if !name.is_empty() => Ok(name),
        _ => Err("a namespace, room or event name is missing"),
    };
    let namespace = name(0)?;
    // An empty filter selects all sockets, so an invalid filter must not be treated as empty.
    let targets = |filter: usize| -> Result<Broadcast, &'static str> {
        let all = io.of(&namespace).everyone();
        match arg(filter)? {
            Value::Null => Ok(all),
            Value::String(room) if room.is_empty() => Ok(all),
            Value::String(room) => Ok(all.to(room)),
            _ => Err("the filter is not a valid room name"),
        }
    };
    Ok(match event.name.as_str() {
        "emit" => {
            let (name, targets) = (name(2)?, targets(1)?);
            let passed = Event {
                args: event.args.get(3..).unwrap_or_default().to_vec(),
                name: name.clone(),
                attachments: event.attachments.clone(),
            };
            targets.emit_event(&name, passed)
        }
        "join" => targets(2)?.sockets_join(name(1)?),
        "leave" => targets(2)?.sockets_leave(name(1)?),
        "_disconnect" => targets(2)?.disconnect_sockets(arg(1)?.as_bool().unwrap_or(false)),
        _ => return Err("unknown command"),
    })
}
