//! The token scope that each HTTP route and gRPC method requires.

use axum::extract::Request;

use super::forward::names_node;
use crate::config::Scope;
use crate::config::Scope::{Backend, Operate, Publish, Read, Sockets};

/// The access rule for one path, HTTP or gRPC.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule {
    pub(super) path: &'static str,
    pub(super) scope: Scope,
    /// The response is a stream, so it can outlive the token that opened it.
    pub(super) is_stream: bool,
    /// A token that is limited to namespaces may use the path. Its handler must check every
    /// namespace with [`crate::api::caller::Caller`].
    pub(super) is_namespaced: bool,
    /// The response has acknowledgements, so it can be large although the request is not a read.
    pub(super) collects_acks: bool,
}

/// What the commands and the console read, although its scope is only `read`.
const OPERATOR_READS: [&str; 8] = [
    "/metrics",
    "/v1/status",
    "/v1/problems",
    "/v1/openapi.json",
    "/v1/namespaces",
    "/v1/fences",
    "/v1/revocations",
    "/v1/series",
];

pub(super) const GRPC_FOLLOW: &str = "/roomcast.v1.Api/Follow";
const GRPC_STATUS: &str = "/roomcast.v1.Api/Status";

/// A restored cluster needs its revocations before its document admits clients.
const REVOKES: [&str; 2] = ["/v1/revoke", "/roomcast.v1.Api/Revoke"];

/// The queries that diagnose clients.
const DIAGNOSES: [&str; 3] = ["/v1/refused", "/v1/slow", "/v1/explain"];

/// The commands that can help a node without a majority, and that lose no data. All others need a
/// majority anyway, or a node without its lease could pass them to one.
const REPAIRS: [&str; 3] = ["/v1/drain", "/v1/snapshot", "/v1/transfer-leader"];

impl Rule {
    /// Whether the path belongs to an operator's command, as opposed to the data API. A backup
    /// does not, because it contains all events.
    pub(super) fn is_local_command(self) -> bool {
        self.scope == Operate && !self.is_stream || OPERATOR_READS.contains(&self.path)
    }

    /// Whether the path acts on clients or events, and therefore needs a document.
    pub(super) fn is_application(self) -> bool {
        self.scope != Operate && !self.describes_cluster() && !REVOKES.contains(&self.path)
    }

    /// Whether a token may make this request although a newer document may have removed it.
    pub(super) fn works_without_lease(self, request: &Request) -> bool {
        self.describes_cluster()
            || DIAGNOSES.contains(&self.path)
            || REPAIRS.contains(&self.path) && !names_node(request)
    }

    fn describes_cluster(self) -> bool {
        OPERATOR_READS.contains(&self.path) || self.path == GRPC_STATUS
    }

    const fn collecting_acks(mut self) -> Self {
        self.collects_acks = true;
        self
    }

    const fn namespaced(mut self) -> Self {
        self.is_namespaced = true;
        self
    }
}

const fn unary(path: &'static str, scope: Scope) -> Rule {
    Rule {
        path,
        scope,
        is_stream: false,
        is_namespaced: false,
        collects_acks: false,
    }
}

const fn stream(path: &'static str, scope: Scope) -> Rule {
    Rule {
        path,
        scope,
        is_stream: true,
        is_namespaced: false,
        collects_acks: false,
    }
}

