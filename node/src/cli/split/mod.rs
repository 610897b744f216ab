//! `roomcast split`: moves namespaces to a new cell.
//!
//! - `revocations`: repeats the revocations that the backup lacks.

mod revocations;

use std::path::PathBuf;

use roomcast_platform::logging::with_causes;
use serde_json::{Value, json};

use super::Failure;
use super::api_client::ApiClient;
use super::fences::{Fences, Selection, advise, change, named, settle};

/// Move namespaces to a new cell. --api always names the old cell
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Pause the namespaces that will move, so that a backup has all their data
    Begin(Selection),
    /// Hand the paused namespaces over to the new cell. Repeat the command if it is interrupted
    Finish(FinishArgs),
    /// Resume the paused namespaces in the old cell, unless that cell has released them
    Abandon(ApiClient),
}

#[derive(Debug, clap::Args)]
struct FinishArgs {
    #[command(flatten)]
    old: ApiClient,
    /// Address of an API port of the new cell, in the same form as --api
    #[arg(long, value_name = "HOST:PORT")]
    to: String,
    /// File with an API token for the new cell [default: --token-file]
    #[arg(long, value_name = "FILE")]
    to_token_file: Option<String>,
    /// The new cell's node.toml, whose secret gives the operator token and the CA of that cell
    #[arg(long, value_name = "FILE")]
    to_config: Option<PathBuf>,
}

const AFTER_BEGIN: &str = "next steps:
  1. run `roomcast backup` on this cell
  2. run `roomcast restore --split` for the new cell, and start that cell
  3. run `roomcast apply` for the new cell, because a backup has no document
  4. run `roomcast split finish --to NEW_API`
to cancel, run `roomcast split abandon`";

const AFTER_FINISH: &str = "next steps:
  1. route the clients and API calls of these namespaces to the new cell
  2. run `roomcast namespace purge` for them in the old cell
the new cell serves no other name until you run `roomcast namespace open --force NAME` there;
do that for the namespaces of `roomcast check`, the Admin UI and the Node.js package's `channel`";

pub(super) async fn run(args: &Args) -> Result<String, Failure> {
    match &args.command {
        Command::Begin(Selection { client, patterns }) => {
            let body = json!({ "namespaces": patterns });
            change(client, "/v1/begin-split", &body).await?;
            let paused = named(patterns);
            Ok(format!(
                "the split has begun: paused {paused}\n{AFTER_BEGIN}"
            ))
        }
        Command::Finish(args) => {
            let new = args.old.for_other(&args.to, args.to_token_file.as_deref());
            finish(&args.old, &new.with_config(args.to_config.clone())).await
        }
        Command::Abandon(client) => abandon(client).await,
    }
}

async fn abandon(old: &ApiClient) -> Result<String, Failure> {
    let before = Fences::read(old).await?;
    change(old, "/v1/abandon-split", &json!({})).await?;
    let leaving = before.located("leaving");
    Ok(match leaving.is_empty() {
        true => "no namespace is leaving this cell; if it has already released some, run \
             `roomcast split finish`"
            .to_owned(),
        false => format!(
            "the split is abandoned: this cell keeps {}\n\
             if they are still `arriving` in a new cell, delete that cell",
            named(&leaving)
        ),
    })
}

async fn finish(old: &ApiClient, new: &ApiClient) -> Result<String, Failure> {
    let fences = Fences::read(new).await;
    let fences = fences.map_err(context(
        "cannot read the new cell (--to, --to-config, --to-token-file)",
    ))?;
    let Some(ticket) = &fences.ticket else {
        return without_ticket(&Fences::read(old).await?, &fences, &new.address());
    };
    let body = json!({ "ticket": ticket });
    let released = old.post("/v1/release-split", &body).await.map_err(advise);
    let released = released.map_err(context("the old cell (--api) did not confirm the release"))?;
    let repeated = accept(old, new, &released["receipt"]).await;
    let repeated = repeated.map_err(context(
        "the old cell has released the namespaces, and they stay paused until the new cell accepts \
         them; fix this error, then repeat `roomcast split finish`",
    ))?;
    settle(new).await?;
    Ok(format!(
        "the split is finished: moved {} to {}\n\
         revocations repeated in the new cell: {repeated}\n{AFTER_FINISH}",
        named(&fences.located("arriving")),
        new.address()
    ))
}

/// Returns the number of repeated revocations. They follow the release, which proves that `new` is
/// the right cell. They precede the accept, so that no revoked session can resume.
async fn accept(old: &ApiClient, new: &ApiClient, receipt: &Value) -> Result<usize, Failure> {
    let repeated = revocations::repeat(old, new).await?;
    let body = json!({ "receipt": receipt });
    new.post("/v1/accept-split", &body).await?;
    Ok(repeated)
}

/// Distinguishes a finished split from a wrong address, because the operator purges next.
fn without_ticket(old: &Fences, new: &Fences, address: &str) -> Result<String, Failure> {
    let mut moved = new.located("here");
    moved.retain(|pattern| old.location_of(pattern) == "elsewhere");
    if moved.is_empty() || old.ticket.is_some() || !old.located("leaving").is_empty() {
        return Err(format!(
            "no namespace is arriving at {address}; expected: the old cell in --api, and in --to a \
             cell that `roomcast restore --split` has created"
        )
        .into());
    }
    Ok(format!(
        "the split is already finished: moved {} to {address}\n{AFTER_FINISH}",
        named(&moved)
    ))
}

fn context(step: &'static str) -> impl FnOnce(Failure) -> Failure {
    move |error: Failure| format!("{step}: {}", with_causes(error.as_ref())).into()
}

#[cfg(test)]
mod tests;
