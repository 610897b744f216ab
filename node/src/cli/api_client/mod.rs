//! The HTTP client for a node's API port.
//!
//! - `download`: a response that is read in chunks.

pub(super) mod download;

use std::path::Path;
use std::time::Duration;

use http::StatusCode;
use roomcast_platform::printable;
use roomcast_platform::request::{ApiRequest, request_trusting};
use roomcast_platform::tls::Trust;
use roomcast_proto::socketio::tree;
use roomcast_types::limits;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::download::Download;
use super::error::OperatorError;
use super::text::escape_strings;
use crate::api::http::BACKUP_PATH;
use crate::api::http::scope_of;
use crate::config::{ApiTokens, Scope, host_port};
use crate::diagnostics::percent_encode;

/// Slightly longer than the API port's own response timeout.
const API_TIMEOUT: Duration = Duration::from_secs(65);
/// The maximum size of an error response to a download.
const ERROR_BYTES_MAX: usize = 64 * 1024;
/// The largest page that every list allows.
const PAGE_ITEMS: usize = 1000;
const HTTPS: &str = "https://";

/// The client for a node's API port, and the flags that configure it. The CA and token files are
/// read again for each request.
#[derive(Debug, clap::Args)]
pub(super) struct ApiClient {
    #[arg(
        long,
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:4000",
        help = "Address of the node's API port. Use https://HOST:PORT if it has TLS"
    )]
    api: String,
    /// PEM file with the CA of the API port's certificate [default: the system's trusted CAs]
    #[arg(id = "ca-file", long, value_name = "FILE")]
    ca_file: Option<String>,
    /// File with an API token. The node's own --api-token-file works too
    #[arg(
        id = "token-file",
        long,
        value_name = "FILE",
        env = "ROOMCAST_API_TOKEN_FILE",
        hide_env_values = true
    )]
    token_file: Option<String>,
}

impl ApiClient {
    pub(super) fn new(api: String, ca_file: Option<String>, token_file: Option<String>) -> Self {
        Self {
            api,
            ca_file,
            token_file,
        }
    }

    /// A client for another cluster, with the same CAs and by default the same tokens.
    pub(super) fn for_other(&self, api: &str, token_file: Option<&str>) -> Self {
        let token_file = token_file.or(self.token_file.as_deref()).map(str::to_owned);
        Self::new(api.to_owned(), self.ca_file.clone(), token_file)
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
        self.call("/v1/drain", Some(&json!({}))).await.map(drop)
    }

    pub(super) async fn snapshot(&self, group: Option<u64>) -> Result<Value, OperatorError> {
        let body = json!({ "group": group });
        self.call("/v1/snapshot", Some(&body)).await
    }

    /// Starts the download of a backup.
    pub(super) async fn backup(&self) -> Result<Download, OperatorError> {
        let (address, trust) = self.endpoint()?;
        let token = self.token(Scope::Operate)?;
        let body = json!({});
        let request = ApiRequest {
            path: BACKUP_PATH,
            body: Some(&body),
            token: token.as_deref(),
        };
        let idle_timeout = limits::BACKUP_STALL_TIMEOUT;
        let mut download = Download::start(&address, trust.as_ref(), request, idle_timeout).await?;
        if download.status == StatusCode::OK {
            return Ok(download);
        }
        let mut bytes = Vec::new();
        while let Some(chunk) = download.next().await?
            && bytes.len() < ERROR_BYTES_MAX
        {
            bytes.extend_from_slice(&chunk);
        }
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

    /// The `HOST:PORT` in `--api`, which may be written as a URL.
    pub(super) fn address(&self) -> String {
        let address = self.api.trim_start_matches("http://");
        let address = address.trim_start_matches(HTTPS);
        address.trim_end_matches('/').to_owned()
    }

    /// Sends a POST with `body`, or a GET if there is none.
    async fn call(&self, path: &str, body: Option<&Value>) -> Result<Value, OperatorError> {
        let (address, trust) = self.endpoint()?;
        let token = self.token(scope_of(path.split('?').next().unwrap_or_default()))?;
        let token = token.as_deref();
        let request = ApiRequest { path, body, token };
        let (status, bytes) =
            request_trusting(&address, trust.as_ref(), request, API_TIMEOUT).await?;
        let response = tree::read_unbounded(&bytes)
            .map_err(|source| OperatorError::Foreign { address, source })?;
        match status.is_success() {
            true => Ok(response),
            false => Err(response_error(status, &response)),
        }
    }

    /// The validated address, and the CAs to trust if the port has TLS.
    fn endpoint(&self) -> Result<(String, Option<Trust>), OperatorError> {
        let trust = self.trust().map_err(|wrong| OperatorError::Ca { wrong })?;
        let address = self.address();
        host_port(&address).map_err(|(wrong, right)| OperatorError::Address { wrong, right })?;
        Ok((address, trust))
    }

    /// TLS is used if `--ca-file` is given, or if `--api` is an `https` URL.
    fn trust(&self) -> Result<Option<Trust>, String> {
        match &self.ca_file {
            Some(path) => Trust::file(Path::new(path))
                .map(Some)
                .map_err(|problem| format!("`{path}` {problem}")),
            None if self.api.starts_with(HTTPS) => Trust::system()
                .map(Some)
                .map_err(|problem| format!("is missing, and {problem}")),
            None => Ok(None),
        }
    }

    /// Chooses a token that has `scope`, because the file may be the node's own list of tokens.
    fn token(&self, scope: Scope) -> Result<Option<String>, OperatorError> {
        let Some(path) = self.token_file.as_deref().filter(|path| !path.is_empty()) else {
            return Ok(None);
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

fn response_error(status: StatusCode, response: &Value) -> OperatorError {
    let message = response["error"]["message"].as_str();
    let mut message = printable::line(message.unwrap_or("no reason given"));
    if status == StatusCode::UNAUTHORIZED {
        message.push_str("; pass an API token with --token-file");
    }
    OperatorError::Refused {
        status: status.as_u16(),
        message,
    }
}
