//! Chooses the node that a command calls, the CAs that it trusts, and whether it sends the operator
//! token.

use std::path::Path;

use roomcast_platform::logging::with_causes;
use roomcast_platform::request::{ApiRequest, RequestError, request_trusting};
use roomcast_platform::tls::{ClusterSecret, Trust};

use crate::cli::error::OperatorError;
use crate::cli::known_cluster::{KnownCluster, PROBE_TIMEOUT};
use crate::config::host_port;

const HTTP: &str = "http://";
const HTTPS: &str = "https://";

/// An API port, and how to call it.
#[derive(Clone)]
pub(super) struct Endpoint {
    /// `HOST:PORT`.
    pub(super) address: String,
    /// The CAs to trust if the port has TLS.
    pub(super) trust: Option<Trust>,
    /// Present only if this port may receive it.
    pub(super) operator_token: Option<String>,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.address)
    }
}

impl Endpoint {
    /// The port that the user has given as `api`.
    ///
    /// The operator token controls the cluster. The port receives it only if the user has named the
    /// configuration, if the configuration lists the port, or if the port proves the secret.
    pub(super) async fn given(
        api: &str,
        ca_file: Option<&str>,
        cluster: Option<&KnownCluster>,
        is_named: bool,
    ) -> Result<Self, OperatorError> {
        let address = without_scheme(api);
        host_port(&address).map_err(|(wrong, right)| OperatorError::Address { wrong, right })?;
        if let Some(cluster) = cluster {
            let has_tls = !api.starts_with(HTTP) && (api.starts_with(HTTPS) || has_tls(cluster));
            let is_listed = cluster.addresses(cluster.0.listen.api).contains(&address);
            let is_weakened = self::has_tls(cluster) && !has_tls && ca_file.is_none();
            if is_named || (is_listed && !is_weakened) {
                return Self::of(cluster, address, ca_file, has_tls);
            }
            // A gateway or an added member is not among the seeds.
            if let Some(authorities) = cluster.authorities()
                && is_derived(cluster)
                && has_tls
            {
                let own = Self {
                    address: address.clone(),
                    trust: Some(Trust::derived(&authorities)),
                    operator_token: operator_token(cluster),
                };
                match own.probe().await {
                    Ok(()) => return Ok(own),
                    // Another attempt might reach the node, but without TLS and without the token.
                    Err(error @ OperatorError::Request(RequestError::Timeout { .. })) => {
                        return Err(error);
                    }
                    Err(_) => {}
                }
            }
        }
        Ok(Self {
            trust: trust(ca_file, api.starts_with(HTTPS), None)?,
            address,
            operator_token: None,
        })
    }

    /// The first node of the cluster that responds.
    pub(super) async fn any(
        cluster: &KnownCluster,
        ca_file: Option<&str>,
    ) -> Result<Self, OperatorError> {
        let addresses = cluster.addresses(cluster.0.listen.api);
        let is_single = addresses.len() == 1;
        let mut failures = Vec::new();
        for address in addresses {
            let endpoint = Self::of(cluster, address, ca_file, has_tls(cluster))?;
            if is_single {
                return Ok(endpoint);
            }
            match endpoint.probe().await {
                Ok(()) => return Ok(endpoint),
                Err(error) => failures.push(with_causes(&error)),
            }
        }
        Err(OperatorError::NoNode { failures })
    }

    /// The node whose configuration was found, for a command that acts on one node.
    pub(super) fn own(
        cluster: &KnownCluster,
        ca_file: Option<&str>,
    ) -> Result<Self, OperatorError> {
        let mut addresses = cluster.addresses(cluster.0.listen.api);
        if !cluster.is_of_one_node() && addresses.len() > 1 {
            return Err(OperatorError::WhichNode { addresses });
        }
        let address = addresses.swap_remove(0);
        Self::of(cluster, address, ca_file, has_tls(cluster))
    }

    fn of(
        cluster: &KnownCluster,
        address: String,
        ca_file: Option<&str>,
        has_tls: bool,
    ) -> Result<Self, OperatorError> {
        Ok(Self {
            address,
            trust: trust(ca_file, has_tls, Some(cluster))?,
            operator_token: operator_token(cluster),
        })
    }

