//! Authenticates and authorizes requests to the API port.
//! (docs/internals/design.md, "Authorization".)

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::memory::Memory;
use roomcast_platform::metrics;
use tokio::sync::watch;

use super::admin::BACKUP_PATH;
use super::admission::{self, is_grpc};
use super::error::HttpError;
use super::forward::names_node;
use super::json::follow;
use super::scopes::{Rule, rule};
use super::token_limits::TokenLimits;
use crate::api::caller::Caller;
use crate::api::messages;
use crate::api::until::{Ending, until, upload_until};
use crate::config::{ApiOpen, ApiTokens, Principal, Scope, Sites, names_loopback};
use crate::socketio::Refusal;

const BEARER: &str = "Bearer ";
const OPENAPI_PATH: &str = "/v1/openapi.json";
/// Headers that proxies add, in addition to `x-forwarded-*`.
const PROXY_HEADERS: [&str; 3] = ["forwarded", "via", "x-real-ip"];

static SOCKETS: LogThrottle = LogThrottle::new();

/// The authorization state that the API port's middleware shares.
#[derive(Debug, Clone)]
pub(crate) struct ApiAuth {
    mode: AccessMode,
    open: ApiOpen,
    memory: Arc<Memory>,
    token_limits: Arc<TokenLimits>,
}

/// The access mode of the API port.
#[derive(Debug, Clone)]
enum AccessMode {
    /// Any request for one of these sites, or for any site, may do anything. Used in development.
    Open(Option<Arc<Sites>>),
    /// A direct caller on loopback may read the status and send admin commands. Application
    /// operations are rejected.
    Closed,
    /// A caller needs one of these tokens, with the scope that the route requires.
    Tokens(watch::Receiver<ApiTokens>),
}

/// The authenticated caller and its token. `None` if no tokens are configured.
type Authenticated = Option<(Arc<Principal>, String)>;

impl ApiAuth {
    /// Allows only the status and admin commands, and only to direct callers on loopback.
    pub(crate) fn closed() -> Self {
        Self::of(AccessMode::Closed, ApiOpen::ALL)
    }

    /// Allows everything to the callers that name one of `sites`.
    pub(crate) fn for_development(sites: Option<Sites>) -> Self {
        Self::of(AccessMode::Open(sites.map(Arc::new)), ApiOpen::ALL)
    }

    /// Checks callers against the current `tokens`. The routes in `open` need no token.
    pub(crate) fn watching(tokens: watch::Receiver<ApiTokens>, open: ApiOpen) -> Self {
        Self::of(AccessMode::Tokens(tokens), open)
    }

    fn of(mode: AccessMode, open: ApiOpen) -> Self {
        Self {
            mode,
            open,
            memory: Memory::of_machine(),
            token_limits: Arc::default(),
        }
    }

    /// Makes requests draw on a node's memory.
    pub(crate) fn with_memory(self, memory: &Arc<Memory>) -> Self {
        let memory = Arc::clone(memory);
        Self { memory, ..self }
    }

    /// Whether `token` currently grants `scope` in all namespaces.
    pub(crate) fn grants(&self, token: &str, scope: Scope) -> bool {
        match &self.mode {
            AccessMode::Open(_) => true,
            AccessMode::Closed => false,
            AccessMode::Tokens(tokens) => {
                let tokens = tokens.borrow();
                let principal = tokens.principal(token);
                principal.is_some_and(|it| it.scopes.has(scope) && !it.is_limited())
            }
        }
    }

    /// Whether `path` can be read without a token.
    fn is_open(&self, path: &str) -> bool {
        match path {
            "/metrics" => self.open.metrics,
            OPENAPI_PATH => self.open.openapi,
            _ => false,
        }
    }

    /// Authorizes a read of `path`, which describes the node.
    fn authorize_open(&self, request: &Request, path: &str) -> Result<(), Refusal> {
        match self.is_open(path) {
            true => Ok(()),
            false => self.authorize_admin(request, rule(path)).map(drop),
        }
    }

    /// Authorizes an admin command. It runs before `?node=` forwards the command, so the first node
    /// checks the real caller.
    fn authorize_admin(&self, request: &Request, rule: Rule) -> Result<Authenticated, Refusal> {
        let tokens = match &self.mode {
            AccessMode::Tokens(tokens) => tokens,
            AccessMode::Open(None) => return Ok(None),
            AccessMode::Open(Some(sites)) => {
                return sites.check(request).map(|()| None).map_err(closed);
            }
            AccessMode::Closed if is_from_loopback(request) => return Ok(None),
            AccessMode::Closed => {
                return Err(closed(
                    "without --api-token-file, a production node accepts this request only from \
                     loopback, and not through a proxy or from a web page; send it on the node's \
                     machine, or configure API tokens",
                ));
            }
        };
        let (principal, token) = authenticate(&tokens.borrow(), request.headers(), rule.scope)?;
        if !rule.is_namespaced {
            Caller::new(&principal).check_unlimited("an operation on the whole cluster")?;
        } else if principal.is_limited() && names_node(request) {
            Caller::new(&principal).check_unlimited("the parameter node")?;
        }
        Ok(Some((principal, token)))
    }

