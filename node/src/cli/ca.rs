//! `roomcast ca`: prints the CA certificates that are derived from the cluster secret.

use super::Failure;
use super::known_cluster::ConfigFlag;

/// Print the CA certificate of each cluster secret, which verifies nodes with derived_tls
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    config: ConfigFlag,
}

pub(super) fn run(args: &Args) -> Result<String, Failure> {
    let cluster = args.config.find()?;
    let authorities = cluster.and_then(|cluster| cluster.authorities()).ok_or(
        "the cluster secret is missing; expected: a node.toml with a secret in this folder or in \
         --config, or ROOMCAST_SECRET",
    )?;
    Ok(authorities.pem().trim_end().to_owned())
}
