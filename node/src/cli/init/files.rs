//! Generates the secrets of a new cluster, and the texts of its files.

use std::net::{IpAddr, SocketAddr};

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use roomcast_platform::tls::{DERIVED_NAME, DerivedAuthorities, random_secret};

use super::{DOCUMENT_FILE, NODE_FILE, PRIVATE_KEY_FILE};
use crate::cli::Failure;
use crate::cli::known_cluster::{API_PORT, CLIENT_PORT, PEER_PORT};

const GITIGNORE: &str = "/node.toml\n/secrets/\n*.key\n/public.pem\n";

/// A file to write.
pub(super) struct NewFile {
    /// Relative to the cluster's folder.
    pub(super) path: &'static str,
    pub(super) purpose: &'static str,
    pub(super) text: String,
}

fn file(path: &'static str, purpose: &'static str, text: String) -> NewFile {
    NewFile {
        path,
        purpose,
        text,
    }
}

pub(super) fn for_machines(
    name: &str,
    nodes: &[IpAddr],
    proxies: &[IpAddr],
) -> Result<Vec<NewFile>, Failure> {
    let secret = random_secret();
    let ca = DerivedAuthorities::new(&secret.parse()?).pem();
    let node = node(&secret, nodes, proxies);
    let mut files = common(name, "secrets/jwt.key")?;
    files.extend([
        file(NODE_FILE, "the nodes' settings and their secret", node),
        file("haproxy.cfg", "for the load balancer", haproxy(nodes)),
        file("ca.pem", "verifies the nodes' certificates", ca),
    ]);
    Ok(files)
}

/// `secrets/` becomes a Kubernetes Secret, so the private key stays outside it.
pub(super) fn for_kubernetes(name: &str) -> Result<Vec<NewFile>, Failure> {
    let mut files = common(name, PRIVATE_KEY_FILE)?;
    // The whole file becomes a variable, so it has no line break.
    let secret = random_secret();
    files.push(file("secrets/secret", "the cluster secret", secret));
    Ok(files)
}

fn common(name: &str, private_key: &'static str) -> Result<Vec<NewFile>, Failure> {
    let document = include_str!("cluster.toml").replace("@NAME@", name);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let (private, public) = (key.serialize_pem(), key.public_key_pem());
    let token = random_secret() + "\n";
    let tokens = format!("# NAME SCOPES TOKEN\napp publish,read,sockets {token}");
    Ok(vec![
        file(".gitignore", "keeps secrets out of Git", GITIGNORE.into()),
        file(DOCUMENT_FILE, "the document, with the policy", document),
        file("secrets/api-tokens", "all API tokens", tokens),
        file("secrets/app-token", "your application's API token", token),
        file("secrets/jwt.pub", "verifies client tokens", public),
        file(private_key, "signs client tokens (ES256)", private),
    ])
}

fn node(secret: &str, nodes: &[IpAddr], proxies: &[IpAddr]) -> String {
    let list = |items: Vec<String>| format!("\"{}\"", items.join("\", \""));
    let seed = |ip: &IpAddr| SocketAddr::new(*ip, PEER_PORT).to_string();
    let proxies = match proxies {
        [] => "# trusted_proxies = [\"10.0.0.5\"]".to_owned(),
        _ => {
            let proxies = list(proxies.iter().map(IpAddr::to_string).collect());
            format!("trusted_proxies  = [{proxies}]")
        }
    };
    include_str!("node.toml")
        .replace("@SECRET@", secret)
        .replace("@SEEDS@", &list(nodes.iter().map(seed).collect()))
        .replace("@PROXIES@", &proxies)
}

fn haproxy(nodes: &[IpAddr]) -> String {
    let (mut client, mut api) = (Vec::new(), Vec::new());
    for (number, ip) in (1..).zip(nodes) {
        let server = |port| format!("  server node{number} {}", SocketAddr::new(*ip, port));
        client.push(server(CLIENT_PORT));
        api.push(format!("{} track roomcast/node{number}", server(API_PORT)));
    }
    // Binding an IPv6 address fails on a machine without IPv6.
    let (any, both) = match nodes.iter().any(IpAddr::is_ipv6) {
        true => ("[::]", " v4v6"),
        false => ("", ""),
    };
    include_str!("haproxy.cfg")
        .replace("@ANY@", any)
        .replace("@V4V6@", both)
        .replace("@NODE_NAME@", DERIVED_NAME)
        .replace("@CLIENT_SERVERS@", &client.join("\n"))
        .replace("@API_SERVERS@", &api.join("\n"))
}
