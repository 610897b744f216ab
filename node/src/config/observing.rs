//! The setting of the Socket.IO Admin UI.

use roomcast_types::limits;

use super::error::Invalid;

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
