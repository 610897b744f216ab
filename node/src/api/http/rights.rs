//! Which scope of a token opens what: one row for each route and each gRPC method.

use crate::config::Scope;
use crate::config::Scope::{Backend, Operate, Publish, Read, Sockets};

/// A path of the API port, whatever it is spoken to in.
#[derive(Debug, Clone, Copy)]
pub(super) struct Right {
    pub(super) path: &'static str,
    pub(super) scope: Scope,
    /// Its answer may last for days, longer than the right to it.
    pub(super) is_stream: bool,
}

const fn once(path: &'static str, scope: Scope) -> Right {
    Right {
        path,
        scope,
        is_stream: false,
    }
}

const fn stream(path: &'static str, scope: Scope) -> Right {
    Right {
        path,
        scope,
        is_stream: true,
    }
}

/// See the module's text.
pub(super) const RIGHTS: &[Right] = &[
    once("/metrics", Read),
    once("/v1/status", Read),
    once("/v1/problems", Read),
    once("/v1/openapi.json", Read),
    once("/v1/namespaces", Read),
    once("/v1/series", Read),
    once("/v1/refused", Operate),
    once("/v1/slow", Operate),
    once("/v1/explain", Operate),
    once("/v1/drain", Operate),
    once("/v1/transfer-leader", Operate),
    once("/v1/snapshot", Operate),
    once("/v1/add-node", Operate),
    once("/v1/remove-node", Operate),
    stream("/v1/backup", Operate),
    once("/v1/publish", Publish),
    once("/v1/publish-batch", Publish),
    once("/v1/emit-with-ack", Publish),
    once("/v1/server-side-emit", Publish),
    once("/v1/sockets-join", Sockets),
    once("/v1/sockets-leave", Sockets),
    once("/v1/disconnect-sockets", Sockets),
    once("/v1/set-data", Sockets),
    once("/v1/revoke", Sockets),
    once("/v1/sockets", Read),
    once("/v1/members", Read),
    once("/v1/rooms", Read),
    once("/v1/history", Read),
    stream("/v1/follow", Read),
    once("/roomcast.v1.Api/Publish", Publish),
    once("/roomcast.v1.Api/PublishBatch", Publish),
    once("/roomcast.v1.Api/EmitWithAck", Publish),
    once("/roomcast.v1.Api/ServerSideEmit", Publish),
    once("/roomcast.v1.Api/SocketsJoin", Sockets),
    once("/roomcast.v1.Api/SocketsLeave", Sockets),
    once("/roomcast.v1.Api/DisconnectSockets", Sockets),
    once("/roomcast.v1.Api/SetData", Sockets),
    once("/roomcast.v1.Api/Revoke", Sockets),
    once("/roomcast.v1.Api/FetchSockets", Read),
    once("/roomcast.v1.Api/Members", Read),
    once("/roomcast.v1.Api/Rooms", Read),
    once("/roomcast.v1.Api/History", Read),
    once("/roomcast.v1.Api/Status", Read),
    stream("/roomcast.v1.Api/Follow", Read),
    stream("/roomcast.v1.Backend/Serve", Backend),
];

/// The scope that a path wants.
pub(crate) fn scope_of(path: &str) -> Scope {
    right(path).scope
}

/// What a path wants. One without a row is an application's own, or none at all: it is left to
/// operators.
pub(super) fn right(path: &str) -> Right {
    let known = RIGHTS.iter().find(|right| right.path == path);
    known.copied().unwrap_or(stream("", Operate))
}
