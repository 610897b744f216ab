//! Builds the command line of a node: discovery, ports and flags.

use std::io;
use std::path::PathBuf;

use super::{Cluster, ClusterSpec};
use crate::process::{Launch, NodeProcess, roomcast_binary};

/// The secret of test clusters.
pub const CLUSTER_SECRET: &str = "only-for-test-clusters-on-loopback";

/// The role in which a process starts. Other nodes are identified by their index in the cluster.
#[derive(Debug, Clone)]
pub enum Role {
    /// A node with `--node-id` and `--initial-cluster`.
    Listed {
        /// Its node id.
        id: u64,
        /// The id and the index of each node in its list.
        members: Vec<(u64, usize)>,
    },
    /// A node with `--seeds`.
    Seeded {
        /// Its seeds.
        seeds: Vec<usize>,
        /// Its `--bootstrap-expect`, if it has one.
        expect: Option<usize>,
    },
    /// A gateway.
    Gateway {
        /// Its seeds.
        seeds: Vec<usize>,
    },
}

impl Role {
    /// The role that a specification gives to an index.
    #[must_use]
    pub fn of(spec: &ClusterSpec, index: usize) -> Self {
        let seeds: Vec<usize> = (0..spec.founders.unwrap_or(spec.nodes)).collect();
        if index >= spec.nodes {
            Self::Gateway { seeds }
        } else if spec.founders.is_some() {
            let expect = None;
            Self::Seeded { seeds, expect }
        } else {
            let (id, members) = (index as u64 + 1, (1..).zip(seeds).collect());
            Self::Listed { id, members }
        }
    }
}

impl Cluster {
    /// Starts a process at an index whose process is down, or at the first index that has had none.
    /// Does not wait until it is ready. The first members then need [`Cluster::create`].
    ///
    /// # Errors
    /// When it cannot be started.
    ///
    /// # Panics
    /// When the index is in use, or an earlier index has never been used.
    pub fn start_as(&mut self, index: usize, spec: &ClusterSpec, role: &Role) -> io::Result<()> {
        assert!(index <= self.nodes.len(), "index {index} leaves a gap");
        assert!(!self.is_up(index), "index {index} is in use");
        let process = NodeProcess::start(self.launch(index, spec, role)?)?;
        match self.nodes.get_mut(index) {
            Some(earlier) => *earlier = process,
            None => self.nodes.push(process),
        }
        match role {
            Role::Gateway { .. } => self.members.remove(&index),
            Role::Listed { .. } | Role::Seeded { .. } => self.members.insert(index),
        };
        Ok(())
    }

    fn role_flags(&self, index: usize, role: &Role) -> Vec<(&'static str, String)> {
        let address = |index: &usize| self.addrs[*index].known.to_string();
        let list = |seeds: &[usize]| seeds.iter().map(address).collect::<Vec<_>>().join(",");
        let data_dir = ("--data-dir", self.data_dir(index).display().to_string());
        match role {
            Role::Listed { id, members } => {
                let member = |(id, index): &(u64, usize)| format!("{id}={}", address(index));
                let members: Vec<String> = members.iter().map(member).collect();
                let members = ("--initial-cluster", members.join(","));
                vec![("--node-id", id.to_string()), data_dir, members]
            }
            Role::Seeded { seeds, expect } => {
                let mut flags = vec![data_dir, ("--seeds", list(seeds))];
                flags.extend(expect.map(|count| ("--bootstrap-expect", count.to_string())));
                flags
            }
            Role::Gateway { seeds } => {
                vec![("--role", "gateway".to_owned()), ("--seeds", list(seeds))]
            }
        }
    }

    /// The flags that give the document to a release without `roomcast apply`.
    fn document_as_flags(&self) -> io::Result<Vec<String>> {
        let (mut document, folder) = (self.document.clone(), self.new_folder());
        if !document.policy.is_empty() {
            document = document.file("policy_file", &self.document.policy);
        }
        document.write(&folder)?;
        let flag = |(key, value): (&String, &String)| match key.ends_with("_file") {
            true => format!(
                "--{}={}",
                key.replace('_', "-"),
                folder.join(value).display()
            ),
            false => format!("--{}={value}", key.replace('_', "-")),
        };
        Ok(document.settings.iter().map(flag).collect())
    }

    fn launch(&self, index: usize, spec: &ClusterSpec, role: &Role) -> io::Result<Launch> {
        let number = index + 1;
        let addrs = self.addrs[index];
        let ports = [
            ("--client-addr", addrs.client.to_string()),
            ("--api-addr", addrs.api.to_string()),
            ("--peer-addr", addrs.peer.to_string()),
        ];
        let mut args = vec!["serve".to_owned()];
        for (name, value) in self.role_flags(index, role).into_iter().chain(ports) {
            args.extend([name.to_owned(), value]);
        }
        if !spec.is_production {
            args.extend(["--mode", "development"].map(str::to_owned));
        }
        if spec.predates_apply {
            args.extend(self.document_as_flags()?);
        }
        args.extend(spec.flags.iter().cloned());
        args.extend(spec.node_flags.get(&index).into_iter().flatten().cloned());
        let mut binary = spec.binary.clone().map_or_else(roomcast_binary, Ok)?;
        if let Some(files) = spec.open_files {
            let shell = ["-c".to_owned(), format!("ulimit -n {files}; exec \"$@\"")];
            let program = ["sh".to_owned(), binary.display().to_string()];
            args.splice(..0, shell.into_iter().chain(program));
            binary = PathBuf::from("/bin/sh");
        }
        let secret = spec.secrets.get(&index).unwrap_or(&spec.common_secret);
        let mut env = vec![("ROOMCAST_SECRET".to_owned(), secret.clone())];
        env.extend(spec.env.iter().cloned());
        let launch = Launch {
            name: format!("node {number}"),
            binary,
            args,
            env,
            log: self.folder.path().join(format!("node-{number}.log")),
        };
        Ok(if spec.is_bound {
            launch.bound_node()
        } else {
            launch
        })
    }
}
