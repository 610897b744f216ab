//! Reads a file of secrets, for the commands that sign tokens. A node gets its keys from the
//! document.

use std::path::Path;

use roomcast_platform::files::text;

use crate::auth::jwt::{Keys, secret_lines};

/// Why a file is invalid: the problem, and the expected contents.
type Invalid = (String, String);

/// Returns all secrets of a file.
pub(crate) fn jwt_secrets(path: &Path) -> Result<Keys, Invalid> {
    let keys = text::read(path).and_then(|text| Keys::secrets(&text));
    keys.map_err(|problem| invalid_file(path, &problem))
}

/// Returns the first secret of a file, which signs new tokens.
pub(crate) fn jwt_signing_secret(path: &Path) -> Result<String, Invalid> {
    let secret = text::read(path).and_then(|text| match secret_lines(&text)?.first() {
        Some(first) => Ok((*first).to_owned()),
        None => Err("has only comments; a secret cannot begin with #".to_owned()),
    });
    secret.map_err(|problem| invalid_file(path, &problem))
}

fn invalid_file(path: &Path, problem: &str) -> Invalid {
    let path = path.display();
    let expected = format!(
        "a file with one secret of at least 32 bytes per line; to create one: \
         openssl rand -hex 32 > {path}"
    );
    (format!("`{path}` {problem}"), expected)
}
