//! Copies fields between a released type and its internal counterpart.

/// A type that shows some of the settings in `T`.
pub(crate) trait View<T>: Sized {
    /// Copies the settings that this type shows.
    fn of(whole: &T) -> Self;

    /// Replaces these settings in `base`, and keeps all others.
    fn over(&self, base: T) -> T;

    /// The settings that this type does not show, or `None` if they have their defaults. The shown
    /// settings are reset, so that no stale copy of them is compared or printed.
    fn remainder(whole: T, defaults: &T) -> Option<Box<T>>
    where
        T: PartialEq,
    {
        let rest = Self::of(defaults).over(whole);
        (rest != *defaults).then(|| Box::new(rest))
    }
}

impl<T: Clone> View<T> for T {
    fn of(whole: &T) -> Self {
        whole.clone()
    }

    fn over(&self, _: T) -> T {
        self.clone()
    }
}

/// Implements [`View`] from a list of all fields. `field = path` names another internal place.
macro_rules! view {
    (@at $whole:ident $field:ident) => { $whole.$field };
    (@at $whole:ident $field:ident $($path:ident)+) => { $whole$(.$path)+ };
    ($view:ident of $whole:ident: $($field:ident $(= $($path:ident).+)?),+) => {
        impl View<$whole> for $view {
            fn of(whole: &$whole) -> Self {
                Self { $($field: View::of(&view!(@at whole $field $($($path)+)?))),+ }
            }

            fn over(&self, mut base: $whole) -> $whole {
                $(view!(@at base $field $($($path)+)?) =
                    View::over(&self.$field, view!(@at base $field $($($path)+)?));)+
                base
            }
        }
    };
}
pub(super) use view;
