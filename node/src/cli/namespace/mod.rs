//! `roomcast namespace`: closes, opens and purges namespaces.
//!
//! - `list`: prints their usage and their fences.

mod list;

use serde_json::json;

use super::Failure;
use super::fences::{Selection, change, named};

/// List, close, open or purge namespaces
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Print the usage of each namespace, and the fences
    List(list::Args),
    /// Disconnect the clients of namespaces, and reject their connects and writes
    Close(Selection),
    /// Accept connects and writes in closed namespaces again. A prefix keeps the more specific
    /// patterns within it
    Open(OpenArgs),
    /// Permanently delete the data of namespaces that are closed or have moved to another cell
    Purge(Selection),
}

#[derive(Debug, clap::Args)]
struct OpenArgs {
    #[command(flatten)]
    selection: Selection,
    /// Also open namespaces that are moving or belong to another cell. Use this only for new names
    /// or if the other cell is lost, because two cells must not serve one customer
    #[arg(long)]
    force: bool,
}

pub(super) async fn run(args: &Args) -> Result<String, Failure> {
    match &args.command {
        Command::List(args) => list::run(args).await,
        Command::Close(Selection { client, patterns }) => {
            let body = json!({ "namespaces": patterns });
            change(client, "/v1/close-namespaces", &body).await?;
            Ok(format!(
                "closed {}: clients are disconnected, and connects and writes are rejected",
                named(patterns)
            ))
        }
        Command::Open(OpenArgs { selection, force }) => {
            let body = json!({ "namespaces": selection.patterns, "force": force });
            change(&selection.client, "/v1/open-namespaces", &body).await?;
            Ok(format!("opened {}", named(&selection.patterns)))
        }
        Command::Purge(Selection { client, patterns }) => {
            let body = json!({ "namespaces": patterns });
            change(client, "/v1/purge-namespaces", &body).await?;
            Ok(format!(
                "purged {}: the fence remains, and the data leaves the disks with the next erasure",
                named(patterns)
            ))
        }
    }
}
