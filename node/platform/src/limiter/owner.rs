//! The kinds of owner. A limiter accepts only the kind that its row names.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

/// Something that can hold a part of a limited resource.
pub trait Owner: Ord + Debug + 'static {
    /// The kind of owner, as the manual names it.
    const KIND: &'static str;

    /// The owner as a limiter stores it. Cloning a key does not allocate.
    type Key: Borrow<Self> + Ord + Clone + Debug;

    /// Returns this owner's key. It allocates only if `known` lacks the key.
    fn key_in<V>(&self, known: &BTreeMap<Self::Key, V>) -> Self::Key;
}

/// An owner of memory, which keeps its name for `roomcast status`. It is usually a namespace, and
/// otherwise an address, a token or one of the node's own activities.
impl Owner for str {
    const KIND: &'static str = "Namespace or activity";

    type Key = Arc<str>;

    fn key_in<V>(&self, known: &BTreeMap<Arc<str>, V>) -> Arc<str> {
        let known = known.get_key_value(self);
        known.map_or_else(|| self.into(), |(key, _)| Arc::clone(key))
    }
}

macro_rules! copied_owners {
    ($($owner:ty = $kind:literal,)*) => {$(
        impl Owner for $owner {
            const KIND: &'static str = $kind;

            type Key = Self;

            fn key_in<V>(&self, _: &BTreeMap<Self, V>) -> Self {
                *self
            }
        }
    )*};
}

copied_owners! {
    IpAddr = "Address",
    SocketKey = "Socket",
    User = "User",
    UserInNamespace = "User, in each namespace",
    NamespaceKey = "Namespace",
    Customer = "Customer",
    ApiToken = "Token name",
}

/// The owners below are hashes, so that a permit needs no allocation. All nodes compute the same
/// hash, because they send a [`User`] to each other.
fn hash(key: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

/// One socket on one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SocketKey(u64);

impl SocketKey {
    pub fn new(id: impl Hash) -> Self {
        Self(hash(id))
    }
}

/// An identity, or a guest's address or connection, in all namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct User(pub u64);

impl User {
    /// Equal keys give the same user.
    pub fn new(key: impl Hash) -> Self {
        Self(hash(key))
    }

    #[must_use]
    pub fn in_namespace(self, namespace: &str) -> UserInNamespace {
        UserInNamespace(hash((namespace, self)))
    }
}

/// A [`User`] in one namespace. Two customers can have users with the same identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserInNamespace(u64);

/// A namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamespaceKey(u64);

impl NamespaceKey {
    #[must_use]
    pub fn new(namespace: &str) -> Self {
        Self(hash(namespace))
    }
}

/// The namespaces that the permission policy binds to one value of a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Customer(u64);

impl Customer {
    /// Equal keys give the same customer.
    pub fn new(key: impl Hash) -> Self {
        Self(hash(key))
    }
}

/// The API tokens that have one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ApiToken(u64);

impl ApiToken {
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self(hash(name))
    }
}
