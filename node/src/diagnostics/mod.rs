//! What an operator wants to know of a node beside how it stands: the last hour in numbers, what is
//! wrong in words, whom it refused, and why an event did not arrive. The numbers are those of the
//! metrics, so that a console and an alert never disagree.
//!
//! In reading order: one look at the metrics, and the hour that many of them make; the rules that
//! say what is wrong, for people here and for Prometheus elsewhere; what is asked of all nodes; and
//! the story of a socket or an event.

pub(crate) mod admin_ui;
mod reading;

mod series;
mod totals;

mod rules;

mod written;

mod causes;
mod problems;
mod round_trips;

mod everywhere;
mod gateways;

mod explain;
mod past;
mod standing;
mod story;

mod namespaces;

mod insight;

pub(crate) use explain::{About, Explanation, Question, Weight};
pub(crate) use gateways::announce_shutdown;
pub(crate) use insight::Insight;
pub(crate) use namespaces::NamespaceLine;
pub(crate) use problems::{Problem, Problems};
pub(crate) use round_trips::RoundTrip;
pub(crate) use rules::Level;
pub(crate) use series::SeriesReport;
pub(crate) use story::SlowSocket;
pub(crate) use totals::Totals;
pub(crate) use written::alert_rules;
