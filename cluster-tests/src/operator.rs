//! An operator who changes the members of a cluster as
//! docs/guides/cluster.md, "Members" says. Only
//! `/readyz` and the exit code of a command tell the operator that a step is finished.
//!
//! Processes are named by their index in the [`Cluster`]. An index is a set of ports and a data
//! directory, and it may hold different nodes and gateways over time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{Cluster, ClusterSpec, Role};
use crate::process::roomcast_binary;

/// A command, an exit or the catch-up of a new node takes at most this long on a busy machine.
const STEP_WITHIN: Duration = Duration::from_secs(90);
/// Pause before a failed command is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How nodes find their cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Discovery {
    /// By `--seeds`: the cluster admits new nodes and gives them their ids.
    Seeds,
    /// By `--node-id` and `--initial-cluster`: a new node needs `add-node`.
    Static,
}

/// The result of a `roomcast` command.
#[derive(Debug)]
pub struct Outcome {
    /// Whether the exit code was 0.
    pub success: bool,
    /// Standard output, then standard error.
    pub text: String,
}

/// Runs a `roomcast` command once against the API port at an index.
///
/// # Errors
/// When the command cannot be started or does not end.
pub async fn command(cluster: &Cluster, index: usize, args: &[&str]) -> io::Result<Outcome> {
    let api = cluster.addrs[index].api;
    let mut command = Command::new(roomcast_binary()?);
    command.args(args).kill_on_drop(true);
    if let Some(credentials) = &cluster.credentials {
        command.args(["--api", &format!("https://{api}")]);
        command.arg("--ca-file").arg(credentials.ca_file());
        command
            .arg("--token-file")
            .arg(credentials.api_token_file());
    } else {
        command.args(["--api", &api.to_string()]);
    }
    let output = timeout(STEP_WITHIN, command.output()).await;
    let output = output.map_err(|_| io::Error::other(format!("{args:?} does not end")))??;
    Ok(Outcome {
        success: output.status.success(),
        text: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    })
}

/// The node id in the output of `add-node`.
#[must_use]
pub fn added_id(text: &str) -> Option<u64> {
    let (_, rest) = text.split_once("--node-id ")?;
    rest.split([',', ' ']).next()?.parse().ok()
}

#[derive(Debug, Clone, Copy)]
struct Member {
    /// `None` until a node with seeds has been ready.
    id: Option<u64>,
    /// The index that configuration files name. It is not updated when the node moves.
    listed_at: usize,
}

/// What the operator knows about a cluster.
#[derive(Debug)]
pub struct Operator {
    /// Flags and binary of every process that is started from now on.
    pub spec: ClusterSpec,
    /// The output of each command that failed and was repeated.
    pub retried: Vec<String>,
    discovery: Discovery,
    /// The first indexes bootstrap the cluster, and are the seeds of every later process.
    founders: usize,
    members: BTreeMap<usize, Member>,
    gateways: BTreeSet<usize>,
}

impl Operator {
    /// Bootstraps a cluster of `founders` nodes. `spec.nodes` is the number of indexes.
    ///
    /// # Errors
    /// When a node cannot be started or is not ready in time.
    pub async fn bootstrap(
        spec: ClusterSpec,
        discovery: Discovery,
        founders: usize,
    ) -> io::Result<(Self, Cluster)> {
        let mut cluster = Cluster::prepare(&spec)?;
        let founder = |listed_at: usize| {
            let id = Some(listed_at as u64 + 1);
            (listed_at, Member { id, listed_at })
        };
        let mut operator = Self {
            spec,
            retried: Vec::new(),
            discovery,
            founders,
            members: (0..founders).map(founder).collect(),
            gateways: BTreeSet::new(),
        };
        for index in 0..founders {
            cluster.start_as(index, &operator.spec, &operator.role(index))?;
        }
        cluster.create().await?;
        operator.wait_ready(&cluster).await?;
        Ok((operator, cluster))
    }

    /// Indexes of the members.
    #[must_use]
    pub fn members(&self) -> Vec<usize> {
        self.members.keys().copied().collect()
    }

    /// Indexes of the gateways.
    #[must_use]
    pub fn gateways(&self) -> Vec<usize> {
        self.gateways.iter().copied().collect()
    }

    /// Whether an index is one of the seeds.
    #[must_use]
    pub fn is_seed(&self, index: usize) -> bool {
        index < self.founders
    }

    /// The node id of the member at an index.
    ///
    /// # Panics
    /// When there is no such member, or it has seeds and has not been ready yet.
    #[must_use]
    pub fn id(&self, index: usize) -> u64 {
        self.members[&index].id.expect("the node has been ready")
    }

    /// Waits until `/readyz` of every running process responds with 200.
    ///
    /// # Errors
    /// When a process is not ready in time.
    pub async fn wait_ready(&mut self, cluster: &Cluster) -> io::Result<()> {
        for index in cluster.running() {
            cluster.wait_ready_within(index, STEP_WITHIN).await?;
            if let Some(member) = self.members.get_mut(&index)
                && member.id.is_none()
            {
                let status = cluster.status(index).await;
                let status = status.ok_or_else(|| io::Error::other("a ready node has no status"));
                member.id = Some(status?.node_id);
            }
        }
        Ok(())
    }

    /// Starts a new node with an empty directory at the first vacant index, and returns the index.
    /// Does not wait until the node is ready.
    ///
    /// # Errors
    /// When `add-node` keeps failing or the node cannot be started.
    pub async fn add_node(&mut self, cluster: &mut Cluster) -> io::Result<usize> {
        let index = self.vacant_from(0);
        self.add_node_at(cluster, index).await?;
        Ok(index)
    }

