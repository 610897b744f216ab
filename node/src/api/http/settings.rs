//! The routes that preview a change of the cluster settings, and that confirm one.
//!
//! Both need the whole, current state. A gateway, or a member that has lost its lease because
//! its disk is full, passes the request to another member.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::routing::{MethodRouter, post};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use roomcast_cluster::{Cluster, CommandError, NodeRequestError, SettingInForce, request_node};
use roomcast_proto::command::Settings;
use roomcast_state::Removals;
use roomcast_types::limits;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::admin::NoArguments;
use super::error::{AdminError, HttpError};
use super::parameters::{Parameters, RawQuery};
use crate::config::SettingDigests;
use crate::diagnostics::Diagnostics;
use crate::document::PendingLimit;

/// The path of the preview. It takes a [`PreviewSettings`], and returns a [`SettingsPreview`].
pub(crate) const PREVIEW_SETTINGS_PATH: &str = "/v1/preview-settings";
/// The path of the confirmation. It takes `{}`, and returns a [`SettingsConfirmed`].
pub(crate) const CONFIRM_SETTINGS_PATH: &str = "/v1/confirm-settings";

/// A proposed change of the cluster settings.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct PreviewSettings {
    /// The Settings message of command.proto, in Base64. An unset field keeps the value in effect.
    pub(crate) settings: String,
}

impl PreviewSettings {
    fn decode(&self) -> Result<Settings, AdminError> {
        let bytes = STANDARD.decode(&self.settings).ok();
        let settings = bytes.and_then(|bytes| Settings::decode(bytes.as_slice()).ok());
        let message = "settings is not valid; expected: a protobuf Settings message in Base64";
        settings.ok_or_else(|| AdminError::Invalid(message.to_owned()))
    }
}

/// What a change of the cluster settings would do now, summed over all groups.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SettingsPreview {
    pub(crate) ok: bool,
    /// The events that shorter retention times or removed rules would take from readers.
    pub(crate) expired: u64,
    /// An estimate of the events that would be deleted at once: those beyond a lower count or size
    /// limit, and hidden events whose grace period would end.
    pub(crate) evicted: u64,
    /// The hidden events that readers would see again.
    pub(crate) restored: u64,
    /// For how many milliseconds the expired events could be restored. 0: they could not.
    pub(crate) grace_ms: u64,
    /// The cluster settings in effect.
    #[cfg_attr(test, schemars(with = "Vec<super::tests::schemas::Setting>"))]
    pub(crate) settings: Vec<SettingInForce>,
    /// The local settings with which the responding node started.
    pub(crate) local: SettingDigests,
    /// The responding node's ID.
    pub(crate) node_id: u64,
    /// Whether the responding node is a gateway.
    pub(crate) gateway: bool,
    /// The number of Raft groups.
    pub(crate) groups: u32,
    /// The lowest feature level of any group.
    pub(crate) feature_level: u32,
    /// The memory that the replicated state takes on the responding node.
    pub(crate) state_bytes: u64,
}

impl SettingsPreview {
    fn total(groups: &[Removals]) -> Self {
        let expired: u64 = groups.iter().map(|it| it.expired).sum();
        let affected = groups.iter().filter(|it| it.expired > 0 || expired == 0);
        Self {
            expired,
            evicted: groups.iter().map(|it| it.evicted).sum(),
            restored: groups.iter().map(|it| it.restored).sum(),
            grace_ms: affected.map(|it| it.grace_ms).min().unwrap_or(0),
            ..Self::default()
        }
    }
}

/// The result of confirming the pending limits and ending the grace periods.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SettingsConfirmed {
    pub(crate) ok: bool,
    /// The lowered limits that have taken effect.
    #[cfg_attr(test, schemars(with = "Vec<super::tests::schemas::LoweredLimit>"))]
    pub(crate) limits: Vec<PendingLimit>,
    /// The number of grace periods that were ended, in the group that had the most.
    pub(crate) periods: u64,
    /// The number of hidden events that are deleted permanently.
    pub(crate) events: u64,
}

pub(super) fn routes() -> Vec<(&'static str, MethodRouter<Arc<Diagnostics>>)> {
    vec![
        (PREVIEW_SETTINGS_PATH, post(preview_settings)),
        (CONFIRM_SETTINGS_PATH, post(confirm_settings)),
    ]
}

