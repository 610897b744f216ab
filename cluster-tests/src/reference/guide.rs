//! Follows the production guide up to its files, and replaces their addresses and paths.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use crate::process::roomcast_binary;

const PAGE: &str = "docs/guides/production.md";
/// The name of the deployment, which is also the audience of its tokens.
pub(super) const NAME: &str = "chat";
/// Nothing listens there. The addresses only mark the places of the real ones.
const HOSTS: [&str; 3] = ["127.0.0.11", "127.0.0.12", "127.0.0.13"];
/// The settings that differ between nodes. The cluster passes them as flags.
const OWN_KEYS: [&str; 2] = ["data_dir", "seeds"];

/// The folder that `roomcast init` has written.
#[derive(Debug)]
pub(super) struct Guide(PathBuf);

impl Guide {
    /// Runs `roomcast init` in a folder.
    pub(super) fn init(parent: &Path) -> io::Result<Self> {
        let mut init = Command::new(roomcast_binary()?);
        init.args(["init", NAME]).args(HOSTS);
        let output = (init.args(["--proxy", "127.0.0.1"]).current_dir(parent)).output()?;
        match output.status.success() {
            true => Ok(Self(parent.join(NAME))),
            false => Err(io::Error::other(format!("init has failed: {output:?}"))),
        }
    }

    pub(super) fn read(&self, name: &str) -> io::Result<String> {
        fs::read_to_string(self.0.join(name))
    }

    /// The node configuration, without the settings that differ between nodes.
    pub(super) fn node(&self) -> io::Result<String> {
        let is_own = |line: &str| OWN_KEYS.contains(&line.split('=').next().unwrap_or(line).trim());
        let file = self.read("node.toml")?;
        Ok(Vec::from_iter(file.lines().filter(|line| !is_own(line))).join("\n"))
    }

    pub(super) fn secret(&self) -> io::Result<String> {
        let file = self.read("node.toml")?;
        let secret = after(&file, "\nsecret")?.split('"').nth(1);
        Ok(secret.ok_or_else(|| missing("a secret"))?.to_owned())
    }

    /// The document, with the table that the page appends.
    pub(super) fn document(&self) -> io::Result<String> {
        let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE))?;
        let fenced = after(&page, "<!-- append: cluster.toml -->\n```")?;
        let table = before(after(fenced, "\n")?, "```")?;
        Ok(format!("{}\n{table}", self.read("cluster.toml")?))
    }

    /// The part of HAProxy's file that serves clients. HAProxy keeps the test's user.
    pub(super) fn haproxy(
        &self,
        front: SocketAddr,
        nodes: &[SocketAddr],
        public_pem: &Path,
    ) -> io::Result<String> {
        let file = self.read("haproxy.cfg")?;
        let head = before(&file, "  server node1 ")?;
        let mut text = replace(head, "  user haproxy\n  group haproxy\n", "")?;
        let cores = std::thread::available_parallelism()?;
        text = replace(&text, "CORES 1", format!("CORES {cores}"))?;
        let shown = before(after(head, "  bind ")?, " ")?;
        text = replace(&text, &format!("bind {shown}"), format!("bind {front}"))?;
        text = replace(&text, "public.pem", public_pem.display())?;
        text = replace(&text, "ca.pem", self.0.join("ca.pem").display())?;
        let options = before(after(&file, &format!("{}:3000", HOSTS[0]))?, "\n")?;
        let server = |(number, node)| format!("  server node{number} {node}{options}\n");
        Ok(text + &String::from_iter((1..).zip(nodes).map(server)))
    }
}

fn before<'a>(text: &'a str, mark: &str) -> io::Result<&'a str> {
    Ok(text.split_once(mark).ok_or_else(|| missing(mark))?.0)
}

fn after<'a>(text: &'a str, mark: &str) -> io::Result<&'a str> {
    Ok(text.split_once(mark).ok_or_else(|| missing(mark))?.1)
}

/// Fails if there is nothing to replace, so that a changed file cannot leave an address in place.
fn replace(text: &str, shown: &str, real: impl std::fmt::Display) -> io::Result<String> {
    after(text, shown)?;
    Ok(text.replace(shown, &real.to_string()))
}

fn missing(what: &str) -> io::Error {
    let text = format!("{PAGE} or a file of `roomcast init` no longer contains {what:?}");
    io::Error::other(text)
}
