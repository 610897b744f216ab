//! The released items of `roomcast::adapter`.

pub use roomcast_cluster::compat::Start;
pub use roomcast_cluster::{
    Cluster as Adapter, Digest, Failure, Forwarder, Group, LocalSocket, Outcome, OwnSettings,
    ServerAnswers, SettingInForce, SettingsMemory,
};

pub use crate::socketio::{Answer, Answers};