/// One rule per route and gRPC method.
pub(super) const RULES: &[Rule] = &[
    unary("/metrics", Read),
    unary("/v1/status", Read),
    unary("/v1/problems", Read),
    unary("/v1/openapi.json", Read).namespaced(),
    unary("/v1/namespaces", Read).namespaced(),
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
    unary("/v1/record-backup", Operate),
    unary("/v1/publish", Publish).namespaced(),
    unary("/v1/publish-batch", Publish).namespaced(),
    unary("/v1/emit-with-ack", Publish)
        .namespaced()
        .collecting_acks(),
    unary("/v1/server-side-emit", Publish).namespaced(),
    unary("/v1/sockets-join", Sockets).namespaced(),
    unary("/v1/sockets-leave", Sockets).namespaced(),
    unary("/v1/disconnect-sockets", Sockets).namespaced(),
    unary("/v1/set-data", Sockets).namespaced(),
    unary("/v1/revoke", Sockets),
    unary("/v1/lift-revocation", Sockets),
    unary("/v1/delete-event", Sockets).namespaced(),
    unary("/v1/revocations", Read),
    unary("/v1/sockets", Read).namespaced(),
    unary("/v1/members", Read).namespaced(),
    unary("/v1/rooms", Read).namespaced(),
    unary("/v1/history", Read).namespaced(),
    unary("/v1/event", Read).namespaced(),
    stream("/v1/follow", Read).namespaced(),
    unary("/roomcast.v1.Api/Publish", Publish).namespaced(),
    unary("/roomcast.v1.Api/PublishBatch", Publish).namespaced(),
    unary("/roomcast.v1.Api/EmitWithAck", Publish)
        .namespaced()
        .collecting_acks(),
    unary("/roomcast.v1.Api/ServerSideEmit", Publish).namespaced(),
    unary("/roomcast.v1.Api/SocketsJoin", Sockets).namespaced(),
    unary("/roomcast.v1.Api/SocketsLeave", Sockets).namespaced(),
    unary("/roomcast.v1.Api/DisconnectSockets", Sockets).namespaced(),
    unary("/roomcast.v1.Api/SetData", Sockets).namespaced(),
    unary("/roomcast.v1.Api/Revoke", Sockets),
    unary("/roomcast.v1.Api/LiftRevocation", Sockets),
    unary("/roomcast.v1.Api/DeleteEvent", Sockets).namespaced(),
    unary("/roomcast.v1.Api/Revocations", Read),
    unary("/roomcast.v1.Api/FetchSockets", Read).namespaced(),
    unary("/roomcast.v1.Api/Members", Read).namespaced(),
    unary("/roomcast.v1.Api/Rooms", Read).namespaced(),
    unary("/roomcast.v1.Api/History", Read).namespaced(),
    unary(GRPC_STATUS, Read),
    stream(GRPC_FOLLOW, Read).namespaced(),
    stream("/roomcast.v1.Backend/Serve", Backend).namespaced(),
    unary("/v1/close-namespaces", Operate),
    unary("/v1/open-namespaces", Operate),
    unary("/v1/purge-namespaces", Operate),
    unary("/v1/begin-split", Operate),
    unary("/v1/abandon-split", Operate),
    unary("/v1/release-split", Operate),
    unary("/v1/accept-split", Operate),
    unary("/v1/fences", Read).namespaced(),
    unary("/v1/renew-tokens", Sockets).namespaced(),
    unary("/roomcast.v1.Namespaces/CloseNamespaces", Operate),
    unary("/roomcast.v1.Namespaces/OpenNamespaces", Operate),
    unary("/roomcast.v1.Namespaces/PurgeNamespaces", Operate),
    unary("/roomcast.v1.Namespaces/BeginSplit", Operate),
    unary("/roomcast.v1.Namespaces/AbandonSplit", Operate),
    unary("/roomcast.v1.Namespaces/ReleaseSplit", Operate),
    unary("/roomcast.v1.Namespaces/AcceptSplit", Operate),
    unary("/roomcast.v1.Namespaces/Fences", Read).namespaced(),
    unary("/roomcast.v1.Namespaces/RenewTokens", Sockets).namespaced(),
];

/// Returns the scope that `path` requires.
pub(crate) fn scope_of(path: &str) -> Scope {
    rule(path).scope
}

/// Returns the rule for `path`. An unlisted path is an application's own route or does not exist.
/// It requires the `operate` scope for all namespaces.
pub(super) fn rule(path: &str) -> Rule {
    let known = RULES.iter().find(|rule| rule.path == path);
    known.copied().unwrap_or(stream("", Operate))
}
