//! The token scope that each HTTP route and gRPC method requires.

use crate::config::Scope;
use crate::config::Scope::{Backend, Operate, Publish, Read, Sockets};

/// The access rule for one path, HTTP or gRPC.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule {
    pub(super) path: &'static str,
    pub(super) scope: Scope,
    /// The response is a stream, so it can outlive the token that opened it.
    pub(super) is_stream: bool,
}

const fn unary(path: &'static str, scope: Scope) -> Rule {
    Rule {
        path,
        scope,
        is_stream: false,
    }
}

const fn stream(path: &'static str, scope: Scope) -> Rule {
    Rule {
        path,
        scope,
        is_stream: true,
    }
}

/// One rule per route and gRPC method.
pub(super) const RULES: &[Rule] = &[
    unary("/metrics", Read),
    unary("/v1/status", Read),
    unary("/v1/problems", Read),
    unary("/v1/openapi.json", Read),
    unary("/v1/namespaces", Read),
    unary("/v1/series", Read),
    unary("/v1/refused", Operate),
    unary("/v1/slow", Operate),
    unary("/v1/explain", Operate),
    unary("/v1/drain", Operate),
    unary("/v1/transfer-leader", Operate),
    unary("/v1/snapshot", Operate),
    unary("/v1/add-node", Operate),
    unary("/v1/remove-node", Operate),
    unary("/v1/preview-settings", Operate),
    unary("/v1/confirm-settings", Operate),
    stream("/v1/backup", Operate),
    unary("/v1/publish", Publish),
    unary("/v1/publish-batch", Publish),
    unary("/v1/emit-with-ack", Publish),
    unary("/v1/server-side-emit", Publish),
    unary("/v1/sockets-join", Sockets),
    unary("/v1/sockets-leave", Sockets),
    unary("/v1/disconnect-sockets", Sockets),
    unary("/v1/set-data", Sockets),
    unary("/v1/revoke", Sockets),
    unary("/v1/lift-revocation", Sockets),
    unary("/v1/delete-event", Sockets),
    unary("/v1/revocations", Read),
    unary("/v1/sockets", Read),
    unary("/v1/members", Read),
    unary("/v1/rooms", Read),
    unary("/v1/history", Read),
    stream("/v1/follow", Read),
    unary("/roomcast.v1.Api/Publish", Publish),
    unary("/roomcast.v1.Api/PublishBatch", Publish),
    unary("/roomcast.v1.Api/EmitWithAck", Publish),
    unary("/roomcast.v1.Api/ServerSideEmit", Publish),
    unary("/roomcast.v1.Api/SocketsJoin", Sockets),
    unary("/roomcast.v1.Api/SocketsLeave", Sockets),
    unary("/roomcast.v1.Api/DisconnectSockets", Sockets),
    unary("/roomcast.v1.Api/SetData", Sockets),
    unary("/roomcast.v1.Api/Revoke", Sockets),
    unary("/roomcast.v1.Api/LiftRevocation", Sockets),
    unary("/roomcast.v1.Api/DeleteEvent", Sockets),
    unary("/roomcast.v1.Api/Revocations", Read),
    unary("/roomcast.v1.Api/FetchSockets", Read),
    unary("/roomcast.v1.Api/Members", Read),
    unary("/roomcast.v1.Api/Rooms", Read),
    unary("/roomcast.v1.Api/History", Read),
    unary("/roomcast.v1.Api/Status", Read),
    stream("/roomcast.v1.Api/Follow", Read),
    stream("/roomcast.v1.Backend/Serve", Backend),
];

/// Returns the scope that `path` requires.
pub(crate) fn scope_of(path: &str) -> Scope {
    rule(path).scope
}

/// Returns the rule for `path`. An unlisted path is an application's own route or does not exist.
/// It requires the `operate` scope.
pub(super) fn rule(path: &str) -> Rule {
    let known = RULES.iter().find(|rule| rule.path == path);
    known.copied().unwrap_or(stream("", Operate))
}
