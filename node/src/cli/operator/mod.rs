//! The operators' commands: each asks a node's API port once and prints what it said.

mod asking;
mod backup;
mod explain;
mod pre_stop;
mod problems;
mod status;
mod words;

use clap::ArgMatches;
use serde_json::{Value, json};

use crate::cli::client::RequestError;
use crate::config::{host_port, parse};

pub use crate::cli::client::own_set::PodError;
use asking::{Asking, ask, refused};
pub use backup::{BackupCommandError, backup};
pub use status::{StatusOutput, status};

/// Why a command that calls the API port failed.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// `--api` is not a valid address.
    #[error("flag --api {wrong}; expected: {right}")]
    Address {
        /// The problem.
        wrong: String,
        /// The expected value.
        right: String,
    },
    /// The argument of `add-node` is invalid.
    #[error("{wrong}; expected: HOST:PORT, or ID=HOST:PORT")]
    Node {
        /// The problem.
        wrong: String,
    },
    /// `--token-file` is not a valid token file.
    #[error("flag --token-file {wrong}; expected: {right}")]
    Token {
        /// The problem.
        wrong: String,
        /// The expected value.
        right: String,
    },
    /// No trusted CA could be loaded.
    #[error("flag --ca-file {wrong}; expected: a PEM file with the CA of the API port")]
    Ca {
        /// The problem.
        wrong: String,
    },
    /// `--delay` is not a valid duration.
    #[error("flag --delay {wrong}; expected: {}", parse::DURATION_FORM)]
    Delay {
        /// The problem.
        wrong: String,
    },
    /// The pod's StatefulSet could not be read.
    #[error(transparent)]
    Pod(#[from] PodError),
    /// The node did not respond.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The node responded with an error.
    #[error("the request failed with status {status}: {message}")]
    Refused {
        /// HTTP status.
        status: u16,
        /// The node's error message.
        message: String,
    },
    /// The response did not come from a Roomcast API port.
    #[error("unexpected response from {address}; check that it is a Roomcast API port")]
    Foreign {
        /// The address that was called.
        address: String,
        /// The parse error.
        source: serde_json::Error,
    },
}

/// Carries out an operator's command; answers what to print.
///
/// # Errors
/// When the node cannot be asked or refuses.
pub async fn run(name: &str, matches: &ArgMatches) -> Result<String, OperatorError> {
    let number = |flag| matches.get_one::<u64>(flag).copied();
    match name {
        "status" => Ok(status(matches).await?.text),
        "explain" => explain::run(matches).await,
        "add-node" => add_node(matches).await,
        "remove-node" => {
            let id = number("node");
            ask(matches, "/v1/remove-node", Some(json!({ "id": id }))).await?;
            let id = id.unwrap_or_default();
            Ok(format!(
                "node {id} was removed: it will stop, and its clients will recover on other nodes"
            ))
        }
        "drain" => {
            ask(matches, "/v1/drain", Some(json!({}))).await?;
            Ok(
                "the node is draining: it closes its connections gradually and then stops"
                    .to_owned(),
            )
        }
        "pre-stop" => pre_stop::run(matches).await,
        "transfer-leader" => {
            let body = json!({ "group": number("group"), "to": number("to") });
            ask(matches, "/v1/transfer-leader", Some(body)).await?;
            Ok(
                "leadership transfer requested; run `roomcast status` to see the current leader"
                    .to_owned(),
            )
        }
        _ => {
            let body = json!({ "group": number("group") });
            let answer: Value = ask(matches, "/v1/snapshot", Some(body)).await?;
            Ok(format!("snapshots built: {}", answer["snapshots"]))
        }
    }
}

async fn add_node(matches: &ArgMatches) -> Result<String, OperatorError> {
    let node = matches.get_one::<String>("node").map_or("", |node| node);
    let (id, address) = match node.split_once('=') {
        None => (None, node),
        Some((id, address)) => (Some(id), address),
    };
    let refused = |wrong: String| OperatorError::Node { wrong };
    let id = id.map(|text| {
        let id = text.trim().parse::<u64>();
        let id = id.ok().filter(|id| *id > 0);
        id.ok_or_else(|| refused(format!("`{text}` is not a valid node ID")))
    });
    let id = id.transpose()?;
    let address = host_port(address.trim()).map_err(|(wrong, _)| refused(wrong))?;
    let body = json!({ "id": id, "address": address });
    let answer: Value = ask(matches, "/v1/add-node", Some(body)).await?;
    let id = &answer["id"];
    Ok(format!(
        "node {id} was added: start it with --node-id {id}, an empty data directory, and an \
         --initial-cluster that lists {id}={address} and the existing nodes"
    ))
}
