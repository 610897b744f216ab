//! Settings for traces and the Socket.IO Admin UI.

use std::fmt;

use http::Uri;
use roomcast_platform::https::{is_http, redacted};
use roomcast_types::limits;

use super::error::Invalid;
use super::keys::ObservingSection;

/// Hides the credentials in the collector's URL.
impl fmt::Debug for ObservingSection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObservingSection")
            .field(
                "trace_endpoint",
                &self.trace_endpoint.as_ref().map(redacted),
            )
            .field("trace_one_in", &self.trace_one_in)
            .field("admin_ui", &self.admin_ui)
            .finish()
    }
}

pub(super) fn endpoint(text: &str) -> Result<Uri, Invalid> {
    let url = text
        .parse::<Uri>()
        .ok()
        .filter(|url| is_http(url) && url.query().is_none());
    url.ok_or_else(|| {
        let expected = "the address of a collector, for example http://127.0.0.1:4318".to_owned();
        (format!("`{text}` is not a valid URL"), expected)
    })
}

pub(super) fn namespace(text: &str) -> Result<String, Invalid> {
    let fits = text.len() <= limits::NAMESPACE_NAME_BYTES_MAX;
    match text.starts_with('/') && text.len() > 1 && fits {
        true => Ok(text.to_owned()),
        false => Err((
            format!("`{text}` is not a valid namespace"),
            "a name that starts with a slash, for example /admin".to_owned(),
        )),
    }
}
