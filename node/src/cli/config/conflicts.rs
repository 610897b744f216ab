//! Finds node settings that do not fit the running node or its cluster.

use crate::api::http::settings::SettingsPreview;
use crate::app::{memory_of, stored_state};
use crate::config::{Role, ServeConfig};

/// Returns a warning for each conflict.
pub(super) fn find(config: &ServeConfig, running: &SettingsPreview) -> Vec<String> {
    let mut all = Vec::new();
    let level = running.feature_level;
    if let Some(max) = config.raft.feature_level_max.filter(|max| *max < level) {
        all.push(format!(
            "feature-level-max is {max}, but the cluster already has level {level}, which is \
             never lowered"
        ));
    }
    if config.role == Role::Gateway {
        return all;
    }
    if config.raft.groups != running.groups {
        all.push(format!(
            "groups is {}, but the cluster keeps the {} that it was bootstrapped with",
            config.raft.groups, running.groups
        ));
    }
    if running.gateway {
        return all;
    }
    let (own, other) = (config.identity.node_id, running.node_id);
    if own != 0 && own != other {
        all.push(format!(
            "node-id is {own}, but --api reached node {other}, which would not start with that ID"
        ));
    }
    // The default limit is that of the node's machine, which is unknown here.
    if let Some(limit) = config.memory_limit {
        let memory = memory_of(config.role, limit);
        let shortage = stored_state::shortage(running.state_bytes, &memory);
        let outcome = "if this lowers its memory limit, the node will not start";
        all.extend(shortage.map(|why| format!("{outcome}, because {why}")));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_that_does_not_fit_the_running_node_is_named() {
        let running = SettingsPreview {
            node_id: 1,
            groups: 4,
            feature_level: 9,
            state_bytes: 120 << 20,
            ..SettingsPreview::default()
        };
        let mut config = ServeConfig::defaults();
        (config.role, config.memory_limit) = (Role::All, Some(256 << 20));
        assert!(find(&config, &running).is_empty());
        (config.raft.feature_level_max, config.raft.groups) = (Some(8), 2);
        (config.identity.node_id, config.memory_limit) = (2, Some(128 << 20));
        let text = find(&config, &running).concat();
        for flag in ["feature-level-max", "groups", "node-id", "memory-limit"] {
            assert!(text.contains(flag), "{text}");
        }
        config.role = Role::Gateway;
        assert_eq!(find(&config, &running).len(), 1);
    }
}
