//! The middleware that authorizes requests to the API port, and ends those that lose their access.
//! (docs/internals/design.md, "Authorization".)

use std::sync::Arc;

use axum::body::HttpBody;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::memory::Memory;
use roomcast_platform::metrics;

use super::access::{ApiAccess, Credential, Withdrawal};
use super::admin::BACKUP_PATH;
use super::admission::{self, is_grpc};
use super::error::HttpError;
use super::json::follow;
use super::open_streams::OpenStreams;
use super::scopes::{GRPC_FOLLOW, Rule, rule};
use super::token_limits::TokenLimits;
use crate::api::caller::{Caller, TokenName};
use crate::api::messages;
use crate::api::until::{Ending, until, upload_until};
use crate::config::{ApiOpen, Document, LiveDocument, Losses, Scope, ServeConfig};
use crate::socketio::Refusal;

const OPENAPI_PATH: &str = "/v1/openapi.json";

static SOCKETS: LogThrottle = LogThrottle::new();

/// The authorization state that the API port's middleware shares.
#[derive(Debug, Clone)]
pub(crate) struct ApiAuth {
    access: Arc<ApiAccess>,
    open: ApiOpen,
    memory: Arc<Memory>,
    token_limits: Arc<TokenLimits>,
    streams: Arc<OpenStreams>,
}

impl ApiAuth {
    /// Checks callers against the cluster secret and the document in effect.
    pub(crate) fn new(config: &ServeConfig, live: LiveDocument) -> Self {
        Self {
            access: Arc::new(ApiAccess::new(config, live)),
            open: config.api.open,
            memory: Memory::of_machine(),
            token_limits: Arc::default(),
            streams: Arc::default(),
        }
    }

    /// Makes requests draw on a node's memory.
    pub(crate) fn with_memory(self, memory: &Arc<Memory>) -> Self {
        let memory = Arc::clone(memory);
        Self { memory, ..self }
    }

    /// Whether `token` currently grants `scope` in all namespaces.
    pub(crate) fn grants(&self, token: &str, scope: Scope) -> bool {
        self.access.grants(token, scope)
    }

    /// Returns when no stream uses access that the document in effect has withdrawn.
    pub(crate) async fn settle(&self) {
        self.streams.settle(&self.access.live).await;
    }

    /// Counts the streams that `document` would end.
    pub(crate) fn preview(&self, document: &Document, losses: &mut Losses) {
        self.streams.preview(document, losses);
    }

    /// Authorizes a read of `path`, which describes the node.
    fn authorize_open(&self, request: &Request, path: &str) -> Result<(), Refusal> {
        let is_open = match path {
            "/metrics" => {
                self.access.list_tokens();
                self.open.metrics
            }
            OPENAPI_PATH => self.open.openapi,
            _ => false,
        };
        match is_open {
            true => Ok(()),
            false => self.access.authorize(request, rule(path)).map(drop),
        }
    }

    /// Runs an authorized request, unless its caller loses access before the body has arrived.
    /// Otherwise a caller could open requests in advance, and complete them after the removal.
    async fn run_unary<F: Future>(
        &self,
        credential: &Credential,
        rule: Rule,
        request: Request,
        run: impl FnOnce(Request) -> F,
    ) -> Result<F::Output, Refusal> {
        let withdrawn = withdrawn(&self.access.live, credential, rule);
        let outcome = upload_until(request, withdrawn, run).await;
        outcome.map_err(|why| {
            if why != Withdrawal::NoDocument {
                metrics::api_refusals("-", "unauthenticated").increment(1);
            }
            why.refusal()
        })
    }

    /// Authorizes and runs an application request. When a stream's caller loses its access, the
    /// stream ends in both directions. Otherwise a backend could keep sending operations.
    async fn run_request(&self, mut request: Request, next: Next) -> Result<Response, Refusal> {
        let rule = rule(request.uri().path());
        let credential = self.access.authorize(&request, rule)?;
        log_request(&credential, &request, rule.scope);
        let slot = match &credential {
            Credential::Token(principal, _) if principal.is_limited() => {
                request.extensions_mut().insert(Caller::new(principal));
                Some(self.token_limits.reserve(&principal.name, rule)?)
            }
            _ => None,
        };
        if !rule.is_stream {
            let serve = |request| admission::serve(&self.memory, rule, request, next);
            return self.run_unary(&credential, rule, request, serve).await?;
        }
        let mut memory = admission::admit(&self.memory.requests, &request)?;
        let by = credential.name().unwrap_or_default().to_owned();
        request.extensions_mut().insert(TokenName(by.clone()));
        let listed = self.streams.add(credential.clone(), rule);
        let live = self.access.live.clone();
        // Both directions share one future. Otherwise the request could end first, and the handler
        // would then end the response with a successful status.
        let withdrawn = async move { withdrawn(&live, &credential, rule).await }.shared();
        let (path, is_grpc) = (request.uri().path().to_owned(), is_grpc(&request));
        let ending = withdrawn.clone().map(|_| Ending::Complete);
        let mut request = request.map(|body| until(body, ending));
        if rule.path == GRPC_FOLLOW {
            admission::receive_message(&self.memory.requests, &mut memory, &mut request).await?;
        }
        let over = async move {
            // The response body owns this future, so these last as long as the stream.
            let _held = (slot, listed);
            let refusal = withdrawn.await.refusal();
            tracing::info!(by, path, "closing a stream: {}", refusal.message);
            match rule.path {
                BACKUP_PATH => Ending::Aborted,
                _ if is_grpc => Ending::with_status(&messages::refusal_status(&refusal)),
                _ => Ending::Complete,
            }
        };
        let response = next.run(request).await;
        // A response of known length, such as an error, is not a stream.
        let has_known_length = response.body().size_hint().exact().is_some();
        Ok(match has_known_length {
            true => response,
            false => response.map(|body| until(body, over)),
        })
    }
}

/// Completes when the document in effect no longer allows a request.
async fn withdrawn(live: &LiveDocument, credential: &Credential, rule: Rule) -> Withdrawal {
    let mut documents = live.subscribe();
    loop {
        let document = documents.borrow_and_update().clone();
        if let Some(why) = credential.withdrawal(rule, document.as_deref()) {
            return why;
        }
        drop(document);
        let changed = documents.changed().await;
        changed.expect("`live` keeps the channel open");
    }
}

/// Logs who makes a request. Admin commands and backend connections are logged individually. Socket
/// operations are logged once a minute, with a count.
fn log_request(credential: &Credential, request: &Request, scope: Scope) {
    let by = credential.name().unwrap_or("anybody");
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
    match auth.access.authorize(&request, rule) {
        Ok(credential) => {
            log_request(&credential, &request, rule.scope);
            let run = |request| next.run(request);
            let response = auth.run_unary(&credential, rule, request, run).await;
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
