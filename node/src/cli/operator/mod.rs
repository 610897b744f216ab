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

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// `--api` is no address.
    #[error("flag --api {wrong}; right would be: {right}")]
    Address {
        /// What was wrong.
        wrong: String,
        /// What would be right.
        right: String,
    },
    /// What is to be added is no node.
    #[error("{wrong}; right would be: HOST:PORT, or ID=HOST:PORT")]
    Node {
        /// What was wrong.
        wrong: String,
    },
    /// `--token-file` has no token.
    #[error("flag --token-file {wrong}; right would be: {right}")]
    Token {
        /// What was wrong.
        wrong: String,
        /// What would be right.
        right: String,
    },
    /// There is no CA to trust.
    #[error("flag --ca-file {wrong}; right would be: a PEM file with the CA of the API port")]
    Ca {
        /// What was wrong.
        wrong: String,
    },
    /// `--delay` is no time.
    #[error("flag --delay {wrong}; right would be: {}", parse::DURATION_FORM)]
    Delay {
        /// What was wrong.
        wrong: String,
    },
    /// Kubernetes does not say what becomes of this pod.
    #[error(transparent)]
    Pod(#[from] PodError),
    /// Nobody answered.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The node said no.
    #[error("refused ({status}): {message}")]
    Refused {
        /// HTTP status.
        status: u16,
        /// What the node said.
        message: String,
    },
    /// Something else answers there.
    #[error("this is no answer of Roomcast; is {address} the API port?")]
    Foreign {
        /// Who was asked.
        address: String,
        /// What could not be read.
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
                "node {id} is no member any more: its clients resume elsewhere, and it ends"
            ))
        }
        "drain" => {
            ask(matches, "/v1/drain", Some(json!({}))).await?;
            Ok("draining; the node ends its service at its own pace".to_owned())
        }
        "pre-stop" => pre_stop::run(matches).await,
        "transfer-leader" => {
            let body = json!({ "group": number("group"), "to": number("to") });
            ask(matches, "/v1/transfer-leader", Some(body)).await?;
            Ok("asked; `roomcast status` shows who leads".to_owned())
        }
        _ => {
            let body = json!({ "group": number("group") });
            let answer: Value = ask(matches, "/v1/snapshot", Some(body)).await?;
            Ok(format!("built: {}", answer["snapshots"]))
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
        id.ok_or_else(|| refused(format!("`{text}` is no id")))
    });
    let id = id.transpose()?;
    let address = host_port(address.trim()).map_err(|(wrong, _)| refused(wrong))?;
    let body = json!({ "id": id, "address": address });
    let answer: Value = ask(matches, "/v1/add-node", Some(body)).await?;
    let id = &answer["id"];
    Ok(format!(
        "node {id} may come: start it with --node-id {id}, an empty data directory, and \
         {id}={address} in its --initial-cluster beside the others"
    ))
}
