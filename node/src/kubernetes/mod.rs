//! What a node does as a pod of a StatefulSet.
//!
//! - `pod`: reads the size of this pod's StatefulSet from the Kubernetes API.
//! - `statefulset`: removes the members whose pods a scale-down has deleted.

pub(crate) mod pod;
pub(crate) mod statefulset;
