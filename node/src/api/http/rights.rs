//! The token scope that each HTTP route and gRPC method requires.

use crate::config::Scope;
use crate::config::Scope::{Backend, Operate, Publish, Read, Sockets};

/// The access rule for one path, HTTP or gRPC.
#[derive(Debug, Clone, Copy)]
pub(super) struct Right {
    pub(super) path: &'static str,
    pub(super) scope: Scope,
    /// The response is a stream, so it can outlive the token that opened it.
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

/// One rule per route and gRPC method.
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

/// Returns the scope that `path` requires.
pub(crate) fn scope_of(path: &str) -> Scope {
    right(path).scope
}

/// Returns the rule for `path`. An unlisted path is an application's own route or does not exist.
/// It requires the `operate` scope.
pub(super) fn right(path: &str) -> Right {
    let known = RIGHTS.iter().find(|right| right.path == path);
    known.copied().unwrap_or(stream("", Operate))
}
