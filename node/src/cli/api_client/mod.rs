//! The HTTP client for a node's API port.
//!
//! - `download`: a response that is read in chunks.
//! - `endpoint`: chooses the node, the CAs and the operator token.

pub(super) mod download;
mod endpoint;

use std::path::PathBuf;
use std::time::Duration;

use http::StatusCode;
use roomcast_platform::printable;
use roomcast_platform::request::{ApiRequest, request_trusting};
use roomcast_proto::socketio::tree;
use roomcast_types::limits;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use self::download::Download;
use self::endpoint::{Endpoint, without_scheme};
use super::error::OperatorError;
use super::known_cluster::{ConfigFlag, is_set};
use super::text::escape_strings;
use crate::api::http::BACKUP_PATH;
use crate::api::http::scope_of;
use crate::config::{ApiTokens, Scope};
use crate::diagnostics::percent_encode;

/// Slightly longer than the API port's own response timeout.
const API_TIMEOUT: Duration = Duration::from_secs(65);
/// The maximum size of an error response to a download.
const ERROR_BYTES_MAX: usize = 64 * 1024;
/// The largest page that every list allows.
const PAGE_ITEMS: usize = 1000;
/// The API port of a node with the default settings.
const DEFAULT_API: &str = "127.0.0.1:4000";

/// The client for a node's API port, and the flags that configure it. All requests go to the node
/// that the first one has chosen. The token file is read again for each request.
#[derive(Debug, clap::Args)]
pub(super) struct ApiClient {
    #[arg(
        long,
        value_name = "HOST:PORT",
        help = "Address of a node's API port. Use https://HOST:PORT if it has TLS [default: a node \
            of the configuration, or 127.0.0.1:4000]"
    )]
    api: Option<String>,
    #[command(flatten)]
    config: ConfigFlag,
    /// PEM file with the CA of the API port's certificate [default: the system's trusted CAs, and
    /// the CA that is derived from the cluster secret]
    #[arg(id = "ca-file", long, value_name = "FILE")]
    ca_file: Option<String>,
    /// File with an API token. The document's api_token_file works too [default: the operator
    /// token, which is derived from the cluster secret]
    #[arg(
        id = "token-file",
        long,
        value_name = "FILE",
        env = "ROOMCAST_API_TOKEN_FILE",
        hide_env_values = true
    )]
    token_file: Option<String>,
    /// Whether `api` belongs to a second cluster, to which only its own configuration applies.
    #[arg(skip)]
    is_foreign: bool,
    #[arg(skip)]
    endpoint: OnceCell<Endpoint>,
}

impl ApiClient {
    pub(super) fn new(api: String, ca_file: Option<String>, token_file: Option<String>) -> Self {
        Self {
            api: Some(api),
            config: ConfigFlag::default(),
            ca_file,
            token_file,
            is_foreign: false,
            endpoint: OnceCell::new(),
        }
    }

    /// Takes the secret from this configuration file, as with `--config`.
    pub(super) fn with_config(mut self, path: Option<PathBuf>) -> Self {
        self.config = ConfigFlag { path };
        self
    }

    /// A client for another cluster, with the same CA file and by default the same token file. It
    /// never sends this cluster's operator token.
    pub(super) fn for_other(&self, api: &str, token_file: Option<&str>) -> Self {
        let token_file = token_file.or(self.token_file.as_deref()).map(str::to_owned);
        Self {
            is_foreign: true,
            ..Self::new(api.to_owned(), self.ca_file.clone(), token_file)
        }
    }

    pub(super) async fn add_node(
        &self,
        id: Option<u64>,
        address: &str,
    ) -> Result<Value, OperatorError> {
        let body = json!({ "id": id, "address": address });
        self.call("/v1/add-node", Some(&body)).await
    }

    pub(super) async fn transfer_leader(&self, group: u64, to: u64) -> Result<(), OperatorError> {
        let body = json!({ "group": group, "to": to });
        self.call("/v1/transfer-leader", Some(&body))
            .await
            .map(drop)
    }

    pub(super) async fn drain(&self) -> Result<(), OperatorError> {
        self.choose_own_node()?;
        self.call("/v1/drain", Some(&json!({}))).await.map(drop)
    }

    pub(super) async fn snapshot(&self, group: Option<u64>) -> Result<Value, OperatorError> {
        self.choose_own_node()?;
        let body = json!({ "group": group });
        self.call("/v1/snapshot", Some(&body)).await
    }

    /// Starts the download of a backup.
    pub(super) async fn backup(&self) -> Result<Download, OperatorError> {
        let endpoint = self.endpoint().await?;
        let (address, trust) = (&endpoint.address, endpoint.trust.as_ref());
        let token = self.token(endpoint, Scope::Operate)?;
        let body = json!({});
        let request = ApiRequest {
            path: BACKUP_PATH,
            body: Some(&body),
            token: token.as_deref(),
        };
        let idle_timeout = limits::BACKUP_STALL_TIMEOUT;
        let mut download = Download::start(address, trust, request, idle_timeout).await?;
        if download.status == StatusCode::OK {
            return Ok(download);
        }
        let mut bytes = Vec::new();
        while let Some(chunk) = download.next().await?
            && bytes.len() < ERROR_BYTES_MAX
        {
            bytes.extend_from_slice(&chunk);
        }
        reject_proxy(address, download.status, &bytes)?;
        let response = tree::read_unbounded(&bytes).unwrap_or_default();
        Err(response_error(download.status, &response))
    }

