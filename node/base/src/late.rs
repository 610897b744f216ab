//! What its holder gets only later: a node listens, and is asked things, before it is a member of
//! its cluster.

use std::fmt;
use std::sync::OnceLock;

/// A value that is set once, from when on everybody who shares the cell has it.
pub struct Late<T>(OnceLock<T>);

impl<T> Late<T> {
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// From now on the value is there. False when another one was there first: that one stays,
    /// and the log says that the node was put together wrongly.
    pub fn set(&self, value: T) -> bool {
        let is_first = self.0.set(value).is_ok();
        if !is_first {
            let what = std::any::type_name::<T>();
            tracing::error!(what, "set twice: the first one stays");
        }
        is_first
    }

    /// The value, once it is there.
    pub fn get(&self) -> Option<&T> {
        self.0.get()
    }
}

impl<T> Default for Late<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// Says whether it is there, not what it is: that is often half of the node.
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
    fn the_first_value_stays() {
        let late = Late::new();
        assert_eq!(late.get(), None);
        assert!(late.set("first"));
        assert!(!late.set("second"));
        assert_eq!(late.get(), Some(&"first"));
    }
}
