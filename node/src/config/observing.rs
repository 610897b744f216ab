//! What helps to see what a node does, beside its metrics.

use http::Uri;

use super::reader::{Reader, Wrong};
use roomcast_core::limits;

/// See the module's text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservingConfig {
    /// The collector that gets traces of events: OTLP over HTTP.
    pub trace_endpoint: Option<Uri>,
    /// One event in so many is traced.
    pub trace_one_in: u32,
    /// The namespace to which Socket.IO's Admin UI connects.
    pub admin_ui: Option<String>,
}

impl ObservingConfig {
    pub(super) fn read(reader: &mut Reader) -> Self {
        Self {
            trace_endpoint: reader.optional("trace-endpoint", endpoint),
            trace_one_in: reader.small("trace-one-in", 1..=1_000_000_000),
            admin_ui: reader.optional("admin-ui", namespace),
        }
    }
}

fn endpoint(text: &str) -> Result<Uri, Wrong> {
    let url = text.parse::<Uri>().ok().filter(|url| {
        let scheme = url.scheme_str().unwrap_or_default();
        ["http", "https"].contains(&scheme) && url.host().is_some() && url.query().is_none()
    });
    url.ok_or_else(|| {
        let right = "the address of a collector, for example http://127.0.0.1:4318".to_owned();
        (format!("`{text}` is no URL"), right)
    })
}

fn namespace(text: &str) -> Result<String, Wrong> {
    let fits = text.len() <= limits::NAMESPACE_NAME_BYTES_MAX;
    match text.starts_with('/') && text.len() > 1 && fits {
        true => Ok(text.to_owned()),
        false => Err((
            format!("`{text}` is no namespace for it"),
            "a name with a slash before it, for example /admin".to_owned(),
        )),
    }
}