    /// Authorizes an application request.
    fn authorize(&self, request: &Request, rule: Rule) -> Result<Authenticated, Refusal> {
        if matches!(self.mode, AccessMode::Closed) && !rule.is_command() {
            return Err(closed(
                "in production, the API rejects this request until --api-token-file is set",
            ));
        }
        self.authorize_admin(request, rule)
    }

    /// Runs an authorized request, unless its token loses access before the body has arrived.
    /// Otherwise a caller could open requests in advance, and complete them after the removal.
    async fn run_unary<F: Future>(
        &self,
        known: Authenticated,
        scope: Scope,
        request: Request,
        run: impl FnOnce(Request) -> F,
    ) -> Result<F::Output, Refusal> {
        let (AccessMode::Tokens(tokens), Some((principal, token))) = (&self.mode, known) else {
            return Ok(run(request).await);
        };
        let revoked = revoked(tokens.clone(), token, scope, principal);
        upload_until(request, revoked, run).await.ok_or_else(|| {
            metrics::api_refusals("-", "unauthenticated").increment(1);
            messages::unauthenticated("the API token no longer grants access to this request")
        })
    }

    /// Authorizes and runs an application request. When a stream's token loses its scope, the
    /// stream ends in both directions. Otherwise a backend could keep sending operations.
    async fn run_request(&self, mut request: Request, next: Next) -> Result<Response, Refusal> {
        let rule = rule(request.uri().path());
        let known = self.authorize(&request, rule)?;
        log_request(known.as_ref(), &request, rule.scope);
        let slot = match &known {
            Some((principal, _)) if principal.is_limited() => {
                request.extensions_mut().insert(Caller::new(principal));
                Some(self.token_limits.reserve(&principal.name, rule)?)
            }
            _ => None,
        };
        if !rule.is_stream {
            let serve = |request| admission::serve(&self.memory, rule, request, next);
            return self.run_unary(known, rule.scope, request, serve).await?;
        }
        let _memory = admission::admit(&self.memory.requests, &request)?;
        let (AccessMode::Tokens(tokens), Some((principal, token))) = (&self.mode, known) else {
            return Ok(next.run(request).await);
        };
        // Both directions share one future. Otherwise the request could end first, and the handler
        // would then end the response with a successful status.
        let revoked = revoked(tokens.clone(), token, rule.scope, Arc::clone(&principal)).shared();
        let ending = match rule.path {
            BACKUP_PATH => Ending::Aborted,
            _ if is_grpc(&request) => Ending::Trailers(revoked_trailers()),
            _ => Ending::Complete,
        };
        let path = request.uri().path().to_owned();
        let request = request.map(|body| until(body, revoked.clone(), Ending::Complete));
        let over = async move {
            // The response body owns this future, so the slot lasts as long as the stream.
            let _slot = slot;
            revoked.await;
            let by = &principal.name;
            tracing::info!(
                by,
                path,
                "closing a stream: its token no longer grants access"
            );
        };
        let response = next.run(request).await;
        // A response of known length, such as an error, is not a stream.
        let has_known_length = response.body().size_hint().exact().is_some();
        Ok(match has_known_length {
            true => response,
            false => response.map(|body| until(body, over, ending)),
        })
    }
}

/// Rejects a request to a node without tokens.
fn closed(message: &'static str) -> Refusal {
    metrics::api_refusals("-", "closed").increment(1);
    Refusal::forbidden(message)
}

/// Whether the caller is on this machine. A local proxy connects from loopback on behalf of other
/// machines, so its requests do not count. Neither does a request whose peer address is unknown.
fn is_from_loopback(request: &Request) -> bool {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let is_proxied = request.headers().keys().any(|name| {
        name.as_str().starts_with("x-forwarded-") || PROXY_HEADERS.contains(&name.as_str())
    });
    let is_local = peer.is_some_and(|peer| peer.0.ip().to_canonical().is_loopback());
    is_local && !is_proxied && names_loopback(request)
}