    /// Removes a member, waits until its process has ended, and deletes its data.
    ///
    /// # Errors
    /// When `remove-node` keeps failing, or the node does not exit with code 0.
    pub async fn remove_node(&mut self, cluster: &mut Cluster, index: usize) -> io::Result<()> {
        let id = self.id(index).to_string();
        self.members.remove(&index);
        self.insist(cluster, &["remove-node", &id]).await?;
        if cluster.is_up(index) {
            wait_clean_exit(cluster, index).await?;
        }
        cluster.wipe(index)
    }

    /// Puts a node with an empty directory at the address of a member that has lost its disk (see
    /// [`Cluster::wipe`]). Does not wait until the node is ready.
    ///
    /// # Errors
    /// When a command keeps failing or the node cannot be started.
    pub async fn replace_disk(&mut self, cluster: &mut Cluster, index: usize) -> io::Result<()> {
        if self.discovery == Discovery::Static {
            self.remove_node(cluster, index).await?;
        }
        self.add_node_at(cluster, index).await
    }

    /// Stops a member and starts it with its data at the first vacant index, which is returned. No
    /// other node's configuration changes. Does not wait until the node is ready.
    ///
    /// # Errors
    /// When the node does not stop or cannot be started.
    ///
    /// # Panics
    /// When there is no member at the index.
    pub async fn move_node(&mut self, cluster: &mut Cluster, from: usize) -> io::Result<usize> {
        let to = self.vacant_from(0);
        stop(cluster, from).await?;
        std::fs::rename(cluster.data_dir(from), cluster.data_dir(to))?;
        let member = self.members.remove(&from).expect("a member is moved");
        self.members.insert(to, member);
        cluster.start_as(to, &self.spec, &self.role(to))?;
        Ok(to)
    }

    /// Starts a gateway at the first vacant index that is not a seed, and returns the index. Does
    /// not wait until the gateway is ready.
    ///
    /// # Errors
    /// When the gateway cannot be started.
    pub fn add_gateway(&mut self, cluster: &mut Cluster) -> io::Result<usize> {
        let index = self.vacant_from(self.founders);
        let seeds = (0..self.founders).collect();
        cluster.start_as(index, &self.spec, &Role::Gateway { seeds })?;
        self.gateways.insert(index);
        Ok(index)
    }

    /// Stops a gateway permanently, unless it is down already.
    ///
    /// # Errors
    /// When the gateway does not exit with code 0.
    pub async fn remove_gateway(&mut self, cluster: &mut Cluster, index: usize) -> io::Result<()> {
        self.gateways.remove(&index);
        match cluster.is_up(index) {
            true => stop(cluster, index).await,
            false => Ok(()),
        }
    }

    /// Repeats a command at each running member in turn until it succeeds, and returns its output.
    ///
    /// # Errors
    /// When it keeps failing.
    pub async fn insist(&mut self, cluster: &Cluster, args: &[&str]) -> io::Result<String> {
        let deadline = Instant::now() + STEP_WITHIN;
        let mut members = self.members();
        members.retain(|index| cluster.is_up(*index));
        for (attempt, index) in members.into_iter().cycle().enumerate() {
            let Outcome { success, text } = command(cluster, index, args).await?;
            // A removal whose outcome was unknown may have been applied after all.
            let was_applied = attempt > 0 && text.contains("there is no node");
            if success || was_applied {
                return Ok(text);
            }
            let failure = format!("{}: {}", args.join(" "), text.trim());
            if Instant::now() >= deadline {
                return Err(io::Error::other(failure));
            }
            self.retried.push(failure);
            sleep(RETRY_PAUSE).await;
        }
        Err(io::Error::other("no member is running"))
    }

    async fn add_node_at(&mut self, cluster: &mut Cluster, index: usize) -> io::Result<()> {
        let mut id = None;
        if self.discovery == Discovery::Static {
            let address = cluster.addrs[index].known.to_string();
            let text = self.insist(cluster, &["add-node", &address]).await?;
            let missing = || io::Error::other(format!("add-node names no id: {text}"));
            id = Some(added_id(&text).ok_or_else(missing)?);
        }
        let listed_at = index;
        self.members.insert(index, Member { id, listed_at });
        cluster.start_as(index, &self.spec, &self.role(index))
    }

    fn role(&self, index: usize) -> Role {
        match self.discovery {
            Discovery::Seeds => Role::Seeded {
                seeds: (0..self.founders).collect(),
                expect: None,
            },
            Discovery::Static => {
                let entry = |(at, member): (&usize, &Member)| (self.id(*at), member.listed_at);
                Role::Listed {
                    id: self.id(index),
                    members: self.members.iter().map(entry).collect(),
                }
            }
        }
    }

    fn vacant_from(&self, mut index: usize) -> usize {
        while self.members.contains_key(&index) || self.gateways.contains(&index) {
            index += 1;
        }
        index
    }
}

/// Sends SIGTERM to the process at an index and waits until it has exited.
///
/// # Errors
/// When it does not exit with code 0 in time.
pub async fn stop(cluster: &mut Cluster, index: usize) -> io::Result<()> {
    cluster.nodes[index].terminate()?;
    wait_clean_exit(cluster, index).await
}

async fn wait_clean_exit(cluster: &mut Cluster, index: usize) -> io::Result<()> {
    let process = &mut cluster.nodes[index];
    match process.wait_exit(STEP_WITHIN).await? {
        Some(status) if status.success() => Ok(()),
        status => Err(io::Error::other(format!(
            "node {} should exit with code 0, but its status is {status:?}\n{}",
            index + 1,
            process.tail()
        ))),
    }
}
