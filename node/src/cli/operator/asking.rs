//! One question to a node's API port, and whom it goes to, by the flags that all commands have.

use std::path::Path;
use std::time::Duration;

use clap::ArgMatches;
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::OperatorError;
use crate::api::http::{Trust, scope_of};
use crate::cli::client::{self, Asked};
use crate::cli::{API_FLAG, CA_FLAG, TOKEN_FLAG};
use crate::config::{ApiTokens, Scope, host_port};

/// Slightly longer than the API port's own response timeout.
const TIMEOUT: Duration = Duration::from_secs(65);

const HTTPS: &str = "https://";

pub(super) async fn ask(
    matches: &ArgMatches,
    path: &str,
    body: Option<Value>,
) -> Result<Value, OperatorError> {
    // The token file may be the node's own, so choose a token that has the scope.
    let scope = scope_of(path.split('?').next().unwrap_or_default());
    let asking = Asking::of(matches, scope)?;
    let asked = Asked {
        path,
        body: body.as_ref(),
        token: asking.token(),
    };
    let Asking { address, trust, .. } = &asking;
    let trust = trust.as_ref();
    let (status, bytes) = client::request_trusting(address, trust, asked, TIMEOUT).await?;
    let value: Value = serde_json::from_slice(&bytes).map_err(|source| OperatorError::Foreign {
        address: address.clone(),
        source,
    })?;
    match status.is_success() {
        true => Ok(value),
        false => Err(refused(status, &value)),
    }
}

/// An answer as what it should be.
pub(super) fn read<T: DeserializeOwned>(
    matches: &ArgMatches,
    value: Value,
) -> Result<T, OperatorError> {
    serde_json::from_value(value).map_err(|source| OperatorError::Foreign {
        address: address(matches),
        source,
    })
}

pub(super) fn refused(status: StatusCode, answer: &Value) -> OperatorError {
    let message = answer["error"]["message"].as_str();
    let mut message = message.unwrap_or("no reason given").to_owned();
    if status == StatusCode::UNAUTHORIZED {
        message.push_str("; pass an API token with --token-file");
    }
    OperatorError::Refused {
        status: status.as_u16(),
        message,
    }
}

/// Whom a command asks, and how.
pub(super) struct Asking {
    pub(super) address: String,
    pub(super) trust: Option<Trust>,
    token: Option<String>,
}

impl Asking {
    pub(super) fn of(matches: &ArgMatches, scope: Scope) -> Result<Self, OperatorError> {
        let (address, trust) = (address(matches), trust(matches)?);
        host_port(&address).map_err(|(wrong, right)| OperatorError::Address { wrong, right })?;
        let tokens = matches.get_one::<String>(TOKEN_FLAG);
        let tokens = tokens.filter(|path| !path.is_empty());
        let tokens = tokens.map(|path| ApiTokens::read(path)).transpose();
        let tokens = tokens.map_err(|(wrong, right)| OperatorError::Token { wrong, right })?;
        Ok(Self {
            address,
            trust,
            token: tokens.map(|tokens| tokens.one_for(scope).to_owned()),
        })
    }

    pub(super) fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }
}

/// `--api`, as an address or as a URL.
fn given_api(matches: &ArgMatches) -> &str {
    let text = matches.get_one::<String>(API_FLAG);
    text.expect("the flag has a default")
}

/// The address in it.
pub(super) fn address(matches: &ArgMatches) -> String {
    given_api(matches)
        .trim_start_matches("http://")
        .trim_start_matches(HTTPS)
        .trim_end_matches('/')
        .to_owned()
}

/// Whom to trust, when the port has TLS: its URL says so, or somebody named a CA.
fn trust(matches: &ArgMatches) -> Result<Option<Trust>, OperatorError> {
    let refuse = |wrong| OperatorError::Ca { wrong };
    let file = matches.get_one::<String>(CA_FLAG);
    if let Some(path) = file {
        let trust = Trust::file(Path::new(path));
        let trust = trust.map_err(|wrong| refuse(format!("`{path}` {wrong}")))?;
        return Ok(Some(trust));
    }
    if !given_api(matches).starts_with(HTTPS) {
        return Ok(None);
    }
    let missing = |wrong| refuse(format!("is missing, and {wrong}"));
    Trust::system().map(Some).map_err(missing)
}