async fn preview_settings(
    State(diagnostics): State<Arc<Diagnostics>>,
    raw_query: RawQuery,
    body: Result<Json<PreviewSettings>, JsonRejection>,
) -> Result<Json<SettingsPreview>, HttpError> {
    let (own, Json(request)) = (is_own(raw_query)?, body?);
    let proposed = request.decode()?;
    let cluster = diagnostics.cluster().map_err(AdminError::Unavailable)?;
    let scanned = match proposed == Settings::default() {
        // The caller wants only the values in effect.
        true => Ok(Vec::new()),
        false => cluster.preview_settings(proposed).await,
    };
    let counts: SettingsPreview = match scanned {
        Ok(groups) => SettingsPreview::total(&groups),
        Err(reason) if own => return Err(AdminError::Unavailable(reason).into()),
        Err(reason) => delegate(cluster, PREVIEW_SETTINGS_PATH, json!(request), reason).await?,
    };
    let levels = cluster.groups().iter().map(|it| it.feature_level());
    Ok(Json(SettingsPreview {
        ok: true,
        settings: cluster.settings_in_force(),
        local: diagnostics.setting_digests(),
        node_id: cluster.consensus().node_id(),
        gateway: cluster.consensus().is_gateway(),
        groups: cluster.groups().len() as u32,
        feature_level: levels.min().unwrap_or_default(),
        state_bytes: cluster.state_bytes(),
        ..counts
    }))
}

async fn confirm_settings(
    State(diagnostics): State<Arc<Diagnostics>>,
    raw_query: RawQuery,
    body: Result<Json<NoArguments>, JsonRejection>,
) -> Result<Json<SettingsConfirmed>, HttpError> {
    let (own, Json(NoArguments {})) = (is_own(raw_query)?, body?);
    let cluster = diagnostics.cluster().map_err(AdminError::Unavailable)?;
    let documents = diagnostics.documents().map_err(AdminError::Unavailable)?;
    let (limits, ended) = match documents.confirm().await {
        Ok(limits) => (limits, cluster.confirm_settings().await),
        Err(error) => (Vec::new(), Err(error)),
    };
    for PendingLimit { key, wanted, .. } in &limits {
        tracing::info!(key, wanted, "an operator has confirmed a lowered limit");
    }
    let rest = match ended {
        Ok(ended) => {
            let (periods, events) = (ended.periods as u64, ended.hidden_events);
            tracing::info!(periods, events, "an operator has ended the grace periods");
            Ok(SettingsConfirmed {
                ok: true,
                limits: Vec::new(),
                periods,
                events,
            })
        }
        Err(CommandError::Unavailable(reason)) if !own => {
            delegate(cluster, CONFIRM_SETTINGS_PATH, json!({}), reason).await
        }
        Err(error) => Err(error.into()),
    };
    match rest {
        Ok(mut confirmed) => {
            confirmed.limits.extend(limits);
            Ok(Json(confirmed))
        }
        // Any other status would promise that nothing was applied.
        Err(_) if !limits.is_empty() => Err(HttpError::unknown_outcome(
            "the lowered limits are in effect, but the grace periods may still run".to_owned(),
        )),
        Err(error) => Err(error),
    }
}

/// Whether this node must not pass the request on. That prevents loops.
fn is_own(raw_query: RawQuery) -> Result<bool, HttpError> {
    let mut query = Parameters::of(raw_query)?;
    let own = query.flag("own", false)?;
    query.end()?;
    Ok(own)
}

/// Tries the other members in turn. `reason` says why this node could not serve the request.
async fn delegate<T: DeserializeOwned>(
    cluster: &Cluster,
    path: &str,
    body: Value,
    reason: String,
) -> Result<T, HttpError> {
    let (consensus, body) = (cluster.consensus(), Bytes::from(body.to_string()));
    let (mut reasons, mut may_have_run) = (vec![reason], false);
    for node in consensus.replicas_to_read(0) {
        let (path, body) = (format!("{path}?own=true"), Some(body.clone()));
        match request_node(consensus, node, path, body, limits::ASK_NODE_TIMEOUT).await {
            Ok(response) if response.status == 200 => {
                return serde_json::from_slice(&response.body).map_err(|error| {
                    let reason = format!("node {node} sent an invalid response: {error}");
                    AdminError::Failed(reason).into()
                });
            }
            Ok(response) => {
                let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
                let message = body["error"]["message"].as_str().unwrap_or_default();
                reasons.push(format!("node {node}: {message}"));
                may_have_run |= response.status == 504;
            }
            Err(error) => {
                may_have_run |= matches!(error, NodeRequestError::NoResponse(..));
                reasons.push(error.to_string());
            }
        }
    }
    Err(match may_have_run && path == CONFIRM_SETTINGS_PATH {
        true => HttpError::unknown_outcome(reasons.join("; ")),
        false => AdminError::Unavailable(reasons.join("; ")).into(),
    })
}

#[cfg(test)]
mod tests {
    use roomcast_proto::command::RoomRetentions;

    use super::*;

    #[test]
    fn a_request_keeps_an_empty_list_of_rules_and_rejects_other_text() {
        let settings = Settings {
            room_retentions: Some(RoomRetentions::default()),
            ..Settings::default()
        };
        let request = PreviewSettings {
            settings: STANDARD.encode(settings.encode_to_vec()),
        };
        assert_eq!(request.decode(), Ok(settings));
        for text in ["retention=1h", "ugE="] {
            let request = PreviewSettings {
                settings: text.to_owned(),
            };
            assert!(matches!(request.decode(), Err(AdminError::Invalid(_))));
        }
    }
}
