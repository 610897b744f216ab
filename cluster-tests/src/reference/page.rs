//! Reads the files of the production guide, and replaces their addresses and paths.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use crate::credentials::Credentials;

const PAGE: &str = "docs/guides/production.md";
/// The settings that differ between nodes. The cluster passes them as flags.
const OWN_KEYS: [&str; 7] = [
    "node_id",
    "data_dir",
    "initial_cluster",
    "seeds",
    "client_addr",
    "api_addr",
    "peer_addr",
];
/// The page appends a member's file from this line on to the gateway's file.
const SHARED_FROM: &str = "\n# Clients\n";
const ROOM_RULES: &str = "[cluster.retention_by_room]";

/// The page's files.
#[derive(Debug)]
pub(super) struct Page {
    /// The value of `jwt_audience`.
    pub(super) audience: String,
    member: String,
    gateway: String,
    policy: String,
    haproxy: String,
}

impl Page {
    pub(super) fn read() -> io::Result<Self> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE);
        let page = std::fs::read_to_string(path)?;
        let member = block(&page, "node1/node.toml")?;
        let shared = after(&member, SHARED_FROM)?;
        let audience = after(&member, "\njwt_audience")?.split('"').nth(1);
        Ok(Self {
            audience: audience.ok_or_else(|| missing("an audience"))?.to_owned(),
            gateway: block(&page, "node4/node.toml")? + shared,
            policy: block(&page, "node1/policy.toml")?,
            haproxy: block(&page, "haproxy.cfg")?,
            member,
        })
    }

    pub(super) fn member(&self, room_rules: &str) -> io::Result<String> {
        configuration(&self.member, room_rules)
    }

    pub(super) fn gateway(&self, room_rules: &str) -> io::Result<String> {
        configuration(&self.gateway, room_rules)
    }

    pub(super) fn policy(&self, addition: &str) -> String {
        format!("{}{addition}\n", self.policy)
    }

    /// HAProxy listens at `front`. No application runs, so its address is the next port, which
    /// belongs to the same block.
    pub(super) fn haproxy(
        &self,
        front: SocketAddr,
        nodes: &[SocketAddr],
        credentials: &Credentials,
    ) -> io::Result<String> {
        let application = SocketAddr::new(front.ip(), front.port() + 1);
        let certificate = credentials.folder().join("service.pem");
        let mut text = replace(&self.haproxy, "127.0.0.1:3443", front)?;
        text = replace(&text, "127.0.0.1:3015", application)?;
        for (number, node) in (1..).zip(nodes) {
            text = replace(&text, &format!("127.0.0.1{number}:3000"), node)?;
        }
        text = replace(&text, "public.pem", certificate.display())?;
        replace(&text, "ca/service.crt", credentials.ca_file().display())
    }
}

/// A node's file without the node's own settings, and with further room rules.
fn configuration(file: &str, room_rules: &str) -> io::Result<String> {
    let is_own = |line: &str| OWN_KEYS.contains(&line.split('=').next().unwrap_or(line).trim());
    let lines = Vec::from_iter(file.lines().filter(|line| !is_own(line)));
    let rules = format!("{ROOM_RULES}\n{room_rules}\n");
    replace(&lines.join("\n"), ROOM_RULES, rules)
}

/// The code block that the page tells the reader to save under a name.
fn block(page: &str, name: &str) -> io::Result<String> {
    let fenced = after(page, &format!("<!-- file: {name} -->\n```"))?;
    let inside = after(fenced, "\n")?.split_once("```");
    Ok(inside.ok_or_else(|| missing(name))?.0.to_owned())
}

fn after<'a>(text: &'a str, mark: &str) -> io::Result<&'a str> {
    Ok(text.split_once(mark).ok_or_else(|| missing(mark))?.1)
}

/// Fails if there is nothing to replace, so that a changed page cannot leave an address in place.
fn replace(text: &str, shown: &str, real: impl std::fmt::Display) -> io::Result<String> {
    after(text, shown)?;
    Ok(text.replace(shown, &real.to_string()))
}

fn missing(what: &str) -> io::Error {
    io::Error::other(format!("{PAGE} no longer contains {what:?}"))
}
