//! A cell for dependencies that are created after their user. For example, a node serves requests
//! before it has joined its cluster.

use std::fmt;
use std::sync::OnceLock;

/// A value that is set once, after the cell has been shared.
pub struct Late<T>(OnceLock<T>);

impl<T> Late<T> {
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Sets the value. If it is already set, logs a wiring error, keeps the first value and returns
    /// false.
    pub fn set(&self, value: T) -> bool {
        let is_first = self.0.set(value).is_ok();
        if !is_first {
            let what = std::any::type_name::<T>();
            tracing::error!(what, "a component was set twice; keeping the first value");
        }
        is_first
    }

    /// Returns the value if it has been set.
    pub fn get(&self) -> Option<&T> {
        self.0.get()
    }
}

impl<T> Default for Late<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// Shows only whether the value is set, because the value often references much of the node.
impl<T> fmt::Debug for Late<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_set = self.0.get().is_some();
        f.debug_tuple("Late").field(&is_set).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_can_be_set_only_once() {
        let late = Late::new();
        assert_eq!(late.get(), None);
        assert!(late.set("first"));
        assert!(!late.set("second"));
        assert_eq!(late.get(), Some(&"first"));
    }
}