    /// Sends a request without a token. Any response of a node counts.
    async fn probe(&self) -> Result<(), OperatorError> {
        let (trust, request) = (self.trust.as_ref(), ApiRequest::get("/"));
        let response = request_trusting(&self.address, trust, request, PROBE_TIMEOUT).await;
        let (status, body) = response?;
        super::reject_proxy(&self.address, status, &body)
    }
}

/// The `HOST:PORT` in `--api`, which may be written as a URL.
pub(super) fn without_scheme(api: &str) -> String {
    let address = api.trim_start_matches(HTTP).trim_start_matches(HTTPS);
    address.trim_end_matches('/').to_owned()
}

fn has_tls(cluster: &KnownCluster) -> bool {
    cluster.0.is_derived || cluster.0.has_api_certificate
}

fn is_derived(cluster: &KnownCluster) -> bool {
    cluster.0.is_derived && !cluster.0.has_api_certificate
}

fn operator_token(cluster: &KnownCluster) -> Option<String> {
    cluster.0.secret.as_ref().map(ClusterSecret::operator_token)
}

/// `--ca-file` implies TLS, and replaces all other CAs.
fn trust(
    ca_file: Option<&str>,
    has_tls: bool,
    cluster: Option<&KnownCluster>,
) -> Result<Option<Trust>, OperatorError> {
    let trust = match (ca_file, has_tls) {
        (None, false) => return Ok(None),
        (Some(path), _) => {
            Trust::file(Path::new(path)).map_err(|problem| format!("`{path}` {problem}"))
        }
        (None, true) => match cluster.and_then(KnownCluster::authorities) {
            Some(authorities) if cluster.is_some_and(is_derived) => {
                Ok(Trust::derived(&authorities))
            }
            Some(authorities) => Ok(Trust::system_and_derived(&authorities)),
            None => Trust::system().map_err(|problem| format!("is missing, and {problem}")),
        },
    };
    trust.map(Some).map_err(|wrong| OperatorError::Ca { wrong })
}

#[cfg(test)]
mod tests {
    use roomcast_platform::tls::{CLIENT_PROTOCOLS, TlsPort, random_secret};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    fn cluster(more: &str) -> KnownCluster {
        let secret = random_secret();
        KnownCluster::of(&format!("secret = '{secret}'\nderived_tls = true\n{more}"))
    }

    /// Serves one request with a certificate of the cluster.
    async fn node(cluster: &KnownCluster) -> String {
        let authorities = cluster.authorities().unwrap();
        let port = TlsPort::derived("api", &authorities, &[], CLIENT_PROTOCOLS).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let mut stream = port.accept(listener.accept().await?.0).await?;
            stream.read_u8().await?;
            let response = b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n";
            stream.write_all(response).await?;
            stream.flush().await?;
            stream.read_to_end(&mut Vec::new()).await
        });
        address
    }

    #[tokio::test]
    async fn only_a_port_of_the_cluster_or_a_named_configuration_gets_the_operator_token() {
        let own = cluster("seeds = ['127.0.0.11:5000', '127.0.0.12:5000']");
        let (gateway, stranger) = (node(&own).await, node(&cluster("")).await);
        for (api, is_named, has_tls, has_token) in [
            ("127.0.0.12:4000", false, true, true),
            ("http://127.0.0.12:4000", false, false, false),
            (&gateway, false, true, true),
            (&stranger, false, false, false),
            (&stranger, true, true, true),
        ] {
            let endpoint = Endpoint::given(api, None, Some(&own), is_named).await;
            let endpoint = endpoint.unwrap();
            let found = (endpoint.trust.is_some(), endpoint.operator_token.is_some());
            assert_eq!(found, (has_tls, has_token), "{api} {is_named}");
        }
    }

    #[test]
    fn a_command_for_one_node_does_not_choose_among_the_seeds() {
        let seeds = "seeds = ['10.0.0.1:5000', '10.0.0.2:5000']";
        let error = Endpoint::own(&cluster(seeds), None).unwrap_err();
        assert!(error.to_string().contains("10.0.0.1:4000, 10.0.0.2:4000"));
        let installed = cluster(&format!("{seeds}\napi_addr = '10.0.0.2:4000'"));
        let endpoint = Endpoint::own(&installed, None).unwrap();
        assert_eq!(endpoint.address, "10.0.0.2:4000");
    }
}