    /// Sends a GET. `path` may include a query.
    pub(super) async fn get(&self, path: &str) -> Result<Value, OperatorError> {
        self.call(path, None).await
    }

    /// Reads all pages of a list. Their strings are not escaped.
    pub(super) async fn pages<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Vec<T>, OperatorError> {
        let (mut pages, mut cursor) = (Vec::new(), Some(String::new()));
        while let Some(after) = cursor {
            let page = self
                .get(&format!("{path}?limit={PAGE_ITEMS}{after}"))
                .await?;
            let next = page["next"].as_str();
            cursor = next.map(|next| format!("&after={}", encode(next)));
            pages.push(self.parse(page)?);
        }
        Ok(pages)
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Value, OperatorError> {
        self.call(path, Some(body)).await
    }

    /// Deserializes a response of this node for display, with its strings escaped.
    pub(super) fn decode<T: DeserializeOwned>(
        &self,
        mut response: Value,
    ) -> Result<T, OperatorError> {
        escape_strings(&mut response);
        self.parse(response)
    }

    fn parse<T: DeserializeOwned>(&self, response: Value) -> Result<T, OperatorError> {
        serde_json::from_value(response).map_err(|source| OperatorError::Foreign {
            address: self.address(),
            source,
        })
    }

    /// The `HOST:PORT` of the node. Without `--api`, it is known only after the first request.
    pub(super) fn address(&self) -> String {
        match self.endpoint.get() {
            Some(endpoint) => endpoint.address.clone(),
            None => without_scheme(self.api.as_deref().unwrap_or(DEFAULT_API)),
        }
    }

    /// Sends a POST with `body`, or a GET if there is none.
    async fn call(&self, path: &str, body: Option<&Value>) -> Result<Value, OperatorError> {
        let endpoint = self.endpoint().await?;
        let (address, trust) = (endpoint.address.clone(), endpoint.trust.as_ref());
        let scope = scope_of(path.split('?').next().unwrap_or_default());
        let token = self.token(endpoint, scope)?;
        let token = token.as_deref();
        let request = ApiRequest { path, body, token };
        let (status, bytes) = request_trusting(&address, trust, request, API_TIMEOUT).await?;
        reject_proxy(&address, status, &bytes)?;
        let response = tree::read_unbounded(&bytes)
            .map_err(|source| OperatorError::Foreign { address, source })?;
        match status.is_success() {
            true => Ok(response),
            false => Err(response_error(status, &response)),
        }
    }

    async fn endpoint(&self) -> Result<&Endpoint, OperatorError> {
        self.endpoint.get_or_try_init(|| self.choose()).await
    }

    async fn choose(&self) -> Result<Endpoint, OperatorError> {
        let ca_file = self.ca_file.as_deref();
        let cluster = match &self.api {
            _ if self.is_foreign && self.config.path.is_none() => None,
            _ if self.is_foreign && is_set("ROOMCAST_SECRET") => {
                return Err(OperatorError::SecretOfOneCluster);
            }
            Some(_) => self.config.find_optional()?,
            None => self.config.find()?,
        };
        if let (None, Some(cluster)) = (&self.api, &cluster) {
            return Endpoint::any(cluster, ca_file).await;
        }
        let api = self.api.as_deref().unwrap_or(DEFAULT_API);
        Endpoint::given(api, ca_file, cluster.as_ref(), self.config.is_named()).await
    }

    /// Prepares a request that acts on the node that receives it, so that no other node may stand
    /// in for it.
    fn choose_own_node(&self) -> Result<(), OperatorError> {
        if self.api.is_none()
            && let Some(cluster) = self.config.find()?
        {
            let own = Endpoint::own(&cluster, self.ca_file.as_deref())?;
            self.endpoint.set(own).ok();
        }
        Ok(())
    }

    /// Chooses a token that has `scope`, because the file may be the document's list of tokens.
    fn token(&self, endpoint: &Endpoint, scope: Scope) -> Result<Option<String>, OperatorError> {
        let Some(path) = self.token_file.as_deref().filter(|path| !path.is_empty()) else {
            return Ok(endpoint.operator_token.clone());
        };
        let token = ApiTokens::read_for_caller(path, scope);
        let token = token.map_err(|(wrong, right)| OperatorError::Token { wrong, right })?;
        Ok(Some(token))
    }
}

/// Percent-encodes the value of a query parameter.
pub(super) fn encode(value: &str) -> String {
    value.bytes().map(percent_encode).collect()
}

/// Fails if a proxy has responded in place of a node. A node's errors have a message.
fn reject_proxy(address: &str, status: StatusCode, body: &[u8]) -> Result<(), OperatorError> {
    let has_message = |response: Value| response["error"]["message"].is_string();
    match status.as_u16() {
        status @ 502..=504 if !tree::read_unbounded(body).is_ok_and(has_message) => {
            let address = address.to_owned();
            Err(OperatorError::Proxy { address, status })
        }
        _ => Ok(()),
    }
}

fn response_error(status: StatusCode, response: &Value) -> OperatorError {
    let message = response["error"]["message"].as_str();
    let mut message = printable::line(message.unwrap_or("no reason given"));
    if status == StatusCode::UNAUTHORIZED {
        message.push_str("; pass an API token with --token-file, or node.toml with --config");
    }
    OperatorError::Refused {
        status: status.as_u16(),
        message,
    }
}
