//! The recipients and the origin of an event.

use std::sync::Arc;

use roomcast_cluster::{Cluster, Group, LocalSocket};

/// The recipients of an event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Target {
    /// The target rooms. An empty list means every socket of the namespace.
    pub rooms: Vec<String>,
    /// Sockets in any of these rooms are excluded.
    pub except: Vec<String>,
}

/// One or more room names: a string, an integer, or an array, slice or vector of strings.
pub trait Rooms {
    /// Returns the room names.
    fn into_names(self) -> Vec<String>;
}

impl Rooms for &str {
    fn into_names(self) -> Vec<String> {
        vec![self.to_owned()]
    }
}

impl Rooms for String {
    fn into_names(self) -> Vec<String> {
        vec![self]
    }
}

impl Rooms for &String {
    fn into_names(self) -> Vec<String> {
        vec![self.clone()]
    }
}

impl<R: Into<String>> Rooms for Vec<R> {
    fn into_names(self) -> Vec<String> {
        self.into_iter().map(Into::into).collect()
    }
}

impl<R: Into<String>, const COUNT: usize> Rooms for [R; COUNT] {
    fn into_names(self) -> Vec<String> {
        self.into_iter().map(Into::into).collect()
    }
}

impl<R: AsRef<str>> Rooms for &[R] {
    fn into_names(self) -> Vec<String> {
        self.iter().map(|room| room.as_ref().to_owned()).collect()
    }
}

/// Lets numeric IDs name rooms: 42 is the room `42`.
macro_rules! numbers {
    ($($number:ty)*) => {
        $(impl Rooms for $number {
            fn into_names(self) -> Vec<String> {
                vec![self.to_string()]
            }
        })*
    };
}

numbers! { i32 u32 i64 u64 }

/// The origin of an operation: a socket on this node, or the server itself.
#[derive(Debug, Clone)]
pub(crate) struct OperationOrigin {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) group: Arc<Group>,
    pub(crate) namespace: Arc<str>,
    /// If set, the operation is rejected after this socket has ended or been taken over.
    pub(crate) socket: Option<Arc<LocalSocket>>,
}
