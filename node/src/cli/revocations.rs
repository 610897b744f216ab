//! `roomcast revocations`: prints all revocations, so that an operator can save them.

use serde::Deserialize;
use serde_json::Value;

use super::api_client::ApiClient;
use super::error::OperatorError;

/// Print all token revocations that are in effect, as a JSON array with one entry per line
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
}

#[derive(Deserialize)]
struct Page {
    revocations: Vec<Value>,
}

/// Returns the text to print. A failure on any page gives no text, so a list is never incomplete.
pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    let pages = args.client.pages::<Page>("/v1/revocations").await?;
    let all = pages.into_iter().flat_map(|page| page.revocations);
    let lines: Vec<String> = all.map(|revocation| format!("\n{revocation}")).collect();
    Ok(format!("[{}\n]", lines.join(",")))
}
