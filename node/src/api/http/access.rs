//! Decides whether a caller may use a route, according to the document in effect.
//!
//! | This node has | The operator | A token of the document | A caller without a token |
//! |---|---|---|---|
//! | no document | all but application operations | must retry | commands, from loopback |
//! | a document with tokens | all | its scopes | nothing |
//! | one without, in production | all | | commands, from loopback |
//! | one without, in development | all | | all |
//!
//! Without its lease, a node may have missed a newer document. Its tokens can then only look at the
//! cluster and get this node out of the way, and all other requests must be retried.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use ::metrics::Counter;
use axum::extract::{ConnectInfo, Request};
use axum::http::{HeaderMap, header};
use roomcast_platform::metrics;

use super::forward::names_node;
use super::scopes::Rule;
use crate::api::caller::Caller;
use crate::api::messages;
use crate::config::{
    ApiTokens, Derived, Document, LiveDocument, Principal, Scope, ServeConfig, Sites,
    names_loopback, token_digest,
};
use crate::socketio::{Code, Refusal};

const BEARER: &str = "Bearer ";
/// The name of the token that is derived from the cluster secret. No other name has parentheses.
const OPERATOR: &str = "(operator)";
/// Headers that proxies add, in addition to `x-forwarded-*`.
const PROXY_HEADERS: [&str; 3] = ["forwarded", "via", "x-real-ip"];

/// What a caller has been authorized by.
#[derive(Clone)]
pub(super) enum Credential {
    Operator,
    /// A token of the document.
    Token(Arc<Principal>, String),
    /// The caller has needed no token.
    Anonymous,
}

/// Omits the token.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Credential").field(&self.name()).finish()
    }
}

/// Why a request that was authorized may not continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Withdrawal {
    /// The token is no longer in the document.
    Removed,
    /// The token has lost the scope, or a namespace.
    Narrowed,
    /// The caller has no token, and now needs one.
    NeedsToken,
    NoDocument,
}

impl Withdrawal {
    pub(super) fn refusal(self) -> Refusal {
        match self {
            Self::Removed | Self::Narrowed => {
                messages::unauthenticated("the API token no longer grants access to this request")
            }
            Self::NeedsToken => messages::unauthenticated("the API now needs a token"),
            Self::NoDocument => messages::no_document(),
        }
    }
}

impl Credential {
    /// The token's name.
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Self::Operator => Some(OPERATOR),
            Self::Token(principal, _) => Some(&principal.name),
            Self::Anonymous => None,
        }
    }

    /// Returns why `document` ends a request that an earlier one has authorized, if it does.
    pub(super) fn withdrawal(&self, rule: Rule, document: Option<&Document>) -> Option<Withdrawal> {
        let Some(document) = document else {
            let ends = matches!(self, Self::Token(..)) || rule.is_application();
            return ends.then_some(Withdrawal::NoDocument);
        };
        let tokens = document.api_tokens.as_ref();
        match self {
            Self::Operator => None,
            Self::Anonymous => tokens.map(|_| Withdrawal::NeedsToken),
            Self::Token(before, token) => match tokens.and_then(|it| it.principal(token)) {
                None => Some(Withdrawal::Removed),
                Some(now) if now.scopes.has(rule.scope) && now.has_namespaces_of(before) => None,
                Some(_) => Some(Withdrawal::Narrowed),
            },
        }
    }
}

/// The tokens and sites that the API port accepts.
#[derive(Debug)]
pub(super) struct ApiAccess {
    pub(super) live: LiveDocument,
    current: Derived<AccessVersion>,
    /// The digests of the operator's tokens, one for each cluster secret.
    operator: Vec<[u8; 32]>,
}

/// What one document means for the API port.
struct AccessVersion {
    document: Option<Arc<Document>>,
    /// What callers without a token may do, if the document has no tokens.
    tokenless: Tokenless,
    /// The counter of each token, by the address of its principal in `document`.
    uses: BTreeMap<usize, Counter>,
}

enum Tokenless {
    /// A direct caller on loopback may read the status and send admin commands.
    Closed,
    /// Any request for one of these sites, or for any site, may do anything.
    Open(Option<Sites>),
}

impl AccessVersion {
    /// `bound` is `None` in production.
    fn of(document: Option<&Arc<Document>>, bound: Option<&Sites>) -> Self {
        let tokens = document.and_then(|it| it.api_tokens.as_ref());
        // A counter is reported from now on, so an unused token shows as 0.
        let uses = tokens
            .into_iter()
            .flat_map(ApiTokens::principals)
            .map(|it| {
                let fingerprint = if it.is_limited() {
                    "-"
                } else {
                    &it.fingerprint
                };
                let counter = metrics::api_token_uses(it.label(), fingerprint.to_owned());
                (Arc::as_ptr(it).addr(), counter)
            });
        Self {
            uses: uses.collect(),
            tokenless: match document.zip(bound) {
                Some((it, bound)) => Tokenless::Open(bound.and(it.cors_origins.as_ref())),
                None => Tokenless::Closed,
            },
            document: document.cloned(),
        }
    }

    fn tokens(&self) -> Option<&ApiTokens> {
        self.document.as_ref()?.api_tokens.as_ref()
    }

    /// Looks up a token, and counts its use.
    fn principal(&self, token: &str) -> Option<&Arc<Principal>> {
        let principal = self.tokens()?.principal(token)?;
        self.uses[&Arc::as_ptr(principal).addr()].increment(1);
        Some(principal)
    }
}

