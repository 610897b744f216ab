//! Which of two clusters stops serving when a node of one responds at an address that the other
//! has for a member or a seed.
//!
//! A sole founder that loses its disk while all other members are down cannot know that a cluster
//! exists, so it bootstraps a second cluster. This also happens if its configuration names no other
//! member and it lacks their secret.
//!
//! A cluster's age is determined by the wall-clock time of its bootstrap or restore. A cluster that
//! was created by version 0.1.0 counts as older than any other. Every member of the stopped cluster
//! writes `superseded.json`, so that a restart does not make it serve again. The stopped cluster's
//! data is left unchanged.

use roomcast_proto::peer as pb;

/// One of the two clusters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Side<'a> {
    pub(crate) cluster: &'a pb::ClusterInfo,
    /// Whether it has the address of the other side's node for one of its members.
    pub(crate) claims: bool,
}

/// Whether the own cluster must stop serving.
///
/// The younger cluster yields to an older one that serves and claims its address. An older cluster
/// without a quorum does not stop it: that is a leftover disk, for example after a restore. A
/// cluster of one voter is what a lost disk produces, so it yields more readily: to any older
/// cluster, and to any cluster that claims its address before it has begun to serve.
pub(crate) fn yields(own: &pb::ClusterInfo, other: Side<'_>) -> bool {
    if other.cluster.superseded_by.is_some() {
        return false;
    }
    let is_younger = other.cluster.created_ms < own.created_ms;
    let is_claimed = other.claims && other.cluster.has_quorum;
    // A restore is deliberate, and it is the only way to a creation time without tokens.
    let is_restored = own.created_ms > 0 && own.founder_tokens.is_empty();
    match own.voters == 1 && !is_restored {
        true => is_younger || (is_claimed && !own.has_quorum && other.cluster.voters > 1),
        false => is_younger && is_claimed,
    }
}
