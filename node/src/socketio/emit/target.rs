//! The recipients and the origin of an event.

use std::sync::Arc;

use roomcast_cluster::{Cluster, Group, LocalSocket};

/// A selection that both names and excludes a room has no sockets, so any short name would do.
pub(super) const NOBODY: &str = "-";

/// The whole namespace, or some of its rooms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Audience {
    /// Every socket of the namespace.
    Everyone,
    /// The sockets in any of these rooms. An empty list selects no socket.
    Rooms(Vec<String>),
}

impl Audience {
    /// Returns the named rooms. The whole namespace has none.
    pub(crate) fn names(&self) -> &[String] {
        match self {
            Self::Everyone => &[],
            Self::Rooms(rooms) => rooms,
        }
    }

    pub(crate) fn is_nobody(&self) -> bool {
        matches!(self, Self::Rooms(rooms) if rooms.is_empty())
    }
}

/// The recipients of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The selected sockets.
    pub rooms: Audience,
    /// Sockets in any of these rooms are excluded.
    pub except: Vec<String>,
}

impl Target {
    /// Selects every socket of the namespace.
    #[must_use]
    pub fn everyone() -> Self {
        Self {
            rooms: Audience::Everyone,
            except: Vec::new(),
        }
    }

    /// Selects the sockets in any of these rooms. An empty list selects no socket.
    pub fn to(rooms: impl Rooms) -> Self {
        Self {
            rooms: Audience::Rooms(rooms.into_names()),
            except: Vec::new(),
        }
    }

    /// Returns the target rooms and the excluded rooms in the form of the Raft log and its queries,
    /// in which an empty list of target rooms means the whole namespace.
    pub(crate) fn into_lists(self) -> (Vec<String>, Vec<String>) {
        match self.rooms {
            Audience::Everyone => (Vec::new(), self.except),
            Audience::Rooms(rooms) if rooms.is_empty() => {
                (vec![NOBODY.to_owned()], vec![NOBODY.to_owned()])
            }
            Audience::Rooms(rooms) => (rooms, self.except),
        }
    }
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