impl ApiAccess {
    pub(super) fn new(config: &ServeConfig, live: LiveDocument) -> Self {
        let bound = config.bound_sites();
        let secrets = config.tls.secret.iter();
        let operator = secrets.flat_map(|secret| secret.operator_tokens());
        Self {
            current: Derived::new(live.clone(), move |it| {
                AccessVersion::of(it, bound.as_ref())
            }),
            live,
            operator: operator.map(|token| token_digest(&token)).collect(),
        }
    }

    /// Makes the metrics list each token of the document in effect.
    pub(super) fn list_tokens(&self) {
        self.current.get();
    }

    /// Whether `token` is the operator's, and counts its use. Only digests are compared, so the
    /// timing reveals no token.
    fn is_operator(&self, token: &str) -> bool {
        let digest = token_digest(token);
        let is_operator = self.operator.contains(&digest);
        if is_operator {
            let [a, b, c, d, ..] = digest;
            let fingerprint = format!("{:08x}", u32::from_be_bytes([a, b, c, d]));
            metrics::api_token_uses(OPERATOR, fingerprint).increment(1);
        }
        is_operator
    }

    /// Whether `token` currently grants `scope` in all namespaces.
    pub(super) fn grants(&self, token: &str, scope: Scope) -> bool {
        let current = self.current.get();
        self.is_operator(token)
            || match current.tokens() {
                None => matches!(current.tokenless, Tokenless::Open(_)),
                Some(_) => (current.principal(token))
                    .is_some_and(|it| it.scopes.has(scope) && !it.is_limited()),
            }
    }

    /// Authorizes a request. This runs before `?node=` forwards it, so the first node checks the
    /// real caller.
    pub(super) fn authorize(&self, request: &Request, rule: Rule) -> Result<Credential, Refusal> {
        // In this order, because a node loads the document before it gains its lease.
        let has_lease = self.live.for_admission().is_some();
        let (current, token) = (self.current.get(), bearer(request.headers()));
        let has_document = current.document.is_some();
        if token.is_some_and(|token| self.is_operator(token)) {
            return match has_document || !rule.is_application() {
                true => Ok(Credential::Operator),
                false => Err(messages::no_document()),
            };
        }
        let has_header = request.headers().contains_key(header::AUTHORIZATION);
        let is_local_command = || rule.is_local_command() && is_from_loopback(request);
        match (current.tokens(), &current.tokenless) {
            (Some(_), _) if !has_header => Err(unknown(
                "authorization is missing; expected: Bearer and a token from the document's \
                 api_token_file",
            )),
            (Some(_), _) if !has_lease && !rule.works_without_lease(request) => {
                Err(no_lease(&self.live))
            }
            (Some(_), _) => match token.and_then(|it| Some((current.principal(it)?, it))) {
                Some((principal, token)) => check_scopes(principal, request, rule)
                    .map(|()| Credential::Token(Arc::clone(principal), token.to_owned())),
                // A newer document may have the token.
                None if !has_lease => Err(no_lease(&self.live)),
                None => Err(unknown("the API token is not known to this node")),
            },
            (None, Tokenless::Open(sites)) => {
                let checked = sites.as_ref().map_or(Ok(()), |sites| sites.check(request));
                checked.map_err(closed)?;
                match has_lease || !rule.is_application() {
                    true => Ok(Credential::Anonymous),
                    false => Err(no_lease(&self.live)),
                }
            }
            // A token may belong to the document that this node is waiting for.
            (None, Tokenless::Closed) if (has_document || !has_header) && is_local_command() => {
                Ok(Credential::Anonymous)
            }
            (None, Tokenless::Closed) if !has_document => Err(messages::no_document()),
            (None, Tokenless::Closed) if rule.is_local_command() => Err(closed(
                "without api_token_file in the document, a production node accepts this request \
                 only with the operator token, or from loopback and not through a proxy or from a \
                 web page",
            )),
            (None, Tokenless::Closed) => Err(closed(
                "in production, the API rejects this request until the document has an \
                 api_token_file",
            )),
        }
    }
}

fn check_scopes(principal: &Arc<Principal>, request: &Request, rule: Rule) -> Result<(), Refusal> {
    if !principal.scopes.has(rule.scope) {
        let (name, scope_name) = (&principal.name, rule.scope.name());
        metrics::api_refusals(principal.label(), scope_name).increment(1);
        return Err(Refusal::forbidden(format!(
            "the token {name} lacks the scope {scope_name}"
        )));
    }
    if !rule.is_namespaced {
        Caller::new(principal).check_unlimited("an operation on the whole cluster")?;
    } else if principal.is_limited() && names_node(request) {
        Caller::new(principal).check_unlimited("the parameter node")?;
    }
    Ok(())
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = text.split_at_checked(BEARER.len())?;
    scheme.eq_ignore_ascii_case(BEARER).then(|| token.trim())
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

/// Rejects a request to a node without tokens.
fn closed(message: &'static str) -> Refusal {
    metrics::api_refusals("-", "closed").increment(1);
    Refusal::forbidden(message)
}

fn unknown(message: &'static str) -> Refusal {
    metrics::api_refusals("-", "unauthenticated").increment(1);
    messages::unauthenticated(message)
}

fn no_lease(live: &LiveDocument) -> Refusal {
    let reason = live.why_outdated().map(|it| format!(": {it}"));
    let reason = reason.unwrap_or_default();
    let message = format!("this node cannot tell whether the caller still has access{reason}");
    Refusal::new(Code::Unavailable, message)
}
