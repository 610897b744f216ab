//! Settings for traces and the Socket.IO Admin UI.

use http::Uri;
use roomcast_core::limits;

use super::reader::{Invalid, Reader};

/// Settings for traces and the Socket.IO Admin UI.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservingConfig {
    /// The collector that receives event traces, by OTLP over HTTP.
    pub trace_endpoint: Option<Uri>,
    /// The sampling rate: one event in this many is traced.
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

fn endpoint(text: &str) -> Result<Uri, Invalid> {
    let url = text.parse::<Uri>().ok().filter(|url| {
        let scheme = url.scheme_str().unwrap_or_default();
        ["http", "https"].contains(&scheme) && url.host().is_some() && url.query().is_none()
    });
    url.ok_or_else(|| {
        let expected = "the address of a collector, for example http://127.0.0.1:4318".to_owned();
        (format!("`{text}` is not a valid URL"), expected)
    })
}

fn namespace(text: &str) -> Result<String, Invalid> {
    let fits = text.len() <= limits::NAMESPACE_NAME_BYTES_MAX;
    match text.starts_with('/') && text.len() > 1 && fits {
        true => Ok(text.to_owned()),
        false => Err((
            format!("`{text}` is not a valid namespace"),
            "a name that starts with a slash, for example /admin".to_owned(),
        )),
    }
}
