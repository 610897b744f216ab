//! The operator removes the backend's rules by mistake, and puts them back.
//!
//! Meanwhile a read may report a gap. In the end, every event must be back.

use std::time::Duration;

use tokio::signal::unix::SignalKind;
use tokio::time::sleep;

use super::model::room_rules;
use super::{Backend, ballast};
use crate::world::{note, reached};

/// The time in which a calm cluster passes a setting to all groups.
const PROPAGATION: Duration = Duration::from_secs(10);

/// The backend's rules in the configuration that nodes get next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Rules {
    #[default]
    Initial,
    Removed,
    /// Some nodes may still propose the removal.
    PutBack,
    Corrected,
}

impl Rules {
    pub(crate) fn edited(self) -> Self {
        match self {
            Self::Initial | Self::PutBack => Self::Removed,
            Self::Removed => Self::PutBack,
            Self::Corrected => Self::Corrected,
        }
    }

    pub(super) fn may_hide(self) -> bool {
        matches!(self, Self::Removed | Self::PutBack)
    }

    /// The backend's parts of `retention-by-room`.
    pub(crate) fn texts(self) -> impl Iterator<Item = String> {
        // With one more rule, every node sees a change in its configuration and proposes it.
        let unused = (self == Self::Corrected).then(|| "/unused#*=last:1".to_owned());
        let rules =
            (room_rules().chain([ballast::room_rule()])).filter(move |_| self != Self::Removed);
        rules.chain(unused)
    }
}

impl Backend {
    pub(crate) async fn correct_rules(&self) {
        let cluster = &self.run.cluster;
        if !cluster.rules.get().may_hide() {
            return;
        }
        note("the operator corrects the room rules");
        cluster.rules.set(Rules::Corrected);
        for node in cluster.nodes() {
            cluster.write_config(&node);
            node.signal(SignalKind::hangup());
        }
        sleep(PROPAGATION).await;
        reached("room rules removed and put back");
    }
}
