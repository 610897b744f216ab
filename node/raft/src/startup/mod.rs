//! The start of a member.
//!
//! - `bootstrap`: finds the node's cluster, or bootstraps one.
//! - `seeds`: joining through seeds, without an id from the operator.
//!
//! This file has the remaining steps: validating the configuration, opening the log, and writing
//! the first entry of each group.

pub(crate) mod bootstrap;
pub(crate) mod seeds;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use openraft::errors::RaftError;
use roomcast_platform::files::SmallFiles;
use roomcast_types::ids::NodeId;
use roomcast_wal::Wal;

use crate::api::{Config, StartError};
use crate::group::RaftGroup;
use crate::safety::generation::Generations;
use crate::settings::raft_config;
use crate::startup::seeds::Seeds;
use crate::storage::blocking::blocking;
use crate::storage::identity::{Identity, create_durably, log_dir, sync_contents};
use crate::types::PeerNode;

/// Validates the configuration before anything is opened.
pub(crate) fn check(config: &Config, seeds: Option<&Seeds>) -> Result<(), StartError> {
    let invalid = |reason: String| Err(StartError::Config(reason));
    raft_config(&config.timings)?;
    if config.groups == 0 {
        return invalid("the number of groups must be at least 1".to_owned());
    }
    crate::storage::identity::check_groups(config.groups).map_err(StartError::Config)?;
    if seeds.is_some() {
        return Ok(());
    }
    if config.node_id == 0 {
        return invalid("node id 0 is reserved".to_owned());
    }
    let mut ids: Vec<NodeId> = config
        .initial_cluster
        .iter()
        .map(|member| member.id)
        .collect();
    ids.sort_unstable();
    if let Some(twice) = ids.windows(2).find(|pair| pair[0] == pair[1]) {
        return invalid(format!("the initial cluster names node {} twice", twice[0]));
    }
    if !ids.contains(&config.node_id) {
        return invalid(format!(
            "the initial cluster does not name node {}",
            config.node_id
        ));
    }
    Ok(())
}

/// Makes the data directory durable, and reads its identity.
pub(crate) async fn load_identity(config: &Config) -> Result<Option<Identity>, StartError> {
    let dir = config.data_dir.clone();
    let synced = blocking(move || sync_contents(&dir)).await;
    synced.map_err(|source| StartError::DataDir {
        dir: config.data_dir.clone(),
        source,
    })?;
    Identity::load(&config.data_dir)
}

/// Rejects a data directory that belongs to another node.
pub(crate) fn check_owner(config: &Config, stored: Option<&Identity>) -> Result<(), StartError> {
    match stored {
        Some(identity) if identity.node_id != config.node_id => Err(StartError::OtherNode {
            dir: config.data_dir.clone(),
            stored: identity.node_id,
            configured: config.node_id,
        }),
        _ => Ok(()),
    }
}

/// Starts a new disk generation. It is durable before any peer learns of it.
pub(crate) async fn begin_generation(
    config: &Config,
    files: &SmallFiles,
    stored: Option<&Identity>,
) -> Result<Arc<Generations>, StartError> {
    let (files, run, is_new) = (files.clone(), config.entropy.bits64(), stored.is_none());
    let begun = blocking(move || {
        let generations = Generations::begin(files, run)?;
        if !is_new && let Err(error) = generations.store() {
            // A node must be able to start on a full disk.
            tracing::warn!(
                %error,
                "cannot write life.json: until it is written, an old copy of this disk may be \
                 mistaken for the current one"
            );
        }
        Ok(Arc::new(generations))
    });
    begun.await.map_err(|source| StartError::DataDir {
        dir: config.data_dir.clone(),
        source,
    })
}

/// Opens the log of all groups.
pub(crate) async fn open_log(config: &Config, identity: &Identity) -> Result<Wal, StartError> {
    let dir = log_dir(&config.data_dir);
    if identity.initialized && roomcast_wal::is_empty(&dir) {
        return Err(StartError::LogMissing(dir));
    }
    let options = roomcast_wal::Options {
        groups: identity.groups,
        owner: identity.log_owner(),
        reserve_bytes: config.disk_reserve_bytes,
        segment_bytes: config.log_segment_bytes,
        cache_bytes: config.log_cache_bytes_max / identity.groups.max(1) as usize,
    };
    let (data_dir, on_fatal) = (config.data_dir.clone(), config.on_fatal.clone());
    let log_dir = dir.clone();
    let opened = blocking(move || {
        create_durably(&data_dir, &log_dir)?;
        Ok(Wal::open(&log_dir, options, on_fatal))
    });
    match opened.await {
        Ok(Ok(opened)) => Ok(opened),
        Ok(Err(error)) => Err(StartError::Log {
            dir,
            reason: error.to_string(),
        }),
        Err(source) => Err(StartError::DataDir { dir, source }),
    }
}

/// Writes the first entry of every group. It is identical on all founding members, so it does not
/// matter which one leads first. A node that was added later gets its log from the leader.
pub(crate) async fn initialize(
    files: &SmallFiles,
    identity: &Identity,
    wal: &Wal,
    groups: &[Arc<RaftGroup>],
) -> Result<(), StartError> {
    if identity.initialized {
        return Ok(());
    }
    for group in groups.iter().filter(|_| !identity.founders.is_empty()) {
        let failed = |reason: String| StartError::Group {
            group: group.id,
            reason,
        };
        let initialized = group
            .raft
            .is_initialized()
            .await
            .map_err(|e| failed(e.to_string()))?;
        if initialized {
            continue;
        }
        let members = identity.founders.iter();
        let node = |address: &String| PeerNode {
            address: address.clone(),
        };
        let members: BTreeMap<NodeId, PeerNode> = members
            .map(|founder| (founder.id, node(&founder.address)))
            .collect();
        match group.raft.initialize(members).await {
            // An API error means that a faster member has already sent the same entry or a vote.
            Ok(()) | Err(RaftError::APIError(_)) => {}
            Err(RaftError::Fatal(e)) => return Err(failed(e.to_string())),
        }
    }
    let done = Identity {
        initialized: true,
        ..identity.clone()
    };
    let failed = |source| StartError::DataDir {
        dir: files.dir().to_owned(),
        source,
    };
    // After the next step, a directory without a log file counts as lost data.
    wal.drained().await.map_err(failed)?;
    let files = files.clone();
    let stored = blocking(move || done.store(&files).map_err(io::Error::other)).await;
    stored.map_err(failed)
}