fn authenticate(
    tokens: &ApiTokens,
    headers: &HeaderMap,
    scope: Scope,
) -> Result<(Arc<Principal>, String), Refusal> {
    let unknown = |message| {
        metrics::api_refusals("-", "unauthenticated").increment(1);
        messages::unauthenticated(message)
    };
    let Some(value) = headers.get(header::AUTHORIZATION) else {
        return Err(unknown(
            "authorization is missing; expected: Bearer and a token from --api-token-file",
        ));
    };
    let token = value.to_str().ok().and_then(|text| {
        let scheme = text.get(..BEARER.len())?;
        let token = text[BEARER.len()..].trim();
        scheme.eq_ignore_ascii_case(BEARER).then_some(token)
    });
    let known = token.and_then(|token| Some((tokens.principal(token)?, token)));
    let Some((principal, token)) = known else {
        return Err(unknown("the API token is not known to this node"));
    };
    if !principal.scopes.has(scope) {
        let (name, scope_name) = (&principal.name, scope.name());
        metrics::api_refusals(principal.label(), scope_name).increment(1);
        return Err(Refusal::forbidden(format!(
            "the token {name} lacks the scope {scope_name}"
        )));
    }
    Ok((Arc::clone(principal), token.to_owned()))
}

/// Completes when `token` no longer grants `scope`, or has lost a namespace that it had `before`.
async fn revoked(
    mut tokens: watch::Receiver<ApiTokens>,
    token: String,
    scope: Scope,
    before: Arc<Principal>,
) {
    while tokens.changed().await.is_ok() {
        let tokens = tokens.borrow_and_update();
        let principal = tokens.principal(&token);
        if !principal.is_some_and(|it| it.scopes.has(scope) && it.has_namespaces_of(&before)) {
            return;
        }
    }
    // The tokens can no longer change.
    std::future::pending().await
}

/// The trailers that end a gRPC stream whose token was revoked.
fn revoked_trailers() -> HeaderMap {
    let refusal = messages::unauthenticated("the API token no longer grants access to this stream");
    let mut trailers = HeaderMap::new();
    let added = messages::refusal_status(&refusal).add_header(&mut trailers);
    added.expect("the status message is ASCII");
    trailers
}

/// Logs who makes a request. Admin commands and backend connections are logged individually. Socket
/// operations are logged once a minute, with a count.
fn log_request(known: Option<&(Arc<Principal>, String)>, request: &Request, scope: Scope) {
    let by = known.map_or("anybody", |(principal, _)| &principal.name);
    let path = request.uri().path();
    match scope {
        Scope::Operate if request.method() == Method::GET => {
            tracing::debug!(by, path, "admin query");
        }
        Scope::Operate => tracing::info!(by, path, "admin command"),
        Scope::Backend => tracing::info!(by, path, "backend connecting"),
        Scope::Sockets => SOCKETS.count(&format!("{path} by {by}"), |what, count| {
            tracing::info!(what, count, "operations on sockets");
        }),
        Scope::Publish | Scope::Read => tracing::trace!(by, path, "API request"),
    }
}

/// Middleware for the routes that describe the node, some of which `api-open` opens.
pub(super) async fn open(State(auth): State<ApiAuth>, request: Request, next: Next) -> Response {
    match auth.authorize_open(&request, request.uri().path()) {
        Ok(()) => next.run(request).await,
        Err(refusal) => HttpError::from(refusal).into_response(),
    }
}

/// Middleware for gRPC reflection, which has the access rule of the OpenAPI document.
pub(super) async fn reflection(
    State(auth): State<ApiAuth>,
    request: Request,
    next: Next,
) -> Response {
    match auth.authorize_open(&request, OPENAPI_PATH) {
        Ok(()) => next.run(request).await,
        Err(refusal) => messages::refusal_status(&refusal).into_http(),
    }
}

/// Middleware for admin commands.
pub(super) async fn admin_commands(
    State(auth): State<ApiAuth>,
    request: Request,
    next: Next,
) -> Response {
    let rule = rule(request.uri().path());
    match auth.authorize_admin(&request, rule) {
        Ok(known) => {
            log_request(known.as_ref(), &request, rule.scope);
            let run = |request| next.run(request);
            let response = auth.run_unary(known, rule.scope, request, run).await;
            response.map_err(HttpError::from).into_response()
        }
        Err(refusal) => HttpError::from(refusal).into_response(),
    }
}

/// Middleware for application operations over HTTP.
pub(super) async fn http_requests(
    State(auth): State<ApiAuth>,
    request: Request,
    next: Next,
) -> Response {
    let is_follow = request.uri().path() == follow::PATH;
    let response = auth.run_request(request, next).await;
    let response = response.unwrap_or_else(|refusal| {
        refusal.count();
        HttpError::from(refusal).into_response()
    });
    match is_follow {
        true => follow::retry_when_unavailable(response),
        false => response,
    }
}

/// Middleware for gRPC. It rejects other content types, which a browser could send cross-site.
pub(super) async fn grpc_calls(
    State(auth): State<ApiAuth>,
    request: Request,
    next: Next,
) -> Response {
    if !is_grpc(&request) {
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        return HttpError::new(status, "invalid", "this path accepts only gRPC requests")
            .into_response();
    }
    auth.run_request(request, next)
        .await
        .unwrap_or_else(|refusal| {
            refusal.count();
            messages::refusal_status(&refusal).into_http()
        })
}
