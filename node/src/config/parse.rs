//! Parses and formats durations and sizes, each written as a number and a unit.

pub(crate) use roomcast_types::units::{bytes, duration, show_bytes, show_duration};

/// The syntax of a duration, for error messages.
pub(crate) const DURATION_FORM: &str = "a number and a unit (ms, s, m, h, d or w), for example 10m";
/// The syntax of a size, for error messages.
pub(crate) const BYTES_FORM: &str =
    "a number and a unit (B, kB, MB, GB, KiB, MiB or GiB), for example 256MiB";
