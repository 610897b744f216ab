//! `roomcast init`: writes the files of a new cluster. It contacts no machine.
//!
//! - `addresses`: validates the machines' addresses.
//! - `files`: generates the secrets, and fills in the templates.
//! - `cluster.toml`, `node.toml`, `haproxy.cfg`: the templates.

mod addresses;
mod files;
#[cfg(test)]
mod tests;

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

pub(super) use addresses::machine;
use roomcast_platform::files::private;

use super::Failure;

pub(super) const NODE_FILE: &str = "node.toml";
pub(super) const DOCUMENT_FILE: &str = "cluster.toml";
pub(super) const PRIVATE_KEY_FILE: &str = "jwt.key";
/// Helm's limit for the name of a release.
const NAME_LENGTH_MAX: usize = 53;

/// Write the configuration, the document and the secrets of a new cluster into a new folder
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Folder to create. Its name is also the audience of client tokens
    #[arg(value_name = "NAME")]
    folder: PathBuf,
    /// IP addresses of the machines in their private network, usually three
    #[arg(
        value_name = "ADDRESS",
        value_parser = machine,
        value_delimiter = ',',
        required_unless_present = "kubernetes"
    )]
    nodes: Vec<IpAddr>,
    /// IP address from which HAProxy connects to the nodes; can be repeated
    #[arg(long, value_name = "IP", value_parser = machine, value_delimiter = ',')]
    proxy: Vec<IpAddr>,
    /// Write the files for the Helm chart, which needs no addresses
    #[arg(long, conflicts_with_all = ["nodes", "proxy"])]
    kubernetes: bool,
}

pub(super) fn run(args: &Args) -> Result<String, Failure> {
    let name = name(&args.folder)?;
    let (files, steps) = match args.kubernetes {
        true => (files::for_kubernetes(name)?, kubernetes_steps(args, name)),
        false => {
            addresses::check_cluster(&args.nodes)?;
            let files = files::for_machines(name, &args.nodes, &args.proxy)?;
            (files, machine_steps(args))
        }
    };
    let folder = args.folder.display();
    let is_empty = |mut entries: fs::ReadDir| entries.next().is_none();
    match fs::read_dir(&args.folder).map(is_empty) {
        Ok(true) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Ok(false) => {
            let problem = "is not empty, and nothing was changed; expected: a new folder";
            return Err(format!("`{folder}` {problem}").into());
        }
        Err(error) => return Err(format!("`{folder}` cannot be used as a folder: {error}").into()),
    }
    let mut report = format!("wrote these files into {folder}:\n");
    for file in &files {
        let path = args.folder.join(file.path);
        write_new(&path, &file.text)
            .map_err(|error| format!("cannot write `{}`: {error}", path.display()))?;
        report.push_str(&format!("  {:<20}{}\n", file.path, file.purpose));
    }
    Ok(format!("{report}\n{steps}"))
}

/// The name must also suit a Helm release and a Kubernetes Secret.
fn name(folder: &Path) -> Result<&str, String> {
    let is_valid = |name: &&str| {
        let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
        let is_trimmed = name.trim_matches(['-', '.']) == *name;
        let has_letter = name.contains(char::is_alphabetic);
        name.len() <= NAME_LENGTH_MAX && name.chars().all(fits) && is_trimmed && has_letter
    };
    let name = folder.file_name().and_then(|name| name.to_str());
    name.filter(is_valid).ok_or_else(|| {
        format!(
            "`{}` is not a valid name for a cluster; expected: as the first argument, up to \
             {NAME_LENGTH_MAX} lowercase letters, digits, dots and dashes, for example chat",
            folder.display()
        )
    })
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map(private::create_dir_all).transpose()?;
    let mut file = private::options().write(true).create_new(true).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn machine_steps(args: &Args) -> String {
    let hosts = Vec::from_iter(args.nodes.iter().map(IpAddr::to_string)).join(" ");
    let mut steps = format!(
        "Copy the roomcast binary into your home directory on each machine, and run:\n  \
         cd {}\n  \
         for host in {hosts}; do ssh $host sudo ./roomcast install < {NODE_FILE}; done\n  \
         roomcast apply --create\n  \
         roomcast check\n\
         Then put haproxy.cfg, ca.pem and your public.pem into /etc/haproxy of the load balancer.",
        quoted(&args.folder)
    );
    if args.proxy.is_empty() {
        steps.push_str(
            "\nAdd its address to trusted_proxies in node.toml first, or the nodes cannot tell \
             the clients' addresses apart.",
        );
    }
    if args.nodes.len() == 1 {
        steps.push_str("\nA single node tolerates no failure.");
    }
    steps
}

fn kubernetes_steps(args: &Args, name: &str) -> String {
    let path = |file| quoted(&args.folder.join(file));
    format!(
        "Now run:\n  \
         kubectl create secret generic {name} --from-file={}\n  \
         helm install {name} ./helm --wait --set image.repository=REGISTRY/roomcast \\\n    \
         --set secret={name} --set-file document={} --set create=$(date +%F)",
        path("secrets"),
        path(DOCUMENT_FILE)
    )
}

/// A path as one word of a shell.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    match text.contains(|c: char| !c.is_alphanumeric() && !"/._-".contains(c)) {
        true => format!("'{}'", text.replace('\'', r"'\''")),
        false => text,
    }
}
